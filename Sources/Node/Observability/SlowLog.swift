import Base
import Database
import RESP

/// The slow commands of this node's clients (SLOWLOG). Not replicated.
///
/// A node sees the time only once per turn, so a command's duration runs from the turn that dispatched it to the turn that
/// answered it. Unlike in Redis, it therefore includes queueing and replication through the log.
struct SlowLog {
    /// One slow command.
    struct Item {
        let id: Int64
        /// Seconds since 1970 when it was answered.
        let seconds: Int64
        let microseconds: Int64
        /// Its arguments, truncated as in Redis.
        let commandArguments: [[UInt8]]
        let address: String
        let name: [UInt8]
    }

    /// Newest last.
    private(set) var items = RingBuffer<Item>()
    private var lastID: Int64 = -1

    /// The arguments kept per command, and the bytes kept per argument.
    private static let argumentsMax = 32
    private static let argumentBytesMax = 128

    /// Notes a command without its `secrets` (indices of arguments), and forgets the oldest beyond `limit`.
    mutating func note(
        _ arguments: Arguments, secrets: [Int], time: Nanoseconds, client: ClientConnection, seconds: Int64, limit: Int64
    ) {
        lastID += 1
        items.append(
            Item(
                id: lastID, seconds: seconds, microseconds: Int64(time.rawValue / 1000),
                commandArguments: SlowLog.shortened(arguments, secrets: secrets),
                address: client.address, name: client.name))
        trim(limit)
    }

    /// Forgets the oldest beyond `limit`.
    mutating func trim(_ limit: Int64) { while items.count > limit { _ = items.popFirst() } }

    mutating func reset() { items.removeAll() }

    private static func shortened(_ arguments: Arguments, secrets: [Int]) -> [[UInt8]] {
        let isLong = arguments.count > argumentsMax
        var commandArguments: [[UInt8]] = []
        for index in 0..<(isLong ? argumentsMax - 1 : arguments.count) {
            let word = arguments[index]
            if secrets.contains(index) {
                commandArguments.append(Array("(redacted)".utf8))
            } else if word.count <= argumentBytesMax {
                commandArguments.append(word.array)
            } else {
                commandArguments.append(
                    word.slice(0, argumentBytesMax).array + Array("... (\(word.count - argumentBytesMax) more bytes)".utf8))
            }
        }
        if isLong { commandArguments.append(Array("... (\(arguments.count - argumentsMax + 1) more arguments)".utf8)) }
        return commandArguments
    }
}
