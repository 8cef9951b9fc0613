import Base

/// Reads RDB lengths, strings and numbers from untrusted bytes. Invalid input throws.
package final class RDBReader {
    private var reader: ByteReader
    /// Two buffers for integer texts and decompressed strings, used in turn so that two strings are valid at once. Allocated
    /// lazily.
    private var scratch: (ByteBuffer?, ByteBuffer?) = (nil, nil)
    /// The total size of the strings decompressed so far.
    private var expandedBytes = 0
    private let expandedBytesMax: Int
    /// How many bytes the skipped compressed strings would gain when decompressed, by their declared sizes.
    package private(set) var decompressionGrowthBytes = 0

    /// Starts at the front of `view`, which must stay valid as long as the reader.
    ///
    /// - Parameter expandedBytesMax: the maximum total decompressed size. The default protects against payloads from clients; a
    ///   tool that reads its own file may raise it.
    package init(_ view: ByteView, expandedBytesMax: Int = RDBFormat.expandedBytesMax) {
        reader = ByteReader(view)
        self.expandedBytesMax = expandedBytesMax
    }

    /// Offset of the next byte.
    package var offset: Int { reader.offset }
    /// Bytes not yet read.
    package var remaining: Int { reader.remaining }

    /// The bytes between two offsets that have already been read.
    package func slice(from start: Int, to end: Int) -> ByteView { reader.view.slice(start, end - start) }

    /// A second reader of the same bytes, positioned at their start.
    func again() -> RDBReader { RDBReader(reader.view, expandedBytesMax: expandedBytesMax) }

    /// Moves to an offset that this reader, or another reader of the same bytes, has already reached.
    func go(to offset: Int) {
        check(offset >= 0 && offset <= reader.view.count, "a reader stays inside its bytes")
        reader.offset = offset
    }

    /// Prefetches the bytes at an offset.
    @inline(__always)
    func prefetchAhead(_ offset: Int) { prefetch(reader.view.start + offset, lines: 1) }

    /// Starts a new value, resetting the decompression counters.
    package func beginValue() { (expandedBytes, decompressionGrowthBytes) = (0, 0) }

    /// The next byte.
    package func byte() throws(RDBError) -> UInt8 { try integer(UInt8.self) }

    /// The next little-endian integer.
    package func integer<Value: FixedWidthInteger & BitwiseCopyable>(_ type: Value.Type) throws(RDBError) -> Value {
        guard let value = reader.integer(type) else { throw .truncated }
        return value
    }

    /// The next `count` raw bytes.
    package func bytes(_ count: Int) throws(RDBError) -> ByteView {
        guard let bytes = reader.bytes(count) else { throw .truncated }
        return bytes
    }

    /// The encoding that a length's first byte selects.
    private enum Length {
        case number(UInt64)
        /// A string in one of the special encodings.
        case encoded(UInt8)
    }

    private func anyLength() throws(RDBError) -> Length {
        let first = try byte()
        switch first >> 6 {
        case 0: return .number(UInt64(first & 0x3F))
        case 1: return .number(UInt64(first & 0x3F) << 8 | UInt64(try byte()))
        case 3: return .encoded(first & 0x3F)
        default:
            if first == 0x80 { return .number(UInt64(try integer(UInt32.self).byteSwapped)) }
            if first == 0x81 { return .number(try integer(UInt64.self).byteSwapped) }
            throw .invalidLength
        }
    }

    /// Reads a number of up to 64 bits in the RDB length encoding.
    package func number() throws(RDBError) -> UInt64 {
        guard case .number(let value) = try anyLength() else { throw .invalidLength }
        return value
    }

    /// Reads a count of elements of at least `bytesEach` bytes, and rejects one that the remaining input can't hold.
    package func count(bytesEach: Int = 1) throws(RDBError) -> Int {
        let value = try number()
        guard value <= UInt64(reader.remaining / bytesEach) else { throw .invalidLength }
        return Int(value)
    }

    /// The next string; valid until the string after the next one is read.
    package func string() throws(RDBError) -> ByteView {
        switch try anyLength() {
        case .number(let count):
            guard count <= UInt64(reader.remaining) else { throw .truncated }
            if count > UInt64(RDBFormat.stringBytesMax) { throw .tooLarge }
            return try bytes(Int(count))
        case .encoded(0): return text(of: Int64(try integer(Int8.self)))
        case .encoded(1): return text(of: Int64(try integer(Int16.self)))
        case .encoded(2): return text(of: Int64(try integer(Int32.self)))
        case .encoded(3): return try compressed()
        case .encoded: throw .invalidString
        }
    }

    private func nextScratch(_ count: Int) -> ByteBuffer {
        let next = scratch.1 ?? ByteBuffer(capacity: max(64, count))
        scratch = (next, scratch.0)
        next.removeAll()
        return next
    }

    private func text(of value: Int64) -> ByteView {
        let buffer = nextScratch(32)
        buffer.append(decimal: value)
        return buffer.view
    }

    private func compressed() throws(RDBError) -> ByteView {
        let count = try number()
        let expected = try number()
        guard count <= UInt64(reader.remaining) else { throw .truncated }
        if count == 0 || expected == 0 { throw .invalidString }
        if expected > UInt64(min(RDBFormat.stringBytesMax, expandedBytesMax - expandedBytes)) { throw .tooLarge }
        let input = try bytes(Int(count))
        // The declared size is untrusted, so bound the initial allocation by the input's size.
        let buffer = nextScratch(min(Int(expected), 64 * Int(count)))
        guard LZF.decompress(input, expected: Int(expected), into: buffer) else { throw .invalidString }
        expandedBytes += Int(expected)
        return buffer.view
    }

    /// Skips the next string without decoding it.
    package func skipString() throws(RDBError) {
        switch try anyLength() {
        case .number(let count):
            guard count <= UInt64(reader.remaining) else { throw .truncated }
            _ = try bytes(Int(count))
        case .encoded(0): _ = try bytes(1)
        case .encoded(1): _ = try bytes(2)
        case .encoded(2): _ = try bytes(4)
        case .encoded(3):
            let count = try number()
            let expected = try number()
            guard count <= UInt64(reader.remaining) else { throw .truncated }
            _ = try bytes(Int(count))
            // Cap the declared size at the most that `count` bytes can expand to.
            decompressionGrowthBytes += max(0, Int(min(expected, count * UInt64(LZF.expansionMax))) - Int(count))
        case .encoded: throw .invalidString
        }
    }

    /// The next score: eight bytes of a double, not NaN.
    package func binaryScore() throws(RDBError) -> Double {
        let score = Double(bitPattern: try integer(UInt64.self))
        if score.isNaN { throw .invalidScore }
        return score
    }

    /// Reads a score in the old format: a length byte and that many bytes of text. The lengths 253, 254 and 255 mean NaN, +inf
    /// and -inf.
    package func textScore() throws(RDBError) -> Double {
        switch try byte() {
        case 253: throw .invalidScore
        case 254: return .infinity
        case 255: return -.infinity
        case let count: return try score(fromText: try bytes(Int(count)))
        }
    }
}
