/// The state that a node keeps for a connection, and the commands that it answers without the store.
package struct Session: Sendable {
    /// What becomes of a command.
    package enum Route: Sendable {
        /// The node answers it.
        case local(Answer)
        /// The store executes this operation, through the log or as a read.
        case store(StoreOperation)
    }

    package internal(set) var database: Int = 0
    package internal(set) var usesRESP3: Bool = false
    package internal(set) var name: String = ""
    /// The mode of CLIENT REPLY.
    var replyMode: String = "ON"
    /// After QUIT or a protocol error, the node ignores all input and closes the connection.
    package internal(set) var isClosed: Bool = false
    package private(set) var userID: UInt64 = 0
    package private(set) var userName: String = "default"
    /// The commands since MULTI; nil outside a transaction.
    package private(set) var queued: [Words]?
    private var isTransactionFailed: Bool = false
    /// Whether it has sent WATCH since its last transaction.
    package private(set) var isWatching: Bool = false
    /// Its subscriptions.
    package private(set) var topics: [Topic] = []
    package internal(set) var tracking: Tracking?

    package init() {}

    /// Takes the connection's next command.
    package mutating func route(_ words: Words) -> Route {
        let words: Words = Users.loggedForm(of: words)
        // CLIENT CACHING applies to the next command, or to a whole transaction.
        // YES outlasts a malformed command, because tracking one more key is harmless.
        let keepsOverride: Bool =
            words[0] == "CLIENT" || tracking?.flags.contains("OPTIN") == true && Session.syntaxError(words) != nil
        defer { if queued == nil && !keepsOverride { tracking?.hasOverride = false } }
        if let answer = answerAtOnce(words) ?? answerInSubscriberMode(words) { return .local(answer) }
        if let commands = queued { return route(words, after: commands) }
        if let answer = answerSetting(words) ?? answerTracking(words) { return .local(answer) }
        switch words[0] {
        case "MULTI":
            (queued, isTransactionFailed) = ([], false)
            return .local(.ok)
        case "EXEC", "DISCARD": return .local(.error("ERR \(words[0]) without MULTI"))
        default:
            if words[0] == "WATCH" || words[0] == "UNWATCH" { isWatching = words[0] == "WATCH" }
            return store(.command(words))
        }
    }

    /// The store has executed the connection's operation. A SELECT in a transaction outlasts it.
    package mutating func noteExecuted(_ operation: StoreOperation, _ answer: Answer?) {
        if case .command(let words) = operation.content, answer?.isError == false {
            SubscriptionCommand(words)?.apply(to: &topics)
        }
        guard case .transaction(let commands, _, _) = operation.content, case .array(let answers)? = answer else { return }
        for (words, answer) in zip(commands, answers) where words[0] == "SELECT" && answer == .ok {
            database = Int(words[1]) ?? database
        }
    }

    /// The credentials in the connection's next command are right.
    package mutating func logIn(_ name: String, id: UInt64) { (userName, userID) = (name, id) }

    /// The node has refused the connection's next command without executing it.
    package mutating func refuse(_ words: Words) {
        if words.last == "EXEC" && queued != nil { (queued, isWatching) = (nil, false) } else { isTransactionFailed = true }
    }

    private mutating func route(_ words: Words, after commands: [Words]) -> Route {
        switch words[0] {
        case "MULTI": return .local(.error("ERR MULTI calls can not be nested"))
        case "WATCH": return .local(.error("ERR WATCH inside MULTI is not allowed"))
        case "DISCARD":
            (queued, isWatching) = (nil, false)
            return .local(.ok)
        case _ where words.last == "EXEC":
            let (watches, onceID): (Bool, String?) = (isWatching, words[0] == "KV.ONCE" ? words[1] : nil)
            (queued, isWatching) = (nil, false)
            var errors: [Answer] =
                isTransactionFailed ? [.error("EXECABORT Transaction discarded because of previous errors")] : []
            if onceID != nil && commands.contains(where: Model.isLocal) {
                errors.append(.error("EXECABORT Transaction discarded because of: ERR it contains a node-local command"))
            }
            if !errors.isEmpty { return .local(.oneOf(errors)) }
            if commands.isEmpty && !watches && onceID == nil { return .local(.array([])) }
            return store(.transaction(commands, watches: watches, onceID: onceID))
        default:
            queued = commands + [words]
            return .local(.status("QUEUED"))
        }
    }

    private func store(_ content: StoreOperation.Content) -> Route {
        var database: Int = database
        // The log doesn't name a database for ACL LOAD.
        if case .command(let words) = content, words.starts(with: ["ACL", "LOAD"]) { database = Model.databases[0] }
        return .store(StoreOperation(content: content, database: database, usesRESP3: usesRESP3, userID: userID))
    }
}
