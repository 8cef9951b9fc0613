import Base
import RESP

// A large command goes through the log in fragments. This keeps entries and peer frames to a few MiB, so heartbeats
// and other clients' commands are not delayed for long. Each fragment is an item with its own sequence number, so it is applied
// once and in order, even across a leader change. Concatenated, the fragments are the bytes that `appendItem` would have written.
// The command executes with its last fragment and replies under that fragment's number.
extension CommandBatch {
    /// The maximum size of a reassembled command. It is above the limit for clients (`NodeLimits.commandBytesMax`).
    package static let assembledBytesMax = 640 << 20

    /// A command that is written as two or more fragments.
    package struct LargeItem {
        private let database: Int
        private let connection: UInt64
        /// The item header that precedes the arguments' bytes.
        private let header = ByteBuffer(capacity: 64)
        /// Bytes of the header and all arguments.
        package let total: Int
        /// Bytes written to fragments so far.
        package private(set) var written = 0
        /// The index of the next argument to write (-1 for the header). `offset` is how many of its bytes are already written.
        private var place = -1
        private var offset = 0

        /// - Parameters:
        ///   - database: 0 to 15.
        ///   - arguments: pass the same arguments to `appendFragment`; their bytes may move in between.
        package init(
            _ kind: ItemKind = .command, database: Int, connection: UInt64, version: RESPVersion = .two, user: UInt64 = 0,
            tracksAccess: Bool = true, arguments: Arguments
        ) {
            check(database >= 0 && database < Execution.databases, "a database has a number from 0 to 15")
            self.database = database
            self.connection = connection
            appendItemHeader(
                kind, database: database, connection: connection, version: version, user: user, tracksAccess: tracksAccess,
                arguments: arguments, to: header)
            total = header.count + arguments.byteCount
            check(total <= assembledBytesMax, "a fragmented command is within the reassembly limit")
        }

        /// Whether all fragments are written.
        package var isComplete: Bool { written == total }

        /// Appends the next fragment as an item.
        ///
        /// - Parameter bytesMax: the maximum fragment size; must be less than `total`.
        package mutating func appendFragment(_ arguments: Arguments, bytesMax: Int, to buffer: ByteBuffer) {
            check(!isComplete && bytesMax > 0 && total > bytesMax, "only a large command is fragmented")
            var space = min(bytesMax, total - written)
            appendFragmentHeader(
                written == 0 ? .firstFragment : written + space == total ? .lastFragment : .fragment, database, connection,
                bytes: space,
                of: total, to: buffer)
            written += space
            while space > 0 {
                let rest = (place < 0 ? header.view : arguments[place]).dropFirst(offset)
                let count = min(space, rest.count)
                buffer.append(rest.slice(0, count))
                space -= count
                offset += count
                if count == rest.count {
                    place += 1
                    offset = 0
                }
            }
        }
    }

    private static func appendFragmentHeader(
        _ kind: ItemKind, _ database: Int, _ connection: UInt64, bytes: Int, of total: Int, to buffer: ByteBuffer
    ) {
        buffer.append(byte: kind.rawValue << 4 | UInt8(database))
        buffer.append(variable: connection)
        buffer.append(variable: kind == .firstFragment ? 2 : 1)
        if kind == .firstFragment { buffer.append(variable: 8) }
        buffer.append(variable: UInt64(bytes))
        if kind == .firstFragment { buffer.append(integer: UInt64(total)) }
    }
}
