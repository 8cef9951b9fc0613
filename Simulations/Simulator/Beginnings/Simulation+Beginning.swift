import Base
import Consensus
import Node

/// Runs that resume from a snapshot or start from a restored state.
extension Simulation {
    /// Gives the checkers the facts about the initial state.
    func take(_ beginning: Beginning) {
        committed = CommittedLog(
            first: beginning.committedFrom, terms: beginning.committedTerms, knownBy: beginning.knownBy, in: beginning.knownIn)
        expiries = ExpiryRecord(prefix: "expiring:\(options.seed):")
        // The snapshot's own verification has already compared these.
        for state in beginning.states {
            try? digests.applied(state.node, through: state.appliedIndex, digest: state.digest)
        }
        for (node, term) in beginning.leaders { _ = try? elections.leads(node, in: term) }
    }

    /// Starts the clients once the initial state is known. Inherited entries that were not known to be committed may be committed
    /// or lost. Applying the first entry of a new term decides this, because that entry follows all that survive.
    func openIfDecided(_ node: Node) throws(Violation) {
        guard let beginning, node.machine.appliedTerm > beginning.entryTerm else { return }
        let reader = StateReader(node.machine)
        atOpening?(reader)
        initial.decide(keys.fit { reader.value(of: $0) }, hasExpiringKeys: node.machine.expiringKeyCount(0) != 0)
        note("the clients begin behind entry \(node.machine.appliedIndex)")
    }
}
