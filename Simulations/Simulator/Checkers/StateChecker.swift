import Base
import Commands
import Consensus
import Database
import Forms
import Node
import Storage
import Structures

/// Checks that the same log gives the same state, in memory and in state files. A value encoding counts as covered once a file
/// with such a value has been read back.
final class StateChecker: GroupComponent {
    private let raftChecker: RaftChecker
    private let divergence: DivergenceChecker
    private let membershipTracker: MembershipTracker
    private(set) var digests = StateDigests()
    private var fileSampler: FileSampler
    /// Set once, when the run is assembled.
    var modelAudit: ModelAudit?

    init(
        _ world: World, shard: ShardID, raftChecker: RaftChecker, divergence: DivergenceChecker,
        membershipTracker: MembershipTracker
    ) {
        self.raftChecker = raftChecker
        self.divergence = divergence
        self.membershipTracker = membershipTracker
        fileSampler = FileSampler(machines: world.options.machinesMax, stateFilesOneIn: world.options.changesMembers ? 2 : 8)
        // The snapshot's own verification has already compared these.
        for state in world.startingPoint?.groups[shard.rawValue].states ?? [] {
            try? digests.applied(state.node, through: state.appliedIndex, digest: state.digest)
        }
        super.init(world, shard: shard)
    }

    func observeState(_ machine: Machine, _ node: Node) throws(Violation) {
        let isNew: Bool = machine.digestCache?.machine !== node.machine
        let cache = machine.digestCache.flatMap { $0.machine === node.machine ? $0 : nil } ?? DigestCache(node.machine)
        machine.digestCache = cache
        // The added key shares its version with another key, and the cache would confuse them at the same address.
        let digest: Digest = divergence.isCorrupted(node) ? node.machine.digest() : cache.digest()
        if node.machine.appliedIndex.rawValue % 64 == 0, digest != node.machine.digest() {
            throw Violation(.stateDigest, "a key of node \(machine.id) has changed, but its version has not")
        }
        // Audit only one node, so that the others keep using the code paths for keys without observers.
        if machine.number == min(2, options.nodeCount),
            let untold = ChangeAudit.unreported(node.machine, in: CommandGenerator.databases)
        {
            throw Violation(
                .transaction, "\(untold) at node \(machine.id), but its watchers, blocked clients and caches were not notified")
        }
        var value = digest.high ^ digest.low
        if options.planted == .otherState, machine.index == 0, raftChecker.committed.lastIndex > LogIndex(50) { value ^= 1 }
        world.trace.add(value)
        if divergence.isCorrupted(node) { return }
        // `ShadowReplica` does this after each entry, but has never loaded its indexes from a state file.
        if options.planted == nil && (isNew || node.machine.appliedIndex.rawValue % 16 == 0) { node.machine.checkInvariants() }
        try digests.applied(machine.id, through: node.machine.appliedIndex, digest: value)
        try modelAudit?.observe(node.machine, named: "node \(machine.id)")
    }

    /// Compares the state of the `ShadowReplica`, which counts as node 0.
    func compareShadow(_ state: StateMachine) throws(Violation) {
        let digest: Digest = state.digest()
        try digests.applied(NodeID(0), through: state.appliedIndex, digest: digest.high ^ digest.low)
    }

    /// Reads a sample of the state files that a node has just written.
    func noticeStateFile(_ machine: Machine, _ node: Node) throws(Violation) {
        if fileSampler.samplesStateFile(of: machine.index, written: node.stateFilesWritten) { try readStateFile(of: machine) }
    }

    /// Reads a node's newest state file as a restart would. It must be intact and hold the state as of its last entry.
    func readStateFile(of machine: Machine) throws(Violation) {
        guard !machine.isDiskDamaged, !machine.hasCorruptStateFile,
            // Skip files that the disk corrupted when they were written: the node does not rely on them.
            let name = machine.disk.stateFiles.last(where: { !machine.disk.lost.contains($0) })
        else { return }
        var loader = StateFileLoader(
            file: name.text, clusterID: machine.identity.clusterID, nodeID: machine.id, commands: .standard)
        let state: StateMachine
        let header: StateFileHeader
        do {
            let bytes = ByteBuffer()
            try machine.disk.read(name, offset: 0, count: try machine.disk.size(of: name), into: bytes)
            try loader.load(bytes.view)
            (header, state, _) = try loader.finish()
        } catch {
            throw Violation(.recovery, "node \(machine.id) has a state file that can't be loaded: \(error)")
        }
        // Before the first membership change, a node uses the members that it was started with.
        if let known = membershipTracker.membership.applied[state.appliedIndex], known.newestID != NodeID(0),
            known != header.configuration
        {
            throw Violation(.vote, "node \(machine.id) has a state file with other members than entry \(state.appliedIndex) had")
        }
        if divergence.isCorrupted(state) { return }
        let digest = state.digest()
        try digests.applied(machine.id, through: state.appliedIndex, digest: digest.high ^ digest.low)
        try modelAudit?.sample(state, named: "a state file of node \(machine.id)")
        world.statistics.forms.formUnion(FormSurvey(state).forms)
    }

    func compareFinalStates() throws(Violation) {
        var corrupted: StateDigests = StateDigests()
        let hasSpread: Bool = world.tolerates(
            .corruptionSpread, if: group.contains(where: \.isUp) && group.compactMap(\.node).allSatisfy(divergence.isCorrupted))
        for machine in group {
            guard let node = machine.node else { continue }
            node.machine.checkAccounting()
            try modelAudit?.compare(node.machine, named: "node \(machine.id)")
            let (index, digest): (LogIndex, Digest) = (node.machine.appliedIndex, node.machine.digest())
            if hasSpread {
                try corrupted.applied(machine.id, through: index, digest: digest.high ^ digest.low)
            } else {
                try digests.applied(machine.id, through: index, digest: digest.high ^ digest.low)
            }
        }
    }
}
