import Base

/// Checks that no term has two leaders (paper, Figure 3, Election Safety).
package struct ElectionSafety: Sendable {
    private var leaders: [Term: NodeID] = [:]

    package init() {}

    /// Number of terms that had a leader.
    package var count: Int { leaders.count }

    /// Notes that `node` leads `term`. Returns true the first time.
    @discardableResult
    package mutating func leads(_ node: NodeID, in term: Term) throws(InvariantViolation) -> Bool {
        guard let known = leaders.updateValue(node, forKey: term) else { return true }
        if known != node {
            throw InvariantViolation(.electionSafety, "term \(term) has two leaders, node \(known) and node \(node)")
        }
        return false
    }
}
