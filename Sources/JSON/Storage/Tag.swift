import Base

/// The first byte of an encoded value. The encoding is a stored format, and each value has exactly one.
///
///     00 01 02    null, false, true
///     03          an integer above `Int64.max`, in 8 bytes
///     04 05       a float in 8 bytes, or in 4 if that is exact
///     08...0F     an integer in 1 to 8 bytes
///     10...17     a float that is an integer divided by 10^0 to 10^7; the integer as a zigzag varint
///     20 21 22    a string, array or object: the size of the content as a varint, then bytes, values, or names and values
///     40...7F     an integer from 0 to 63
///     80...FF     a string of 0 to 127 bytes
///
/// Numbers are little-endian. In memory, a value with more than `flatBytesMax` of content is replaced by a reference:
///
///     30          the address of its tree
///     31          the address of an object's tree, that of its `NameIndex`, and the seed of the index
enum Tag {
    static let null: UInt8 = 0x00
    static let falseValue: UInt8 = 0x01
    static let trueValue: UInt8 = 0x02
    static let unsigned: UInt8 = 0x03
    static let double: UInt8 = 0x04
    static let single: UInt8 = 0x05
    static let integer: UInt8 = 0x08
    static let decimal: UInt8 = 0x10
    static let decimalLast: UInt8 = 0x17
    static let string: UInt8 = 0x20
    static let array: UInt8 = 0x21
    static let object: UInt8 = 0x22
    static let tree: UInt8 = 0x30
    static let indexedTree: UInt8 = 0x31
    static let smallInteger: UInt8 = 0x40
    static let shortString: UInt8 = 0x80

    /// The most content of a *flat* value, whose encoding lies in one piece. All values inside a flat value are flat too.
    static let flatBytesMax: Int = 1024
    /// The longest number, and the longest header of a string, array or object.
    static let headBytesMax: Int = 9

    static func headerBytes(_ layout: Layout, contentBytes: Int) -> Int {
        if contentBytes < 128 { return layout == .string ? 1 : 2 }
        return 1 + (Int.bitWidth - contentBytes.leadingZeroBitCount + 6) / 7
    }

    /// Returns the number of bytes written.
    static func writeHeader(_ layout: Layout, contentBytes: Int, to target: UnsafeMutableRawPointer) -> Int {
        if layout == .string && contentBytes < 128 {
            target.storeBytes(of: shortString | UInt8(contentBytes), as: UInt8.self)
            return 1
        }
        return write(string + layout.rawValue, variable: UInt64(contentBytes), to: target)
    }

    /// Writes a tag and a varint, and returns their size.
    static func write(_ tag: UInt8, variable: UInt64, to target: UnsafeMutableRawPointer) -> Int {
        target.storeBytes(of: tag, as: UInt8.self)
        var rest: UInt64 = variable
        var count: Int = 1
        while rest >= 0x80 {
            target.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, toByteOffset: count, as: UInt8.self)
            rest >>= 7
            count += 1
        }
        target.storeBytes(of: UInt8(rest), toByteOffset: count, as: UInt8.self)
        return count + 1
    }

    /// Writes a tag and the low `bytes` of `bits`, and returns their size. `target` must have room for all eight.
    static func write(_ tag: UInt8, bits: UInt64, bytes: Int, to target: UnsafeMutableRawPointer) -> Int {
        target.storeBytes(of: tag, as: UInt8.self)
        target.storeBytes(of: bits.littleEndian, toByteOffset: 1, as: UInt64.self)
        return 1 + bytes
    }
}
