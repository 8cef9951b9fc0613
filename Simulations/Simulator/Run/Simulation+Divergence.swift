import Base
import Database
import Node

/// What the simulator knows about replicas that it has corrupted.
struct DivergenceRecord {
    /// The machines that have had a corrupted state. A state file can spread it before the first digest check.
    var affected: [NodeID] = []
    /// The derived state of the first node that reached each applied index.
    var derived: [LogIndex: (state: DerivedState, node: NodeID)] = [:]
}

extension RunOptions {
    /// Half of the runs compare digests often, which must never raise an alarm by itself. Some of those also corrupt replicas.
    mutating func drawDigestChecks() {
        var random = RandomGenerator(seed: seed ^ 0x6469_6765_7374)
        guard promptness == nil, random.chance(1, in: 2) else { return }
        digestCheckInterval = .milliseconds(random.choice(of: [200, 1_000]))
        // A repair needs a majority for one digest, so all voters must come back in the end, and their number must be odd.
        let losesVoters = disksRot || changesMembers || faultWeights.contains { FaultKind.losses.contains($0.kind) }
        guard nodeCount >= 3, nodeCount % 2 == 1, !losesVoters, !faultWeights.isEmpty, random.chance(1, in: 2) else { return }
        faultWeights.append((.corruptReplica, max(1, faultWeights.reduce(0) { $0 + $1.weight } / 3)))
        // The snapshot checks would reject replicas that differ.
        takesSnapshots = false
        stateFiles.retryDelay = min(stateFiles.retryDelay, .milliseconds(500))
    }
}

/// Corrupts a replica by inserting a key without a log entry. The key is in a database that no client uses, so only digests can
/// reveal it. A run ends only when all states are equal again (`isSettled`).
extension Simulation {
    private static let strayKey: StaticString = "stray"
    private static let strayDatabase: Int = 15

    func isCorrupted(_ state: StateMachine) -> Bool { state.keyCount(Simulation.strayDatabase) > 0 }
    func isCorrupted(_ node: Node) -> Bool { isCorrupted(node.machine) }

    /// Corrupts one replica, when all are up and correct.
    func corruptReplica() {
        guard options.digestCheckInterval != nil,
            machines.allSatisfy({ machine in machine.node.map { !isCorrupted($0) && !$0.isResyncing } ?? false })
        else { return }
        let machine = faultRandom.choice(of: machines)
        guard machine.node?.machine.corrupt(key: ByteView(Simulation.strayKey), database: Simulation.strayDatabase) == true
        else { return }
        note("the state of node \(machine.id) is corrupted")
        statistics.corruptions += 1
        noteAffected(machine)
    }

    private func noteAffected(_ machine: Machine) {
        if !divergence.affected.contains(machine.id) { divergence.affected.append(machine.id) }
    }

    /// Checks after each turn that every alarm has a cause, and that a correct node is taken out of service only if a majority
    /// was corrupted.
    func judgeAlarms(_ machine: Machine, _ node: Node) throws(Violation) {
        if divergence.affected.isEmpty {
            guard node.hasSeenDigestsDiffer || node.isDiverged else { return }
            throw Violation(.stateDigest, "node \(machine.id) reports different digests, and no replica was corrupted")
        }
        if isCorrupted(node) { noteAffected(machine) }
        if node.isDiverged, !divergence.affected.contains(machine.id), divergence.affected.count * 2 < machines.count {
            throw Violation(.stateDigest, "node \(machine.id) takes itself for diverged, and only others were corrupted")
        }
    }

    /// Whether no node waits for a state file, and all or none have the stray key.
    var replicasAreRepaired: Bool {
        let nodes = machines.compactMap(\.node)
        guard let odd = nodes.first(where: { $0.isResyncing || isCorrupted($0) != isCorrupted(nodes[0]) }) else { return true }
        unsettled = odd.isResyncing ? "node \(odd.id) is still resyncing" : "a corrupted replica was not detected"
        return false
    }

    /// Applying entries, starting and installing a state file must leave a node with the same derived state.
    func compareDerivedState(_ machine: Machine, _ node: Node) throws(Violation) {
        guard let state = node.derivedState else { return }
        let index = node.machine.appliedIndex
        guard let known = divergence.derived[index] else {
            divergence.derived[index] = (state, machine.id)
            return
        }
        if known.state == state { return }
        throw Violation(.stateDigest, "at entry \(index) node \(known.node) had \(known.state), node \(machine.id) has \(state)")
    }
}
