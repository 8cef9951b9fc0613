import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Transactions that wait for each other. Shard 0 has the keys `b` and `f`, shard 1 has `c` and `g`, and shard 2 has `a` and `d`.
@Suite struct ContendedTransactionTests {
    private let cluster: ThreeShards = ThreeShards(reloads: true)

    private func deliver(_ pairs: (from: Int, to: Int)...) { for pair in pairs { cluster.deliver(from: pair.from, to: pair.to) } }

    @Test func valuesOfAReleasedShardAreReadAgain() {
        cluster.run("sadd a 1")
        cluster.start("del c d")
        // Shard 2 votes with its set. Shard 1 is busy, so the home releases shard 2 while it waits.
        cluster.start("sunion b c a")
        deliver((0, 1), (0, 2), (1, 0), (2, 0), (0, 2))
        expectEqual(cluster.run("del a"), ":1")
        expectEqual(cluster.settle().sorted(), [":0|*0", ":0|:0"])
    }

    @Test func waiterThatTimesOutLetsTheNextOneContinue() {
        cluster.start("del c a")
        cluster.start("del b a d")
        cluster.start("mset g 1 d 1")
        deliver((1, 2), (0, 2), (1, 2))
        expectEqual(cluster[2].state.transactions.lockCount, 1)
        cluster.advance(milliseconds: 5_000, in: [0])
        deliver((0, 2))
        expectEqual(cluster[2].state.transactions.lockCount, 2)
        expectLines(cluster.settle(), "-CLUSTERDOWN the keys in shard 2 could not be locked…", ":0|:0", ":0|+OK")
    }

    @Test func parkedCommandRunsAsSoonAsItsOwnKeysAreFree() {
        cluster.start("del b a")
        cluster.start("del f c")
        expectEqual([cluster.run("mget f b"), cluster.run("strlen b", connection: 2)], ["", ""])
        deliver((0, 2), (2, 0))
        expectEqual(cluster.takeReplies(), [":0"])
        deliver((0, 1), (1, 0))
        expectEqual(cluster.takeReplies(), ["*2|$-1|$-1"])
    }

    @Test func parkedFlushRunsBeforeLaterTransactions() {
        cluster.start("mset b 1 a 1")
        expectEqual(cluster[0].run("flushdb"), "")
        cluster.start("mset f 1 c 1")
        cluster.settle()
        expectEqual(cluster[0].run("keys *"), "*1|$1|f")
    }

    @Test func parkedCommandWithAnIDWaitsForTheTransactionThatHasIt() {
        cluster.startMulti("incr a", "incr b", once: "id")
        expectEqual(cluster[2].run("kv.once id incr d"), "")
        expectEqual(cluster[2].run("kv.once other incr d", connection: 2), ":1")
        expectLines([cluster.settle().joined(separator: "|")], "-ERR this id was given to another command…|:0|*2|:1|:1")
    }

    @Test func expiredKeysAndFieldsDoNotTravelToTheHome() {
        for command in [
            "debug set-active-expire 0", "hsetex a px 5 fields 2 x 1 y 1", "hset a z 1", "hsetex e px 5 fields 1 x 1",
            "set d 1 px 5",
        ] { cluster[2].run(command) }
        cluster.advance(milliseconds: 5, in: [2])
        cluster.startMulti("eval return 4 c a d e", "hlen a", "exists d e")
        expectEqual(cluster.settle(), [":0|*3|$-1|:1|:0"])
    }
}
