import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Consumers whose replies don't fit into a node's memory together. With two shards, `a` is not in the shard of their node.
@Suite struct WaitingConsumerTests {
    private static let script = "EVAL \"return redis.call('lpop', KEYS[1], 2)\" 1 a"
    private static let batch = "MULTI\r\nLRANGE a 0 1\r\nLTRIM a 2 -1\r\n"

    private func filled(shards: Int) throws -> MiniCluster {
        let cluster = try shards == 1 ? MiniCluster(1) : MiniCluster(1, shards: shards)
        cluster.run(milliseconds: 2_000)
        let fill = "EVAL \"for i = 1, 48 do redis.call('rpush', KEYS[1], string.rep('j', 100000)) end\" 1 a"
        expectEqual(cluster.ask(fill, cluster.machines[0], milliseconds: 200), "$-1\r\n")
        var sample = MemorySample()
        (sample.residentBytes, sample.privateFreeBytes) = (6 << 20, 4 << 20)
        for machine in cluster.machines { machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects) }
        cluster.run(milliseconds: 1_600)
        return cluster
    }

    @Test(arguments: [batch + "EXEC", batch + "DEL b\r\nEXEC", batch + "KV.ONCE id# EXEC", script, "LPOP a 2"], [1, 2])
    func allGetTheirJobsInBoundedMemory(request: String, shards: Int) throws {
        let cluster = try filled(shards: shards)
        let origin = cluster.machines[0]
        let clients = (0..<24).map { _ in cluster.connect(origin) }
        cluster.deaf = Set(clients.map(\.rawValue))
        for client in clients {
            cluster.send(request.replacing("#", with: "\(client.rawValue)") + "\r\nDEL {a}none\r\n", client, origin)
        }
        cluster.run(milliseconds: 200)
        #expect((200_000..<3 << 20).contains(clients.reduce(0) { $0 + (origin.node?.output(of: $1)?.count ?? 0) }))
        for client in clients { cluster.hear(client, origin) }
        cluster.run(milliseconds: 2_000)
        for client in clients {
            let reply = cluster.take(client, origin).utf8
            #expect(reply.count / 100_000 == 2 && reply.suffix(4).elementsEqual(":0\r\n".utf8), "\(String(reply).prefix(200))")
        }
        expectEqual(cluster.ask("LLEN a", origin), ":0\r\n")
    }

    @Test func theWaitEndsBeforeClientsWithUnreadRepliesAreClosed() throws {
        let cluster = try filled(shards: 1)
        let origin = cluster.machines[0]
        let clients = (0..<24).map { _ in cluster.connect(origin) }
        cluster.deaf = Set(clients.map(\.rawValue))
        for client in clients { cluster.send("LPOP a 2\r\n", client, origin) }
        cluster.run(milliseconds: 5_000)
        for client in clients { cluster.hear(client, origin) }
        let replies = clients.map { cluster.take($0, origin) }
        let refused = replies.count { $0.hasPrefix("-OOM other replies") }
        #expect(refused > 0 && replies.count { $0.utf8.count > 200_000 } == 24 - refused)
        expectEqual(cluster.ask("LLEN a", origin), ":\(2 * refused)\r\n")
    }

    @Test(arguments: ["LPOP a 40", "MULTI\r\nLRANGE a 0 -1\r\nDEL a\r\nEXEC"])
    func aReplyThatItsNodeCanNeverHoldIsRefusedSoon(request: String) throws {
        let cluster = try filled(shards: 2)
        let (origin, owner) = (cluster.machines[0], cluster.machines[1])
        expectEqual(cluster.ask("LPOP {a}none", origin), "$-1\r\n")
        for (machine, free) in [(owner, 1 << 30), (origin, 4 << 20)] {
            var sample = MemorySample()
            (sample.residentBytes, sample.privateFreeBytes) = (6 << 20, free)
            machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
            cluster.run(milliseconds: 1_600)
        }
        let reply = String(cluster.ask(request, origin, milliseconds: 3_000).prefix(400))
        #expect(reply.contains("Take the data in smaller parts"))
        expectEqual(cluster.ask("LLEN a", origin), ":48\r\n")
    }

    @Test(arguments: [1, 2]) func blockedClientsWaitForEachOther(shards: Int) throws {
        let cluster = try filled(shards: shards)
        let origin = cluster.machines[0]
        let clients = (0..<24).map { _ in cluster.connect(origin) }
        for client in clients { cluster.send("BLPOP {a}ready 0\r\n", client, origin) }
        cluster.run(milliseconds: 20)
        expectEqual(cluster.ask("RENAME a {a}ready", origin, milliseconds: 2_000), "+OK\r\n")
        expectEqual(clients.map { cluster.take($0, origin).utf8.count / 100_000 }, clients.map { _ in 1 })
        expectEqual(cluster.ask("LLEN {a}ready", origin), ":24\r\n")
    }
}
