import Base
import Database
import RESP

/// CLIENT and its subcommands. They apply only to this node's connections.
struct ClientCommands: LocalCommandFamily {
    let call: LocalCall
    let clients: ClientTable
    let subscribers: Subscribers
    let pause: ClientPause
    /// Nil in a transaction, where no reply can be deferred.
    let barrier: PauseBarrier?

    func run(_ local: LocalCommand) {
        switch local {
        case .clientID: connection.writer.integer(Int64(connection.id.rawValue))
        case .clientGetName: clientGetName()
        case .clientSetName: clientSetName()
        case .clientSetInfo: clientSetInfo()
        case .clientInfo: clientInfo()
        case .clientList: clientList()
        case .clientKill: clientKill()
        case .clientReply: clientReply()
        case .clientPause: clientPause()
        case .clientNoEvict: clientSwitch(\.isNoEvict)
        case .clientNoTouch: clientSwitch(\.isNoTouch)
        case .clientUnpause:
            pause.end()
            connection.writer.ok()
        // The only capability, `redirect`, concerns replicas that refuse writes. Here every node accepts writes.
        case .clientCapabilities: connection.writer.ok()
        case .clientHelp: CommandHelp.reply("CLIENT", Self.clientHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func clientSetName() {
        if !ConnectionCommands.isNameAllowed(arguments[2]) { return replyError(ConnectionCommands.nameError) }
        connection.name = arguments[2].array
        subscribers.registerName(of: connection)
        connection.writer.ok()
    }

    private func clientGetName() {
        if connection.name.isEmpty { return connection.writer.null() }
        connection.name.withView { connection.writer.bulk($0) }
    }

    private func clientSetInfo() {
        let value = arguments[3]
        let isLibraryName = arguments[2].equalsIgnoringCase("lib-name")
        if !isLibraryName && !arguments[2].equalsIgnoringCase("lib-ver") {
            return replyError("ERR Unrecognized option '\(arguments[2].text)'")
        }
        if !ConnectionCommands.isNameAllowed(value) {
            return replyError("ERR \(arguments[2].text) cannot contain spaces, newlines or special characters.")
        }
        if isLibraryName { connection.libraryName = value.array } else { connection.libraryVersion = value.array }
        connection.writer.ok()
    }

    private func clientReply() {
        let mode = arguments[2]
        if mode.equalsIgnoringCase("on") {
            // A closing connection may have missed replies or pushes.
            if !connection.hasOutputGap { connection.replyMode.turnOn() }
            connection.writer.ok()
        } else if mode.equalsIgnoringCase("off") {
            connection.replyMode.turnOff()
        } else if mode.equalsIgnoringCase("skip") {
            connection.replyMode.skipNext()
        } else {
            replyError("ERR syntax error")
        }
    }

    private func clientSwitch(_ path: ReferenceWritableKeyPath<ClientConnection, Bool>) {
        if arguments[2].equalsIgnoringCase("on") {
            connection[keyPath: path] = true
        } else if arguments[2].equalsIgnoringCase("off") {
            connection[keyPath: path] = false
        } else {
            return replyError("ERR syntax error")
        }
        connection.writer.ok()
    }

    /// CLIENT PAUSE milliseconds [WRITE | ALL]: pauses this node's clients. If pauses overlap, the stricter mode and the later
    /// end apply.
    private func clientPause() {
        var holdsReads = true
        if arguments.count > 4 { return replyError("ERR syntax error") }
        if arguments.count == 4 {
            if arguments[3].equalsIgnoringCase("write") {
                holdsReads = false
            } else if !arguments[3].equalsIgnoringCase("all") {
                return replyError("ERR CLIENT PAUSE mode must be WRITE or ALL")
            }
        }
        guard let milliseconds = parseInteger(arguments[2]) else {
            return replyError("ERR timeout is not an integer or out of range")
        }
        if milliseconds < 0 { return replyError("ERR timeout is negative") }
        if milliseconds > Int64.max / 1_000_000 { return replyError("ERR timeout is out of range") }
        pause.begin(until: context.now.instant + .milliseconds(UInt64(milliseconds)), holdsReads: holdsReads)
        if let barrier { barrier.reply(to: connection) } else { connection.writer.ok() }
    }

    private static let clientHelp = [
        "CACHING (YES|NO)", "    In OPTIN or OPTOUT mode, set whether the next command's keys are tracked.",
        "CAPA <capability> [<capability> ...]", "    Declare capabilities of the client. They have no effect.",
        "GETREDIR", "    Return the ID of the client that receives this connection's invalidations.",
        "GETNAME", "    Return this connection's name.",
        "ID", "    Return this connection's client ID.",
        "INFO", "    Return this connection's state and statistics.",
        "KILL <ip:port>", "    Close the connection with this client address.",
        "KILL <option> <value> [<option> <value> [...]]",
        "    Close the connections that match all filters: ADDR, LADDR, TYPE, USER, SKIPME, ID, MAXAGE.",
        "LIST [TYPE type | ID id [id ...]]", "    Return information about the connections of this node.",
        "PAUSE <timeout> [WRITE|ALL]", "    Suspend the clients of this node for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)", "    Turn this connection's replies on or off, or skip the next one.",
        "SETNAME <name>", "    Set this connection's name.",
        "SETINFO <option> <value>", "    Record the client library's name (LIB-NAME) or version (LIB-VER).",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]", "         [OPTIN] [OPTOUT] [NOLOOP]",
        "    Turn invalidation messages for client-side caching on or off.",
        "TRACKINGINFO", "    Return this connection's tracking settings.",
        "UNBLOCK <clientid> [TIMEOUT|ERROR]", "    End a client's blocking command with a timeout or an error.",
        "UNPAUSE", "    Resume the clients paused by CLIENT PAUSE.",
        "NO-EVICT (ON|OFF)", "    Exempt this connection from client eviction.",
        "NO-TOUCH (ON|OFF)", "    Keep this connection's commands from resetting the idle time of keys.",
    ]

    // MARK: lists

    private func clientList() {
        var wanted = clients.ordered
        if arguments.count >= 4 && arguments[2].equalsIgnoringCase("id") {
            var ids: [UInt64] = []
            for index in 3..<arguments.count {
                guard let id = parseInteger(arguments[index]), id > 0 else {
                    return replyError("ERR Invalid client ID")
                }
                ids.append(UInt64(id))
            }
            wanted = wanted.filter { ids.contains($0.id.rawValue) }
        } else if arguments.count == 4 && arguments[2].equalsIgnoringCase("type") {
            guard let type = ClientType(arguments[3]) else {
                return replyError("ERR Unknown client type '\(arguments[3].text)'")
            }
            wanted = wanted.filter { self.type(of: $0) == type }
        } else if arguments.count != 2 {
            return replyError("ERR syntax error")
        }
        let text = wanted.map { node.describer.describeWithCounts($0) + "\n" }.joined()
        var copy = text
        copy.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// The client type of a connection.
    private func type(of connection: ClientConnection) -> ClientType { subscribers.isSubscribed(connection) ? .pubsub : .normal }

    private func clientInfo() {
        var text = node.describer.describe(connection) + "\n"
        text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }

    // MARK: kill

    private func clientKill() {
        if arguments.count == 3 {
            let address = arguments[2].text
            guard let victim = clients.all.first(where: { $0.address == address && !$0.isClosing }) else {
                return replyError("ERR No such client")
            }
            kill(victim)
            return connection.writer.ok()
        }
        var filter = KillFilter()
        if let reason = filter.read(arguments) { return replyError(reason) }
        if let name = filter.user, machine.users[name: name] == nil {
            return replyError("ERR No such user '\(String(decoding: name, as: UTF8.self))'")
        }
        if let error = filter.id.flatMap(node.describer.errorForRemoteClient) { return replyError(error) }
        var killed = 0
        for victim in clients.ordered where !victim.isClosing {
            if filter.skipsCaller && victim === connection { continue }
            if let name = filter.user, name != node.describer.userName(of: victim) { continue }
            if !filter.matches(victim, at: context.now.instant) || filter.type.map({ $0 != type(of: victim) }) ?? false {
                continue
            }
            kill(victim)
            killed += 1
        }
        connection.writer.integer(killed)
    }

    private func kill(_ victim: ClientConnection) {
        clients.close(victim, victim === connection ? .afterOutput : .atOnce)
    }
}

/// The client types of CLIENT LIST and CLIENT KILL.
private enum ClientType {
    case normal, pubsub
    /// These match no connection, because nodes are not clients of each other.
    case master, replica

    init?(_ word: ByteView) {
        if word.equalsIgnoringCase("normal") {
            self = .normal
        } else if word.equalsIgnoringCase("pubsub") {
            self = .pubsub
        } else if word.equalsIgnoringCase("master") {
            self = .master
        } else if word.equalsIgnoringCase("replica") || word.equalsIgnoringCase("slave") {
            self = .replica
        } else {
            return nil
        }
    }
}

/// The filters of CLIENT KILL. A connection must match all that are given.
private struct KillFilter {
    var id: UInt64?
    var address: String?
    var localAddress: String?
    var type: ClientType?
    var user: [UInt8]?
    /// MAXAGE: only connections that are at least this many seconds old.
    var ageMin: UInt64 = 0
    var skipsCaller = true

    /// Reads the options from argument 2 on; returns the error to reply, or nil.
    mutating func read(_ arguments: Arguments) -> String? {
        if arguments.count % 2 != 0 { return "ERR syntax error" }
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let option = arguments[index]
            let value = arguments[index + 1]
            if option.equalsIgnoringCase("id") {
                guard let number = parseInteger(value), number > 0 else { return "ERR client-id should be greater than 0" }
                id = UInt64(number)
            } else if option.equalsIgnoringCase("maxage") {
                guard let seconds = parseInteger(value) else { return "ERR maxage is not an integer or out of range" }
                if seconds <= 0 { return "ERR maxage should be greater than 0" }
                ageMin = UInt64(seconds)
            } else if option.equalsIgnoringCase("addr") {
                address = value.text
            } else if option.equalsIgnoringCase("laddr") {
                localAddress = value.text
            } else if option.equalsIgnoringCase("type") {
                guard let type = ClientType(value) else { return "ERR Unknown client type '\(value.text)'" }
                self.type = type
            } else if option.equalsIgnoringCase("user") {
                user = value.array
            } else if option.equalsIgnoringCase("skipme") {
                if value.equalsIgnoringCase("yes") {
                    skipsCaller = true
                } else if value.equalsIgnoringCase("no") {
                    skipsCaller = false
                } else {
                    return "ERR syntax error"
                }
            } else {
                return "ERR syntax error"
            }
        }
        return nil
    }

    func matches(_ connection: ClientConnection, at now: Instant) -> Bool {
        if (now - connection.openedAt).rawValue / 1_000_000_000 < ageMin { return false }
        if let id, connection.id.rawValue != id { return false }
        if let address, connection.address != address { return false }
        if let localAddress, connection.localAddress != localAddress { return false }
        return true
    }
}
