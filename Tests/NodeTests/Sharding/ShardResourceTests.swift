import Base
import Commands
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Two shards of one node each. The key `b` belongs to shard 0, and the key `a` to shard 1.
@Suite struct ShardResourceTests {
    private let cluster: MiniCluster
    private var origin: MiniCluster.Machine { cluster.machines[0] }

    init() throws {
        cluster = try MiniCluster(1, shards: 2)
        cluster.run(milliseconds: 2_000)
    }

    private func report(_ event: NodeEvent, to machines: [MiniCluster.Machine]) {
        // The second measurement follows the exchange of the first.
        for _ in 0..<2 {
            for machine in machines { machine.node?.handle(event, now: cluster.now, into: &machine.effects) }
            cluster.run(milliseconds: 1_600)
        }
    }

    /// Leaves the origin about 2 MiB for replies.
    private func limitOrigin() {
        var sample = MemorySample()
        sample.privateFreeBytes = 8 << 20
        report(.memory(sample), to: [origin])
    }

    @Test func ownerBuildsNoReplyThatTheOriginHasNoMemoryFor() throws {
        expectEqual(cluster.ask("SETRANGE a 3000000 x", origin), ":3000001\r\n")
        limitOrigin()
        let link = try #require(cluster.machines[1].node?.components.sharding.links[origin.id]?.link)
        let sent = link.output.buffer.passed
        let reply = cluster.ask("GET a", origin).prefix(200)
        #expect(reply.hasPrefix("-OOM the reply is larger") && reply.hasSuffix("smaller parts\r\n"))
        #expect((1..<10_000).contains(link.output.buffer.passed - sent))
        #expect(cluster.ask("EVAL \"return redis.call('get', KEYS[1])\" 1 a", origin).suffix(200).hasSuffix("was executed\r\n"))
        #expect(cluster.ask("GETDEL a", origin).utf8.count > 3_000_000, "the only copy of the value is not dropped")
    }

    @Test func unreadRepliesStayWithinTheOriginsMemory() throws {
        expectEqual(cluster.ask("SETRANGE a 500000 x", origin), ":500001\r\n")
        limitOrigin()
        let client = cluster.connect(origin)
        cluster.deaf = [client.rawValue]
        cluster.send(String(repeating: "GET a\r\n", count: 16), client, origin)
        cluster.run(milliseconds: 20)
        let replies = try #require(origin.node?.output(of: client)).view.array
        #expect(replies.count < 2 << 20)
        #expect(
            replies.starts(with: "$500001".utf8) && replies.count { $0 == UInt8(ascii: "$") || $0 == UInt8(ascii: "-") } == 16)
    }

    @Test func ownerServesLargeReadsAsItsLinkDrains() throws {
        expectEqual(cluster.ask("SETRANGE a 1999999 x", origin), ":2000000\r\n")
        let owner = try #require(cluster.machines[1].node)
        let client = cluster.connect(origin)
        cluster.send(String(repeating: "GET a\r\n", count: 8) + "STRLEN a\r\n", client, origin)
        let before = owner.context.statistics.reads
        for _ in 0..<10 where owner.context.statistics.reads == before { cluster.settle(rounds: 1) }
        expectEqual(owner.context.statistics.reads - before, 3)
        cluster.run(milliseconds: 50)
        let replies = cluster.take(client, origin).utf8
        #expect(replies.count == 8 * 2_000_012 + 10 && replies.suffix(10).elementsEqual(":2000000\r\n".utf8))
    }

    @Test func pipelineWhoseRepliesMayBeLargeStartsSlowly() throws {
        let client = cluster.connect(origin)
        let connection = try #require(origin.node?.components.clients.table[client])
        expectEqual(cluster.ask("SET a x", origin), "+OK\r\n")
        for _ in 0..<2 {
            cluster.send(String(repeating: "GETSET a x\r\n", count: 500), client, origin)
            var rounds: Set<Int> = []
            for _ in 0..<100 {
                rounds.insert(connection.requests.count(.logged))
                cluster.settle(rounds: 1)
            }
            expectEqual(rounds, [16, 32, 64, 128, 4, 0])
            expectEqual(cluster.take(client, origin), String(repeating: "$1\r\nx\r\n", count: 500))
        }
    }

    @Test func repliesOfOneEntryShareTheWorkingMemory() throws {
        expectEqual(cluster.ask("SETRANGE a 500000 x", origin), ":500001\r\n")
        var sample = MemorySample()
        sample.privateFreeBytes = 8 << 20
        report(.memory(sample), to: [cluster.machines[1]])
        // The reads follow the write through the log.
        let replies = cluster.ask("SET {a}1 1" + String(repeating: "\r\nGET a", count: 15) + "\r\nGET {a}1", origin).utf8
        #expect((1_000_000..<2 << 20).contains(replies.count) && replies.suffix(7).elementsEqual("$1\r\n1\r\n".utf8))
    }

    @Test func keysOfAllShardsTogetherAreLimited() throws {
        for tag in ["a", "b"] {
            let script = "redis.call('set', KEYS[1] .. string.rep('k', 1000000), 1)"
            expectEqual(cluster.ask("EVAL \"\(script)\" 1 {\(tag)}", origin), "$-1\r\n")
        }
        #expect(cluster.ask("KEYS *", origin).utf8.count > 2_000_000)
        limitOrigin()
        #expect(cluster.ask("KEYS *", origin).prefix(200).hasPrefix("-OOM the reply is larger"))
        #expect(cluster.ask("KEYS {a}*", origin).utf8.count > 1_000_000)
    }

    @Test func nodesOfDifferentShardsSplitTheirMachinesMemory() throws {
        var sample = MemorySample()
        (sample.sharedFreeBytes, sample.pool) = (1 << 30, 7)
        report(.memory(sample), to: cluster.machines)
        expectEqual(origin.node?.components.memory.report.limitBytes, 1 << 29)
    }

    @Test func nodesOfDifferentShardsAddTheirDiskReserves() throws {
        report(.diskSpace(free: 1 << 30, fileSystem: 7), to: cluster.machines)
        let spaces = cluster.machines.compactMap { $0.node?.components.replication.space }
        #expect(spaces[0].reserve(on: spaces[0].own) >= spaces[0].own.needed + 1 << 20)
    }
}
