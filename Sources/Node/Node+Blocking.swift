import Base
import Consensus
import Database
import RESP

/// Clients whose commands wait for data (docs/internals/blocking.md): who waits and who is served, the state machine knows. Here is how the
/// replies reach them, and how it learns that they did.
///
/// What a blocking command took out of a key is the client's when its reply has left this node, which then says so (`Notice.handedOver`). Until
/// then the others may put it back, if they take this node for gone. So the reply is written at once only where they can't have done so
/// (`Group.isSure`). Else it asks first (`Notice.claim`).
extension Node {
    /// A command that may wait was taken: what follows it waits for its outcome, and the state machine hears of the connection's end.
    func noteBlocking(_ connection: ClientConnection, _ command: Command) {
        if command.fullName == "kv.once" {
            readArguments.take(arguments.views, from: 2, count: arguments.count - 2)
            guard case .command(let inner) = table.resolve(readArguments), inner.mayWait(readArguments) else { return }
        } else if !command.mayWait(arguments) {
            return
        }
        connection.awaitsOutcome = true
        connection.isInState = true
    }

    /// Its command found nothing, and waits.
    func beginBlocked(_ connection: ClientConnection) {
        if let index = group.machine.commandIndex {
            let words = group.machine.arguments
            connection.owed = (index, (0..<words.count).map { words[$0].array }, now.instant)
        }
        connection.isBlocked = true
        blockedClients += 1
        if connection.hasInputEnded { closeBlocked(connection) }
        regulateReading(connection)
    }

    func endBlocked(_ connection: ClientConnection) {
        if !connection.isBlocked { return }
        connection.isBlocked = false
        blockedClients -= 1
    }

    /// For checkers: the first connection whose command waits, though the state does not know of it.
    package var forgottenClient: ConnectionID? {
        if blockedClients == 0 { return nil }
        let forgotten = clients.values.filter { connection in
            connection.isBlocked && connection.claimed == nil && !connection.isClosing
                && !group.machine.isWaiting(reference(to: connection))
        }
        return forgotten.map(\.id).min()
    }

    /// A client that waits and sends nothing more is gone, as in Redis: what it waits for would be lost.
    func closeBlocked(_ connection: ClientConnection) {
        if connection.isClosing { return }
        connection.isClosing = true
        effects.closeClients.append((connection.id, afterOutput: false))
    }

    // MARK: replies

    /// Gives a client the reply of a command that had waited.
    func answerWaiting(_ number: UInt64, _ reply: ByteView, handover: UInt64) {
        guard let connection = clients[number], !connection.isClosing else { return }
        if isPlanted("serveTwice") && !connection.isBlocked { return }
        check(connection.proposalsInFlight > 0, "a command is answered once")
        if handover != 0 && shutdown?.hasEndedRun == true { return closeUnanswered(connection) }
        if handover != 0 && !group.isSure { return claim(handover, connection, reply) }
        finishWaiting(connection, reply, handover: handover)
    }

    private func finishWaiting(_ connection: ClientConnection, _ reply: ByteView, handover: UInt64) {
        var writer = connection.writer
        if connection.skippedProposal != 0 {
            writer.discards = true
            connection.skippedProposal = 0
        }
        let before = connection.output.count
        writer.preformatted(reply)
        noteReply(connection, bytes: connection.output.count - before)
        if countErrorReply(connection, from: before), let index = connection.owed?.index {
            statistics.commandCounts[index].failed += 1
        }
        if handover != 0 { awaitHandover(handover, connection) }
        if connection.owed != nil {
            // The time that it waited does not count.
            connection.owed?.taken = now.instant
            noteOwed(connection)
        }
        endBlocked(connection)
        connection.proposalsInFlight -= 1
        answered(connection)
        resumeWhenIdle(connection)
    }

    /// A command took something out at once, and its reply stands in the output from `start` on. False where it must not leave yet.
    func handsOver(_ handover: UInt64, _ connection: ClientConnection, from start: Int) -> Bool {
        if shutdown?.hasEndedRun == true {
            connection.output.truncate(to: start)
            closeUnanswered(connection)
            return false
        }
        if group.isSure {
            awaitHandover(handover, connection)
            return true
        }
        let reply = connection.output.view.dropFirst(start).array
        connection.output.truncate(to: start)
        reply.withView { claim(handover, connection, $0) }
        return false
    }

    // MARK: handing over

    /// Has the driver say when the reply has left.
    private func awaitHandover(_ handover: UInt64, _ connection: ClientConnection) {
        connection.handovers.append((handover, end: connection.output.passed + connection.output.count))
        connection.handsOverForGood = true
        awaitedOutput.append(connection.id)
    }

    /// The client was gone before its last replies came: what they hand over goes back when the connection is closed.
    func clientOutputLost(_ id: ConnectionID) {
        clients[id.rawValue]?.handovers.removeAll()
    }

    /// Says what the replies hand over that have left. Others may wait behind them for as long as the client likes.
    func confirmHandovers(_ connection: ClientConnection) {
        let left = connection.handovers.prefix { $0.end <= connection.output.passed || isPlanted("confirmUnsentHandover") }
        if left.isEmpty { return }
        group.tell(.handedOver, left.map(\.number))
        connection.handovers.removeFirst(left.count)
        if connection.handovers.isEmpty { connection.handsOverForGood = false }
    }

    /// Keeps a reply until it is known whether what it hands over is still the client's.
    private func claim(_ handover: UInt64, _ connection: ClientConnection, _ reply: ByteView) {
        connection.claimed = (handover, reply.array)
        group.tell(.claim, [handover, connection.id.rawValue])
    }

    func claimAnswered(_ number: UInt64, _ isItsOwn: Bool) {
        guard let connection = clients[number], !connection.isClosing, let (handover, reply) = connection.claimed else { return }
        connection.claimed = nil
        if !isItsOwn && !isPlanted("refusedClaimCounts") || shutdown?.hasEndedRun == true { return closeUnanswered(connection) }
        reply.withView { reply in
            // The answer itself is a proof. Where it took too long to be one, another is needed.
            if group.isSure { finishWaiting(connection, reply, handover: handover) } else { claim(handover, connection, reply) }
        }
    }

    /// What was taken out for a client goes back, or has gone back.
    private func closeUnanswered(_ connection: ClientConnection) {
        log(
            .notice,
            "closed client \(connection.address): what was taken out for it goes back, as this node ends or was not heard of")
        connection.isClosing = true
        effects.closeClients.append((connection.id, afterOutput: true))
    }

    /// A state file took the place of the state: says whether a connection still waits in it, with the one command that is unanswered.
    func stillWaits(_ connection: ClientConnection) -> Bool {
        let client = ClientReference(owner: id, incarnation: incarnation, connection: connection.id.rawValue)
        return connection.proposalsInFlight == 1 && connection.claimed == nil && group.machine.isWaiting(client)
    }
}
