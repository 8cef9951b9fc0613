import Base

/// The id of a distributed snapshot. Ids grow over the life of a cluster, and 0 means none. Every peer frame carries the id that
/// its sender recorded last, which is called its *colour* (Lai and Yang, 1987). A receiver that has not seen that snapshot's
/// marker on the channel knows, before it processes the frame, that a marker was lost.
///
/// From the high bits to the low ones: 42 bits of milliseconds since 1970 (enough until 2109), 12 bits of the initiator's node
/// id, and 10 bits of its incarnation.
package struct SnapshotID: Hashable, Comparable, Sendable, CustomStringConvertible {
    package let rawValue: UInt64
    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package static let none = SnapshotID(0)
    package static func < (a: SnapshotID, b: SnapshotID) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }

    /// The node that started the snapshot.
    package var initiator: NodeID { NodeID(UInt32(truncatingIfNeeded: rawValue >> 10) & SnapshotID.nodeNumberMax) }

    /// Milliseconds since 1970 by the initiator's clock, or later.
    package var milliseconds: UInt64 { rawValue >> SnapshotID.lowBits }

    /// The largest node id that an initiator may have.
    package static let nodeNumberMax: UInt32 = 4095
    private static let millisecondsMax: UInt64 = 1 << 42 - 1
    private static let lowBits: UInt64 = 22

    /// Makes a unique id above `seen`, or returns nil if the ids are exhausted. Two nodes differ in their node ids. Two
    /// incarnations of a node differ in the low bits, unless 1024 restarts lie between them. Within an incarnation, and between
    /// incarnations that have seen each other's ids, ids grow even if the clock goes back.
    package static func make(above seen: SnapshotID, wall: WallTime, node: NodeID, incarnation: Incarnation) -> SnapshotID? {
        check(node.rawValue > 0 && node.rawValue <= nodeNumberMax, "an initiator's number fits into an id")
        let clock = UInt64(clamping: wall.milliseconds)
        let milliseconds = max(clock, seen == .none ? 1 : seen.rawValue >> lowBits + 1)
        if milliseconds > millisecondsMax { return nil }
        let id = SnapshotID(milliseconds << lowBits | UInt64(node.rawValue) << 10 | incarnation.rawValue & 1023)
        check(id > seen, "ids grow")
        return id
    }
}
