import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Seeded fuzzing of the messages and system keys of transactions across shards.
@Suite struct TransactionFuzzTests {
    /// Transactions at all their steps, with parked commands.
    private func busyCluster(_ random: inout RandomGenerator, hasOptions: Bool) -> ThreeShards {
        let cluster: ThreeShards = hasOptions ? .withOptions() : ThreeShards()
        for command in ["rpush a 1 x", "hset c x 1", "set b 1 px 9000"] { cluster.run(command) }
        cluster.start("rename c a")
        cluster.startMulti("incr f", "mget b a", "lpop {c}x", once: "id")
        cluster.start("eval return(redis.call('copy',KEYS[2],KEYS[1],'replace')) 2 b a")
        if hasOptions {
            for command in ["rpush {c}l 1 2", "xadd {a}s 1 f v", "xadd {b}s 1 f v"] { cluster.run(command) }
            cluster.startMulti("lmove {c}l d left left", "xread streams {a}s {b}s 0 0")
        }
        for _ in 0..<random.index(below: 60) { cluster.deliver(from: random.index(below: 3), to: random.index(below: 3)) }
        for command in ["incr b", "get f", "get a"] { cluster.run(command) }
        return cluster
    }

    private func finish(_ cluster: ThreeShards) throws {
        cluster.settle()
        cluster.advance(milliseconds: 60_000)
        cluster.settle()
        for shard in cluster.shards {
            shard.machine.checkAccounting()
            try shard.reload()
        }
    }

    @Test(arguments: [false, true]) func corruptMessagesAreHarmless(hasOptions: Bool) throws {
        var (random, corrupted) = (RandomGenerator(seed: 1), 0)
        for _ in 0..<150 {
            let cluster = busyCluster(&random, hasOptions: hasOptions)
            let pending = cluster.shards.compactMap { TransactionSummary($0.machine) }.flatMap(\.sent).filter {
                $0.number == (cluster[$0.to.rawValue].machine.lastApplied(of: $0.from.sender)?.number ?? 0) + 1
            }
            if pending.isEmpty { continue }
            let sent = pending[random.index(below: pending.count)]
            var words = sent.message.words
            words[random.chance(1, in: 8) ? 1 : 3].corrupt(&random)
            cluster[sent.to.rawValue].send(.internalCommand, words, from: sent.from.sender, connection: 0)
            corrupted += 1
            try finish(cluster)
        }
        #expect(corrupted > 75)
    }

    @Test(arguments: [false, true]) func corruptSystemKeysAreRejectedOrHarmless(hasOptions: Bool) throws {
        var (random, loads, rejections) = (RandomGenerator(seed: 2), 0, 0)
        for _ in 0..<200 {
            let cluster = busyCluster(&random, hasOptions: hasOptions)
            let (shard, kind) = (
                cluster[random.index(below: 3)], [SystemKeyKind.parkedCommand, .share, .transaction][random.index(below: 3)]
            )
            guard shard.corruptSystemKey(kind, &random) else { continue }
            if try shard.reloadIfAccepted() {
                loads += 1
                try finish(cluster)
            } else {
                rejections += 1
            }
        }
        #expect(loads > 20 && rejections > 20)
    }

    @Test func corruptSkippedKeysAreRejectedOrHarmless() throws {
        var (random, loads) = (RandomGenerator(seed: 3), 0)
        for _ in 0..<40 {
            let cluster = ThreeShards()
            // The push to `d` would serve a client that also waits for the locked key `a`.
            cluster.run("rpush b 1")
            cluster.run("blpop d a 0", connection: 2)
            cluster.start("lmove b a left right")
            cluster.deliver(from: 0, to: 2)
            cluster.run("rpush d 2", connection: 3)
            try #require(cluster[2].corruptSystemKey(.skippedKey, &random))
            guard try cluster[2].reloadIfAccepted() else { continue }
            loads += 1
            try finish(cluster)
        }
        #expect((10...35).contains(loads))
    }
}
