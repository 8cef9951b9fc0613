import Base
import Commands
import RESP
import Testing

@testable import Database

/// One replica of a shard. Each item is a log entry of its own. The lines of a reply are joined with `|`.
///
/// With three shards, the key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
final class ShardDriver {
    private(set) var machine: StateMachine = StateMachine(seed: 5, version: .first)
    let id: ShardID
    /// The `User.id` of the next items.
    var user: UInt64 = 0
    var incarnations: [NodeID: UInt64] = [:]
    /// The time of the next entries.
    var now: WallTime = WallTime(microseconds: 1_700_000_000_000_000)

    var execution: Execution { machine.execution }
    var state: ShardState { machine.shard! }
    var feeds: GuestFeeds { machine.feeds! }

    /// - Parameter isCreated: false for a state that has not become a shard yet.
    init(_ shard: Int, isCreated: Bool = true) {
        id = ShardID(shard)
        if isCreated { tell(.shardCreated, UInt64(shard), 3, 100 + UInt64(shard), 0) }
    }

    /// The stored form of `ShardMembers`.
    static func members(_ shard: UInt8, identity: UInt64 = 7, index: UInt64 = 1, _ nodes: UInt32...) -> Wire {
        nodes.reduce(Wire().byte(shard).u64(identity, index)) { $0.u32($1).text("host:\($1)") }
    }

    /// Runs a client's command. A guest's reply goes to its feed, and the result is empty.
    @discardableResult func run(_ text: String, from node: NodeID? = nil, connection: UInt64 = 1) -> String {
        send(.command, LogDriver.words(text), from: node, connection: connection)
    }

    @discardableResult func changeSetting(_ text: String, from node: NodeID? = nil) -> String {
        send(.internalCommand, [[InternalCommand.changeSetting.rawValue]] + LogDriver.words(text), from: node, connection: 1)
    }

    func tell(_ command: InternalCommand, from node: NodeID? = nil, _ numbers: UInt64...) {
        send(.internalCommand, [[command.rawValue]] + numbers.map { Wire().u64($0).bytes }, from: node, connection: 0)
    }

    func report(_ members: Wire) {
        send(.internalCommand, [[InternalCommand.shardMembers.rawValue], members.bytes], from: nil, connection: 0)
    }

    /// - Parameter node: nil for the shard's first node.
    @discardableResult
    func send(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], from node: NodeID?, connection: UInt64) -> String {
        let (node, item): (NodeID, ByteBuffer) = (node ?? id.node(1), ByteBuffer())
        withArguments(words) {
            CommandBatch.appendItem(kind, database: 0, connection: connection, user: user, arguments: $0, to: item)
        }
        let last = machine.lastApplied(of: node).flatMap { $0.incarnation.rawValue == incarnations[node] ?? 1 ? $0.number : nil }
        return apply([item.view.array], of: node, first: (last ?? 0) + 1)
    }

    /// Applies messages from another shard's outbox as one batch.
    @discardableResult func receive(_ numbers: ClosedRange<UInt64>, from sender: ShardDriver) -> String {
        apply(numbers.map { sender.execution.message($0, to: id).array }, of: sender.id.sender, first: numbers.lowerBound)
    }

    /// Applies all unacknowledged messages from another shard.
    func receiveAll(from sender: ShardDriver) {
        let box: Outboxes.Box = sender.state.outboxes[id]
        if box.last > box.acknowledged { receive(box.acknowledged + 1...box.last, from: sender) }
    }

    @discardableResult func apply(_ items: [[UInt8]], of node: NodeID, first: UInt64) -> String {
        let (payload, output): (ByteBuffer, ByteBuffer) = (ByteBuffer(), ByteBuffer())
        CommandBatch.beginPayload(time: now, seed: 1, to: payload)
        CommandBatch.appendBatchHeader(
            owner: node, incarnation: Incarnation(incarnations[node] ?? 1), first: first, count: items.count,
            byteCount: items.reduce(0) { $0 + $1.count }, to: payload)
        for item in items { payload.append(item) }
        withExtendedLifetime(payload) {
            machine.begin(payload: payload.view, index: machine.appliedIndex.next, term: max(Term(1), machine.appliedTerm))
            while machine.nextItem() { machine.executeForOtherNode(discarding: ReplyWriter(output)) }
            machine.end()
        }
        return ShardDriver.lines(output.view)
    }

    /// Describes the records of a guest's feed: kind, subject and bytes.
    func records(of guest: NodeID, after index: LogIndex = .zero) -> [String] {
        var reader: ByteReader = ByteReader(feeds[guest]?.records(after: index) ?? .empty)
        var found: [String] = []
        while reader.remaining > 0 {
            guard let record = FeedRecord(&reader) else { return found + ["malformed"] }
            let bytes: ByteView = record.bytes.dropFirst(record.kind == .message ? Int(record.subject) * 8 : 0)
            found.append("\(record.kind) \(record.subject)" + (bytes.isEmpty ? "" : " " + ShardDriver.lines(bytes)))
        }
        return found
    }

    /// Continues with a copy of the state that was encoded and loaded again.
    func reload() throws { machine = try machine.readBack().machine }

    /// Continues with a copy of the state if it loads. Unlike `reload`, it expects the stored keys to be corrupt.
    func reloadIfAccepted() throws -> Bool {
        guard case .success(let loaded) = EncodedState.load(try EncodedState.bytes(of: machine)) else { return false }
        machine = loaded
        return true
    }

    private static func lines(_ reply: ByteView) -> String {
        reply.text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(separator: "|")
    }
}
