import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Seeded fuzzing of what a shard reads from its log and from state files.
@Suite struct ShardStateFuzzTests {
    private static let nodes: [NodeID] = [1, 10_001, 20_001, 9_999, 19_999, 30_001].map(NodeID.init)
    private static let numbers: [UInt64] = [0, 1, 1, 2, 2, 3, 5, 250, 10_001, 20_001, 1 << 63, .max]
    private static let settings: [String] = [
        "acl setuser one on", "acl setuser two", "acl deluser one", "script load return(1)", "script flush", "function flush",
        "function load x", "kv.set-parameter notify-keyspace-events KEA", "incr b", "acl",
    ]
    private static let commands: [String] = ["incr b", "publish news 1", "subscribe news", "blpop q 0", "rpush q 1"]

    private func pick<Element>(_ list: [Element], _ random: inout RandomGenerator) -> Element {
        list[random.index(below: list.count)]
    }

    private func mutate(_ bytes: inout [UInt8], _ random: inout RandomGenerator) {
        if bytes.isEmpty { return bytes.append(pick([0, 1, 2, 3], &random)) }
        let place: Int = random.index(below: bytes.count)
        switch random.index(below: 6) {
        case 0: bytes.removeSubrange(place...)
        case 1: bytes.insert(0, at: place)
        case 2: bytes[place] ^= 1 << UInt8(random.index(below: 8))
        default: bytes[place] = pick([0, 1, 2, 3, 0xFF], &random)
        }
    }

    private func internalCommand(_ random: inout RandomGenerator) -> [[UInt8]] {
        func numbers(_ count: Int) -> [[UInt8]] { (0..<count).map { _ in Wire().u64(pick(Self.numbers, &random)).bytes } }
        let command: InternalCommand = pick(
            [.shardCreated, .shardMembers, .messagesAcknowledged, .feedReceived, .changeSetting, .publishRelayed], &random)
        var words: [[UInt8]]
        switch command {
        case .shardCreated: words = numbers(4)
        case .messagesAcknowledged: words = numbers(2)
        case .feedReceived: words = numbers(1)
        case .shardMembers:
            let shard: UInt8 = pick([0, 1, 2, 3], &random)
            words = [ShardDriver.members(shard, index: pick(Self.numbers, &random), UInt32(shard) * 10_000 + 1).bytes]
        case .changeSetting where random.chance(1, in: 4): words = [[pick([112, 113, 196], &random)], Array("user one on".utf8)]
        case .changeSetting: words = LogDriver.words(pick(Self.settings, &random))
        default: words = [[pick([0, 1], &random)]] + LogDriver.words("news 1")
        }
        switch random.index(below: 6) {
        case 0: words.removeLast(1 + random.index(below: words.count))
        case 1: words += numbers(1)
        case 2: mutate(&words[random.index(below: words.count)], &random)
        default: break
        }
        return [[command.rawValue]] + words
    }

    /// One replica reloads its state now and then. Both must stay equal, and their feeds must stay readable.
    @Test(arguments: 0...1) func malformedInternalCommandsAreHarmless(shard: Int) throws {
        var random: RandomGenerator = RandomGenerator(seed: UInt64(shard) + 1)
        for round in 0..<12 {
            let replicas: [ShardDriver] = (0..<2).map { _ in ShardDriver(shard, isCreated: round % 4 != 0) }
            for _ in 0..<100 {
                let (node, isCommand): (NodeID, Bool) = (pick(Self.nodes, &random), random.chance(1, in: 4) && round % 4 != 0)
                let words: [[UInt8]] = isCommand ? LogDriver.words(pick(Self.commands, &random)) : internalCommand(&random)
                let connection: UInt64 = isCommand ? replicas[0].machine.appliedIndex.rawValue : pick([0, 0, 1], &random)
                for replica in replicas {
                    replica.send(isCommand ? .command : .internalCommand, words, from: node, connection: connection)
                }
                if random.chance(1, in: 40) { try replicas[1].reload() }
            }
            expectEqual(replicas[0].machine.digest(), replicas[1].machine.digest())
            guard let feeds = replicas[0].machine.feeds else { continue }
            #expect(!Self.nodes.contains { replicas[0].records(of: $0).contains("malformed") })
            expectEqual(feeds.byteCount, Self.nodes.reduce(0) { $0 + (feeds[$1]?.records(after: .zero).count ?? 0) })
        }
    }

    /// A state with one corrupt key either fails to load, or works and can be saved and loaded again.
    @Test func corruptShardKeysAreRejectedOrHarmless() throws {
        var random: RandomGenerator = RandomGenerator(seed: 1)
        var loads: Int = 0
        for _ in 0..<300 {
            let shard: ShardDriver = ShardDriver(0)
            shard.report(ShardDriver.members(1, 10_001))
            for command in ["acl setuser one", "script flush", "script flush"] { shard.changeSetting(command) }
            shard.tell(.messagesAcknowledged, 1, 1)
            let kind: SystemKeyKind = pick([.shard, .outbox], &random)
            var keys: [(key: [UInt8], value: [UInt8])] = []
            shard.execution.forEachSystemKey(kind) { key, value, _ in keys.append((key.array, value.array)) }
            var (key, value) = pick(keys, &random)
            if random.chance(2, in: 3) { key.withView { _ = shard.execution.removeSystemKey(kind, $0) } }
            if random.chance(1, in: 3) { mutate(&key, &random) } else { mutate(&value, &random) }
            key.withView { key in value.withView { shard.execution.setSystemKey(kind, key, $0) } }
            guard try shard.reloadIfAccepted() else { continue }
            loads += 1
            shard.changeSetting("acl setuser two", from: ShardID.first.sender)
            for target in shard.state.record.slots.shards.prefix(4) {
                if target != shard.state.record.shard { ShardDriver(target.rawValue).receiveAll(from: shard) }
                shard.tell(.messagesAcknowledged, UInt64(target.rawValue), shard.state.outboxes[target].last)
                expectEqual(shard.state.outboxes[target].byteCount, 0)
            }
            try shard.reload()
        }
        #expect((30..<270).contains(loads))
    }

    @Test func userWithAnIDBeyondTheCounterIsRejected() throws {
        let shard: ShardDriver = ShardDriver(0)
        shard.changeSetting("acl setuser one")
        var record: ShardRecord = shard.state.record
        record.lastUserID = 0
        shard.execution.setShardRecord(record)
        #expect(try !shard.reloadIfAccepted())
    }
}
