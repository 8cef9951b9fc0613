import Base
import Consensus
import Storage

/// An orderly end: leadership is handed on, commands on their way are answered, then the process may stop.
struct ShutdownState {
    /// When the node stops waiting.
    var deadline: Instant
    /// The log's seal is on its way to the disk, or there.
    var hasSealed = false
    /// The state machine was told that the connections end.
    var hasEndedRun = false
}

extension Node {
    /// How long an orderly end may take.
    private static let shutdownGrace = Nanoseconds.milliseconds(2_000)
    /// The same where a part of the log or a state file is to be replaced first, without which the next start would be refused.
    private static let mendingGrace = Nanoseconds.milliseconds(8_000)

    func shutdownRequested() {
        if shutdown != nil { return }
        shutdown = ShutdownState(
            deadline: now.instant + (group.isAloneInMemory ? Node.mendingGrace : Node.shutdownGrace))
        // The pause behind a file that failed may be longer than that.
        if group.isAloneInMemory { group.files.retryAt = now.instant }
        log(.notice, "stopping: no new commands are taken, what is on its way is answered first")
        if group.raft.role == .leader, peers.contains(where: { openLink(to: $0.id) != nil }) {
            if case .started(let successor) = group.raft.transferLeadership(to: nil, now: now) {
                log(.info, "handing leadership to node \(successor)")
            }
        }
        isTurnWanted = true
    }

    /// Ends the node when nothing is on its way any more, or when the time is up.
    func continueShutdown() {
        guard let shutdown else { return }
        endRun()
        if (!isAllAnswered || group.isAloneInMemory) && now.instant < shutdown.deadline { return }
        if now.instant < shutdown.deadline {
            if !log.isIdle { return }
            if !shutdown.hasSealed {
                log.seal()
                self.shutdown?.hasSealed = true
                return
            }
        }
        for connection in clients.values.ordered(by: { $0.id < $1.id }) where !connection.isClosing {
            connection.isClosing = true
            effects.closeClients.append((connection.id, afterOutput: true))
        }
        if group.isAloneInMemory { log(.error, "stops without a state file that it could start from: \(storageWarning)") }
        effects.exit = 0
    }

    /// Says that this run's connections end, once what they were handed has left: nobody is served any more who could not be answered.
    private func endRun() {
        guard shutdown?.hasEndedRun == false else { return }
        if now.instant + .milliseconds(1_000) < (shutdown?.deadline ?? now.instant),
            clients.values.contains(where: { !$0.handovers.isEmpty })
        {
            return
        }
        reached.toldAt = Instant(nanoseconds: 0)
        tellReached()
        shutdown?.hasEndedRun = true
        if clients.values.contains(where: \.isInState) { group.tell(.runEnds, []) }
    }

    /// Whether commands on their way are executed, the replies have left, and others go on without this node.
    private var isAllAnswered: Bool {
        if !group.proposals.isEmpty || group.largeCommand != nil || holdsReplies { return false }
        if clients.values.contains(where: { $0.isBehind && !$0.isClosing }) { return false }
        return group.raft.role == .leader ? peers.isEmpty : group.reads.isEmpty
    }
}
