import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Whatever clients make a node hold stays within its `MemoryAccount`. Nodes have 16 MiB, and values 200 kB.
@Suite struct MemoryAccountTests {
    private let cluster: MiniCluster
    /// The node of shard 0, which has the key `b`. The key `a` is in the other shard.
    private var origin: MiniCluster.Machine { cluster.machines[0] }
    private static let valueBytes = 200_000

    init() throws {
        cluster = try MiniCluster.serving(shards: 2)
        for key in ["a", "b"] { expectEqual(cluster.call("SETRANGE \(key) \(Self.valueBytes - 1) x"), ":\(Self.valueBytes)") }
    }

    private func limit(_ mebibytes: Int...) {
        for _ in 0..<2 {
            for (machine, size) in zip(cluster.machines, mebibytes) {
                var sample = MemorySample()
                sample.privateFreeBytes = size << 20
                machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
            }
            cluster.skip(milliseconds: 1_600)
        }
    }

    private func account(_ machine: MiniCluster.Machine) -> MemoryAccount { machine.node!.components.memory.account }

    /// Connects clients that each send the commands and read nothing. Returns them, and the most that each node has held.
    private func flood(_ commands: String, clients count: Int) -> (clients: [ConnectionID], peaks: [Int]) {
        let clients = (0..<count).map { _ in cluster.connect(origin) }
        for client in clients {
            cluster.deaf.insert(client.rawValue)
            cluster.send(commands, client, origin)
        }
        var peaks = cluster.machines.map { _ in 0 }
        for _ in 0..<100 {
            cluster.settle(rounds: 1)
            for index in peaks.indices {
                peaks[index] = max(peaks[index], account(cluster.machines[index]).usedBytes)
            }
        }
        cluster.run(milliseconds: 5)
        return (clients, zip(peaks, cluster.machines).map { max($0, account($1).usedBytes) })
    }

    @Test(
        arguments: ["GET b", "GET a", "GETEX b", "GETEX a", "MGET a b", "MULTI\r\nGET a\r\nGET b\r\nEXEC", "SET n 1\r\nGET b"],
        [16, 1_000])
    func clientsThatDoNotReadStayWithinTheLimit(command: String, otherShardMebibytes: Int) {
        limit(16, otherShardMebibytes)
        let (_, peaks) = flood(String(repeating: command + "\r\n", count: 4), clients: 100)
        #expect(((1 << 20)..<(14 << 20)).contains(peaks[0]))
        #expect(peaks[1] < otherShardMebibytes << 20)
        expectEqual(cluster.call("INCR c", "GET c", "STRLEN a"), ":1 1 :\(Self.valueBytes)", "other clients are served")
    }

    @Test func aClientThatHoldsMemoryWithoutReadingIsClosedWhileMemoryIsShort() {
        limit(16, 16)
        let clients = flood("GET b\r\n", clients: 60).clients
        #expect(cluster.call("GET b").hasPrefix("-OOM"))
        cluster.skip(milliseconds: 8_000)
        #expect(origin.closed.isDisjoint(with: clients.map(\.rawValue)))
        cluster.skip(milliseconds: 5_000)
        #expect(cluster.call("GET b").utf8.count >= Self.valueBytes)
    }

    @Test(arguments: ["{a}jobs", "{b}jobs"]) func everyPoppedElementArrives(key: String) {
        limit(64, 64)
        let push = "EVAL \"for i = 1, 10 do redis.call('RPUSH', KEYS[1], string.rep('x', \(Self.valueBytes))) end\" 1 \(key)"
        for _ in 0..<5 { expectEqual(cluster.call(push), "$-1") }
        limit(16, 16)
        var received = 0
        let clients = flood("LPOP \(key)\r\nLPOP \(key)\r\n", clients: 25).clients
        #expect(cluster.call("LLEN \(key)") != ":0")
        for client in clients { cluster.hear(client, origin) }
        cluster.run(milliseconds: 2_000)
        for client in clients {
            let replies = cluster.take(client, origin)
            #expect(!replies.contains("was executed"))
            received += replies.utf8.count / Self.valueBytes
        }
        expectEqual(received, 50)
        expectEqual(cluster.call("LLEN \(key)"), ":0")
    }

    @Test func openTransactionsShareTheLimit() {
        limit(16, 16)
        let queued = "MULTI\r\n" + String(repeating: "SET b \(String(repeating: "x", count: 50_000))\r\n", count: 10)
        #expect(flood(queued, clients: 60).peaks[0] < 14 << 20)
    }

    @Test func aStateFileIsGivenUpAndRetriedWhenOldValuesDoNotFit() throws {
        let fill = "for i = 1, 10000 do redis.call('SET', '{b}' .. i, string.rep('x', 1000)) end"
        expectEqual(cluster.ask("EVAL \"\(fill)\" 1 b", origin, milliseconds: 200), "$-1\r\n")
        limit(16, 16)
        let client = cluster.connect(origin)
        cluster.send("BGSAVE\r\n", client, origin)
        cluster.settle()
        expectEqual(origin.node?.machine.openViews, 1)
        cluster.send("DEL " + (1...6_000).map { "{b}\($0)" }.joined(separator: " ") + "\r\n", client, origin)
        cluster.run(milliseconds: 5)
        #expect(origin.lines.contains { $0.contains("old values did not fit") })
        #expect(account(origin).usedBytes < 1 << 20)
        cluster.skip(milliseconds: 12_000)
        #expect(origin.lines.contains { $0.contains("state file through entry") })
    }
}
