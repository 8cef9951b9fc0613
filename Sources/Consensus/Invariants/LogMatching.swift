import Base

/// Checks that two logs with an entry of the same index and term are the same up to there (paper, Figure 3, Log Matching).
package enum LogMatching {
    /// Compares two logs above `known`. The caller has already verified that they match through that index.
    package static func compare(
        _ one: some LogReader, of oneNode: NodeID, _ other: some LogReader, of otherNode: NodeID, above known: LogIndex
    ) throws(InvariantViolation) {
        var index = min(one.lastIndex, other.lastIndex)
        var matched: LogIndex?
        while index > known {
            guard let oneTerm = one.term(at: index), let otherTerm = other.term(at: index) else { return }
            if oneTerm == otherTerm {
                if matched == nil { matched = index }
            } else if let matched {
                throw InvariantViolation(
                    .logMatching,
                    "nodes \(oneNode) and \(otherNode) have the same entry at index \(matched), but at index \(index) the terms "
                        + "\(oneTerm) and \(otherTerm)")
            }
            index = index.previous
        }
    }
}
