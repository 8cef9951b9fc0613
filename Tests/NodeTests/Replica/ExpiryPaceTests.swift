import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// When the leader proposes entries for expiry. The tag `b` is in shard 0, whose node is machine 0.
@Suite struct ExpiryPaceTests {
    private let cluster: MiniCluster
    private let state: StateMachine
    /// When the first key expires, in milliseconds.
    private let start: Int64

    init() throws {
        cluster = try MiniCluster.serving(shards: 2)
        let node: Node? = cluster.machines[0].node
        state = try #require(node).machine
        start = cluster.now.wall.milliseconds + 500
    }

    /// The key `{b}N` expires N times `spacing` milliseconds after the start.
    private func load(_ count: Int, spacing: Int) {
        let script = "for i=0,\(count - 1) do redis.call('set','{b}'..i,'v','pxat',\(start)+\(spacing)*i) end"
        _ = cluster.ask("EVAL \"\(script)\" 1 b", cluster.machines[0], milliseconds: 100)
        expectEqual(state.keyCount(0), count)
    }

    private func run(to milliseconds: Int64) {
        cluster.run(milliseconds: Int(start + milliseconds - cluster.now.wall.milliseconds))
    }

    @Test(arguments: 0...1) func expiriesAreBatchedWhileOnlyOtherKeysAreRead(on index: Int) {
        load(500, spacing: 2)
        let (machine, client) = (cluster.machines[index], cluster.connect(cluster.machines[index]))
        run(to: 0)
        let before = state.appliedIndex.rawValue
        for _ in 0..<210 {
            cluster.send("GET b\r\n", client, machine)
            cluster.run(milliseconds: 5)
        }
        let entries = state.appliedIndex.rawValue - before
        #expect(entries <= 25)
        expectEqual(state.keyCount(0), 0)
    }

    @Test(arguments: 0...1, ["GET {b}5", "MGET b {b}5", "MGET a {b}5", "MULTI\r\nGET {b}5\r\nEXEC", "KEYS {b}5"])
    func aReadNeverSeesAKeyWhoseExpiryWasPutOff(on index: Int, command: String) {
        load(100, spacing: 2)
        run(to: 12)
        expectEqual(state.keyCount(0), 99)
        let reply = cluster.ask(command, cluster.machines[index])
        #expect(reply.hasSuffix("$-1\r\n") || reply == "*0\r\n")
    }

    @Test func observedKeysExpireOnTimeAndLaterReadsDoNotWait() {
        load(100, spacing: 2)
        run(to: 12)
        _ = cluster.ask("GET {b}5", cluster.machines[0], milliseconds: 2)
        run(to: 41)
        expectEqual(state.keyCount(0), 79)
        cluster.isDiskRunning = false
        run(to: 50)
        expectEqual(cluster.ask("KEYS none", cluster.machines[0]), "*0\r\n")
    }

    @Test func aBlockedClientsTimeoutIsNotPutOff() {
        load(100, spacing: 2)
        run(to: 3)
        expectEqual(cluster.ask("BLPOP b 0.01", cluster.machines[0], milliseconds: 15), "*-1\r\n")
    }

    @Test func aBacklogTakesFewEntries() {
        load(3000, spacing: 0)
        run(to: -1)
        let before = state.appliedIndex.rawValue
        run(to: 60)
        let entries = state.appliedIndex.rawValue - before
        #expect(entries <= 4)
        expectEqual(state.keyCount(0), 0)
    }

    @Test func noLiveKeyIsEvictedWhileExpiryIsBehind() {
        // The paced steps alone must not get below the limit.
        load(10_000, spacing: 0)
        _ = cluster.ask("MSET " + (0..<100).map { "{b}live\($0) v" }.joined(separator: " "), cluster.machines[0])
        run(to: 1)
        _ = cluster.ask("CONFIG SET maxmemory \(state.keyBytes / 5 * 3) maxmemory-policy allkeys-random", cluster.machines[0])
        expectEqual(state.keyCount(0), 100)
        expectEqual(state.internals.local.statistics.evictedKeys, 0)
    }
}
