import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What tools for Redis expect of two shards. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct ToolExpectationTests {
    private let cluster: MiniCluster
    private let first: Console
    private let second: Console

    init() throws {
        cluster = try .serving(shards: 2)
        first = Console(cluster, on: 0)
        second = Console(cluster, on: 1)
    }

    private func moveAllSlotsToShardZero() throws {
        second.expect("KV.SHARD MOVE 8192-16383 0 => :…")
        func hasEnded(_ machine: MiniCluster.Machine) -> Bool {
            machine.node?.machine.shard?.moves.isIdle == true && machine.node?.context.topology.ownerOfAllKeys == .first
        }
        for _ in 0..<300 where !cluster.machines.allSatisfy(hasEnded) { cluster.skip(milliseconds: 10) }
        try #require(cluster.machines.allSatisfy(hasEnded))
    }

    @Test func infoCoversAllShardsOnlyOnTheOrdinaryPort() {
        first.expect(
            """
            CONFIG SET maxmemory 10000000 => +OK
            SET b 1 EX 1000\r\nSET a 1 EX 3000\r\nSET {a}x 1 => +OK +OK +OK
            SELECT 5\r\nSET a 1 => +OK +OK
            """)
        cluster.skip(milliseconds: 1_600)
        let own: [[String: String]] = (0..<2).map { Console(cluster, on: $0, to: .cluster).info() }
        expectLines(own.map { $0["db0"] ?? "" }, "keys=1,expires=1,…", "keys=2,expires=1,…")
        expectEqual(own[0]["maxmemory"], "10000000")
        let used: Int = own.reduce(0) { $0 + (Int($1["used_memory"] ?? "") ?? 0) }
        for console in [first, second] {
            let all: [String: String] = console.info()
            expectLines(
                [all["db0"] ?? "", all["db5"] ?? ""], "keys=3,expires=2,avg_ttl=…", "keys=1,expires=0,avg_ttl=0,subexpiry=0")
            let average: Int = Int(all["db0"]?.split(separator: ",")[2].dropFirst(8) ?? "") ?? 0
            #expect((1_990_000...2_000_000).contains(average))
            #expect(abs((Int(all["used_memory"] ?? "") ?? 0) - used) < used / 10)
            expectEqual(all["maxmemory"], "20000000")
        }
        first.expect("KV.STATUS => … keys :1 …\nMEMORY STATS => … keys.count :1 …")
    }

    @Test func clusterPortDeliversOnlyTheEventsOfItsShard() {
        let direct: [Console] = (0..<2).map { Console(cluster, on: $0, to: .cluster) }
        first.expect("CONFIG SET notify-keyspace-events KE$ => +OK")
        for console in direct {
            console.expect("SUBSCRIBE __keyevent@0__:set n => …\nPSUBSCRIBE __keyspace* => [psubscribe __keyspace* :3]")
        }
        first.expect("SET a 1 => +OK\nSET b 1 => +OK")
        cluster.run(milliseconds: 20)
        first.expect("PUBLISH n a => :2")
        for (console, key) in zip(direct, ["b", "a"]) {
            console.expect(
                "=> [pmessage __keyspace* __keyspace@0__:\(key) set] [message __keyevent@0__:set \(key)] [message n a]")
        }
    }

    @Test func clusterPortSendsItsShardsKeysForABareSync() {
        first.expect("MSET {a}there 1 {b}here 1 => +OK")
        let machine: MiniCluster.Machine = cluster.machines[1]
        let client: ConnectionID = cluster.connect(machine, to: .cluster)
        cluster.send("SYNC\r\n", client, machine)
        cluster.run(milliseconds: 100)
        let file: String = String(decoding: machine.received[client.rawValue] ?? [], as: UTF8.self)
        #expect(file.hasPrefix("$EOF:") && file.contains("{a}there") && !file.contains("{b}here"))
        Console(cluster, on: 1, to: .cluster).expect("REPLCONF capa eof\r\nSYNC => +OK -ERR SYNC is not supported…")
    }

    @Test func commandsThatCannotBeDividedWorkWhileOneShardHasAllKeys() throws {
        try moveAllSlotsToShardZero()
        second.expect(
            """
            DEBUG POPULATE 100 => +OK
            DBSIZE => :100
            SYNC => -ERR SYNC copies only one shard…
            """)
        expectEqual(second.ask("DEBUG DIGEST"), first.ask("DEBUG DIGEST"))
        first.expect("SYNC => -ERR SYNC is not supported…")
        try cluster.moveSlot(of: "a", from: 0, to: 1)
        first.expect("DEBUG POPULATE 1 => -ERR DEBUG POPULATE works only while one shard has all keys…")
    }

    @Test func transactionChangesSettingsWhileShardZeroHasAllKeys() throws {
        try moveAllSlotsToShardZero()
        for console in [first, second] {
            console.expect("MULTI\r\nSET a 1\r\nCONFIG SET maxmemory 9999999\r\nACL SETUSER u on\r\nEXEC => …[+OK +OK +OK]")
        }
        cluster.run(milliseconds: 20)
        second.expect(
            """
            CONFIG GET maxmemory => [maxmemory 9999999]
            ACL USERS => [default u]
            MULTI\r\nKV.ONCE id SCRIPT FLUSH\r\nEXEC => +OK -CROSSSLOT…-EXECABORT…
            """)
    }

    @Test func trackingHasNoExtraInvalidationsWhileItsShardHasAllKeys() throws {
        try moveAllSlotsToShardZero()
        first.expect("HELLO 3\r\nCLIENT TRACKING ON BCAST => …+OK")
        cluster.run(milliseconds: 20)
        first.expect("=>\n2> SET a 1 => +OK\n=> >[invalidate [a]]")
        first.ask("MULTI\r\nFLUSHDB")
        first.expect("EXEC => [+OK] >[invalidate …]")
        cluster.run(milliseconds: 20)
        first.expect("=>")
    }
}
