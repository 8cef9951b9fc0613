import Base
import Database
import RESP

/// CLIENT and its subcommands. Apart from KILL, PAUSE and UNPAUSE, they apply only to this node's connections.
struct ClientCommands: LocalCommandFamily {
    let call: LocalCall
    let clients: ClientTable
    let subscribers: Subscribers
    let pause: ClientPause
    let orders: ClientOrders
    /// No reply can be deferred there.
    let inTransaction: Bool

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
        case .clientUnpause: clientUnpause()
        case .clientCapabilities:
            // The only capability concerns replicas that refuse writes. Here every node accepts writes.
            if (2..<arguments.count).contains(where: { arguments[$0].equalsIgnoringCase("redirect") }) {
                connection.acceptsRedirects = true
            }
            connection.writer.ok()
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

    /// CLIENT PAUSE milliseconds [WRITE | ALL]. If pauses overlap, the stricter mode and the later end apply.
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
        if milliseconds > ClientOrder.pauseMillisecondsMax { return replyError("ERR timeout is out of range") }
        let action: ClientOrder.Action = .pause(milliseconds: milliseconds, holdsReads: holdsReads)
        if !order(action) { return }
        pause.begin(until: context.now.instant + .milliseconds(UInt64(milliseconds)), holdsReads: holdsReads)
        if inTransaction { connection.writer.ok() } else { orders.awaitCommandsInFlight(of: action, for: connection) }
    }

    private func clientUnpause() {
        if !order(.unpause) { return }
        pause.end()
        connection.writer.ok()
    }

    /// Orders an action for all nodes. Returns true if the caller must execute it on this node and reply: in a transaction, or
    /// before the cluster version that has orders.
    private func order(_ action: ClientOrder.Action) -> Bool {
        if !orders.isAvailable { return true }
        if let error = orders.refusal(of: action) {
            replyError(error)
            return false
        }
        if inTransaction { orders.submitWithoutWaiting(action) } else { orders.submit(action, for: connection) }
        return inTransaction
    }

    private static let clientHelp = [
        "CACHING (YES|NO)", "    In OPTIN or OPTOUT mode, set whether the next command's keys are tracked.",
        "CAPA <capability> [<capability> ...]", "    Declare capabilities of the client. They affect only the filter CAPA.",
        "GETREDIR", "    Return the ID of the client that receives this connection's invalidations.",
        "GETNAME", "    Return this connection's name.",
        "ID", "    Return this connection's client ID.",
        "INFO", "    Return this connection's state and statistics.",
        "KILL <ip:port>", "    Close the connection with this client address.",
        "KILL <option> <value> [<option> <value> [...]]",
        "    Close the connections that match all filters: MAXAGE, IDLE, SKIPME, and the following, which the",
        "    prefix NOT- negates: ID, TYPE, USER, ADDR, LADDR, IP, NAME, LIB-NAME, LIB-VER, DB, FLAGS, CAPA.",
        "    It applies to all nodes, unless it has ID, ADDR or LADDR.",
        "LIST [<option> <value> [...]]", "    Describe the connections of this node that match the filters of KILL.",
        "PAUSE <timeout> [WRITE|ALL]", "    Suspend the clients of all nodes for <timeout> milliseconds.",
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

    /// The filters of the current command. Returns nil after replying with an error.
    private func filter(isKill: Bool) -> ClientFilter? {
        do throws(ClientFilter.Invalid) {
            return try ClientFilter(
                arguments, of: connection, at: context.now.instant, subscribers, node.describer, machine.users, isKill: isKill)
        } catch {
            replyError(error.text)
            return nil
        }
    }

    private func clientList() {
        guard let wanted = filter(isKill: false)?.select(from: clients.ordered) else { return }
        let text = wanted.map { node.describer.describeWithCounts($0) + "\n" }.joined()
        var copy = text
        copy.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }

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
        guard let filter = filter(isKill: true) else { return }
        for id in filter.ids { if let error = node.describer.errorForRemoteClient(id) { return replyError(error) } }
        if !filter.isForOneNode && !order(.kill(filter: Array(arguments.copies.dropFirst(2)))) { return }
        let victims: [ClientConnection] = filter.select(from: clients.ordered).filter { !$0.isClosing }
        for victim in victims { kill(victim) }
        connection.writer.integer(victims.count)
    }

    private func kill(_ victim: ClientConnection) {
        clients.close(victim, victim === connection ? .afterOutput : .atOnce)
    }
}
