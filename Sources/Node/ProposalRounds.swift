/// The middle of a turn: proposes the batched writes, requests a read index for the batched reads, and drains Raft.
///
/// A reply can let a stalled client continue, whose commands then need another round.
final class ProposalRounds: NodeComponent {
    /// Work that remains after this many rounds waits for the next turn, so that the sockets are served in between.
    private static let roundsMax: Int = 4

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let entries: EntryBuilder
    private let reads: ReadIndexQueue
    private let applier: Applier
    private let raft: RaftDriver
    private let writes: WriteSubmitter
    private let dispatcher: Dispatcher

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ entries: EntryBuilder, _ reads: ReadIndexQueue,
        _ applier: Applier, _ raft: RaftDriver, _ writes: WriteSubmitter, _ dispatcher: Dispatcher
    ) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.entries = entries
        self.reads = reads
        self.applier = applier
        self.raft = raft
        self.writes = writes
        self.dispatcher = dispatcher
    }

    /// Entries are normally applied one turn after their commit, so that the next append and log write start first. A leader with
    /// nothing to send takes its commits before `Applier` runs, and so replies a turn earlier.
    func prepareTurn() {
        guard context.lifecycle.isActive, entries.isIdle, !proposer.queue.hasOpenBatch, replica.leadsWithNewCommits else {
            return
        }
        raft.drain()
    }

    func run() {
        var count: Int = 0
        repeat {
            count += 1
            replica.tickIfDue()
            replica.trackLeader()
            writes.continueLargeCommand()
            proposer.sendToLeader()
            entries.propose(isLeading: proposer.sendsToItself)
            reads.requestIndex()
            raft.drain()
            dispatcher.resumeClients()
        } while count < ProposalRounds.roundsMax && hasWork
        if hasWork || applier.canApply { context.isTurnWanted = true }
    }

    /// Whether commands could be proposed or requested at once.
    var hasWork: Bool {
        proposer.queue.hasOpenBatch || reads.hasOpenBatch || entries.canRelease || writes.hasUnstartedLargeCommand
    }
}
