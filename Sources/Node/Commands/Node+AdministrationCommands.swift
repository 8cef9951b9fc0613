import Base
import Consensus
import Database
import RESP

/// Commands for operators: DEBUG, and the KV commands that `kvctl` uses.
extension Node {
    // MARK: KV

    func kvStatus(_ connection: ClientConnection) {
        FigureReply.status.write(FigureSource(self, for: connection), to: connection.writer)
    }

    /// KV.TRANSFER-LEADER [node]: answered when the transfer has begun; the new leader shows in KV.STATUS.
    func kvTransferLeader(_ connection: ClientConnection) {
        var target: NodeID?
        if arguments.count > 1 {
            guard let number = parseInteger(arguments[1]), number > 0, number <= Int64(UInt32.max),
                group.raft.configuration.voters.contains(NodeID(UInt32(number)))
            else { return replyError(connection, "ERR no such node in this cluster") }
            target = NodeID(UInt32(number))
        }
        if let target, target == group.raft.leader { return connection.writer.ok() }
        switch group.raft.transferLeadership(to: target, now: now) {
        case .started(let successor):
            log(.notice, "handing leadership to node \(successor), as asked by \(connection.address)")
            isTurnWanted = true
            connection.writer.ok()
        case .notLeader(let hint):
            replyError(connection, hint.map { "NOTLEADER node \($0) leads: ask it" } ?? "NOTLEADER no leader is known")
        case .noCandidate:
            replyError(connection, "ERR no other node is connected and up to date: leadership stays here")
        case .alreadyInProgress:
            replyError(connection, "ERR leadership is already being handed on")
        }
    }

    // MARK: DEBUG

    func debugSleep(_ connection: ClientConnection) {
        guard let seconds = parseDouble(arguments[2]), seconds >= 0, seconds <= 3600 else {
            return replyError(connection, "ERR DEBUG SLEEP takes 0 to 3600 seconds")
        }
        // Only this connection sleeps: the node has promises to others.
        connection.waiting = .time(now.instant + Nanoseconds(UInt64(seconds * 1e9)))
        connection.isStalled = true
        sleeping.append(connection.id)
    }
}
