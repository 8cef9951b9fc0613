import Base

/// The records of a `Savepoint`, as a stack. They lie in blocks, so that a long log is never copied.
struct UndoLog: ~Copyable {
    /// What a record restores. `Rollback` reads each format. A *name* is a keyspace's identity (UInt8), the length of a key
    /// (UInt32), and the key.
    enum Kind: UInt8 {
        /// A name. The key did not exist.
        case absent
        /// An identity and a `StoredKey` with its value: a short string or an inline collection.
        case entry
        /// An identity, a `StoredKey` up to its value, and the header and content of a page.
        case page
        /// An identity and a `StoredKey` up to its value, which is the last of `Savepoint.Held.collections`.
        case collection
        /// An identity. The key is the last of `Savepoint.Held.strings`.
        case longString
        /// A name and an expiry time (Int64), or `Int64.min` for none.
        case expiry
        /// A name, a string's length and an offset (UInt32 each), whether it was raw (UInt8), and the bytes at that offset.
        case bytes
        /// A name and the `StreamValue.Position` before an XADD: three IDs and a count (UInt64 each).
        case append
        /// The old and the new name.
        case rename
        /// An identity. The keys are the last of `Savepoint.Held.tables`.
        case flush
        /// Two database numbers (UInt8 each).
        case swap

        /// A name. The records of the following kinds that precede it, back to the previous target, belong to that key.
        case target
        /// An expiry time as above, whether the field existed (UInt8), its length (UInt32), the field and its value.
        case field
        /// A score (the bits of a Double; NaN if the member was new) and the member.
        case score
        /// A member.
        case addedMember, removedMember
        /// An index (Int64).
        case insertedElement
        /// An index, and the element that was there.
        case replacedElement, removedElement
        /// An index. The elements are the last of `Savepoint.Held.chunks`.
        case removedChunk
    }

    /// Fills the space of one record.
    struct Writer {
        fileprivate var next: UnsafeMutableRawPointer

        @inline(__always)
        mutating func put<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value) {
            next.storeBytes(of: value.littleEndian, as: Value.self)
            next += MemoryLayout<Value>.size
        }

        @inline(__always)
        mutating func put(_ bytes: ByteView) {
            next.copyMemory(from: bytes.start, byteCount: bytes.count)
            next += bytes.count
        }

        @inline(__always)
        mutating func put(name key: ByteView, _ identity: Int) {
            put(UInt8(truncatingIfNeeded: identity))
            put(UInt32(key.count))
            put(key)
        }
    }

    /// The end of the log at some time.
    struct Position {
        fileprivate var blocks: Int = 0
        fileprivate var count: Int = 0
    }

    private struct Block {
        let start: UnsafeMutableRawPointer
        let capacity: Int
        var count: Int = 0

        init(capacity: Int) {
            start = .allocate(byteCount: capacity, alignment: 8)
            self.capacity = capacity
        }
    }

    /// The bytes of a name beyond its key.
    static var nameBytes: Int { 5 }
    private static var blockBytes: Int { 32 << 10 }
    /// The length (UInt32) and the kind follow each record.
    private static var trailerBytes: Int { 5 }

    private var last: Block = Block(capacity: UndoLog.blockBytes)
    private var earlier: [Block] = []
    private var earlierCount: Int = 0

    deinit {
        last.start.deallocate()
        for block in earlier { block.start.deallocate() }
    }

    @inline(__always) var end: Position { Position(blocks: earlierCount, count: last.count) }

    /// Adds a record, of which the caller writes exactly `bytes`.
    @inline(__always)
    mutating func append(_ kind: Kind, bytes: Int) -> Writer {
        let total: Int = bytes &+ UndoLog.trailerBytes
        if total > last.capacity &- last.count { addBlock(bytes: total) }
        let start: UnsafeMutableRawPointer = last.start + last.count
        last.count &+= total
        var trailer: Writer = Writer(next: start + bytes)
        trailer.put(UInt32(bytes))
        trailer.put(kind.rawValue)
        return Writer(next: start)
    }

    @inline(never)
    private mutating func addBlock(bytes: Int) {
        earlier.append(last)
        earlierCount += 1
        last = Block(capacity: bytes > UndoLog.blockBytes / 8 ? bytes : UndoLog.blockBytes)
    }

    /// Removes the newest record and returns it. It is valid until the next change.
    mutating func popLast() -> (kind: Kind, bytes: ByteView)? {
        while last.count == 0 && earlierCount > 0 { dropBlock() }
        if last.count == 0 { return nil }
        let trailer: ByteView = ByteView(start: last.start + last.count - UndoLog.trailerBytes, count: UndoLog.trailerBytes)
        let count: Int = Int(trailer.integer(at: 0, as: UInt32.self))
        guard let kind = Kind(rawValue: trailer[4]) else { unreachable("a record has a known kind") }
        last.count -= count + UndoLog.trailerBytes
        check(last.count >= 0, "a record lies in one block")
        return (kind, ByteView(start: last.start + last.count, count: count))
    }

    @inline(__always)
    mutating func truncate(to position: Position) {
        while earlierCount > position.blocks { dropBlock() }
        last.count = position.count
    }

    @inline(never)
    private mutating func dropBlock() {
        last.start.deallocate()
        last = earlier.removeLast()
        earlierCount -= 1
    }
}
