/// The middle of a turn: proposes the batched writes, requests a read index for the batched reads, and drains Raft.
///
/// A reply can let a stalled client continue, whose commands then need another round.
final class ProposalRounds: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let entries: EntryBuilder
    private let reads: ReadIndexQueue
    private let applier: Applier
    private let raft: RaftDriver
    private let dispatcher: Dispatcher
    private let large: LargeCommands

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ commands: CommandComponents,
        applier: Applier, raft: RaftDriver
    ) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        entries = replication.entries
        reads = replication.readIndex
        self.applier = applier
        self.raft = raft
        dispatcher = commands.dispatcher
        large = clients.large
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
        replica.settleRoundTrips()
        var count: Int = 0
        repeat {
            count += 1
            replica.tickIfDue()
            replica.trackLeader()
            large.proposeFragments()
            proposer.sendToLeader()
            entries.propose(isLeading: proposer.sendsToItself)
            reads.requestIndex()
            raft.drain()
            dispatcher.resumeClients()
        } while count < context.options.limits.proposalRoundsMax && hasWork
        if hasWork || applier.canApply { context.isTurnWanted = true }
    }

    /// Whether commands could be proposed or requested at once.
    var hasWork: Bool {
        proposer.queue.hasOpenBatch || reads.hasOpenBatch || entries.canRelease || large.hasUnstartedCommand
    }
}
