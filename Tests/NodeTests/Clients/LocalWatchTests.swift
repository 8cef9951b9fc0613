import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// WATCH outside the log (docs/internals/transactions.md).
@Suite struct LocalWatchTests {
    private static let exec: String = "MULTI\r\nSET out 1\r\nEXEC"
    private static let executed: String = "+OK +QUEUED *1 +OK"
    private static let aborted: String = "+OK +QUEUED *-1"

    private let cluster: MiniCluster
    private let leader: Int
    private let follower: Int

    init() throws {
        cluster = try MiniCluster(3) { options in
            options.log.segmentBytes = 1 << 16
            (options.stateFiles.logBytesMin, options.stateFiles.tailBytes) = (1 << 16, 1 << 14)
        }
        leader = cluster.elect()
        follower = (leader + 1) % 3
        cluster.skip(milliseconds: 600)
        for index in 0..<3 { _ = cluster.call("SET old 1", on: index) }
    }

    private func entries(_ body: () -> Void) -> Int { cluster.entries(on: leader, during: body) }

    @Test(arguments: ["old", "missing"], [false, true]) func aCheckAndSetTakesOneEntry(key: String, isOnFollower: Bool) {
        let client = ShardedClient(cluster, on: isOnFollower ? follower : leader)
        let count: Int = entries {
            expectEqual([client("WATCH \(key)"), client("EXISTS other"), client(Self.exec)], ["+OK", ":0", Self.executed])
            client.close()
        }
        expectEqual(count, 1)
        expectEqual(entries { expectEqual(cluster.call("WATCH \(key)", Self.exec, on: leader), "+OK " + Self.executed) }, 1)
    }

    @Test(arguments: ["UNWATCH", "MULTI\r\nDISCARD", "RESET", "QUIT", "MULTI\r\nNOSUCH\r\nEXEC", "PING"])
    func endingAWatchTakesNoEntry(command: String) {
        let client = ShardedClient(cluster, on: follower)
        let count: Int = entries {
            client("WATCH old")
            client(command)
            client.close()
        }
        expectEqual([count, client.machine.node?.machine.watchedKeyCount], [0, 0])
    }

    /// With the command that prepares the key, and whether the change aborts the transaction.
    private static let changes: [(setup: String, change: String, aborts: Bool)] = [
        ("SET k 1", "SET k 1", true), ("SET k 1", "DEL k", true), ("DEL k", "SET k 1\r\nDEL k", true),
        ("DEL k", "SET k 1\r\nFLUSHDB", true), ("SET k 1", "FLUSHALL", true), ("SET k 1", "SWAPDB 0 1\r\nSWAPDB 0 1", true),
        ("SET k 1", "RENAME k l\r\nRENAME l k", true), ("RPUSH k a", "LTRIM k 0 -1", true),
        ("SETBIT k 1 1", "SETBIT k 1 1", false),
        ("SET k 1", "SET l 1\r\nDEL l", false), ("DEL k", "SET l 1\r\nDEL l", false), ("DEL k", "FLUSHALL", false),
        ("DEL k", "SWAPDB 0 1", false), ("HSET k f 1\r\nHEXPIRE k 99 FIELDS 1 f", "SET l 1", false),
        ("HSET k f 1\r\nHEXPIRE k 99 FIELDS 1 f", "SET k 1", true),
    ]

    @Test func aChangeThatTheNodeHasAppliedAbortsWithoutAnEntry() {
        let client = ShardedClient(cluster, on: leader)
        for (setup, change, aborts) in Self.changes {
            client("FLUSHALL", setup)
            client("WATCH k")
            _ = cluster.call(change, on: follower)
            let count: Int = entries { expectEqual(client(Self.exec), aborts ? Self.aborted : Self.executed, "\(change)") }
            expectEqual(count, aborts ? 0 : 1, "\(change)")
        }
    }

    /// Both reach the node in one turn, so it hands the watch over before it has seen the change.
    @Test func aChangeJustBeforeExecIsJudgedExactly() {
        let (client, other) = (ShardedClient(cluster, on: follower), ShardedClient(cluster, on: follower))
        for (setup, change, aborts) in Self.changes {
            client("FLUSHALL", setup)
            cluster.skip(milliseconds: 110)
            expectEqual(entries { client("WATCH k") }, 0, "\(change)")
            cluster.send(change + "\r\n", other.id, other.machine)
            expectEqual(client(Self.exec, "EXISTS out"), aborts ? Self.aborted + " :0" : Self.executed + " :1", "\(change)")
            expectEqual(cluster.machines.map { $0.node?.machine.watchedKeyCount }, [0, 0, 0], "\(change)")
        }
    }

    @Test(arguments: ["SET k 1 PX 100", "HSET k f 1 g 1\r\nHPEXPIRE k 100 FIELDS 1 f"]) func expiryAborts(setup: String) {
        let client = ShardedClient(cluster, on: follower)
        client(setup)
        client("WATCH k")
        cluster.skip(milliseconds: 200)
        expectEqual([client(Self.exec), client("WATCH k"), client(Self.exec)], [Self.aborted, "+OK", Self.executed])
    }

    @Test(arguments: ["PING", "WATCH old"]) func aKeyThatIsOverdueCountsAsAbsent(first: String) {
        let client = ShardedClient(cluster, on: leader)
        expectEqual(client("DEBUG SET-ACTIVE-EXPIRE 0", "SET k 1 PX 30"), "+OK +OK")
        client(first)
        expectEqual([client("WATCH k"), client(Self.exec)], ["+OK", Self.executed])
    }

    @Test func aWatchBeginsAfterAllAcknowledgedWritesEvenWithLocalReads() {
        let client = ShardedClient(cluster, on: follower)
        expectEqual(client("KV.CONSISTENCY LOCAL"), "+OK")
        client("GET old")
        cluster.paused = [follower]
        expectEqual(cluster.call("SET old 2", on: leader), "+OK")
        cluster.send("WATCH old\r\nGET old\r\n", client.id, client.machine)
        cluster.paused = []
        expectEqual([client(), client(Self.exec)], ["+OK 2", Self.executed])
    }

    @Test func aWatchSurvivesAFailover() {
        let clients: [ShardedClient] = (0..<3).map { _ in ShardedClient(cluster, on: follower) }
        for (client, key) in zip(clients, ["old", "missing", "k"]) { client("WATCH \(key)") }
        cluster.crash(leader)
        expectEqual(cluster.call("SET k 1", "DEL k", on: cluster.elect()), "+OK :1")
        expectEqual(clients.map { $0(Self.exec) }, [Self.executed, Self.executed, Self.aborted])
    }

    @Test func aStateFileBreaksTheWatchesThatItMayHaveBroken() {
        _ = cluster.call("SET changed 1", on: leader)
        let clients: [ShardedClient] = (0..<4).map { _ in ShardedClient(cluster, on: follower) }
        for (client, key) in zip(clients, ["old", "changed", "k", "old"]) { client("WATCH \(key)") }
        cluster.silent = [follower]
        cluster.skip(milliseconds: 1_500)
        _ = cluster.call("SET changed 1", "SET k 1", "DEL k", "SWAPDB 2 3", on: leader)
        for _ in 0..<10 {
            _ = cluster.call(
                Array(repeating: "SET pad " + String(repeating: "v", count: 2_000), count: 10).joined(separator: "\r\n"),
                on: leader)
        }
        cluster.silent = []
        cluster.skip(milliseconds: 1_500)
        expectEqual(cluster.machines[follower].node?.stateReplacements, 1)
        expectEqual(clients.prefix(3).map { $0(Self.exec) }, [Self.executed, Self.aborted, Self.aborted])
        expectEqual([cluster.call("SET old 1", on: follower), clients[3](Self.exec)], ["+OK", Self.aborted])
    }

    @Test(arguments: [false, true]) func aLargeWatchTakesTheEarlierOnesIntoTheLog(isChanged: Bool) {
        let client = ShardedClient(cluster, on: follower)
        client("WATCH k")
        if isChanged { cluster.send("SET k 1\r\nDEL k\r\n", cluster.connect(client.machine), client.machine) }
        expectEqual(client("WATCH " + String(repeating: "k", count: 17_000)), "+OK")
        expectEqual(cluster.machines[leader].node?.machine.watchedKeyCount, isChanged ? 0 : 2)
        expectEqual(client(Self.exec), isChanged ? Self.aborted : Self.executed)
    }

    @Test func anAbortIsStoredForItsOnceID() {
        let client = ShardedClient(cluster, on: follower)
        client("WATCH old")
        _ = cluster.call("SET old 2", on: follower)
        for _ in 0..<2 { expectEqual(client("MULTI", "SET out 1", "KV.ONCE id EXEC"), Self.aborted) }
    }
}
