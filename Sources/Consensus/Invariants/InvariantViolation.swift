/// A violated safety property of a group (paper, Figure 3).
package struct InvariantViolation: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Kind: String, Sendable {
        /// At most one leader in a term.
        case electionSafety = "election safety"
        /// Logs with an entry of the same index and term are equal up to it.
        case logMatching = "log matching"
        /// A committed entry is in the logs of all leaders of later terms.
        case leaderCompleteness = "leader completeness"
        /// The committed entry at an index never changes.
        case stateMachineSafety = "state machine safety"
        /// Voters change one at a time, and no id is reused.
        case membership
    }

    package let kind: Kind
    package let text: String

    package init(_ kind: Kind, _ text: String) {
        self.kind = kind
        self.text = text
    }

    package var description: String { "\(kind.rawValue): \(text)" }
}
