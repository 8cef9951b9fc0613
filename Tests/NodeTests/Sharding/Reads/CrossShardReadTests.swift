import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` and `g` to shard 1, and `a` and `d` to shard 2.
@Suite struct CrossShardReadTests {
    private let cluster: MiniCluster

    /// The first node has a mark of each shard.
    init() throws {
        cluster = try .serving(shards: 3)
        cluster.skip(milliseconds: 1_500)
        expectEqual(cluster.call("SET b 1", "SET c 2", "SET a 3", "MGET b c a"), "+OK +OK +OK *3 1 2 3")
    }

    private func node(_ index: Int) -> Node { cluster.machines[index].node! }

    /// Sends a command, and returns how many rounds it took. The origin's shard executes it in each.
    private func rounds(_ command: String, _ reply: String) -> UInt64 {
        let before: UInt64 = node(0).context.statistics.reads
        expectEqual(cluster.call(command), reply)
        return node(0).context.statistics.reads - before
    }

    @Test func unchangedKeysTakeOneRound() {
        expectEqual(cluster.call("SET g 4", "SET b 5"), "+OK +OK")
        expectEqual(rounds("MGET a b d c a f", "*6 3 5 $-1 2 3 $-1"), 1)
        expectEqual(rounds("EXISTS a b d c a f", ":4"), 1)
    }

    @Test(arguments: [("SET c 9", "9"), ("DEL c", "$-1"), ("RENAME c {c}x", "$-1")])
    func changedKeyTakesASecondRound(command: String, value: String) {
        _ = cluster.call(command)
        expectEqual(rounds("MGET b c", "*2 1 \(value)"), 2)
        expectEqual(rounds("MGET b c", "*2 1 \(value)"), 1)
    }

    /// A read mark covers only the keys that a command names.
    @Test func blockWithAPatternOfSortTakesLocks() {
        let before = node(0).context.statistics.crossShardTransactions
        _ = cluster.call("MULTI", "SORT_RO f BY {f}*", "GET c", "EXEC")
        expectEqual(node(0).context.statistics.crossShardTransactions, before + 1)
    }

    @Test func expiryIsAChangeBeforeTheKeyIsRemoved() {
        expectEqual(cluster.call("DEBUG SET-ACTIVE-EXPIRE 0", "PEXPIRE c 500", "MGET b c"), "+OK :1 *2 1 2")
        cluster.skip(milliseconds: 1_000)
        expectEqual(cluster.call("SET g 1"), "+OK")
        expectEqual(rounds("MGET b c", "*2 1 $-1"), 2)
    }

    @Test func repeatedRoundCountsNoHitsOrMisses() {
        func counts() -> [UInt64] {
            (0..<3).map { node($0).machine.execution.local.statistics }.flatMap { [$0.hits, $0.misses] }
        }
        expectEqual(cluster.call("SET c 9"), "+OK")
        let before: [UInt64] = counts()
        expectEqual(rounds("MGET b f c g a d", "*6 1 $-1 9 $-1 3 $-1"), 2)
        expectEqual(zip(counts(), before).map { $0 - $1 }, [1, 1, 1, 1, 1, 1])
    }

    @Test func commandLogShowsTheArguments() {
        expectEqual(cluster.call("CONFIG SET commandlog-reply-larger-than 0", "MGET a b c"), "+OK *3 3 1 2")
        #expect(cluster.call("COMMANDLOG GET 9 large-reply").contains("*4 MGET a b c"))
    }

    @Test func readsAfterABusyTurnWaitForItsAnswersOrAMillisecond() throws {
        let bench: GuestBench = try GuestBench()
        let rounds: ReadRounds = bench.sharding.readRounds
        func turn(reads: Int) -> Int {
            for _ in 0..<reads { bench.client("MGET a b") }
            rounds.beforeProposing()
            rounds.afterProposing()
            return bench.session.reads.count
        }
        expectEqual([turn(reads: 3), turn(reads: 4), turn(reads: 5)], [3, 7, 7])
        expectEqual(rounds.activeDeadline, bench.now + .milliseconds(1))
        bench.pass(milliseconds: 1)
        expectEqual([turn(reads: 0), turn(reads: 1)], [12, 12])
        bench.resume()
        #expect(rounds.leak == nil)
    }
}
