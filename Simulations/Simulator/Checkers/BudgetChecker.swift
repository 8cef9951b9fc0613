import Base
import Consensus
import Database
import Node
import Storage

/// The state of the budget checks for one incarnation of a node.
struct BudgetState {
    var logBytesAtStart = 0
    var stateFiles: UInt64 = 0
    /// For each peer being probed in this term: the probed index, and how often the leader has stepped back.
    var probes: [(peer: NodeID, nextIndex: LogIndex, steps: Int)] = []
    var voters: [NodeID] = []
}

/// Budget checks find bugs that violate no safety guarantee but waste round trips, writes, time, memory or disk space.
final class BudgetChecker: GroupComponent {
    private let generated: GeneratedWorkload
    private let raftChecker: RaftChecker
    private var commitTimes = CommitTimes()

    init(_ world: World, shard: ShardID, generated: GeneratedWorkload, raftChecker: RaftChecker) {
        self.generated = generated
        self.raftChecker = raftChecker
        super.init(world, shard: shard)
    }

    /// Runs the budget checks after each turn.
    func checkBudgets(_ machine: Machine, _ node: Node, _ raft: Raft, peers: [PeerStatus]) throws(Violation) {
        if raft.role == .leader { try checkProbes(machine, raft, peers) } else { machine.whiteBox.budgets.probes.clear() }
        if options.changesMembers { try checkPromotion(machine, raft) }
        if node.stateFilesWritten != machine.whiteBox.budgets.stateFiles { try checkStateFiles(machine, node) }
    }

    /// Each rejected append must take the leader back by at least a whole term of its log (Raft paper, end of section 5.3).
    private func checkProbes(_ machine: Machine, _ raft: Raft, _ peers: [PeerStatus]) throws(Violation) {
        let before = machine.whiteBox.budgets.probes
        if before.isEmpty && !peers.contains(where: { $0.state == .probe }) { return }
        machine.whiteBox.budgets.probes = peers.filter { $0.state == .probe }.map { peer in
            guard let old = before.first(where: { $0.peer == peer.peer }), peer.nextIndex <= old.nextIndex else {
                return (peer.peer, peer.nextIndex, 0)
            }
            return (peer.peer, peer.nextIndex, old.steps + (peer.nextIndex < old.nextIndex ? 1 : 0))
        }
        guard let probe = machine.whiteBox.budgets.probes.first(where: { $0.steps > raft.log.runs.count + 2 }) else { return }
        throw Violation(
            .throughput,
            "node \(machine.id) has stepped back \(probe.steps) times for node \(probe.peer), in a log of \(raft.log.runs.count) terms"
        )
    }

    /// A learner must be promoted only when it lags by less than an election timeout (Raft thesis, section 4.2.1).
    private func checkPromotion(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let before = machine.whiteBox.budgets.voters
        machine.whiteBox.budgets.voters = raft.configuration.voters
        guard raft.role == .leader, machine.seen.ledTerm == raft.term, raft.configuration.voters != before else { return }
        let now = machine.clock.now(at: time).instant
        guard let known = machine.whiteBox.commits.last(where: { now - $0.at > options.raft.electionTimeoutMax }) else { return }
        for peer in raft.peers where raft.configuration.voters.contains(peer.peer) && !before.contains(peer.peer) {
            if peer.matchIndex >= known.index { continue }
            throw Violation(
                .throughput,
                "node \(peer.peer) was promoted at index \(peer.matchIndex), but \(known.index) was committed an election timeout ago"
            )
        }
    }

    /// A node may write a state file only after enough log, on request, or to recover from a fault.
    private func checkStateFiles(_ machine: Machine, _ node: Node) throws(Violation) {
        machine.whiteBox.budgets.stateFiles = node.stateFilesWritten
        let isTroubled =
            options.disk.failedReadsOneIn > 0 || options.filesLostOneIn > 0 || options.corruptsDisks
            || options.enables(rareBranch: "followerInstallsStateFile")
            || options.faultWeights.contains { $0.kind == .fullDisk || $0.kind == .corruptReplica }
        guard let written = machine.disk.durable?.writtenBytes else { return }
        let bytes = written - machine.whiteBox.budgets.logBytesAtStart
        // Allow one for the log that the incarnation started with, and one for log that is still being written.
        if node.stateFilesWritten <= bytes / options.stateFiles.logBytesMin + generated.savesAsked + 2 { return }
        if world.tolerates(.extraStateFile, if: isTroubled) { return }
        throw Violation(
            .throughput, "node \(machine.id) has written \(node.stateFilesWritten) state files for \(bytes >> 10) KiB of log")
    }

    // MARK: latency

    /// Whether `RunOptions.latencyBound` applies to a machine from `since` on. It does not during startup or while the disk is
    /// slow.
    private func isTimed(_ machine: Machine, since: Instant) -> Bool {
        since > machine.slowUntil + .milliseconds(200) && commitTimes.first.map { since > $0 + .milliseconds(1_000) } ?? false
    }

    /// Checks the latency of a client's batch once all its replies have arrived.
    func checkReplyLatency(of client: Client) throws(Violation) {
        guard let bound = options.latencyBound, let machine = client.link?.machines[1],
            isTimed(machines[machine], since: client.sentAt)
        else { return }
        guard let allowedWait = client.allowedWait, time > client.sentAt + allowedWait + bound else { return }
        throw Violation(
            .latency,
            "client \(client.index) at node \(machines[machine].id) has waited since \(seconds(client.sentAt)) for its replies")
    }

    /// Checks that blocked clients and subscribers get their output soon after the entry that causes it was committed.
    func checkPushLatency(at machine: Machine, _ node: Node, _ composed: ComposedWorkload) throws(Violation) {
        guard let bound = options.latencyBound, node.machine.appliedIndex > machine.seen.appliedIndex,
            let committedAt = commitTimes.time(of: node.machine.appliedIndex), isTimed(machine, since: committedAt),
            time - committedAt > bound
        else { return }
        let links: [Link] = machine.effects.clientOutput.map { machine.connections[Int($0.rawValue) - 1] }
        guard let link = links.first(where: { composed.awaitsOnlyEntries($0, committedAt: committedAt, bound: bound) }) else {
            return
        }
        throw Violation(
            .latency,
            "node \(machine.id) was late to notify connection \(link.number) of an entry committed at \(seconds(committedAt))")
    }

    // MARK: leaks

    /// Whether every node has released all memory and files that it no longer needs.
    var hasNoLeaks: Bool {
        for machine in group {
            guard let node = machine.node else { continue }
            let known = node.fileNames + [NodeIdentity.fileName]
            let strays = machine.disk.files.keys.filter { !known.contains($0) }.map(\.text).sorted()
            guard let leftover = node.leak ?? strays.first.map({ "an unknown file, \($0)" }) else { continue }
            world.unsettledReason = "node \(machine.id) still holds \(leftover)"
            return false
        }
        return true
    }

    /// Called when a node's commit index has advanced.
    func noteCommit() {
        if options.latencyBound != nil { commitTimes.note(committedThrough: raftChecker.committed.lastIndex, at: time) }
    }
}
