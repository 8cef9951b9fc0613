import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// At a memory limit, commands that only consume data or set a TTL work, in one shard and across shards.
@Suite struct FullStoreTests {
    /// `a`, `b` and `c` are in different shards, and have the type that the first word creates.
    private static let consumers: [(fill: String, command: String)] = [
        ("rpush # x y", "lmove b a left right"), ("rpush # x y", "lmove a b left right"), ("rpush # x y", "rpoplpush c a"),
        ("rpush # x y", "blmove b a left right 0"), ("rpush # x y", "brpoplpush a c 0"), ("rpush # x y", "lmpop 2 a b left"),
        ("sadd # #", "smove b a b"), ("sadd # #", "smove a b a"), ("zadd # 1 x 2 y", "zmpop 2 b a min"),
        ("set # x", "del a b c"), ("set # x", "eval redis.call('expire',KEYS[1],9)redis.call('expire',KEYS[2],9) 2 b a"),
        ("rpush # x y", "eval redis.call('lpop',KEYS[1])redis.call('lpop',KEYS[2]) 2 b a"),
        ("hset # f v", "eval redis.call('hexpire',KEYS[1],9,'fields',1,'f')redis.call('hexpire',KEYS[2],9,'fields',1,'f') 2 b a"),
    ]

    private func fill(_ command: String, _ run: (String) -> Void) {
        for key in ["a", "b", "c"] {
            run(command.split(separator: " ").map { $0 == "#" ? key : String($0) }.joined(separator: " "))
        }
    }

    private func exhaust(_ execution: Execution, isNodeFull: Bool, by bytes: Int = 100_000) {
        execution.budget.nodeLimitBytes = 100 << 20
        let ceiling: Int = execution.budget.charged - bytes
        if isNodeFull { execution.budget.nodeCeiling = ceiling } else { execution.budget.maxmemoryCeiling = ceiling }
    }

    @Test(arguments: [false, true]) func consumersWorkOnAnyNumberOfShards(isNodeFull: Bool) {
        for (setup, command) in FullStoreTests.consumers {
            let (single, cluster): (LogDriver, ThreeShards) = (LogDriver(), ThreeShards.upgraded())
            fill(setup) {
                single.run($0)
                cluster.run($0)
            }
            for execution in cluster.shards.map(\.execution) + [single.execution] { exhaust(execution, isNodeFull: isNodeFull) }
            let reply: String = single.run(command)
            #expect(!reply.hasPrefix("-") && cluster.call(command).hasPrefix(":0|" + reply.prefix(1)), "\(command)")
        }
    }

    /// A new command that is flagged `denyoom` must be added here or get a trait.
    @Test func theFlaggedCommandsThatAFullStoreAccepts() {
        let accepted: [String] = LogDriver().execution.table.commands.filter(\.drains).map(\.name).sorted()
        expectEqual(accepted, ["blmove", "brpoplpush", "hexpire", "hexpireat", "hpexpire", "hpexpireat", "lmove", "rpoplpush"])
    }

    @Test(arguments: [ClusterVersion.fifth, .sixth]) func fieldTTLsWorkFromVersion6(version: ClusterVersion) {
        let driver: LogDriver = LogDriver(version: version, "hset h f v")
        exhaust(driver.execution, isNodeFull: false)
        let command: String = "hexpire h 9 fields 1 f"
        for reply in [driver.run(command), driver.run("kv.once id " + command), driver.exec(command)] {
            expectEqual(reply.contains("OOM"), version == .fifth)
        }
    }

    @Test func whatTakesMemoryStopsBeforeTheReserveIsGone() {
        let cluster: ThreeShards = ThreeShards.upgraded()
        for command in ["rpush a x y", "rpush b x y", "hset {a}h f v"] { cluster.run(command) }
        exhaust(cluster[2].execution, isNodeFull: true, by: 11 << 20)
        #expect(cluster.run("hexpire {a}h 9 fields 1 f").contains("stop at 90 %"))
        #expect(cluster.call("lmove b a left right").contains("stop at 90 %"))
        #expect(cluster.call("eval redis.call('lmove',KEYS[2],KEYS[1],'left','left') 2 a b").contains("stop at 90 %"))
        expectEqual(cluster.call("eval redis.call('lpop',KEYS[1])redis.call('lpop',KEYS[2]) 2 a b"), ":0|$-1")
        expectEqual(cluster.call("lmove a b left right"), ":0|$1|y")
    }

    @Test func aTransactionAcrossShardsRunsScriptsThatAddNothing() {
        let cluster: ThreeShards = ThreeShards.upgraded()
        exhaust(cluster[2].execution, isNodeFull: false)
        let rows: KeyValuePairs<String, Bool> = [
            "return(redis.call('del',KEYS[1]))": true, "return(redis.pcall(\"ttl\",KEYS[1]))": true,
            "redis.call('get',KEYS[1])redis.call('incr',KEYS[1])": false, "return(redis.call(ARGV[1],KEYS[1]))": false,
            "redis.call('xgroup','create',KEYS[1],'g',0,'mkstream')": false, "#!lua\nreturn(1)": false,
            "#!lua\tflags=no-writes\nreturn(1)": true,
        ]
        for (source, isAccepted) in rows {
            cluster.startMulti("del b", "eval \(source) 1 a incr")
            expectEqual(cluster.settle().map { $0.contains("OOM") }, [!isAccepted], "\(source)")
        }
    }
}
