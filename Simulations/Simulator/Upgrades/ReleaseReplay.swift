import Base
import Commands
import Consensus
import Database
import Node
import RESP
import Storage
import Structures

/// Cuts the committed logs of a run into steps that the previous release's `kvd` can apply (docs/internals/release-replay.md).
///
/// It applies each log once more, with nothing but what a real node has, and requires the states that the run's nodes had.
package struct ReleaseReplay {
    /// The entries of one shard.
    package struct Selection: Sendable {
        package let shard: Int
        package let indexes: ClosedRange<UInt64>

        package init(shard: Int, indexes: ClosedRange<UInt64>) {
            self.shard = shard
            self.indexes = indexes
        }
    }

    /// The cluster version of the previous release.
    package static let version: ClusterVersion = KnownFormats.previousRelease.version

    private let simulation: Simulation
    private let recorder: LogRecorder

    /// - Parameter simulation: has run with `RunOptions.stayAtPreviousVersion`.
    package init(after simulation: Simulation) {
        guard let recorder = simulation.nodeDriver.recorder else { unreachable("the run has recorded its logs") }
        self.simulation = simulation
        self.recorder = recorder
    }

    /// Divides each shard's log, or only the selection, into at most `count` steps of equal length.
    package func forEachStep(count: Int, of selection: Selection?, _ body: (ReplayStep) -> Void) throws(Violation) {
        for (shard, checkers) in zip(simulation.world.options.shards, simulation.checkers.groups) {
            if selection?.shard ?? shard.rawValue != shard.rawValue { continue }
            let cursor: Cursor = Cursor(
                recorder.log(of: shard, checkers.raft.committed), digests: checkers.state.digests,
                clusterID: simulation.world.machines[0].identity.clusterID, node: shard.node(1))
            let last: Int = min(cursor.log.count, Int(clamping: selection?.indexes.upperBound ?? .max))
            try cursor.advance(through: min(last, Int(clamping: selection?.indexes.lowerBound ?? 1) - 1))
            let length: Int = (last - cursor.applied + count - 1) / count
            while cursor.applied < last {
                var step: ReplayStep = ReplayStep(from: cursor.machine, cursor.identity)
                let first: Int = cursor.applied
                try cursor.advance(through: min(last, first + length))
                step.finish(with: Array(cursor.log[first..<cursor.applied]), at: cursor.machine)
                body(step)
            }
        }
    }

    /// One shard's state on its way through the log.
    private final class Cursor {
        let log: [Entry]
        let identity: NodeIdentity
        let machine: StateMachine
        private var digests: StateDigests
        private let cache: DigestCache
        private let writer: ReplyWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)

        init(_ log: [Entry], digests: StateDigests, clusterID: ClusterID, node: NodeID) {
            self.log = log
            self.digests = digests
            identity = NodeIdentity(clusterID: clusterID, nodeID: node, salt: 1)
            machine = StateMachine(seed: clusterID.high ^ clusterID.low, table: .standard, version: .first)
            machine.requireScriptDecisions(afterEach: NodeOptions.defaultScriptQuota)
            cache = DigestCache(machine)
        }

        var applied: Int { Int(machine.appliedIndex.rawValue) }

        /// Goes further if a script needs a decision from a later entry, so that the real node gets that entry too.
        func advance(through last: Int) throws(Violation) {
            var last: Int = last
            while applied < last {
                let place: Int = applied
                var lookahead: Int = place
                while !machine.apply(log[place], replies: writer) {
                    if !machine.awaitsScriptDecision || machine.scanForScriptDecisions(among: log[place...lookahead]) { continue }
                    lookahead += 1
                    check(lookahead < log.count, "the log of a settled run has the decisions for its scripts")
                    last = max(last, lookahead + 1)
                }
                try compareWithNodes()
            }
        }

        private func compareWithNodes() throws(Violation) {
            let digest: Digest = cache.digest()
            do throws(Violation) {
                try digests.applied(NodeID(0), through: machine.appliedIndex, digest: digest.high ^ digest.low)
            } catch {
                throw Violation(
                    .compatibility,
                    "after entry \(applied) of shard \(identity.nodeID.shard), the nodes have another state than the log alone gives; "
                        + "an option or a rare branch without isReplicated affects it")
            }
        }
    }
}
