import Base
import Commands
import RESP
import Testing

@testable import Database

/// Seeded fuzzing of the messages and system keys of transactions across shards.
@Suite struct TransactionFuzzTests {
    private func mutate(_ bytes: inout [UInt8], _ random: inout RandomGenerator) {
        if bytes.isEmpty { return bytes.append(1) }
        let place = random.index(below: bytes.count)
        switch random.index(below: 5) {
        case 0: bytes.removeSubrange(place...)
        case 1: bytes.insert(0, at: place)
        case 2: bytes[place] ^= 1 << UInt8(random.index(below: 8))
        default: bytes[place] = [0, 1, 2, 3, 0xFF][random.index(below: 5)]
        }
    }

    /// Transactions at all their steps, with parked commands.
    private func busyCluster(_ random: inout RandomGenerator) -> ThreeShards {
        let cluster = ThreeShards()
        for command in ["rpush a 1 x", "hset c x 1", "set b 1 px 9000"] { cluster.run(command) }
        cluster.start("rename c a")
        cluster.startMulti("incr f", "mget b a", "lpop {c}x", once: "id")
        cluster.start("eval return(redis.call('copy',KEYS[2],KEYS[1],'replace')) 2 b a")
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

    @Test func corruptMessagesAreHarmless() throws {
        var (random, corrupted) = (RandomGenerator(seed: 1), 0)
        for _ in 0..<150 {
            let cluster = busyCluster(&random)
            let pending = cluster.shards.compactMap { TransactionSummary($0.machine) }.flatMap(\.sent).filter {
                $0.number == (cluster[$0.to.rawValue].machine.lastApplied(of: $0.from.sender)?.number ?? 0) + 1
            }
            if pending.isEmpty { continue }
            let sent = pending[random.index(below: pending.count)]
            var words = sent.message.words
            mutate(&words[random.chance(1, in: 8) ? 1 : 3], &random)
            cluster[sent.to.rawValue].send(.internalCommand, words, from: sent.from.sender, connection: 0)
            corrupted += 1
            try finish(cluster)
        }
        #expect(corrupted > 75)
    }

    @Test func corruptSystemKeysAreRejectedOrHarmless() throws {
        var (random, loads, rejections) = (RandomGenerator(seed: 2), 0, 0)
        for _ in 0..<200 {
            let cluster = busyCluster(&random)
            let (shard, kind) = (
                cluster[random.index(below: 3)], [SystemKeyKind.parkedCommand, .share, .transaction][random.index(below: 3)]
            )
            var keys: [(key: [UInt8], value: [UInt8])] = []
            shard.execution.forEachSystemKey(kind) { key, value, _ in keys.append((key.array, value.array)) }
            if keys.isEmpty { continue }
            var (key, value) = keys[random.index(below: keys.count)]
            if random.chance(2, in: 3) { key.withView { _ = shard.execution.removeSystemKey(kind, $0) } }
            if random.chance(1, in: 4) { mutate(&key, &random) } else { mutate(&value, &random) }
            key.withView { key in value.withView { shard.execution.setSystemKey(kind, key, $0) } }
            if try shard.reloadIfAccepted() {
                loads += 1
                try finish(cluster)
            } else {
                rejections += 1
            }
        }
        #expect(loads > 20 && rejections > 20)
    }
}
