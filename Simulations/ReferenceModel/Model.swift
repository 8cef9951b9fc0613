/// The replicated state that clients can observe, and how log entries change it.
package struct Model: Sendable {
    /// The databases of the clients that are compared with the model. No other client may use them.
    package static let databases: [Int] = [8, 9]
    /// Commands that the model executes whichever client sends them, spelled as in the log.
    static let clusterWideCommands: Set<String> = ["KV.SET-PARAMETER", "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"]

    /// Who runs a command, and how.
    struct Caller {
        enum Nesting: Equatable { case toplevel, transaction, script(isReadOnly: Bool) }

        var client: ClientID
        var database: Int
        var usesRESP3: Bool
        var userID: UInt64
        /// What the command is directly nested in, apart from KV.ONCE.
        var nesting: Nesting = .toplevel
        /// The KV.ONCE that the command is nested in, at any depth.
        var once: Once?
        /// Set by a command that blocks. Its answer is then meaningless.
        var isBlocked: Bool = false
    }

    /// The last entry with commands that was applied.
    package private(set) var index: UInt64 = 0
    /// The replicated parameters that were set, by name.
    package private(set) var parameters: [String: String] = [:]
    package internal(set) var data: Databases = Databases()
    package internal(set) var watches: Watches = Watches()
    package internal(set) var writes: KeyWrites = KeyWrites()
    /// The clients whose operations go back to their nodes.
    var bounced: Set<ClientID> = []
    var onceReplies: [Once.ID: Once.Stored] = [:]
    var scripts: Scripts = Scripts()
    package private(set) var users: Users = Users()
    /// The users after each operation of the last entry.
    private var usersByOperation: [(client: ClientID, users: Users)] = []
    package internal(set) var blocking: Blocking = Blocking()
    package internal(set) var pubSub: PubSub = PubSub()
    /// What the current entry has produced so far.
    var outputs: [(client: ClientID, output: Output)] = []
    /// Set by what only the log may do, even if all keys end up as they were.
    private var hasSideEffect: Bool = false
    /// Until this time, CLIENT PAUSE keeps expired keys from being removed.
    private var pauseEnd: Int = 0

    package var isPaused: Bool { data.now < pauseEnd }

    package init() {}

    /// A model without a log, for `executeAlone`. Its clock stays at this time, in milliseconds.
    package init(frozenAt time: Int) {
        data.now = time
        data.hasClock = false
    }

    /// Executes an operation of the only client. It must not block.
    package mutating func executeAlone(_ content: StoreOperation.Content, in database: Int, usesRESP3: Bool) -> Answer {
        let operation: StoreOperation = StoreOperation(content: content, database: database, usesRESP3: usesRESP3)
        guard let answer = execute(operation, by: ClientID(node: 1, incarnation: 1, connection: 1), userID: 0) else {
            preconditionFailure("no other client could unblock \(content)")
        }
        data.removeExpired()
        settle()
        return answer
    }

    /// Executes a data command without any effect on other features, so that a client can aim its next command.
    package mutating func rehearse(_ words: Words, in database: Int) {
        _ = data.execute(words, in: database)
        data.changes = []
    }

    /// Applies the next entry, and returns what the clients must receive, in order.
    package mutating func apply(_ entry: LogEntry) -> [(client: ClientID, output: Output)] {
        index = entry.index
        data.now = max(data.now, entry.time / 1000)
        blocking.events = []
        usersByOperation = []
        pubSub.beginEntry(at: data.now)
        for item in entry.items {
            blocking.lastItems[item.client.node] = (item.client.incarnation, item.number)
            switch item.content {
            case .operation where bounced.contains(item.client): continue
            case .internalCommand(35, let arguments): takeWatches(arguments, from: item)
            case .operation(let operation, let userID):
                let answer: Answer? = execute(operation, by: item.client, userID: userID)
                outputs.append((item.client, .executed(operation, answer)))
                usersByOperation.append((item.client, users))
            case .internalCommand(let code, let arguments): applyInternalCommand(code, arguments, from: item.client)
            case .incarnationBegins:
                // The first item of the new incarnation runs before blocked clients are served.
                endIncarnations(of: item.client.node, before: item.client.incarnation)
                continue
            case .fragment: continue
            case .other: break
            }
            settle()
        }
        timeOutWaiters()
        expireClaimTimers()
        if !isPaused { data.removeExpired() }
        settle()
        pubSub.history.endEntry(at: data.now)
        defer { outputs = [] }
        return outputs
    }

    /// The states of the users within the last entry, from a client's last operation on.
    package func usersInEntry(since client: ClientID) -> [Users] {
        usersByOperation.lastIndex { $0.client == client }.map { usersByOperation[$0...].map(\.users) } ?? []
    }

    /// The reply to an operation that bypasses the log; nil if the operation may not do that. A write may if it changes
    /// nothing in this state.
    package func read(_ operation: StoreOperation, by client: ClientID, userID: UInt64) -> Answer? {
        // The node counts the receivers in its own state, which may be stale.
        if isVolatilePublish(operation) { return .between(0...Int.max) }
        let commands: [Words] =
            switch operation.content {
            case .command(let words): [words]
            case .transaction(let commands, let watches, let onceID): watches || onceID != nil ? [["EXEC"]] : commands
            }
        let isPoll: Bool = !commands.allSatisfy(isReadOnly) && !isLocalWatch(operation)
        if isPoll && commands == [["EXEC"]] { return nil }
        var copy: Model = self
        copy.hasSideEffect = false
        copy.data.bypassesLog = true
        // DISCARD and EXECABORT end a connection's watches at once, but the log removes them later.
        copy.watches.remove { $0 == client }
        let answer: Answer? = copy.execute(operation, by: client, userID: userID)
        return isPoll && (copy.hasSideEffect || copy.data.keys != data.keys || copy.scripts != scripts) ? nil : answer
    }

    /// Whether a command may bypass the log in this state.
    package func isReadOnly(_ words: Words) -> Bool {
        DataCommand.named(words[0])?.isWrite == false && Wait(words) == nil || words == ["TIME"] || scripts.isReadOnly(words)
            || Users.isReadOnly(words) || words[0] == "PUBSUB"
    }

    /// Returns nil if the operation blocks.
    private mutating func execute(_ operation: StoreOperation, by client: ClientID, userID: UInt64) -> Answer? {
        var caller: Caller = Caller(client: client, database: operation.database, usesRESP3: operation.usesRESP3, userID: userID)
        switch operation.content {
        case .command(let words):
            let answer: Answer = call(words, &caller)
            return caller.isBlocked ? nil : answer
        case .transaction(let commands, let watches, let onceID):
            return executeTransaction(commands, watches: watches, onceID: onceID, &caller)
        }
    }

    /// Executes one command: on its own, in a transaction or in a script.
    mutating func call(_ words: Words, _ caller: inout Caller) -> Answer {
        if case .script = caller.nesting, let error = Model.scriptError(of: words) { return error }
        if let error = permissionError(for: words, caller) { return error }
        if caller.nesting == .script(isReadOnly: true), !isReadOnly(words), !Model.isLocal(words), words[0] != "SELECT" {
            return .error("ERR Write commands are not allowed from read-only scripts")
        }
        defer { takeChanges(by: caller.client) }
        if !hasSideEffect && !isReadOnly(words) && DataCommand.named(words[0]) == nil {
            hasSideEffect = !Scripts.runCommands.contains(words[0]) && !Model.isLocal(words) && words[0] != "SELECT"
        }
        switch words[0] {
        case "PING": return .status("PONG")
        case "ECHO": return .text(words[1])
        case "TIME": return .array([.any, .any])
        case "WATCH":
            for key in words.dropFirst() { watches.add(key, in: caller.database, of: caller.client, data) }
            return .ok
        case "UNWATCH":
            watches.remove { [client = caller.client] in $0 == client }
            return .ok
        case "DEBUG": return .ok
        case "ACL" where words[1] == "LOAD":
            users.load(words[2], keepingIDs: true)
            return .ok
        case "ACL": return users.execute(words)
        case "KV.ONCE": return executeOnce(words, &caller)
        case "SCRIPT", "FUNCTION": return scripts.manage(words)
        case let name where Scripts.runCommands.contains(name): return runScript(words, caller)
        case "KV.SET-PARAMETER":
            for place in stride(from: 1, to: words.count - 1, by: 2) { parameters[words[place]] = words[place + 1] }
            pubSub.configure(parameters, at: data.now)
            data.streamSettings = Stream.Settings(parameters)
            followOnceLimit()
            return .ok
        case "SELECT":
            guard let database = Int(words[1]) else { return .error("ERR value is not an integer") }
            guard (0...15).contains(database) else { return .error("ERR DB index is out of range") }
            caller.database = database
            return .ok
        case "CLIENT" where words[1] == "UNBLOCK": return unblockClient(words, caller)
        default:
            if let answer = executePubSub(words, caller) { return answer }
            if caller.nesting == .toplevel, let wait = Wait(words) { return executeBlocking(words, wait, &caller) }
            return data.execute(words, in: caller.database)
        }
    }

    private mutating func applyInternalCommand(_ code: UInt8, _ arguments: [[UInt8]], from sender: ClientID) {
        func client(_ place: Int) -> ClientID {
            ClientID(node: sender.node, incarnation: sender.incarnation, connection: arguments[place].number)
        }
        switch code {
        case 1: disconnect(client(0))
        case 16: blocking.end(as: .confirmed) { delivery in arguments.contains { $0.number == delivery.id } }
        case 18: markAbsent(arguments.map(\.number))
        case 19: markPresent(sender.node)
        case 20: endIncarnations(of: sender.node, before: sender.incarnation + 1)
        case 21: if blocking.waiters.contains(where: { $0.client == client(0) }) { bounced.insert(client(0)) }
        case 32 where arguments.count == 2 || bounced.contains(client(0)): watches.break(client(0))
        case 32: watches.remove { $0 == client(0) }
        case 117: takeClientOrder(arguments[0])
        case 203: bounced.remove(client(0))
        case 79: scripts.cache(arguments[0].text)
        case 97: endIncarnations(of: arguments[0].number, before: .max)
        default: break
        }
    }

    /// The action is at offset 20. A pause's length follows it.
    private mutating func takeClientOrder(_ order: [UInt8]) {
        if order[20] == 2 { pauseEnd = max(pauseEnd, data.now + Int(Array(order[21..<29]).number)) }
        if order[20] == 3 { pauseEnd = 0 }
    }

    /// A connection was closed or reset.
    private mutating func disconnect(_ client: ClientID) {
        removeSubscribers { $0 == client }
        removeBlockedClients(as: .requeued) { $0 == client }
        bounced.remove(client)
        watches.remove { $0 == client }
    }

    /// A node has stopped, restarted or been removed.
    private mutating func endIncarnations(of node: UInt64, before incarnation: UInt64) {
        let isGone: (ClientID) -> Bool = { $0.node == node && $0.incarnation < incarnation }
        removeSubscribers(where: isGone)
        removeBlockedClients(as: .requeuedAfterStop, where: isGone)
        markPresent(node)
        watches.remove(where: isGone)
    }

    /// The name under which a user's KV.ONCE ids are kept.
    func onceScope(of userID: UInt64) -> String { users[id: userID]?.name ?? "" }

    /// Passes the key changes of the last command to the features that react to them.
    mutating func takeChanges(by writer: ClientID? = nil) {
        for change in data.changes {
            if change.kind != .event && change.kind != .groups { hasSideEffect = true }
            watches.note(change, data)
            writes.note(change, data, at: index)
            blocking.note(change)
            announce(change, by: writer)
        }
        data.changes = []
    }

    /// Finishes an item, or the expiry at the end of an entry.
    private mutating func settle() {
        takeChanges()
        serveWaiters()
    }
}
