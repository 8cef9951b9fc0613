import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Writes wait for the next memory budget while keys can be evicted. Shard 0 has the tag `b`.
@Suite struct WriteWindowTests {
    enum Origin: CaseIterable { case leader, follower, guest }

    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        leader = try #require(cluster.indexOfLeader(in: 0))
    }

    private func connect(_ origin: Origin) -> ShardedClient {
        ShardedClient(cluster, on: origin == .leader ? leader : origin == .follower ? (leader + 1) % 3 : 3)
    }

    /// Leaves 300 kB beside a key without a TTL, or in an empty store.
    private func limit(_ policy: String) throws {
        if policy.hasPrefix("volatile") { _ = cluster.call("SETRANGE {b}queue 1000000 x", on: leader) }
        let bytes: Int = try #require(cluster.machines[leader].node).machine.keyBytes + 300_000
        expectEqual(cluster.call("CONFIG SET maxmemory \(bytes) maxmemory-policy \(policy)", on: leader), "+OK")
        cluster.run(milliseconds: 50)
    }

    private func set(_ key: String, bytes: Int, _ options: String = "EX 1000") -> String {
        let words: [String] =
            ["SET", "{b}\(key)", String(repeating: "p", count: bytes)] + options.split(separator: " ").map { "\($0)" }
        return "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    }

    /// Sends all pipelines at once, and counts the replies by their first word.
    private func run(_ pipelines: [(client: ShardedClient, commands: [String])]) -> [Substring: Int] {
        for (client, commands) in pipelines { cluster.send(commands.joined(), client.id, client.machine) }
        var counts: [Substring: Int] = [:]
        let total: Int = pipelines.reduce(0) { $0 + $1.commands.count }
        cluster.run(milliseconds: 2_000) {
            for (client, _) in pipelines {
                for line in cluster.takeLines(client.id, client.machine) { counts[line.prefix { $0 != " " }, default: 0] += 1 }
            }
            return counts.values.reduce(0, +) == total
        }
        return counts
    }

    @Test(arguments: Origin.allCases, [(5_000, 1), (100, 10_000), (8, 200_000)])
    func aPipelineOfCacheWritesIsNotRefused(origin: Origin, load: (count: Int, bytes: Int)) throws {
        try limit("volatile-lru")
        expectEqual(run([(connect(origin), (0..<load.count).map { set("\($0)", bytes: load.bytes) })]), ["+OK": load.count])
        expectEqual(cluster.call("EXISTS {b}queue", on: leader), ":1")
    }

    @Test(arguments: ["volatile-ttl", "allkeys-lru"]) func manyClientsAreNotRefused(policy: String) throws {
        try limit(policy)
        let pipelines: [(ShardedClient, [String])] = (0..<90).map {
            (connect(Origin.allCases[$0 % 3]), [set("\($0)", bytes: 10_000)])
        }
        expectEqual(run(pipelines), ["+OK": 90])
    }

    @Test(arguments: Origin.allCases) func evictionKeepsUpAtTheNodesLimit(origin: Origin) {
        expectEqual(cluster.call("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", on: leader), "+OK")
        for _ in 0..<2 {
            var sample: MemorySample = MemorySample()
            sample.privateFreeBytes = 8 << 20
            for machine in cluster.machines[0..<3] {
                machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
            }
            cluster.run(milliseconds: 260)
        }
        let client: ShardedClient = connect(origin)
        for round in 0..<10 {
            expectEqual(run([(client, (0..<100).map { set("\(round):\($0)", bytes: 10_000) })]), ["+OK": 100])
        }
        #expect(cluster.machines[leader].node?.machine.internals.local.statistics.evictedKeys ?? 0 > 0)
    }

    @Test(arguments: Origin.allCases) func keysWithoutATTLAreStillRefused(origin: Origin) throws {
        try limit("volatile-lru")
        let counts: [Substring: Int] = run([(connect(origin), (0..<100).map { set("\($0)", bytes: 10_000, "") })])
        #expect(
            (25...32).contains(counts["+OK"] ?? 0) && counts["+OK", default: 0] + counts["-OOM", default: 0] == 100, "\(counts)")
    }

    @Test(arguments: [(Origin.leader, Origin.leader), (.guest, .follower)])
    func aBulkLoadDoesNotHoldUpAnotherClient(loading: Origin, other: Origin) throws {
        try limit("volatile-lru")
        let (loader, reader): (ShardedClient, ShardedClient) = (connect(loading), connect(other))
        cluster.isDiskRunning = false
        loader((0..<100).map { "SET {b}\($0) \(String(repeating: "p", count: 10_000)) EX 1000" }.joined(separator: "\r\n"))
        loader("SET {b}last 1")
        reader("GETDEL {b}last")
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 500)
        expectEqual(reader("GET {b}last"), "$-1 1")
    }

    @Test func heldWritesExecuteOnceAfterAFailover() throws {
        try limit("volatile-lru")
        let client: ShardedClient = connect(.guest)
        cluster.isDiskRunning = false
        client((0..<1_000).map { _ in "INCR {b}count" }.joined(separator: "\r\n"))
        cluster.crash(leader)
        cluster.isDiskRunning = true
        cluster.skip(milliseconds: 3_000)
        expectEqual(client(), (1...1_000).map { ":\($0)" }.joined(separator: " "))
    }

    @Test func anInternalCommandStaysWithItsNeighbours() throws {
        let (items, frame): (ByteBuffer, ByteBuffer) = (ByteBuffer(), ByteBuffer())
        let arguments: Arguments = Arguments()
        arguments.replace(with: [[1]])
        let kinds: [CommandBatch.ItemKind] = [.command, .command, .internalCommand, .transaction, .command]
        for kind in kinds { CommandBatch.appendItem(kind, database: 0, connection: 1, arguments: arguments, to: items) }
        frame.append(integer: UInt64(1))
        CommandBatch.appendBatchHeader(
            owner: NodeID(2), incarnation: Incarnation(1), first: 7, count: kinds.count, byteCount: items.count, to: frame)
        frame.append(items.view)
        var held: HeldBatches = HeldBatches()
        try withExtendedLifetime(frame) { held.append(try #require(ForwardedBatch(frame.view))) }
        var parts: [[Int]] = []
        while !held.isEmpty {
            held.takeNext(bytes: 1) { batch, _ in
                var reader: ByteReader = ByteReader(batch)
                guard CommandBatch.validateBatch(batch), let header = CommandBatch.batchHeader(&reader) else { return }
                parts.append([Int(header.first), header.count])
            }
        }
        expectEqual(parts, [[7, 1], [8, 3], [11, 1]])
    }
}
