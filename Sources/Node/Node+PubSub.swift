import Base
import Database
import RESP

/// Clients that listen. Subscriptions are the state machine's; the node hands its own clients their messages when it has applied the PUBLISH.
extension Node {
    /// Whether a client listens to anything. What it has just sent may change that.
    func isListening(_ connection: ClientConnection) -> Bool {
        connection.mayListen && !listening(connection).isEmpty
    }

    /// What a client listens to.
    func listening(_ connection: ClientConnection) -> ListeningCounts {
        if !connection.mayListen || isMuted(connection) { return ListeningCounts() }
        return group.machine.listening(of: reference(to: connection))
    }

    func reference(to connection: ClientConnection) -> ClientReference {
        ClientReference(owner: id, incarnation: incarnation, connection: connection.id.rawValue)
    }

    /// A command that changes what its client listens to goes into the log.
    @inline(__always)
    func noteListening(_ connection: ClientConnection, _ command: Command) {
        if !command.changesListening { return }
        connection.mayListen = true
        connection.isInState = true
        tellName(connection)
    }

    /// Tells the state machine the name of a client that listens, ahead of what makes it listen: with it, it can come back.
    func tellName(_ connection: ClientConnection) {
        if !connection.mayListen || connection.name == connection.toldName || !group.machine.keepsMessages { return }
        connection.toldName = connection.name
        if connection.receipts == nil { connection.receipts = MessageReceipts() }
        let bytes = ByteBuffer(capacity: 64)
        bytes.append(byte: Notice.listenerNamed.rawValue)
        bytes.append(integer: connection.id.rawValue)
        bytes.append(connection.name)
        var ends = [1, 9, bytes.count]
        group.tell(bytes, &ends)
    }

    /// Lets the state machine forget what it has of a connection that is closed, and remember where it was.
    func tellGone(_ closed: ClientConnection) {
        if !closed.isInState && !closed.isWatching { return }
        // After a broken connection it is not known what arrived: the client may have gone a little before that was noticed here.
        var position = closed.receivedThrough ?? marks.changes(.milliseconds(50), before: now.instant)
        if !closed.output.isEmpty || closed.isCut {
            let sent = closed.isCut ? nil : closed.receipts?.position(received: closed.output.passed, delivered: position)
            position = min(position, sent ?? closed.leftThrough ?? .max)
        }
        group.tell(.clientGone, closed.id.rawValue, position)
    }

    /// A client has closed its connection in an orderly way. A message that was still in flight then counts as not received.
    func clientAcknowledged(_ id: ConnectionID, except unacknowledged: Int) {
        guard let connection = clients[id.rawValue], !connection.isClosing else { return }
        noteOrderlyClose(connection, received: connection.output.passed - unacknowledged)
    }

    /// Notes which messages a closing subscriber has received, so that the next one of its name does not get them again.
    ///
    /// - Parameter bytes: how much of the output the client has received, or is going to.
    func noteOrderlyClose(_ connection: ClientConnection, received bytes: Int) {
        guard let receipts = connection.receipts else { return }
        connection.receivedThrough = receipts.position(received: bytes, delivered: deliveredThrough)
    }

    /// The sequence number up to which messages are delivered. Those of a suspended script wait for its end.
    private var deliveredThrough: UInt64 { group.machine.isSuspended ? changesBefore : group.machine.changes }

    /// For checkers: whether any subscriber is connected.
    package var hasSubscribers: Bool { clients.values.contains { !$0.isClosing && isListening($0) } }

    /// Disconnects all subscribers of a node that has been out of service for `noLeaderGrace`. They get no messages here, and PING would not tell them.
    func disconnectSubscribers() {
        let subscribers = clients.values.filter { !$0.isClosing && isListening($0) }.ordered { $0.id < $1.id }
        if subscribers.isEmpty || isPlanted("partitionedSubscribersStay") { return }
        log(.warning, "closed \(subscribers.count) subscribers so that they can reconnect to another node: \(group.refusal)")
        for connection in subscribers {
            connection.isClosing = true
            effects.closeClients.append((connection.id, afterOutput: true))
        }
    }

    /// Says up to where named clients have got all messages: when this node has ended, nobody can ask it.
    func tellReached() {
        if reached.nextNotice > now.instant || shutdown?.hasEndedRun == true { return }
        reached.toldAt = now.instant
        var position = marks.changes(.milliseconds(50), before: now.instant)
        for connection in clients.values where !connection.toldName.isEmpty && !connection.output.isEmpty {
            if let left = connection.leftThrough { position = min(position, left) }
        }
        if position <= reached.told { return }
        reached.told = position
        group.tell(.listenersReached, position)
    }

    /// The link to a node is closed. If the node has ended, its clients will come to the others at once.
    func tellUnheard(_ peer: NodeID, since heard: Instant) {
        guard shutdown == nil, group.machine.hasListeners(peer), let run = group.machine.lastApplied(of: peer)?.incarnation else {
            return
        }
        group.tell(.nodeUnheard, UInt64(peer.rawValue), run.rawValue, marks.changes(.milliseconds(250), before: heard))
    }

    /// Where a client that listens in protocol 2 sends a command that may not stand there: what becomes of it. Nil where it is taken as usual.
    func takeWhileListening(_ connection: ClientConnection, _ resolution: CommandResolution) -> Taken? {
        guard connection.version == .two, case .command(let command) = resolution, !command.changesListening else { return nil }
        // Only then it is known what the client listens to.
        if !connection.isIdle { return .mustWait }
        if !isListening(connection) {
            connection.mayListen = false
            return nil
        }
        switch localCommands[command.index] {
        case .ping, .quit, .reset: return nil
        default: break
        }
        connection.lastCommandAt = now.instant
        statistics.commandCounts[command.index].rejected += 1
        let isExec = localCommands[command.index] == .exec
        if isExec { stopWatching(connection) }
        let prefix = isExec ? "EXECABORT Transaction discarded because of:" : "ERR"
        replyError(
            connection,
            "\(prefix) Can't execute '\(command.fullName)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )
        return .taken
    }

    /// Lets the state machine forget what it keeps for a connection that goes on (RESET). Messages that are applied before that are not shown.
    func forgetInState(_ connection: ClientConnection) {
        if !connection.isInState { return }
        group.tell(.clientGone, connection.id.rawValue)
        connection.isInState = false
        connection.toldName = []
        connection.mutedThrough = group.proposals.nextNumber - 1
    }

    private func isMuted(_ connection: ClientConnection) -> Bool {
        if connection.mutedThrough == 0 { return false }
        if let last = group.machine.lastApplied(of: id), last.incarnation == incarnation, last.number >= connection.mutedThrough {
            connection.mutedThrough = 0
            return false
        }
        return true
    }

    // MARK: messages

    /// Hands a message to a client that listens; `message` has the form of protocol 2.
    func push(_ message: ByteView, to number: UInt64) {
        guard let connection = clients[number], !connection.isClosing, !isMuted(connection) else { return }
        let start = connection.output.count
        if start == 0 || connection.leftThrough == nil { connection.leftThrough = changesBefore }
        connection.output.append(message)
        if !connection.toldName.isEmpty {
            reached.pushed = group.machine.changes
            connection.receipts?.note(
                end: connection.output.passed + connection.output.count, turn: statistics.turns, before: changesBefore,
                through: deliveredThrough)
        }
        if connection.version == .three { connection.output.overwrite(at: start, integer: UInt8(ascii: ">")) }
        answered(connection)
        // While replies are held it is not the client that is slow.
        if connection.output.count > configuration.listenerLimits.lowest && !holdsReplies {
            closeIfTooSlow(connection)
        } else if connection.slowSince != nil {
            connection.slowSince = nil
        }
    }

    /// More waits for a listener than the soft limit lets it.
    private func closeIfTooSlow(_ connection: ClientConnection) {
        let (limits, bytes) = (configuration.listenerLimits, connection.output.count)
        let since = connection.slowSince ?? now.instant
        connection.slowSince = bytes > limits.soft ? since : nil
        let reason: String
        if limits.hard > 0 && bytes > limits.hard {
            reason = "over the hard limit of \(limits.hard)"
        } else if bytes > limits.soft && now.instant - since > limits.softTime {
            reason = "over the soft limit of \(limits.soft) for longer than \(limits.softTime.rawValue / 1_000_000_000) s"
        } else {
            return
        }
        log(
            .warning,
            "closed client \(connection.address): it does not read the messages that it listens to; \(bytes) bytes wait for it, \(reason) (client-output-buffer-limit pubsub)"
        )
        statistics.clientsClosedForOutput += 1
        connection.isClosing = true
        connection.isCut = true
        connection.output.removeAll()
        effects.closeClients.append((connection.id, afterOutput: false))
    }

    /// A state of the leader took the place of this node's, and with it messages that were never applied here: listeners get them from what is kept,
    /// and are told where that is not all.
    ///
    /// - Parameter changes: what the node had applied.
    func sendMissed(after changes: UInt64) {
        let listeners = clients.values.ordered { $0.id < $1.id }.filter { !$0.isClosing && isListening($0) }
        if listeners.isEmpty { return }
        if group.machine.keepsMessages {
            for connection in listeners {
                group.machine.sendMissed(to: reference(to: connection), after: changes)
                deliver()
            }
            return log(.notice, "sent \(listeners.count) clients that listen what was published while this node was behind")
        }
        for connection in listeners {
            connection.isClosing = true
            effects.closeClients.append((connection.id, afterOutput: true))
        }
        log(
            .warning,
            "closed \(listeners.count) clients that listen to channels: messages were published while this node was behind")
    }
}

/// Up to which number of `changes` a node's named clients have got messages, and up to which it has said so.
struct ReachedMessages {
    private static let interval = Nanoseconds.milliseconds(250)

    var pushed: UInt64 = 0
    var told: UInt64 = 0
    var toldAt = Instant(nanoseconds: 0)

    var nextNotice: Instant { pushed > told ? toldAt + ReachedMessages.interval : .never }
}

extension Command {
    /// Whether it is one of the commands that begin or end subscriptions. What they answer are messages, which no CLIENT REPLY turns off.
    @inline(__always) var changesListening: Bool { flags.contains(.pubsub) && flags.contains(.noScript) }
}
