import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct OutboxTests {
    private let first: ShardDriver = ShardDriver(0)
    private let other: ShardDriver = ShardDriver(1)
    private let subscriber: NodeID = NodeID(20_001)

    /// The messages that a subscriber of shard 0 has received.
    private var received: [Substring] {
        first.records(of: subscriber).filter { $0.hasPrefix("message") }.compactMap { $0.split(separator: "|").last }
    }

    @Test func messagesExecuteOnceAndInOrder() {
        first.run("subscribe news", from: subscriber)
        for number in 1...5 { expectEqual(other.run("publish news \(number)"), ":0") }
        first.receive(1...2, from: other)
        first.receive(4...5, from: other)
        expectEqual(received, ["1", "2"])
        first.receive(2...4, from: other)
        first.receive(1...5, from: other)
        expectEqual(received, ["1", "2", "3", "4", "5"])
        expectEqual(first.state.outboxes.messageCount, 0)
    }

    @Test func onlyShardZeroGetsMessagesAndShardChannelsStay() {
        other.run("spublish c 1")
        expectEqual(other.state.outboxes.messageCount, 0)
        other.changeSetting("kv.set-parameter notify-keyspace-events E$", from: ShardID.first.sender)
        first.run("subscribe __keyevent@0__:set", from: subscriber)
        other.run("set c 1")
        first.receiveAll(from: other)
        expectEqual(received, ["c"])
        expectEqual(other.state.outboxes[ShardID(2)].last, 0)
    }

    @Test func acknowledgementRemovesMessagesAndNumbersContinueAfterAReload() throws {
        for number in 1...4 { other.run("publish news \(number)") }
        let size: Int = other.state.outboxes[.first].byteCount / 4
        func expect(acknowledged: UInt64, last: UInt64, sourceLocation: SourceLocation = #_sourceLocation) throws {
            for _ in 0..<2 {
                let (box, waiting): (Outboxes.Box, Int) = (other.state.outboxes[.first], Int(last - acknowledged))
                var keys: Int = 0
                other.execution.forEachSystemKey(.outbox) { _, _, _ in keys += 1 }
                expectEqual([box.acknowledged, box.last], [acknowledged, last], sourceLocation: sourceLocation)
                expectEqual(
                    [box.byteCount, other.state.outboxes.messageCount, keys],
                    [waiting * size, waiting, waiting + (acknowledged == 0 ? 0 : 1)], sourceLocation: sourceLocation)
                try other.reload()
            }
        }
        for (target, number) in [(0, 5), (0, 0), (1, 1), (2, 1), (3, 1), (.max, 1)] as [(UInt64, UInt64)] {
            other.tell(.messagesAcknowledged, target, number)
        }
        try expect(acknowledged: 0, last: 4)
        other.tell(.messagesAcknowledged, 0, 3)
        other.tell(.messagesAcknowledged, 0, 2)
        try expect(acknowledged: 3, last: 4)
        other.tell(.messagesAcknowledged, 0, 4)
        try expect(acknowledged: 4, last: 4)
        other.run("publish news 5")
        try expect(acknowledged: 4, last: 5)
    }

    @Test func stateWithAMissingMessageIsRejected() throws {
        for missing: UInt64 in [0, 2, 3] {
            let shard: ShardDriver = ShardDriver(1)
            for number in 1...4 { shard.run("publish news \(number)") }
            shard.tell(.messagesAcknowledged, 0, 1)
            #expect(Wire().byte(0).bigEndian(missing).bytes.withView { shard.execution.removeSystemKey(.outbox, $0) })
            #expect(try !shard.reloadIfAccepted(), "\(missing)")
        }
    }

    @Test func fullOutboxRefusesMessagesUntilTheyAreAcknowledged() {
        other.changeSetting("kv.set-parameter notify-keyspace-events E$", from: ShardID.first.sender)
        let large: [[UInt8]] = LogDriver.words("publish n") + [[UInt8](repeating: 0x78, count: (Outboxes.bytesMax >> 3) - 1)]
        for _ in 0..<7 { expectEqual(other.send(.command, large, from: nil, connection: 1), ":0") }
        let refusal: String = other.send(.command, large, from: nil, connection: 1)
        #expect(refusal.hasPrefix("-") && refusal.contains("for shard 0, and the limit is 134217728"))
        let rest: Int = Outboxes.bytesMax - other.state.outboxes[.first].byteCount
        expectEqual(other.send(.command, large.dropLast() + [Array(large[2][..<(rest - 1)])], from: nil, connection: 1), ":0")
        // The write succeeds without its event.
        expectEqual(other.run("set c 1"), "+OK")
        expectEqual(other.state.outboxes[.first].last, 8)
        other.tell(.messagesAcknowledged, 0, 1)
        expectEqual(other.run("publish news 1"), ":0")
    }
}
