import Base
import Consensus
import Database

/// Orders to a script that every node carries out (`ScriptOrders`; docs/internals/scripting.md). They are notices in the log behind the script's entry:
/// the leader allows it the next stretch of instructions before it needs it, and a client may have it ended.
extension Group {
    /// What this group has done about the script at work.
    struct ScriptOrdering {
        /// What this node has allowed as leader.
        var allowed: (script: StateMachine.ScriptInLog, stretches: UInt64)?
        /// Clients who want to have a script ended.
        var enders: [(connection: ConnectionID, script: StateMachine.ScriptInLog)] = []
    }

    /// Whether something committed can be applied, or gone on with, without waiting for anybody.
    var canApply: Bool {
        if resync != nil { return false }
        if machine.awaitsOrder { return committed.last?.index ?? .zero > machine.ordersHeardThrough }
        return !committed.isEmpty || machine.isSuspended
    }

    /// As leader, allows the script at work the next stretch when half of the last one is used up.
    func allowNextStretch() {
        guard raft.role == .leader, let script = machine.scriptInLog, let stretches = machine.stretchesWanted else { return }
        if let last = ordering.allowed, last.script == script, last.stretches >= stretches { return }
        ordering.allowed = (script, stretches)
        tell(.scriptGoesOn, script.entry.rawValue, script.number, stretches)
        proposals.hurry()
    }

    /// Has the script in the log ended, for a client that waits for what comes of it.
    func endScript(_ script: StateMachine.ScriptInLog, for connection: ClientConnection) {
        connection.waiting = .scriptEnd
        let isTold = ordering.enders.contains { $0.script == script }
        ordering.enders.append((connection.id, script))
        if isTold { return }
        tell(.scriptEnds, script.entry.rawValue, script.number)
        proposals.hurry()
    }

    /// Tells those who wanted a script to end whether it did.
    func answerEnders() {
        let running = machine.scriptInLog
        let waiting = ordering.enders
        ordering.enders.removeAll()
        for (id, script) in waiting {
            // One that is gone stays, too: the word that it gave is on its way, and need not be given again.
            if script == running && !machine.scriptHasWritten {
                if node.clients[id.rawValue] != nil || !ordering.enders.contains(where: { $0.script == script }) {
                    ordering.enders.append((id, script))
                }
                continue
            }
            guard let connection = node.clients[id.rawValue] else { continue }
            if script == running {
                node.replyError(connection, Node.hasWritten)
            } else if machine.hasEnded(script) {
                connection.writer.ok()
            } else {
                node.replyError(connection, "NOTBUSY No scripts in execution right now.")
            }
            node.answered(connection)
            connection.waiting = nil
            node.resumeWhenIdle(connection)
        }
    }
}
