import Base
import RESP

/// The format of a log entry that carries commands. Little-endian; version 3. Version 1 (no fragments) and version 2 (no
/// transactions, internal commands or protocol bit) are still read.
///
///     header    UInt8 version | Int64 leader's wall time in µs | UInt64 leader's seed
///     batches  to the end of the payload, each:
///       header  UInt32 owner | UInt64 incarnation | UInt64 number of the first item | UInt32 items | UInt32 bytes of items
///       items   UInt8 protocol 3 << 7 | kind << 4 | database, varint connection, varint argument count, varint length of each
///               argument, then the arguments' bytes
///
/// An item from a user other than `default` begins with UInt8 0x60 | varint `User.id`. Such users exist from cluster version 3.
///
/// A large command is encoded as one item and then split into fragments, each an item of its own (`CommandBatch+Fragments`).
///
/// A batch holds consecutively numbered items from one incarnation of one node. Each node builds its own batches, and the leader
/// concatenates them after one header. This format is stored in logs: a change needs a new version, and old versions must stay
/// readable.
package enum CommandBatch {
    package static let version: UInt8 = 3
    /// Bytes before the first batch.
    package static let payloadHeaderBytes = 17
    /// Bytes before a batch's items.
    package static let batchHeaderBytes = 28
    /// The maximum number of arguments in an item.
    package static let argumentsMax = 1 << 20

    /// The type of an item.
    package enum ItemKind: UInt8, Sendable {
        /// One command with its arguments.
        case command = 0
        /// The first fragment of a large command. Two arguments: the total size (UInt64) and the fragment.
        case firstFragment = 1
        /// A middle fragment. One argument.
        case fragment = 2
        /// The last fragment, which executes the command.
        case lastFragment = 3
        /// Several commands that execute atomically (`TransactionItem`).
        case transaction = 4
        /// An internal command that a node proposes (`InternalCommand`). No client waits for it.
        case internalCommand = 5

        /// Whether the item is complete, and not a fragment.
        @inline(__always) var isUnfragmented: Bool { self == .command || self == .transaction || self == .internalCommand }
    }

    /// Set in an item's first byte if the connection uses RESP3.
    private static let protocolBit: UInt8 = 0x80
    /// The byte that precedes an item's user id. No `ItemKind` encodes to this value.
    private static let userMark: UInt8 = 0x60

    // MARK: writing

    /// Begins an entry's payload.
    package static func beginPayload(time: WallTime, seed: UInt64, to buffer: ByteBuffer) {
        buffer.append(byte: version)
        buffer.append(integer: time.microseconds)
        buffer.append(integer: seed)
    }

    /// Appends the header of a batch whose items follow.
    ///
    /// - Parameters:
    ///   - first: number of the first item; the others follow it without gaps.
    ///   - count: items.
    ///   - byteCount: bytes of all items.
    package static func appendBatchHeader(
        owner: NodeID, incarnation: Incarnation, first: UInt64, count: Int, byteCount: Int, to buffer: ByteBuffer
    ) {
        check(
            count >= 0 && count <= UInt32.max && byteCount >= 0 && byteCount <= UInt32.max,
            "a batch's sizes fit its header fields")
        buffer.append(integer: owner.rawValue)
        buffer.append(integer: incarnation.rawValue)
        buffer.append(integer: first)
        buffer.append(integer: UInt32(count))
        buffer.append(integer: UInt32(byteCount))
    }

    /// Appends a command or another unfragmented item.
    ///
    /// - Parameters:
    ///   - database: the connection's selected database, 0 to 15.
    ///   - connection: the connection's id on the owner; 0 if there is none.
    ///   - version: the connection's RESP version, needed for deferred replies.
    ///   - user: the connection's `User.id`.
    package static func appendItem(
        _ kind: ItemKind = .command, database: Int, connection: UInt64, version: RESPVersion = .two, user: UInt64 = 0,
        arguments: Arguments,
        to buffer: ByteBuffer
    ) {
        check(database >= 0 && database < Execution.databases, "a database has a number from 0 to 15")
        check(kind.isUnfragmented, "fragments are appended by their own function, not as complete items")
        appendItemHeader(
            kind, database: database, connection: connection, version: version, user: user, arguments: arguments, to: buffer)
        let views = arguments.views
        for index in 0..<views.count { buffer.append(views[index]) }
    }

    /// Appends the part of an item that precedes the arguments' bytes.
    @inline(__always)
    static func appendItemHeader(
        _ kind: ItemKind, database: Int, connection: UInt64, version: RESPVersion, user: UInt64, arguments: Arguments,
        to buffer: ByteBuffer
    ) {
        check(arguments.count > 0 && arguments.count <= argumentsMax, "an item's arguments are within their limit")
        if user != 0 {
            buffer.append(byte: userMark)
            buffer.append(variable: user)
        }
        // Uses pattern matching, because `==` on another module's enum is a slow generic call.
        let versionBit: UInt8 = if case .three = version { protocolBit } else { 0 }
        buffer.append(byte: versionBit | kind.rawValue << 4 | UInt8(database))
        buffer.append(variable: connection)
        buffer.append(variable: UInt64(arguments.count))
        let views = arguments.views
        for index in 0..<views.count { buffer.append(variable: UInt64(views[index].count)) }
    }

    // MARK: reading

    /// Reads a payload's header; nil if it is too short or has an unknown version.
    package static func header(_ payload: ByteView) -> (time: WallTime, seed: UInt64)? {
        var reader = ByteReader(payload)
        guard let format = reader.integer(UInt8.self), (1...version).contains(format), let time = reader.integer(Int64.self),
            let seed = reader.integer(UInt64.self)
        else { return nil }
        return (WallTime(microseconds: time), seed)
    }

    /// The header of a batch.
    package struct BatchHeader: Equatable, Sendable {
        package var owner: NodeID
        package var incarnation: Incarnation
        package var first: UInt64
        package var count: Int
        package var byteCount: Int
    }

    /// Reads a batch's header; nil if it is truncated or invalid, or declares more bytes than remain.
    package static func batchHeader(_ reader: inout ByteReader) -> BatchHeader? {
        guard let owner = reader.integer(UInt32.self), let incarnation = reader.integer(UInt64.self),
            let first = reader.integer(UInt64.self), let count = reader.integer(UInt32.self),
            let byteCount = reader.integer(UInt32.self)
        else { return nil }
        if Int(byteCount) > reader.remaining || count > byteCount || owner == 0 { return nil }
        if first == 0 || first.addingReportingOverflow(UInt64(count)).overflow { return nil }
        return BatchHeader(
            owner: NodeID(owner), incarnation: Incarnation(incarnation), first: first, count: Int(count),
            byteCount: Int(byteCount))
    }

    /// A decoded item, without its arguments, which go into an `Arguments`.
    package struct Item: Equatable, Sendable {
        var kind: ItemKind
        package var database: Int
        package var connection: UInt64
        /// The connection's RESP version.
        var version: RESPVersion
        var user: UInt64 = 0
    }

    /// Reads an item's optional user id and the byte that holds its kind.
    @inline(__always)
    private static func itemStart(_ reader: inout ByteReader) -> (first: UInt8, user: UInt64)? {
        guard let first = reader.integer(UInt8.self) else { return nil }
        if first != userMark { return (first, 0) }
        guard let user = reader.inlinedVariable(), let next = reader.integer(UInt8.self) else { return nil }
        return (next, user)
    }

    /// Reads an item into `arguments`, whose base must be the reader's view; nil if the item is malformed or extends past `end`.
    package static func item(_ source: inout ByteReader, end: Int, arguments: Arguments) -> Item? {
        var reader: ByteReader = source
        guard reader.offset < end, let (first, user) = itemStart(&reader), let kind = ItemKind(rawValue: first >> 4 & 7),
            let connection = reader.inlinedVariable(), let count = reader.inlinedVariable(), count > 0, count <= argumentsMax,
            Int(count) <= end - reader.offset
        else { return nil }
        // The arguments' bytes follow all the lengths, so read the lengths twice: first to find their end, then to use them.
        var lengths = reader
        for _ in 0..<count where reader.inlinedVariable() == nil { return nil }
        var offset = reader.offset
        if offset > end { return nil }
        for _ in 0..<count {
            guard let length = lengths.inlinedVariable(), length <= UInt64(truncatingIfNeeded: end &- offset) else { return nil }
            arguments.append(offset: offset, count: Int(truncatingIfNeeded: length))
            offset &+= Int(truncatingIfNeeded: length)
        }
        source.offset = offset
        return Item(
            kind: kind, database: Int(first & 0xF), connection: connection, version: first & protocolBit == 0 ? .two : .three,
            user: user)
    }

    /// Skips an item and returns its database and its likely key, for prefetching: the first argument after the name, or the
    /// third for EVAL, FCALL and their variants. Nil at the end, or if the item has no arguments or many.
    static func skipItem(_ source: inout ByteReader, end: Int, scriptCalls: ScriptCallFilter) -> (database: Int, key: ByteView)? {
        var reader: ByteReader = source
        guard reader.offset < end, let (first, _) = itemStart(&reader), reader.inlinedVariable() != nil,
            let count = reader.inlinedVariable(), count > 1, count <= 12
        else { return nil }
        var skipped = 0
        var (key, scriptKey) = ((offset: 0, count: 0), (offset: 0, count: 0))
        for index in 0..<Int(count) {
            guard let length = reader.inlinedVariable(), length < 1 << 30 else { return nil }
            if index == 1 { key = (skipped, Int(length)) }
            if index == 3 { scriptKey = (skipped, Int(length)) }
            skipped += Int(length)
        }
        guard skipped <= end - reader.offset else { return nil }
        let words = reader.view.slice(reader.offset, skipped)
        if count > 3 && scriptCalls.matches(words.slice(0, key.offset)) { key = scriptKey }
        source.offset = reader.offset + skipped
        return (Int(first & 0xF), words.slice(key.offset, key.count))
    }

    /// Whether `batch` is exactly one well-formed batch. The leader checks batches from other nodes before it proposes them,
    /// because an entry that can't be decoded would crash every node.
    package static func validateBatch(_ batch: ByteView) -> Bool {
        var reader = ByteReader(batch)
        guard let header = batchHeader(&reader), header.byteCount == reader.remaining else { return false }
        let arguments = Arguments()
        for _ in 0..<header.count {
            arguments.removeAll(over: batch)
            if item(&reader, end: batch.count, arguments: arguments) == nil { return false }
        }
        return reader.remaining == 0
    }

    /// Whether a payload from outside this node's own log is well-formed and so safe to apply.
    package static func validatePayload(_ payload: ByteView) -> Bool {
        if header(payload) == nil { return false }
        var reader = ByteReader(payload)
        reader.offset = payloadHeaderBytes
        while reader.remaining > 0 {
            let start = reader.offset
            guard let batch = batchHeader(&reader) else { return false }
            let count = reader.offset - start + batch.byteCount
            if !validateBatch(payload.slice(start, count)) { return false }
            reader.offset = start + count
        }
        return true
    }
}

extension ByteReader {
    /// As `variable()`, but the reader's address never escapes, so a local reader stays in registers.
    @inline(__always)
    fileprivate mutating func inlinedVariable() -> UInt64? {
        if UInt(bitPattern: offset) < UInt(bitPattern: view.count),
            case let byte = view.start.load(fromByteOffset: offset, as: UInt8.self),
            byte < 0x80
        {
            offset &+= 1
            return UInt64(byte)
        }
        var copy: ByteReader = self
        defer { offset = copy.offset }
        return copy.variable()
    }
}
