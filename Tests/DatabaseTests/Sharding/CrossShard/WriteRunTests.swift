import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What the state machines do for runs. Shard 0 has the key `b`, shard 1 has `c`, and shard 2 has `a`.
@Suite struct WriteRunTests {
    private func startRun(_ commands: [String], in cluster: ThreeShards) {
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, isRun: true)
        cluster.startMulti(all: commands)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited)
    }

    @Test func runCommitsLikeATransaction() {
        let cluster: ThreeShards = .withOptions(reloads: true)
        startRun(["incr a", "incr b", "incr c", "incr a"], in: cluster)
        expectEqual(cluster.settle(), [":0|*4|:1|:1|:1|:2"])
        #expect(cluster.isIdle)
    }

    @Test func runAbortsAtALockInAnotherShard() {
        let cluster: ThreeShards = .withOptions(reloads: true)
        cluster.start("mset c 1 a 1")
        cluster.deliver(from: 1, to: 2)
        startRun(["set b 2", "set a 2"], in: cluster)
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 2, to: 0)
        expectLines(cluster.takeReplies(), "-EXECABORT…a key is locked…")
        expectEqual(cluster[0].state.transactions.lockCount, 0)
        expectEqual(cluster.settle(), [":0|+OK"])
        expectEqual([cluster.run("get a"), cluster.run("exists b")], ["$1|1", ":0"])
        #expect(cluster.isIdle)
    }

    @Test func lockAtTheHomeSparesTheOtherShards() {
        let cluster: ThreeShards = .withOptions(reloads: true)
        cluster.start("mset c 1 a 1")
        startRun(["set c 2", "set b 2"], in: cluster)
        expectLines(cluster.takeReplies(), "-EXECABORT…a key is locked…")
        #expect(!cluster.deliver(from: 1, to: 0))
    }

    @Test func runMayNotPassTheMemoryLimit() {
        let cluster: ThreeShards = .withOptions()
        cluster[2].execution.budget.maxmemoryCeiling = cluster[2].execution.budget.charged + 1
        startRun(["set b 1", "set a 1", "set d 1"], in: cluster)
        expectLines(cluster.settle(), "-EXECABORT…OOM…")
        expectEqual(cluster.run("exists b"), ":0")
        cluster.startMulti("set b 1", "set a 1", "set d 1")
        expectEqual(cluster.settle(), [":0|*3|+OK|+OK|+OK"])
    }

    @Test func runWithLargeRepliesIsRefusedWithoutAnOutOfMemoryCount() {
        let cluster: ThreeShards = .withOptions()
        cluster.run("setrange a 600000 x")
        for shard in cluster.shards { shard.execution.budget.workBytes = 1 << 30 }
        startRun(["incr b", "get a", "get a"], in: cluster)
        expectLines(cluster.settle(), "-EXECABORT…")
        expectEqual(cluster.run("exists b"), ":0")
        expectEqual(cluster[2].execution.local.statistics.memoryRefusals, 0)
    }

    @Test func commandThatExceedsTheMemoryLimitDoesNotStopItsRun() {
        let cluster: ThreeShards = .withOptions()
        for shard in cluster.shards { shard.execution.budget.workBytes = 1 << 30 }
        cluster[2].execution.budget.nodeCeiling = cluster[2].execution.budget.charged + 1 << 20
        startRun(["incr b", "setrange a 100000000 x", "exists a"], in: cluster)
        expectLines(cluster.settle(), ":0|*3|:1|-OOM…|:0")
    }

    @Test func groupHasAHomeWithoutKeysAndAShortTimeout() {
        let cluster: ThreeShards = .withOptions(reloads: true)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: .first, isGroup: true)
        cluster.startMulti("mset c 1 a 1", "del c a")
        expectEqual(cluster[0].state.transactions.openCount, 1)
        expectEqual(cluster.settle(), [":0|*2|+OK|:2"])
        cluster.startMulti("mset c 1 a 1")
        cluster.advance(milliseconds: 200, in: [0])
        expectEqual(cluster.takeReplies(), [])
        cluster.advance(milliseconds: 100, in: [0])
        expectLines(cluster.settle(), "-EXECABORT…")
        expectEqual(cluster.run("exists a"), ":0")
        #expect(cluster.isIdle)
    }
}
