import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The key `b` belongs to shard 0, `c` to shard 1, and `a` and `d` to shard 2.
@Suite struct TransactionPlanTests {
    /// The home, the shards and the place of each command of a MULTI block, or its error.
    private func plan(_ text: String, watched: [Int] = [], once id: String = "") -> String {
        let (all, arguments) = (text.split(separator: ",").map { LogDriver.words(String($0)) }, Arguments())
        let table = all.reduce(Wire().byte(id.isEmpty ? 0 : 2, UInt8(all.count))) { $0.number(UInt64($1.count)) }.raw(id)
        arguments.replace(with: all.flatMap { $0 } + [table.bytes])
        arguments.replace(
            with: TransactionRequest.words(
                .transaction, arguments, connection: 1, watched: watched.map(ShardID.init), SlotMap(shardCount: 3), .standard,
                PlacementRules()))
        defer { withExtendedLifetime(arguments) {} }
        do {
            let plan = try TransactionPlan(TransactionRequest(arguments, .standard)!, database: 0, .standard, PlacementRules())
            return
                "\(plan.home) of \(plan.shards): \(plan.steps.map { step in plan.shards.filter { step.indexes(in: $0) != nil } })"
        } catch { return error.text }
    }

    @Test func eachCommandRunsInItsShardsOrIsGathered() {
        let rows: KeyValuePairs<String, String> = [
            plan("get a,get c,publish n m,unwatch,echo x,time"): "2 of [1, 2]: [[2], [1], [2], [2], [2], [2]]",
            plan("get a,publish n m,ping,pubsub numpat"): "2 of [0, 2]: [[2], [0], [2], [0]]",
            plan("kv.once i incr a,kv.once j eval s 0,kv.once k kv.once l incr c"): "2 of [0, 2]: [[2], [0], [2]]",
            plan("rename a b,del {b}x c,get c,get d,spublish a m"): "2 of [0, 1, 2]: [[], [], [], [2], [2]]",
            plan("touch a c,unlink a b,dbsize"): "2 of [0, 1, 2]: [[1, 2], [0, 2], [0, 1, 2]]",
            plan("mset a 1 b"): "2 of [0, 2]: [[]]",
            plan("ping", watched: [2, 1]): "1 of [1, 2]: [[1]]", plan("ping", watched: [2], once: "i"): "0 of [0, 2]: [[0]]",
            plan("ping", watched: [3]): "a watched shard is unknown", plan("nonsense"): "does not know one of the commands",
            plan("kv.once i del a b"): "'kv.once' can't be part", plan("info"): "'info' can't be part",
            plan("subscribe n"): "'subscribe' can't be part", plan("script flush"): "'script|flush' can't be part",
            plan("memory usage a"): "'memory|usage' can't be part", plan("rename a b,dbsize"): "'dbsize' can't be in a",
            plan("rename a b,kv.once i incr a"): "KV.ONCE within MULTI",
        ]
        for (found, expected) in rows { #expect(found.contains(expected)) }
    }

    @Test func repliesOfTheShardsAreMerged() {
        let shard = ShardDriver(0)
        let rows: [(command: String, replies: [String], merged: String)] = [
            ("mget a b", ["*1|$1|x|", "-E|"], "-E|"), ("mget a b a", ["*1|$1|x|", "*2|$1|y|"], "*3|$1|y|$1|x|$-1|"),
            ("dbsize", [":2|", "+OK|", ":3|"], ":5|"), ("dbsize", [":2|", "-E|", "-F|"], "-E|"),
            ("keys *", ["*-1|", "*4|", "|", "*0|", "*1|$1|x|"], "*1|$1|x|"),
            ("randomkey", ["$-1|", "$1|x|", "$1|y|"], "$1|y|"), ("randomkey", ["$-1|", ""], "$-1|"),
            ("pubsub shardnumsub x y", ["*4|$1|x|:1|$1|y|:2|", "*3|$1|x|:4|$1|y|"], "*2|$1|x|:5|"),
            ("scan 0", ["*2|$1|0|*0|", "*2|$1|7|*0|", "*2|$1|1|*0|", "*0|"], "*2|$1|1|*0|"),
        ]
        for (command, replies, merged) in rows {
            let output = ByteBuffer()
            let split = LogDriver().resolve(LogDriver.words(command)) {
                CommandSplit($0, $1, SlotMap(shardCount: 3), PlacementRules())
            }
            split??.merge(
                replies.map { Array($0.replacing("|", with: "\r\n").utf8) }, shard.execution, random: 3, to: ReplyWriter(output))
            expectEqual(output.view.text.replacing("\r\n", with: "|"), merged)
        }
    }

    @Test(arguments: ["del b", "set b 7", "set b text px 50", "append b text", "rpush b x y"])
    func shippedValueMayFillItsLimit(command: String) {
        let shard = ShardDriver(0)
        shard.run(command)
        func size(limit: Int) -> Int? {
            let (key, buffer) = (ByteView("b"), ByteBuffer())
            return ShippedValues.append(key, shard.machine.entry(of: key, 0), database: 0, to: buffer, limit: limit, seed: 5)
                ? buffer.count : nil
        }
        let needed = size(limit: 1_000) ?? 0
        expectEqual(size(limit: needed), needed)
        #expect(size(limit: needed - 1) == nil)
    }
}
