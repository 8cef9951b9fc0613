/// A node's id, starting at 1. On the wire, 0 means "no node".
@frozen @usableFromInline
package struct NodeID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package let rawValue: UInt32
    @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
    @inlinable package static func < (a: NodeID, b: NodeID) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: NodeID, b: NodeID) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }
}

/// A Raft group (one consensus instance, one database). Only `GroupID.first` is in use.
@frozen @usableFromInline
package struct GroupID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package let rawValue: UInt32
    @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
    package static let first = GroupID(0)
    @inlinable package static func < (a: GroupID, b: GroupID) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: GroupID, b: GroupID) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }
}

/// A Raft term (paper, section 5.1). 0 is before the first election.
@frozen @usableFromInline
package struct Term: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static var zero: Term { Term(0) }
    @inlinable package var next: Term { Term(rawValue + 1) }
    @inlinable package static func < (a: Term, b: Term) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: Term, b: Term) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }
}

/// A position in a group's log. The first entry has index 1; 0 is before the first.
@frozen @usableFromInline
package struct LogIndex: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static var zero: LogIndex { LogIndex(0) }
    @inlinable package var next: LogIndex { LogIndex(rawValue + 1) }
    /// The previous index. The index must not be zero.
    @inlinable package var previous: LogIndex {
        check(rawValue > 0, "log index 0 has no predecessor")
        return LogIndex(rawValue - 1)
    }
    @inlinable package static func < (a: LogIndex, b: LogIndex) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: LogIndex, b: LogIndex) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }
}

/// One lifetime of a node's process, from start to exit. Its number comes from the clock at startup, or is one above the previous
/// number, so `(NodeID, Incarnation)` never repeats.
@frozen @usableFromInline
package struct Incarnation: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package let rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Incarnation, b: Incarnation) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: Incarnation, b: Incarnation) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package var description: String { "\(rawValue)" }
}

/// The cluster's identity, 128 random bits chosen at its creation. Nodes of different clusters reject each other.
package struct ClusterID: Hashable, Sendable, CustomStringConvertible {
    package let high: UInt64
    package let low: UInt64
    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }
    /// 32 hexadecimal digits.
    @usableFromInline package var description: String {
        String(hexadecimal: high, digits: 16) + String(hexadecimal: low, digits: 16)
    }
    /// Parses the 32 digits of `description`. Returns nil for any other text.
    package init?(text: String) {
        guard text.utf8.count == 32, let high = UInt64(text.prefix(16), radix: 16),
            let low = UInt64(text.suffix(16), radix: 16), text.first != "+", text.dropFirst(16).first != "+"
        else { return nil }
        self.init(high: high, low: low)
    }
}

/// Monotonic time in nanoseconds since an arbitrary start; only differences are meaningful. Pure modules get it with events and
/// never read
/// a clock.
@frozen @usableFromInline
package struct Instant: Hashable, Comparable, Sendable {
    @usableFromInline package var nanoseconds: UInt64
    @inlinable package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
    @inlinable package static func < (a: Instant, b: Instant) -> Bool { a.nanoseconds < b.nanoseconds }
    @inlinable package static func == (a: Instant, b: Instant) -> Bool { a.nanoseconds == b.nanoseconds }
    /// The instant that is `duration` after `a`.
    @inlinable package static func + (a: Instant, duration: Nanoseconds) -> Instant {
        Instant(nanoseconds: a.nanoseconds &+ duration.rawValue)
    }
    /// Time from `b` to `a`; zero when `b` is later.
    @inlinable package static func - (a: Instant, b: Instant) -> Nanoseconds {
        Nanoseconds(a.nanoseconds > b.nanoseconds ? a.nanoseconds - b.nanoseconds : 0)
    }
    @inlinable package static var never: Instant { Instant(nanoseconds: .max) }
}

/// A span of time in nanoseconds.
@frozen @usableFromInline
package struct Nanoseconds: Hashable, Comparable, Sendable {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func milliseconds(_ value: UInt64) -> Nanoseconds { Nanoseconds(value * 1_000_000) }
    @inlinable package static func microseconds(_ value: UInt64) -> Nanoseconds { Nanoseconds(value * 1_000) }
    @inlinable package static func < (a: Nanoseconds, b: Nanoseconds) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: Nanoseconds, b: Nanoseconds) -> Bool { a.rawValue == b.rawValue }
}

/// Wall-clock time in microseconds since 1970. Only a leader stamps it into an entry.
@frozen @usableFromInline
package struct WallTime: Hashable, Comparable, Sendable {
    @usableFromInline package var microseconds: Int64
    @inlinable package init(microseconds: Int64) { self.microseconds = microseconds }
    @inlinable package var milliseconds: Int64 { microseconds / 1000 }
    @inlinable package static func < (a: WallTime, b: WallTime) -> Bool { a.microseconds < b.microseconds }
    @inlinable package static func == (a: WallTime, b: WallTime) -> Bool { a.microseconds == b.microseconds }
}

/// The monotonic time and the wall-clock time, read together by the server or the simulator.
@frozen @usableFromInline
package struct Now: Sendable {
    @usableFromInline package var instant: Instant
    @usableFromInline package var wall: WallTime
    @inlinable package init(instant: Instant, wall: WallTime) {
        self.instant = instant
        self.wall = wall
    }
}
