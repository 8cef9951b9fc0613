import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import TestSupport

/// A `LogDriver` for one replica of a shard. Each item is a log entry of its own. The lines of a reply are joined with `|`.
///
/// With three shards, the key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
final class ShardDriver {
    let driver: LogDriver = LogDriver(StateMachine(seed: 5, version: .first))
    let id: ShardID
    var incarnations: [NodeID: UInt64] = [:] {
        didSet { driver.incarnations = Dictionary(uniqueKeysWithValues: incarnations.map { ($0.key.rawValue, $0.value) }) }
    }
    var user: UInt64 {
        get { driver.user }
        set { driver.user = newValue }
    }
    var now: WallTime {
        get { driver.now }
        set { driver.now = newValue }
    }

    var machine: StateMachine { driver.machine }
    var execution: Execution { machine.execution }
    var state: ShardState { machine.shard! }
    var feeds: GuestFeeds { machine.feeds! }

    /// - Parameter isCreated: false for a state that has not become a shard yet.
    init(_ shard: Int, isCreated: Bool = true) {
        id = ShardID(shard)
        now = LogDriver.start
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
        LogDriver.lines(driver.apply(kind, words, of: node ?? id.node(1), connection: connection))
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
        LogDriver.lines(driver.apply(items, of: node, first: first))
    }

    /// Describes the records of a guest's feed: kind, subject and bytes.
    func records(of guest: NodeID, after index: LogIndex = .zero) -> [String] {
        var reader: ByteReader = ByteReader(feeds[guest]?.records(after: index) ?? .empty)
        var found: [String] = []
        while reader.remaining > 0 {
            guard let record = FeedRecord(&reader) else { return found + ["malformed"] }
            let bytes: ByteView = record.bytes.dropFirst(record.kind == .message ? Int(record.subject) * 8 : 0)
            found.append("\(record.kind) \(record.subject)" + (bytes.isEmpty ? "" : " " + LogDriver.lines(bytes.array)))
        }
        return found
    }

    /// Continues with a copy of the state that was encoded and loaded again.
    func reload() throws { try driver.reload() }

    /// Continues with a copy of the state if it loads. Unlike `reload`, it expects the stored keys to be corrupt.
    func reloadIfAccepted() throws -> Bool {
        guard case .success(let loaded) = EncodedState.load(try EncodedState.bytes(of: machine)) else { return false }
        driver.replaceMachine(with: loaded)
        return true
    }
}
