import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A script's KEYS and SCAN on a pinned prefix. The tag `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct StrayKeyTests {
    private let cluster: ThreeShards = .upgraded(reloads: true)

    init() {
        for shard in 0..<3 {
            for other in 0..<3 where other != shard {
                let node: UInt32 = ShardID(other).node(1).rawValue
                cluster[shard].report(ShardDriver.members(UInt8(other), identity: 100 + UInt64(other), node))
            }
        }
    }

    private func pin(_ pattern: String, to tag: String?) {
        cluster.place(pattern, tag: tag)
        cluster.changeRules()
    }

    private func isRefused(_ call: String = "'keys','q:*'", key: String = "q:1") -> Bool {
        cluster.settle()
        let reply: String = cluster[2].run("eval return(redis.call(\(call))) 1 \(key)")
        #expect(reply.hasPrefix("*") || reply.contains("could miss keys"), "\(reply)")
        return !reply.hasPrefix("*")
    }

    @Test(arguments: ["del q:{c}", "flushall", "rename q:{c} {c}", "pexpire q:{c} 5"])
    func patternIsRefusedOnlyWhileAnotherShardHasSuchAKey(removal: String) {
        pin("q:*", to: "a")
        for command in ["set q:1 1", "set q:{a} 1", "set q:{d} 1", "set r:{c} 1"] { cluster.run(command) }
        #expect(!isRefused())
        cluster.run("set q:{c} 1")
        #expect(isRefused() && isRefused("'scan',0,'match','q:*'") && !isRefused("'keys','q:{a}*'"))
        cluster[1].run(removal)
        cluster.advance(milliseconds: 10)
        #expect(!isRefused())
    }

    @Test func countsFollowASwappedDatabase() throws {
        pin("q:*", to: "a")
        for command in ["set q:{c} 1", "swapdb 0 1"] { cluster[1].run(command) }
        try cluster[1].reload()
        for command in ["set q:{c}2 1", "flushdb", "swapdb 0 1"] { cluster[1].run(command) }
        #expect(isRefused())
        cluster[1].run("flushdb")
        #expect(!isRefused())
    }

    @Test func keyThatARestoreBringsBackIsCounted() throws {
        pin("q:*", to: "a")
        cluster[1].run("rpush q:{c} x")
        cluster[1].run("blpop q:{c} 0", connection: 7)
        #expect(!isRefused())
        cluster[1].machine.resetSessions()
        try cluster[1].reload()
        #expect(isRefused())
    }

    @Test func onlyTheRulesThatDecideOnThePatternCount() {
        for (pattern, tag) in [("q:*", "a"), ("q:x:*", "a"), ("r:*", "a")] { pin(pattern, to: tag) }
        cluster.run("set q:{c} 1")
        #expect(isRefused() && !isRefused("'keys','q:x:*'") && !isRefused("'keys','r:*'"))
        for command in ["del q:{c}", "set q:x:{c} 1"] { cluster.run(command) }
        #expect(isRefused() && isRefused("'keys','q:x:1*'") && !isRefused("'keys','q:y*'"))
    }

    @Test func keysFromBeforeTheRuleAreCountedInSteps() {
        let count: Int = StrayKeys.visitsMax + 100
        func call(_ command: String) { cluster[1].run("eval for\ti=1,\(count)\tdo\tredis.call(\(command))end 1 c") }
        call("'set','q:{c}'..i,1")
        cluster[1].execution.configuration.setRules(PlacementRules([PlacementRule(pattern: Array("q:*".utf8), tag: [0x61])]))
        cluster[1].execution.indexes.placement.save(cluster[1].execution)
        cluster.advance(milliseconds: 1, in: [1])
        #expect(cluster[1].machine.nextExpiryTime?.microseconds == 0)
        cluster[1].run("set q:{c} 1")
        #expect(cluster[1].machine.nextExpiryTime == nil)
        call("'del','q:{c}'..i")
        cluster.settle()
        #expect(cluster[2].execution.systemValue(.strayKeys, ByteView("\u{1}")) != nil)
        cluster[1].run("del q:{c}")
        cluster.settle()
        #expect(cluster[2].execution.systemValue(.strayKeys, ByteView("\u{1}")) == nil)
    }

    @Test func shardThatJoinsLateAsksForTheReports() {
        pin("q:*", to: "a")
        cluster.run("set q:{c} 1")
        cluster.settle()
        cluster[2].execution.removeSystemKey(.strayKeys, ByteView("\u{1}"))
        cluster[2].state.strayKeys.reset(cluster[2].execution)
        cluster.advance(milliseconds: 1)
        #expect(isRefused())
    }

    @Test func corruptRecordsAreRefusedOrHarmless() throws {
        pin("q:*", to: "a")
        for command in ["set q:{c} 1", "set q:{b} 1"] { cluster.run(command) }
        cluster.settle()
        let state: [UInt8] = try EncodedState.bytes(of: cluster[1].machine)
        var random: RandomGenerator = RandomGenerator(seed: 1)
        for _ in 0..<40 {
            cluster[1].driver.replaceMachine(with: try EncodedState.load(state).get())
            try #require(cluster[1].corruptSystemKey(.strayKeys, &random))
            if try cluster[1].reloadIfAccepted() { expectEqual(cluster[1].run("del q:{c}"), ":1") }
        }
    }
}
