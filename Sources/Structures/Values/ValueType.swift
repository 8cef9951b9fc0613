import Base

/// The type of a value, as reported by TYPE. Raw values are part of the state file format and never change. They follow the
/// order of the cases.
@frozen @usableFromInline
package enum ValueType: UInt8, Sendable, CaseIterable {
    case string = 0
    case list = 1
    case set = 2
    case sortedSet = 3
    case hash = 4
    case stream = 5
    case json = 6
    case filter = 7

    /// A type takes three bits in a key's entry and in stored formats. Their last value stands for this number and all higher ones. In
    /// a stored format the type's number then follows in a byte of its own, and in memory the value's object has it.
    @inlinable package static var escapeCode: UInt8 { 7 }

    /// Whether a packed list holds two entries for each element, such as a field and its value.
    @inlinable package var packsPairs: Bool {
        switch self {
        case .sortedSet, .hash: true
        case .string, .list, .set, .stream, .json, .filter: false
        }
    }

    /// The reply of TYPE.
    package var name: StaticString {
        switch self {
        case .string: "string"
        case .list: "list"
        case .set: "set"
        case .sortedSet: "zset"
        case .hash: "hash"
        case .stream: "stream"
        case .json: "ReJSON-RL"
        case .filter: "MBbloom--"
        }
    }

    // The synthesized members would be calls from other modules, and every access to a key uses them.
    @inlinable package init?(rawValue: UInt8) {
        guard rawValue <= ValueType.filter.rawValue else { return nil }
        self = unsafeBitCast(rawValue, to: ValueType.self)
    }
    @inlinable package var rawValue: UInt8 { unsafeBitCast(self, to: UInt8.self) }
    @inlinable package static func == (a: Self, b: Self) -> Bool { a.rawValue == b.rawValue }
    @inlinable package static func != (a: Self, b: Self) -> Bool { !(a == b) }
}
