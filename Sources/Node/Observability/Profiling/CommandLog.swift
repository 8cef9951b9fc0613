import Base
import Database
import RESP

/// This node's logs of slow commands, large requests and large replies (SLOWLOG, COMMANDLOG). Not replicated.
final class CommandLog {
    enum Kind: Int, CaseIterable {
        case slow, largeRequest, largeReply

        var name: StaticString {
            switch self {
            case .slow: "slow"
            case .largeRequest: "large-request"
            case .largeReply: "large-reply"
            }
        }
    }

    /// The sender of a command.
    struct Client {
        let address: String
        var name: [UInt8] = []

        init(_ connection: ClientConnection) {
            address = connection.address
            name = connection.name
        }

        /// A client whose address this node doesn't know. Libraries expect a host and a port.
        ///
        /// - Parameter node: nil for a part of a transaction across shards.
        init(of node: NodeID?) { address = node.map { "node-\($0):0" } ?? "cross-shard:0" }
    }

    struct Entry {
        var id: Int64 = 0
        /// When the command ended.
        let time: Now
        /// Microseconds or bytes.
        let value: Int64
        /// Shortened, and without secrets.
        let words: [[UInt8]]
        let client: Client
        /// The shard that executed it.
        let shard: ShardID
        /// Several nodes log the same slow command. Only one of them shows it to `kvctl top`.
        var isPrimary: Bool = true
    }

    /// The arguments kept per command, and the bytes kept per argument.
    static let argumentsMax: Int = 32
    static let argumentBytesMax: Int = 128

    private let context: NodeContext
    /// By kind; newest last.
    private var logs: [RingBuffer<Entry>] = Kind.allCases.map { _ in RingBuffer() }
    private var nextIDs: [Int64] = Kind.allCases.map { _ in 0 }

    init(_ context: NodeContext) { self.context = context }

    subscript(kind: Kind) -> RingBuffer<Entry> { logs[kind.rawValue] }

    func append(_ entry: Entry, to kind: Kind) {
        var entry: Entry = entry
        entry.id = nextIDs[kind.rawValue]
        nextIDs[kind.rawValue] += 1
        logs[kind.rawValue].append(entry)
        while logs[kind.rawValue].count > limit(of: kind) { _ = logs[kind.rawValue].popFirst() }
    }

    /// Logs a command of this node's client.
    func note(_ kind: Kind, _ value: Int, _ index: Int, _ arguments: Arguments, of connection: ClientConnection) {
        let entry: Entry = Entry(
            time: context.now, value: Int64(value), words: shortened(index, arguments), client: Client(connection),
            shard: context.id.shard)
        append(entry, to: kind)
    }

    func reset(_ kind: Kind) { logs[kind.rawValue].removeAll() }

    private func limit(of kind: Kind) -> Int64 {
        switch kind {
        case .slow: context.configuration.slowLogMax
        case .largeRequest: context.configuration.largeRequestLogMax
        case .largeReply: context.configuration.largeReplyLogMax
        }
    }

    /// The arguments of the command with this `Command.index`, truncated and redacted as in Redis.
    func shortened(_ index: Int, _ arguments: Arguments) -> [[UInt8]] {
        let secrets: [Int] = context.traits.secretArguments(index, arguments)
        let shown: Int = arguments.count > Self.argumentsMax ? Self.argumentsMax - 1 : arguments.count
        let words: [[UInt8]] = (0..<shown).map {
            secrets.contains($0) ? Array(CommandTraits.redacted.utf8) : Self.shortened(arguments[$0], to: Self.argumentBytesMax)
        }
        return shown == arguments.count ? words : words + [Array("... (\(arguments.count - shown) more arguments)".utf8)]
    }

    static func shortened(_ word: ByteView, to bytesMax: Int) -> [UInt8] {
        word.count <= bytesMax
            ? word.array : word.slice(0, bytesMax).array + Array("... (\(word.count - bytesMax) more bytes)".utf8)
    }
}
