import Base
import Structures

/// Writes values in the RDB encodings that Redis 7.0 and later can read. The output depends only on the value, its encoding and
/// the seed, so it is the same on every node.
package struct RDBEncoder {
    let writer: RDBWriter
    let versionMax: UInt16
    /// A value that is written in slices ends each one at this size of the buffer. It has a plain encoding, which needs only a count
    /// before the elements. Nil for a value that is written at once.
    let limit: Int?

    /// An encoder that appends to `buffer`.
    ///
    /// - Parameter versionMax: it leaves out what needs a later RDB version: hash field TTLs, idempotent ids, or that entries are released.
    package init(_ buffer: ByteBuffer, versionMax: UInt16 = RDBFormat.versionWrittenMax, limit: Int? = nil) {
        writer = RDBWriter(buffer)
        self.versionMax = versionMax
        self.limit = limit
    }

    var keepsFieldExpiries: Bool { versionMax >= RDBFormat.versionWithFieldExpiries }
    var isWhole: Bool { limit == nil }
    var isFull: Bool { writer.buffer.count >= limit ?? .max }

    /// Appends the type and value of a key.
    package func append(_ entry: StoredKey) {
        if !entry.isString { return append(entry.collection) }
        writer.buffer.append(byte: RDBType.string.byte)
        if let integer = entry.integer { writer.string(decimal: integer) } else { writer.string(entry.bytes) }
    }

    /// Appends the type and value of a collection.
    package func append(_ value: CollectionValue) {
        var cursor: RDBCursor = RDBCursor(type: value.coding.rdbType(for: self))
        writer.buffer.append(byte: cursor.type.byte)
        let isDone: Bool = value.coding.appendRDB(from: &cursor, with: self)
        check(isDone, "a value without a limit is encoded at once")
    }

    /// Appends an element of a plain encoding. Returns whether the slice has room for more.
    func append(_ element: PackedElement, score: Double? = nil, at cursor: inout RDBCursor) -> Bool {
        writer.string(element)
        if let score { writer.buffer.append(integer: score.bitPattern) }
        cursor.rank += 1
        return !isFull
    }
}

/// How much of a value is written. A large value of an RDB file is written in slices, so that it doesn't stall the node.
struct RDBCursor {
    private static let stringSliceBytes: Int = 1 << 16

    let type: RDBType
    var hasBegun: Bool = false
    /// The number of bytes, elements or stream entries encoded so far.
    var rank: Int = 0
    /// The number of consumer groups encoded so far; nil before the stream's position is written.
    var groups: Int?
    /// The same for its idempotent ids.
    var idempotentIDs: Int?
    var text: JSONTextSlices?

    /// Continues a string until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ bytes: ByteView, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&hasBegun, with: true) { RDBWriter(output).length(bytes.count) }
        while rank < bytes.count && output.count < limit {
            let count: Int = min(RDBCursor.stringSliceBytes, bytes.count - rank)
            output.append(bytes.slice(rank, count))
            rank += count
        }
        return rank == bytes.count
    }

    /// Continues a collection until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ value: CollectionValue, into output: ByteBuffer, limit: Int) -> Bool {
        defer { hasBegun = true }
        return value.coding.appendRDB(from: &self, with: RDBEncoder(output, limit: limit))
    }
}
