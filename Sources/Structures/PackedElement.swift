import Base

/// One element of a packed list: an integer or a byte string. Text that is exactly an integer's decimal form is stored as an
/// integer.
@usableFromInline package struct PackedElement {
    /// The value, if `isInteger` is true.
    @usableFromInline package let integer: Int64
    /// The bytes, if `isInteger` is false. Valid until the memory that they were read from changes.
    @usableFromInline package let bytes: ByteView
    @usableFromInline package let isInteger: Bool

    @inlinable @inline(__always) package init(integer: Int64) {
        self.integer = integer
        bytes = .empty
        isInteger = true
    }

    /// An element that is stored as bytes, even if they look like a number.
    @inlinable @inline(__always) package init(raw bytes: ByteView) {
        integer = 0
        self.bytes = bytes
        isInteger = false
    }

    /// An element that is stored as an integer if the text allows it.
    @inlinable @inline(__always) package init(_ bytes: ByteView) {
        if let value = PackedElement.canonicalInteger(bytes) {
            self.init(integer: value)
        } else {
            self.init(raw: bytes)
        }
    }

    /// The value of `text` if it is a decimal that prints as the same text again: no plus sign, no leading zero, at most 20
    /// bytes.
    @usableFromInline package static func canonicalInteger(_ text: ByteView) -> Int64? {
        let count = text.count
        if count == 0 || count > 20 { return nil }
        let bytes = text.start
        let first = bytes.load(as: UInt8.self)
        let negative = first == 0x2D
        var index = negative ? 1 : 0
        if index == count { return nil }
        let lead = bytes.load(fromByteOffset: index, as: UInt8.self)
        if lead == 0x30 { return count == 1 ? 0 : nil }
        if lead < 0x31 || lead > 0x39 { return nil }
        var magnitude: UInt64 = 0
        while index < count {
            let digit = bytes.load(fromByteOffset: index, as: UInt8.self) &- 0x30
            if digit > 9 { return nil }
            let (tens, overflow) = magnitude.multipliedReportingOverflow(by: 10)
            let (sum, carry) = tens.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            magnitude = sum
            index += 1
        }
        if negative {
            if magnitude > UInt64(Int64.max) + 1 { return nil }
            return Int64(truncatingIfNeeded: 0 &- magnitude)
        }
        return magnitude > UInt64(Int64.max) ? nil : Int64(magnitude)
    }

    /// Whether both represent the same bytes. Both must encode integers the same way.
    @inlinable @inline(__always) package func equals(_ other: PackedElement) -> Bool {
        if isInteger != other.isInteger { return false }
        return isInteger ? integer == other.integer : bytes.equals(other.bytes)
    }

    /// Calls `body` with the element's bytes; for an integer, with its decimal text.
    @inlinable @inline(__always)
    package func withBytes<Result>(_ body: (ByteView) -> Result) -> Result {
        if !isInteger { return body(bytes) }
        return withDecimal(integer, body)
    }

    /// The length in bytes; for an integer, the length of its decimal text.
    package var byteCount: Int {
        if !isInteger { return bytes.count }
        return decimalDigitCount(integer.magnitude) + (integer < 0 ? 1 : 0)
    }

    /// A copy of the bytes. Not for hot paths.
    package var array: [UInt8] { withBytes { $0.array } }
}

/// Calls `body` with the decimal text of `value`, formatted in a stack buffer.
@inlinable @inline(__always)
package func withDecimal<Result>(_ value: Int64, _ body: (ByteView) -> Result) -> Result {
    withUnsafeTemporaryAllocation(byteCount: 24, alignment: 8) { space in
        guard let base = space.baseAddress else { return body(.empty) }
        var magnitude = value.magnitude
        var position = 24
        repeat {
            let (quotient, remainder) = magnitude.quotientAndRemainder(dividingBy: 10)
            position -= 1
            base.storeBytes(of: 0x30 + UInt8(truncatingIfNeeded: remainder), toByteOffset: position, as: UInt8.self)
            magnitude = quotient
        } while magnitude != 0
        if value < 0 {
            position -= 1
            base.storeBytes(of: 0x2D, toByteOffset: position, as: UInt8.self)
        }
        return body(ByteView(start: UnsafeRawPointer(base) + position, count: 24 - position))
    }
}
