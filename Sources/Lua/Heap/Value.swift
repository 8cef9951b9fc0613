/// Any Lua value, in eight bytes and without a reference count.
///
/// A number is its IEEE 754 bits. Everything else is NaN-boxed, in negative quiet NaNs that no CPU produces: 16 bits of tag, 48
/// of payload (an address in the heap). A value keeps nothing alive: it is valid as long as the heap's collector can reach its
/// object. The collector runs between instructions only, so a native function may hold values during its call, but not from one
/// call to the next.
package struct Value: Sendable, BitwiseCopyable {
    let bits: UInt64

    @inline(__always)
    init(bits: UInt64) { self.bits = bits }

    /// The result of `type(value)`.
    package enum Kind: UInt8 {
        case `nil`, boolean, number, string, table, function, thread, userdata

        /// The name of the type as scripts see it.
        package var name: StaticString {
            switch self {
            case .nil: "nil"
            case .boolean: "boolean"
            case .number: "number"
            case .string: "string"
            case .table: "table"
            case .function: "function"
            case .thread: "thread"
            case .userdata: "userdata"
            }
        }
    }

    /// The high 16 bits of a non-number.
    enum Tag {
        static let simple: UInt64 = 0xFFF9
        static let string: UInt64 = 0xFFFA
        static let table: UInt64 = 0xFFFB
        static let closure: UInt64 = 0xFFFC
        static let native: UInt64 = 0xFFFD
        static let thread: UInt64 = 0xFFFE
    }

    /// The smallest bit pattern that is not a number.
    static let numbersEnd = Tag.simple << 48

    /// Lua's nil.
    package static let `nil` = Value(bits: numbersEnd)
    /// Lua's false.
    package static let `false` = Value(bits: numbersEnd | 1)
    /// Lua's true.
    package static let `true` = Value(bits: numbersEnd | 2)
    /// The light userdata with address 0 (`cjson.null`).
    package static let null = Value(bits: numbersEnd | 3)

    /// Replaces a weak table's key that was garbage-collected.
    static let dead = Value(bits: numbersEnd | 4)
    /// Marks a lookup that must call a metamethod or raise an error.
    static let undecided = Value(bits: numbersEnd | 5)
    /// The smallest bit pattern that refers to an object.
    static let objectsBegin = Tag.string << 48

    @inline(__always)
    init(_ object: UnsafeMutableRawPointer, tag: UInt64) { bits = tag << 48 | UInt64(UInt(bitPattern: object)) }

    /// A number. NaNs are normalized to one bit pattern, because their bits differ between CPUs.
    @inline(__always)
    package init(_ number: Double) { bits = number == number ? number.bitPattern : 0x7FF8_0000_0000_0000 }

    /// An integer as a Lua number. Above 2^53 it is rounded to the nearest double.
    @inline(__always)
    package init(_ number: Int) { bits = Double(number).bitPattern }

    /// True or false.
    @inline(__always)
    package init(_ boolean: Bool) { bits = Value.numbersEnd | (boolean ? 2 : 1) }

    /// A string.
    @inline(__always)
    package init(_ string: ByteString) { self.init(string.object, tag: Tag.string) }

    /// A table.
    @inline(__always)
    package init(_ table: Table) { self.init(table.object, tag: Tag.table) }

    /// Wraps the result of arithmetic without normalizing NaN. CPUs produce only two NaNs (0x7FF8… and 0xFFF8…), and neither
    /// collides with a tag.
    @inline(__always)
    static func result(_ number: Double) -> Value { Value(bits: number.bitPattern) }

    @inline(__always)
    var isNumber: Bool { bits < Value.numbersEnd }
    @inline(__always)
    var isString: Bool { bits >> 48 == Tag.string }
    @inline(__always)
    var isTable: Bool { bits >> 48 == Tag.table }
    @inline(__always)
    var isClosure: Bool { bits >> 48 == Tag.closure }
    @inline(__always)
    var isNative: Bool { bits >> 48 == Tag.native }

    /// Whether the value is nil.
    @inline(__always)
    package var isNil: Bool { bits == Value.numbersEnd }

    /// Whether the value counts as true in a condition. All values do, except nil and false.
    @inline(__always)
    package var isTruthy: Bool { bits &- Value.numbersEnd > 1 }

    /// The value as a number, unchecked. The caller must know that it is one.
    @inline(__always)
    var asNumber: Double { Double(bitPattern: bits) }

    /// The object's address, unchecked. The caller must know that the value refers to an object.
    @inline(__always)
    var address: UnsafeMutableRawPointer {
        UnsafeMutableRawPointer(bitPattern: UInt(bits & 0xFFFF_FFFF_FFFF)).unsafelyUnwrapped
    }

    /// The value if it is a number; strings are not converted (`Call.number` does that).
    package var number: Double? { isNumber ? asNumber : nil }

    /// The value if it is a string; numbers are not converted (`Call.string` does that).
    package var string: ByteString? { isString ? ByteString(address) : nil }

    /// The table, if it is one.
    package var table: Table? { isTable ? Table(address) : nil }

    /// The type of the value.
    package var kind: Kind {
        if isNumber { return .number }
        switch bits >> 48 {
        case Tag.string: return .string
        case Tag.table: return .table
        case Tag.closure, Tag.native: return .function
        case Tag.thread: return .thread
        default: return isNil ? .nil : bits == Value.null.bits ? .userdata : .boolean
        }
    }

    /// Equality without metamethods, like `rawequal`.
    @inline(__always)
    package func equals(_ other: Value, _ heap: Heap) -> Bool {
        if isNumber && other.isNumber { return asNumber == other.asNumber }
        if bits == other.bits { return true }
        if !isString || !other.isString { return false }
        return ByteString(address).equals(ByteString(other.address), heap)
    }
}
