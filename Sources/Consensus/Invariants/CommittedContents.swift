import Base

/// Checks that a committed entry has the same payload on every member, and changes at most one voter (thesis, section 4.1).
package struct CommittedContents: Sendable {
    /// Payload digests by index. Nil for entries that no node has reported.
    private var digests: [UInt64?] = []
    /// The log index of `digests[0]`.
    private var first: LogIndex?
    /// The newest configuration. Nil if later entries were skipped.
    private var configuration: Configuration?

    /// Starts with no known entries.
    package init() {}

    /// Notes that `node` considers `entry` committed.
    package mutating func commits(_ node: NodeID, _ entry: Entry) throws(InvariantViolation) {
        let first = self.first ?? entry.index
        self.first = first
        if entry.index < first { return }
        let place = Int(entry.index.rawValue - first.rawValue)
        let digest = entry.payload.withView { hash($0, seed: UInt64(entry.kind.rawValue)) }
        if place < digests.count {
            if let known = digests[place], known != digest {
                throw InvariantViolation(
                    .stateMachineSafety, "node \(node) has committed different content at index \(entry.index)")
            }
            digests[place] = digest
            return
        }
        if place > digests.count { configuration = nil }
        digests += repeatElement(nil, count: place - digests.count)
        digests.append(digest)
        guard entry.kind == .configuration, let next = Configuration(payload: entry.payload) else { return }
        defer { configuration = next }
        guard let last = configuration else { return }
        if next.voterDifferenceCount(from: last) > 1 {
            throw InvariantViolation(.membership, "entry \(entry.index) changes more than one voter")
        }
        if next.newestID < last.newestID { throw InvariantViolation(.membership, "entry \(entry.index) reuses a node id") }
    }
}
