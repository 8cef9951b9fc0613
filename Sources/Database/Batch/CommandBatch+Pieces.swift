import Base
import RESP

// Large commands go through the log in pieces: no entry and no frame between nodes is longer than some MiB, so heartbeats and
// other clients' commands are never far behind one. Each piece is an item with a number of its own, so that what holds for
// items (once, in order, across a change of leader) holds for pieces. The pieces put together are the bytes that
// `appendItem` would have written; the command is executed where the last one is applied, and answers under its number.
extension CommandBatch {
    /// Bytes of a command that is put together again: what a command may have (`NodeLimits.commandBytesMax`) is less.
    package static let assembledBytesMax = 640 << 20

    /// A command that is written as two or more items, one after the other.
    package struct LargeItem {
        private let database: Int
        private let connection: UInt64
        /// What stands before the arguments' bytes.
        private let header = ByteBuffer(capacity: 64)
        /// Bytes of the header and all arguments.
        package let total: Int
        /// Bytes that are in the pieces so far.
        package private(set) var written = 0
        /// The argument that comes next (-1: the header), and how much of it is written.
        private var place = -1
        private var offset = 0

        /// - Parameters:
        ///   - database: 0 to 15.
        ///   - arguments: the same ones, wherever their bytes lie then, are given to `appendPiece`.
        package init(
            _ kind: ItemKind = .command, database: Int, connection: UInt64, version: RESPVersion = .two, user: UInt64 = 0,
            arguments: Arguments
        ) {
            check(database >= 0 && database < Execution.databases, "a database has a number from 0 to 15")
            self.database = database
            self.connection = connection
            appendItemHeader(
                kind, database: database, connection: connection, version: version, user: user, arguments: arguments, to: header)
            total = header.count + arguments.byteCount
            check(total <= assembledBytesMax, "a command is no larger than what is put together again")
        }

        /// Whether all pieces are written.
        package var isComplete: Bool { written == total }

        /// Appends the next piece as an item.
        ///
        /// - Parameter bytesMax: of the command in one item; less than the command has.
        package mutating func appendPiece(_ arguments: Arguments, bytesMax: Int, to buffer: ByteBuffer) {
            check(!isComplete && bytesMax > 0 && total > bytesMax, "only a large command goes in pieces")
            var room = min(bytesMax, total - written)
            appendPieceHeader(
                written == 0 ? .firstPiece : written + room == total ? .lastPiece : .piece, database, connection, bytes: room,
                of: total, to: buffer)
            written += room
            while room > 0 {
                let rest = (place < 0 ? header.view : arguments[place]).dropFirst(offset)
                let count = min(room, rest.count)
                buffer.append(rest.slice(0, count))
                room -= count
                offset += count
                if count == rest.count {
                    place += 1
                    offset = 0
                }
            }
        }
    }

    private static func appendPieceHeader(
        _ kind: ItemKind, _ database: Int, _ connection: UInt64, bytes: Int, of total: Int, to buffer: ByteBuffer
    ) {
        buffer.append(byte: kind.rawValue << 4 | UInt8(database))
        buffer.append(variable: connection)
        buffer.append(variable: kind == .firstPiece ? 2 : 1)
        if kind == .firstPiece { buffer.append(variable: 8) }
        buffer.append(variable: UInt64(bytes))
        if kind == .firstPiece { buffer.append(integer: UInt64(total)) }
    }
}
