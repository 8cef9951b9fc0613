import Base
import Database
import Node
import Restoring
import Structures

/// One node's state in a snapshot, as printed by `show` and `diff`.
package struct SnapshotNodeSummary: Equatable, Sendable {
    package var node: Int
    package var incarnation: UInt64
    package var role: String
    package var term: UInt64
    package var commit: UInt64
    package var applied: UInt64
    package var keys: Int
    /// A digest of the keys, values and expiry times.
    package var digest: String

    package init(
        node: Int, incarnation: UInt64, role: String, term: UInt64, commit: UInt64, applied: UInt64, keys: Int, digest: String
    ) {
        self.node = node
        self.incarnation = incarnation
        self.role = role
        self.term = term
        self.commit = commit
        self.applied = applied
        self.keys = keys
        self.digest = digest
    }

    init(_ file: StoredPart, _ outline: StateOutline) {
        let state = file.state
        self.init(
            node: Int(state.nodeIncarnation.node.rawValue), incarnation: state.nodeIncarnation.incarnation.rawValue,
            role: "\(state.role)",
            term: state.term.rawValue, commit: state.commitIndex.rawValue, applied: state.appliedIndex.rawValue,
            keys: outline.keyCount,
            digest: outline.contentDigest.text)
    }
}
