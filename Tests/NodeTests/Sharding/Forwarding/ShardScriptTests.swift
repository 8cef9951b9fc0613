import Base
import Commands
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Long scripts in another shard than the client's node. The key `b` belongs to shard 0, and the key `a` to shard 1.
@Suite struct ShardScriptTests {
    private static let endless: String = "EVAL \"while true do end\" 1 a"

    private let cluster: MiniCluster
    private var origin: MiniCluster.Machine { cluster.machines[0] }
    private var remote: ArraySlice<MiniCluster.Machine> { cluster.machines[3...] }
    private var remoteLeader: Int? { (3..<6).first { cluster.machines[$0].node?.raft.role == .leader } }
    private var isRunning: Bool { remote.contains { $0.node?.machine.isSuspended == true } }

    init() throws {
        cluster = try MiniCluster(3, shards: 2) { ($0.scriptSlice, $0.scriptQuota) = (200, 4_000) }
        for _ in 0..<100 where !cluster.machines.allSatisfy({ $0.node?.machine.shard?.knowsAllShards == true }) {
            cluster.run(milliseconds: 50)
        }
        try #require(cluster.ask("DBSIZE", origin, milliseconds: 100) == ":0\r\n")
        for machine in remote { try #require(cluster.ask("CONFIG SET busy-reply-threshold 40", machine) == "+OK\r\n") }
    }

    /// A node that runs a script never settles, so each millisecond has only two turns.
    private func run(milliseconds: Int, until isDone: () -> Bool = { false }) {
        for _ in 0..<milliseconds where !isDone() {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.now.wall.microseconds += 1000
            cluster.settle(rounds: 2)
        }
    }

    private func send(_ command: String, to machine: MiniCluster.Machine? = nil) -> ConnectionID {
        let client = cluster.connect(machine ?? origin)
        cluster.send(command + "\r\n", client, machine ?? origin)
        return client
    }

    private func reply(to client: ConnectionID, of machine: MiniCluster.Machine? = nil) -> String {
        run(milliseconds: 500) { (machine ?? origin).received[client.rawValue] != nil }
        return cluster.take(client, machine ?? origin)
    }

    private func ask(_ command: String) -> String { reply(to: send(command)) }

    private func begin(_ script: String, on machine: MiniCluster.Machine? = nil) throws -> ConnectionID {
        let client = send(script, to: machine)
        run(milliseconds: 100) { isRunning }
        try #require(isRunning)
        return client
    }

    @Test func killReachesForwardedScript() throws {
        #expect(ask("SCRIPT KILL").hasPrefix("-NOTBUSY "))
        let client = try begin(ShardScriptTests.endless)
        #expect(ask("FUNCTION KILL").hasPrefix("-BUSY a script is running: use SCRIPT KILL"))
        let killer = send("SCRIPT KILL\r\nINCR a")
        #expect(reply(to: client).hasPrefix("-ERR Script killed by user with SCRIPT KILL"))
        run(milliseconds: 20)
        expectEqual(cluster.take(killer, origin), "+OK\r\n:1\r\n")
    }

    @Test func killReachesForwardedFunction() throws {
        let library = "#!lua name=l\\nredis.register_function('f', function() while true do end end)"
        expectEqual(ask("FUNCTION LOAD \"\(library)\""), "$1\r\nl\r\n")
        // Loading uses up a slice too, and must not be mistaken for the call.
        run(milliseconds: 20)
        try #require(!isRunning)
        let client = try begin("FCALL f 1 a")
        expectEqual(ask("FUNCTION KILL"), "+OK\r\n")
        #expect(reply(to: client).hasPrefix("-ERR Script killed by user"))
    }

    @Test func killReachesReadOnlyScriptOnLeader() throws {
        let leader = cluster.machines[try #require(remoteLeader)]
        let client = try begin("EVAL_RO \"while true do end\" 1 a", on: leader)
        expectEqual(ask("SCRIPT KILL"), "+OK\r\n")
        #expect(reply(to: client, of: leader).hasPrefix("-ERR Script killed by user"))
    }

    @Test func killSparesScriptThatEndsBeforeBusyThreshold() throws {
        let client = try begin("EVAL \"for i = 1, 20000 do end return 7\" 1 a")
        #expect(ask("SCRIPT KILL").hasPrefix("-NOTBUSY "))
        expectEqual(reply(to: client), ":7\r\n")
    }

    @Test func scriptThatHasWrittenIsUnkillable() throws {
        _ = try begin("EVAL \"redis.call('set', KEYS[1], 1) while true do end\" 1 a")
        #expect(ask("SCRIPT KILL").hasPrefix("-UNKILLABLE "))
    }

    @Test func overdueScriptRefusesOnlyCommandsForItsShard() throws {
        _ = try begin(ShardScriptTests.endless)
        run(milliseconds: 50)
        for command in ["GET a", "INCR a", "EVAL_RO \"return 1\" 1 a", "FLUSHALL"] {
            #expect(ask(command).hasPrefix("-BUSY "), "\(command)")
        }
        expectEqual(ask("INCR b"), ":1\r\n")
        expectEqual(ask("SCRIPT KILL"), "+OK\r\n")
        expectEqual(ask("INCR a"), ":1\r\n")
    }

    @Test func busyNodeServesKeysOfOtherShards() throws {
        let busy = cluster.machines[3]
        let (plain, redirected) = (cluster.connect(busy), cluster.connect(busy, to: .cluster))
        func ask(_ command: String, _ client: ConnectionID) -> String {
            cluster.send(command + "\r\n", client, busy)
            return reply(to: client, of: busy)
        }
        for client in [plain, redirected] { expectEqual(ask("GET a", client), "$-1\r\n") }
        _ = try begin(ShardScriptTests.endless)
        run(milliseconds: 110)
        #expect(ask("GET a", plain).hasPrefix("-BUSY "))
        expectEqual(ask("INCR b", plain), ":1\r\n")
        expectEqual(ask("MULTI\r\nINCR b", plain) + ask("EXEC", plain), "+OK\r\n+QUEUED\r\n*1\r\n:2\r\n")
        // These nodes announce no cluster ports, so there is no address for MOVED.
        #expect(ask("GET b", redirected).hasPrefix("-CLUSTERDOWN shard 0 has no reachable node with a cluster port"))
        // The node can't confirm a new connection's permissions.
        cluster.confirmsLogins = true
        #expect(ask("INCR b", cluster.connect(busy)).hasPrefix("-BUSY "))
    }

    /// The new leader can't apply its first entry, so the other shards don't know it as the leader.
    @Test func killWorksAfterFailoverDuringScript() throws {
        let client = try begin(ShardScriptTests.endless)
        run(milliseconds: 60)
        cluster.crash(try #require(remoteLeader))
        run(milliseconds: 3_000) { remoteLeader != nil }
        run(milliseconds: 100)
        expectEqual(ask("SCRIPT KILL"), "+OK\r\n")
        #expect(reply(to: client).hasPrefix("-ERR Script killed by user"))
    }

    @Test func killWithUnknownOutcomeClosesItsConnection() throws {
        _ = try begin(ShardScriptTests.endless)
        let killer = send("SCRIPT KILL")
        run(milliseconds: 10)
        for index in 3..<6 { cluster.crash(index) }
        run(milliseconds: 10)
        #expect(cluster.take(killer, origin) == "" && origin.closed.contains(killer.rawValue))
        #expect(ask("SCRIPT KILL").hasPrefix("-CLUSTERDOWN shard 1"))
    }

    @Test func concurrentKillsAreAllAnswered() throws {
        _ = try begin(ShardScriptTests.endless)
        let first = send("SCRIPT KILL")
        run(milliseconds: 10)
        let later = [send("FUNCTION KILL"), send("SCRIPT KILL")]
        expectEqual(reply(to: first), "+OK\r\n")
        for client in later { #expect(reply(to: client).hasPrefix("-NOTBUSY ")) }
    }
}
