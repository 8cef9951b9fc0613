import Base
import Database
import RESP

/// Commands that act on the connection itself, such as PING, SELECT, AUTH and HELLO. They are answered locally, in command order.
struct ConnectionCommands: LocalCommandFamily {
    let call: LocalCall
    let clients: ClientTable
    let monitors: MonitorFeed
    let subscribers: Subscribers
    let tracker: KeyTracker
    let authenticator: Authenticator
    let watches: ShardWatches

    func run(_ local: LocalCommand) {
        switch local {
        case .ping: ping()
        case .echo: connection.writer.bulk(arguments[1])
        case .select: select()
        case .auth: authenticate()
        case .hello: hello()
        case .reset: reset()
        case .quit: quit()
        case .monitor:
            monitors.add(connection)
            connection.writer.ok()
        // Every node serves every key. Libraries send READONLY unasked, so it must not weaken reads; KV.CONSISTENCY does that.
        case .asking, .readonly, .readwrite: connection.writer.ok()
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func ping() {
        if arguments.count > 2 { return replyError("ERR wrong number of arguments for 'ping' command") }
        if connection.version == .two && subscribers.isSubscribed(connection) {
            connection.writer.array(2)
            connection.writer.bulk("pong")
            return connection.writer.bulk(arguments.count == 2 ? arguments[1] : .empty)
        }
        if arguments.count == 2 { connection.writer.bulk(arguments[1]) } else { connection.writer.simple("PONG") }
    }

    private func select() {
        guard let index = parseInteger(arguments[1]) else {
            return replyError("ERR value is not an integer or out of range")
        }
        if index < 0 || index > 15 { return replyError("ERR DB index is out of range") }
        connection.database = Int(index)
        connection.writer.ok()
    }

    private func hello() {
        var next = 1
        var version = connection.version
        if arguments.count > 1 {
            guard let wanted = parseInteger(arguments[1]) else {
                return replyError("ERR Protocol version is not an integer or out of range")
            }
            if wanted != 2 && wanted != 3 { return replyError("NOPROTO unsupported protocol version") }
            version = wanted == 3 ? .three : .two
            next = 2
        }
        var name: ByteView?
        while next < arguments.count {
            let option = arguments[next]
            let more = arguments.count - 1 - next
            if option.equalsIgnoringCase("auth") && more >= 2 {
                next += 3
            } else if option.equalsIgnoringCase("setname") && more >= 1 {
                name = arguments[next + 1]
                if !Self.isNameAllowed(arguments[next + 1]) { return replyError(Self.nameError) }
                next += 2
            } else {
                return replyError("ERR Syntax error in HELLO option '\(option.text)'")
            }
        }
        if !greet() { return }
        connection.version = version
        if let name { connection.name = name.array }
        subscribers.registerName(of: connection)
        let writer = connection.writer
        writer.map(connection.listener == .sentinel ? 6 : 7)
        writer.bulk("server")
        writer.bulk("redis")
        writer.bulk("version")
        writer.bulk(text: Version.redis)
        writer.bulk("proto")
        writer.integer(version == .three ? 3 : 2)
        writer.bulk("id")
        writer.integer(Int64(connection.id.rawValue))
        writer.bulk("mode")
        writer.bulk(text: (connection.mode.fixed ?? .standalone).rawValue)
        if connection.listener != .sentinel {
            writer.bulk("role")
            writer.bulk(text: node.master(for: connection) == nil ? "master" : "replica")
        }
        writer.bulk("modules")
        writer.array(0)
    }

    private func reset() {
        monitors.remove(connection)
        subscribers.reset(connection)
        watches.unwatch(connection)
        tracker.stop(connection)
        authenticator.logOut(connection)
        connection.version = .two
        connection.database = 0
        connection.name = []
        connection.mode.reset()
        connection.replyMode.reset()
        connection.isNoEvict = false
        connection.isNoTouch = false
        connection.readMode = ReadMode()
        connection.runs.order = nil
        connection.writer.simple("RESET")
    }

    private func quit() {
        subscribers.endHolds(of: connection)
        connection.writer.ok()
        subscribers.noteOrderlyClose(connection, received: .max)
        clients.closeAfterReply(connection)
    }

    /// Connection names have no spaces, line ends or other bytes outside `!` ... `~`.
    static func isNameAllowed(_ name: ByteView) -> Bool { name.array.allSatisfy { $0 >= 0x21 && $0 <= 0x7E } }
    static let nameError = "ERR Client names cannot contain spaces, newlines or special characters."

    /// AUTH [username] password
    private func authenticate() {
        guard let credentials = Credentials(in: arguments, of: .auth) else { return replyError("ERR syntax error") }
        if arguments.count == 2 && !node.users.known.standard.needsPassword {
            return replyError(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
            )
        }
        if authenticator.logIn(connection, with: credentials) { connection.writer.ok() }
    }

    /// Authenticates for HELLO; false after replying with an error.
    private func greet() -> Bool {
        if let credentials = Credentials(in: arguments, of: .hello) { return authenticator.logIn(connection, with: credentials) }
        if authenticator.isOrWouldBeAccepted(connection) { return true }
        replyError(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be "
                + "used to authenticate the client and select the RESP protocol version at the same time")
        return false
    }
}
