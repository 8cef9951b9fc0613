import Base
import Commands
import Consensus
import Database
import Node

/// Corrupts a replica by inserting a key without a log entry. The key is in a database that no client uses, so only counters and
/// digests can reveal it. A run ends only when all states are equal again (`isSettled`).
final class DivergenceChecker: GroupComponent {
    /// The machines that have had a corrupted state. A state file can spread it before the first digest check.
    private var affected: [NodeID] = []
    /// The derived state of the first node that reached each applied index.
    private var derived: [LogIndex: (state: DerivedState, node: NodeID)] = [:]

    private static let strayKey: StaticString = "stray"

    private static let strayDatabase: Int = 15

    func isCorrupted(_ state: StateMachine) -> Bool { state.keyCount(Self.strayDatabase) > 0 }

    func isCorrupted(_ node: Node) -> Bool { isCorrupted(node.machine) }

    /// Corrupts one replica, when all are up and correct.
    func corruptReplica() {
        guard options.digestCheckInterval != nil,
            group.allSatisfy({ machine in machine.node.map { !isCorrupted($0) && !$0.isResyncing } ?? false })
        else { return }
        _ = corrupt(world.faultRandom.choice(of: group))
    }

    /// Returns false if the node's state can't be changed now.
    func corrupt(_ machine: Machine) -> Bool {
        guard machine.node?.machine.corrupt(key: ByteView(Self.strayKey), database: Self.strayDatabase) == true
        else { return false }
        note("the state of node \(machine.id) is corrupted")
        world.statistics.corruptions += 1
        noteAffected(machine)
        return true
    }

    private func noteAffected(_ machine: Machine) {
        if !affected.contains(machine.id) { affected.append(machine.id) }
    }

    /// Checks after each turn that every alarm has a cause, and that a correct node is taken out of service only if a majority
    /// was corrupted.
    func checkAlarms(_ machine: Machine, _ node: Node) throws(Violation) {
        if affected.isEmpty {
            // The abort would hide the wrong copy from all other checkers.
            if let failure = node.machine.shard?.moves.move.failure, failure.hasSuffix(SlotMove.wrongCopyEnding) {
                throw Violation(.placement, "a move has failed, but no replica was corrupted: \(failure)")
            }
            guard node.hasSeenDigestsDiffer || node.isDiverged else { return }
            throw Violation(.stateDigest, "node \(machine.id) reports different digests, but no replica was corrupted")
        }
        if isCorrupted(node) { noteAffected(machine) }
        if node.isDiverged, !affected.contains(machine.id), affected.count * 2 < group.count {
            throw Violation(.stateDigest, "node \(machine.id) considers itself diverged, but only other nodes were corrupted")
        }
    }

    /// Whether no node waits for a state file, and all or none have the stray key.
    var replicasAreRepaired: Bool {
        let nodes = group.compactMap(\.node)
        guard let odd = nodes.first(where: { $0.isResyncing || isCorrupted($0) != isCorrupted(nodes[0]) }) else { return true }
        world.unsettledReason = odd.isResyncing ? "node \(odd.id) is still resyncing" : "a corrupted replica was not detected"
        return false
    }

    /// Applying entries, starting and installing a state file must leave a node with the same derived state.
    func compareDerivedState(_ machine: Machine, _ node: Node) throws(Violation) {
        guard let state = node.derivedState else { return }
        let index = node.machine.appliedIndex
        guard let known = derived[index] else {
            derived[index] = (state, machine.id)
            return
        }
        if known.state == state { return }
        throw Violation(.stateDigest, "at entry \(index) node \(known.node) had \(known.state), node \(machine.id) has \(state)")
    }

    func wasAffected(_ node: NodeID) -> Bool { affected.contains(node) }
}
