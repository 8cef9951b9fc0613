import Base
import Consensus

/// Receives the log's records during recovery, verified and in the order in which they were appended. If recovery throws, the
/// visitor must discard everything that it received.
package protocol RecoveryVisitor {
    /// An entry. An index at or below the group's last one replaces the log from there on. `payload` is valid only during the
    /// call. Indexes are contiguous, except that in a compacted log a group's first entry may have any index. A `base` then
    /// follows later, and every entry after that base is delivered.
    mutating func entry(group: GroupID, index: LogIndex, term: Term, kind: Entry.Kind, payload: ByteView)
    /// The group's hard state from here on.
    mutating func hardState(group: GroupID, _ state: HardState)
    /// Entries through `index` were known to be committed when this was written.
    mutating func commitHint(group: GroupID, index: LogIndex)
    /// A state file covers everything through `index`, and the group's log starts after it.
    mutating func base(group: GroupID, index: LogIndex, term: Term)
    /// A state file covers everything through `index`, and the group's log is now empty.
    mutating func restart(group: GroupID, index: LogIndex, term: Term)
    /// The node's incarnation from here on.
    mutating func incarnation(_ incarnation: Incarnation)
    /// Reports the progress of recovery, in bytes of segment files. Called about once per MiB.
    mutating func progress(bytesDone: Int, bytesTotal: Int)
}

/// What recovery did besides delivering records.
package struct RecoveryReport: Equatable, Sendable {
    /// The last frame, which was being written when the node went down, and was cut off. It had not been acknowledged, unless it
    /// is corrupt in a way that looks the same (docs/internals/log-format.md).
    package struct TornTail: Equatable, Sendable, CustomStringConvertible {
        package var file: String
        /// Where the frame begins, in bytes.
        package var offset: Int
        /// The frame's number.
        package var sequence: UInt64
        /// The frame's size in bytes, according to its header.
        package var byteCount: Int
        package var reason: String
        package var description: String {
            "\(file): truncated frame \(sequence), \(byteCount) bytes at offset \(offset), which was never completed (\(reason))"
        }
    }
    /// Nil if the log ends with a complete frame.
    package var tornTail: TornTail?
    /// The number of segments that hold frames.
    package var segments = 0
    /// The number of complete frames read.
    package var frames: UInt64 = 0
    /// Records read.
    package var records: UInt64 = 0
    /// Bytes of segment files read.
    package var bytes = 0
}
