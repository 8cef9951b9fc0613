import Base
import Database
import Differential
import Testing

@testable import TestSupport

@Suite struct ShardedTests {
    private static let steps: [Step] = {
        var options = SequenceOptions()
        options.isSharded = true
        return (0..<100).flatMap { CommandSequence(options, number: $0).steps }
    }()

    private func shards(of step: Step) -> Int {
        let slots = SlotMap(shardCount: 3)
        return Set(
            step.commands.flatMap(ShardedSteps.keys(of:)).map { key in key.withView { slots.owner(of: $0, PlacementRules()) } }
        ).count
    }

    @Test(arguments: ["mset", "mget", "del", "rename", "lmove", "sunionstore", "zunionstore", "eval", "watch", "transaction"])
    func generatedCommandsSpanShards(name: String) {
        #expect(ShardedTests.steps.contains { $0.name == name && shards(of: $0) > 1 })
    }

    @Test func scriptsDeclareTheKeysOfTheirCommands() {
        let script = ShardedSteps.adapted(Step("eval body 1 s1 rename l1 l2 | get n1"))
        expectEqual(script, Step("eval body 4 s1 l1 l2 n1 rename l1 l2 | get n1"))
        #expect(ShardedSteps.adapted(Step("eval body 0 keys *")) == nil)
    }

    @Test func eachResultOfATransactionIsComparedByItsOwnRule() throws {
        let step = Step(transaction: [Step("smembers t1"), Step("lrange l1 0 -1")])
        expectEqual(step.commands.map(\.name), ["multi", "smembers", "lrange", "exec"])
        func reply(_ set: String, _ list: String) throws -> ReplyNode {
            let results = [set, list].map { "*2\r\n" + $0.map { "$1\r\n\($0)\r\n" }.joined() }.joined()
            return try #require(ReplyNode(Array("*4\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n\(results)".utf8)))
        }
        var comparison = ReplyComparison()
        try expectEqual(comparison.agrees(step, reply("ab", "ab"), reply("ba", "ab")), true)
        try expectEqual(comparison.agrees(step, reply("ab", "ab"), reply("ab", "ba")), false)
    }
}
