import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Moves the slots of shard 2, with the keys `a` and `d`, to shard 0. Every shard reloads its state after each entry.
@Suite struct SlotMoveTests {
    private let cluster = ThreeShards(reloads: true)
    private let slots = SlotMap(shardCount: 3).slots(of: ShardID(2))

    private var source: ShardDriver { cluster[2] }
    private var target: ShardDriver { cluster[0] }

    @discardableResult private func ask(_ request: ShardRequest, _ shard: ShardDriver) -> String {
        shard.send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private func begin(pauseLimit: UInt64 = 1_000) {
        #expect(ask(.move(slots, to: .first, rate: 0, pauseLimit: pauseLimit), source).hasPrefix(":"))
    }

    private func step(_ shard: ShardDriver, visits: UInt64 = 1_000) {
        shard.tell(.moveStep, shard.state.moves.move.id, visits, 1 << 20)
        #expect(throws: Never.self) { try shard.reload() }
    }

    /// Copies everything, and stops before the freeze.
    private func copy() {
        while source.state.moves.move.cursor.database < Execution.databases { step(source, visits: 1) }
        cluster.settle()
    }

    private func finish() {
        for _ in 0..<20 {
            for shard in cluster.shards { step(shard) }
            cluster.settle()
        }
        #expect(cluster.shards.allSatisfy { $0.state.moves.isIdle })
    }

    private func owners() -> [Int] {
        cluster.shards.map { $0.state.record.slots.owner(of: ByteView("a"), $0.execution.rules).rawValue }
    }

    @Test func changesAfterTheCopyArrive() {
        for command in ["set a 1", "set d 1", "xadd {a}s 1-1 x 1", "xgroup create {a}s g 0", "kv.once id incr {a}n"] {
            source.run(command)
        }
        begin()
        copy()
        #expect(target.run("dbsize") == ":0" && target.run("keys *") == "*0" && target.run("randomkey") == "$-1")
        for command in ["pexpire a 500", "del d", "set {a}new 1", "xreadgroup group g c streams {a}s >", "kv.once id2 incr {a}n"]
        {
            source.run(command)
        }
        finish()
        #expect(owners() == [0, 0, 0] && source.execution.keyspaces[0].count == 0)
        expectEqual(["pttl a", "exists d", "get {a}new", "dbsize"].map { target.run($0) }, [":500", ":0", "$1|1", ":4"])
        #expect(target.run("xpending {a}s g").hasPrefix("*4|:1|"))
        expectEqual(["kv.once id incr {a}n", "kv.once id2 incr {a}n", "get {a}n"].map { target.run($0) }, [":1", ":2", "$1|2"])
    }

    @Test func movedSubscribersEndAtTheirLimit() throws {
        let (all, sent) = (ByteBuffer(), ByteBuffer())
        while all.count < 2 * MovedSubscribers.bytesMax {
            all.append(byte: 0)
            for count in [1_000, 100] { [UInt8](repeating: 97, count: count).withView { all.append(word: $0) } }
        }
        try #require(MovedSubscribers(all.view)).append(to: sent)
        #expect((0..<1_104).contains(sent.count - MovedSubscribers.bytesMax))
        #expect(MovedSubscribers(sent.view) != nil && MovedSubscribers(sent.view.slice(0, sent.count - 1)) == nil)
    }

    @Test func laterCommandsFollowABounce() {
        let guest = ShardID(1).node(1)
        #expect(ask(.move(SlotSet([15_495..<15_496]), to: .first, rate: 0, pauseLimit: 1_000), source).hasPrefix(":"))
        step(source)
        source.run("set a 1", from: guest)
        source.run("set d 1", from: guest)
        source.run("set d 2", from: guest, connection: 2)
        source.tell(.clientResumed, from: guest, 1)
        source.run("get d", from: guest)
        expectEqual(source.records(of: guest).map { $0.prefix(9) }, ["bounced 1", "bounced 2", "reply 3 +", "reply 5 $"])
    }

    @Test func freezeWaitsForLocksAndAbortsAtItsLimit() {
        cluster.start("mset c 1 a 1")
        cluster.deliver(from: 1, to: 2)
        begin(pauseLimit: 50)
        step(source)
        expectEqual(source.state.moves.move.phase, .frozen)
        cluster.advance(milliseconds: 50, in: [2])
        #expect(source.state.moves.move.failure.hasPrefix("writes to the slots were paused for 50 ms"))
        finish()
        #expect(owners() == [2, 2, 2] && source.run("get a") == "$1|1" && target.execution.keyspaces[0].count == 0)
    }

    /// The key `a` is in slot 15495.
    @Test(arguments: [(5, 16_000, false), (6, 16_000, true), (6, 15_495, false)] as [(UInt64, Int, Bool)])
    func freezeWaitsOnlyForLocksInItsSlots(version: UInt64, slot: Int, seals: Bool) {
        for shard in cluster.shards { shard.tell(.clusterVersion, version) }
        cluster.start("mset c 1 a 1")
        cluster.deliver(from: 1, to: 2)
        expectEqual(source.state.transactions.lockCount, 1)
        #expect(ask(.move(SlotSet([slot..<slot + 1]), to: .first, rate: 0, pauseLimit: 1_000), source).hasPrefix(":"))
        step(source)
        expectEqual(source.state.moves.move.phase, seals ? .sealed : .frozen)
        finish()
        expectEqual(source.state.record.slots.owner(ofSlot: slot), .first)
        expectEqual((slot == 15_495 ? target : source).run("get a"), "$1|1")
    }

    @Test(arguments: [15_495, 16_000]) func freezeWaitsForALockedKeyThatIsOnlyWatched(slot: Int) {
        for shard in cluster.shards { shard.tell(.clusterVersion, 6) }
        source.run("watch a", from: NodeID(1))
        cluster.startMulti("msetnx b 1 d 2", connection: 1, watched: [2])
        cluster.deliver(from: 0, to: 2)
        expectEqual(source.state.transactions.lockCount, 2)
        #expect(ask(.move(SlotSet([slot..<slot + 1]), to: .first, rate: 0, pauseLimit: 1_000), source).hasPrefix(":"))
        step(source)
        expectEqual(source.state.moves.move.phase, slot == 15_495 ? .frozen : .sealed)
        finish()
    }

    @Test func transactionWithAnOldMapIsNotExecuted() {
        begin()
        finish()
        for command in ["mset c 1 a 1", "flushall", "kv.once id mset a 1 c 1"] { expectEqual(cluster.call(command), ":-2") }
        #expect(cluster.isIdle && cluster[1].run("exists c") == ":0")
    }

    @Test func targetWaitsForTheTimeOfTheSource() {
        source.run("set a 1 px 100")
        begin()
        step(source)
        while cluster.deliver(from: 2, to: 0) {}
        cluster.advance(milliseconds: 200, in: [2])
        cluster.settle()
        #expect(target.state.moves.move.phase == .taking && target.machine.nextExpiryTime != nil)
        cluster.advance(milliseconds: 200, in: [0])
        #expect(target.state.moves.isIdle && target.run("get a") == "$-1")
    }

    @Test(arguments: [5, 6]) func keyThatExpiresFirstInTheTargetIsReported(version: UInt64) {
        // A reload would drop the subscriber's feed.
        let cluster = ThreeShards(reloads: false)
        let (source, target, subscriber) = (cluster[2], cluster[0], NodeID(10_001))
        for shard in cluster.shards { shard.tell(.clusterVersion, version) }
        expectEqual(source.run("kv.set-parameter notify-keyspace-events Ex"), "+OK")
        target.run("subscribe __keyevent@0__:expired", from: subscriber)
        source.run("set a 1 px 100")
        source.run("set d 1 px 300")
        ask(.move(slots, to: .first, rate: 0, pauseLimit: 1_000), source)
        cluster.advance(milliseconds: 200, in: [0])
        for _ in 0..<20 {
            source.tell(.moveStep, source.state.moves.move.id, 1_000, 1 << 20)
            cluster.settle()
        }
        expectEqual(target.run("mget a d"), "*2|$-1|$1|1")
        let keys = target.records(of: subscriber).filter { $0.hasPrefix("message") }.map { $0.split(separator: "|").last }
        expectEqual(keys, version == 6 ? ["a"] : [])
    }

    @Test func slowClockInTheTargetAbortsTheMove() {
        source.run("set a 1")
        cluster.advance(milliseconds: 5_000, in: [2])
        begin()
        finish()
        #expect(source.state.moves.move.failure.hasPrefix("the clock of shard 0 is 5000 ms behind"))
        #expect(owners() == [2, 2, 2] && source.run("incr a") == ":2")
    }

    @Test func olderRepliesDoNotPushOutThoseOfTheTarget() {
        for id in 0..<4 { source.run("kv.once old\(id) incr a") }
        cluster.advance(milliseconds: 10, in: [0, 1, 2])
        for id in 0..<2 { target.run("kv.once new\(id) incr b") }
        begin()
        cluster.settle()
        // The limit holds until the next reload, which follows the entry with the replies.
        target.execution.indexes.onceReplies.limits.replies = 2
        step(source)
        cluster.settle()
        finish()
        expectEqual(owners(), [0, 0, 0])
        expectEqual(["kv.once new0 incr b", "kv.once new1 incr b"].map { target.run($0) }, [":1", ":2"])
    }

    @Test func evictionChoosesAmongTheVisibleKeys() {
        target.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        for index in 0..<20 { source.run("set {a}\(index) 1") }
        begin()
        copy()
        expectEqual(EvictionPool.evictableCount(in: target.execution), 0)
        target.run("set b 1")
        var (pool, random, chosen) = (EvictionPool(), RandomGenerator(seed: 1), ByteBuffer())
        for _ in 0..<20 {
            pool.choose(bytes: 1, countMax: 1, from: target.execution, at: target.machine.time, random: &random, into: chosen)
        }
        let versions = stride(from: 9, to: chosen.count, by: EvictedKey.byteCount).map {
            chosen.view.integer(at: $0, as: UInt64.self)
        }
        expectEqual(Set(versions), [target.machine.entry(of: ByteView("b"), 0)?.version ?? 0])
    }

    @Test(arguments: [0, 2]) func flushAbortsTheMove(shard: Int) {
        source.run("set a 1")
        begin()
        copy()
        cluster[shard].run("flushall")
        finish()
        #expect(owners() == [2, 2, 2] && source.state.moves.move.failure == "a database was flushed or swapped")
        #expect(source.run("exists a") == (shard == 0 ? ":1" : ":0") && target.execution.keyspaces[0].count == 0)
    }

    @Test func poppedElementFollowsItsKey() {
        source.run("rpush a x y")
        expectEqual(source.run("blpop a 0", connection: 7), "*2|$1|a|$1|x")
        begin()
        finish()
        source.tell(.clientDisconnected, 7)
        cluster.settle()
        #expect(target.run("lrange a 0 -1") == "*2|$1|x|$1|y" && source.execution.keyspaces[0].count == 0)
    }

    @Test func elementThatARestoreRequeuesIsCopiedAgain() throws {
        source.run("rpush a x y")
        source.run("blpop a 0", connection: 7)
        begin()
        copy()
        source.machine.resetSessions()
        try source.reload()
        finish()
        expectEqual(target.run("lrange a 0 -1"), "*2|$1|x|$1|y")
    }

    @Test func gatheredCommandKeepsTheHiddenCopy() {
        source.run("sadd a x")
        begin()
        copy()
        expectEqual(cluster.call("sunionstore b a"), ":0|:1")
        finish()
        expectEqual(target.run("smembers a"), "*1|$1|x")
    }

    @Test func hiddenKeysAreNotEvicted() throws {
        target.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-random")
        source.run("set a 1")
        begin()
        copy()
        let entry = try #require(target.machine.entry(of: ByteView("a"), 0))
        let key = Wire().byte(0).u64(target.execution.keyspaces[0].hashOf(entry.key), entry.version).bytes
        target.send(.internalCommand, [[InternalCommand.evict.rawValue], Wire().u64(1).bytes, key], from: nil, connection: 0)
        finish()
        expectEqual(target.run("get a"), "$1|1")
    }

    @Test func impossibleRequestsAreRefused() {
        #expect(ask(.move(slots, to: .first, rate: 0, pauseLimit: 1), cluster[1]).hasPrefix("-ERR shard 1 does not own all"))
        #expect(ask(.move(slots, to: ShardID(3), rate: 0, pauseLimit: 1), source).hasPrefix("-ERR there is no shard 3"))
        expectEqual(ask(.remove, source), "-ERR shard 2 still owns 5461 slots")
        #expect(ask(.remove, cluster[1]).hasPrefix("-ERR only the last shard can be removed"))
        expectEqual(ask(.abort(id: 0, reason: "no"), source), "-ERR shard 2 is in no move that it can abort")
        begin()
        expectEqual(ask(.move(slots, to: .first, rate: 0, pauseLimit: 1), source), "-ERR shard 2 is in another move")
    }

    @Test func corruptMessagesAndRecordsAreHarmless() throws {
        var (random, loads) = (RandomGenerator(seed: 3), 0)
        for round in 0..<150 {
            let test = SlotMoveTests()
            for command in ["set a 1", "rpush d x", "kv.once id incr {a}n"] { test.source.run(command) }
            test.begin()
            test.step(test.source)
            var bytes: [UInt8]
            let number = UInt64(1 + random.index(below: 3))
            bytes =
                round % 2 == 0 ? test.source.execution.message(number, to: .first).array : test.source.state.moves.move.encoded
            let arguments = Arguments()
            let original = bytes
            bytes[random.index(below: bytes.count)] = [0, 1, 2, 7, 0x80, 0xFF][random.index(below: 6)]
            if round % 2 == 0 {
                let isItem = bytes.withView { view in
                    var reader = ByteReader(view)
                    return CommandBatch.item(&reader, end: view.count, arguments: arguments)?.kind == .internalCommand
                        && reader.remaining == 0
                }
                if number > 1 { test.target.receive(1...number - 1, from: test.source) }
                test.target.apply([isItem ? bytes : original], of: test.source.id.sender, first: number)
            } else {
                bytes.withView { test.source.execution.setSystemKey(.slotMove, .empty, $0) }
                guard try test.source.reloadIfAccepted() else { continue }
            }
            loads += 1
            for _ in 0..<4 {
                for shard in test.cluster.shards { test.step(shard) }
                test.cluster.settle()
            }
        }
        #expect(loads > 100)
    }

    @Test(arguments: [SystemKeyKind.changedKey, .bouncedClient])
    func corruptSystemKeysAreRejectedOrHarmless(kind: SystemKeyKind) throws {
        var (random, loads) = (RandomGenerator(seed: 4), 0)
        for _ in 0..<40 {
            let test = SlotMoveTests()
            test.source.run("set a 1")
            test.begin()
            test.copy()
            for command in ["set a 2", "kv.once id incr {a}n"] { test.source.run(command) }
            if kind == .bouncedClient {
                for _ in 0..<2 { test.step(test.source) }
                test.source.run("set a 3", from: ShardID(1).node(1))
            }
            try #require(test.source.corruptSystemKey(kind, &random))
            guard try test.source.reloadIfAccepted() else { continue }
            loads += 1
            test.finish()
            expectEqual(test.owners(), [0, 0, 0])
        }
        #expect((5...35).contains(loads))
    }

    /// The names of changed keys may take 4 MiB, which 35 of these exceed.
    @Test func aLongWalkSendsChangedKeysBeforeTheirNamesFillTheMemory() {
        let cluster = ThreeShards(reloads: false)
        let source = cluster[2]
        source.execution.budget.nodeLimitBytes = 128 << 20
        for number in 0..<100 { for command in ["set {a}\(number) 1", "move {a}\(number) 1"] { source.run(command) } }
        ask(.move(slots, to: .first, rate: 0, pauseLimit: 1_000), source)
        func step(visits: UInt64) {
            for shard in cluster.shards { shard.tell(.moveStep, shard.state.moves.move.id, visits, 1 << 20) }
            cluster.settle()
        }
        for number in 0..<45 {
            step(visits: 2)
            source.run("set {a}\(number)" + String(repeating: "x", count: 60_000) + " 1")
        }
        expectEqual(source.state.moves.move.phase, .copying)
        for _ in 0..<20 { step(visits: 1_000) }
        expectEqual([cluster[0].machine.keyCount(0), cluster[0].machine.keyCount(1), source.machine.keyCount(0)], [45, 100, 0])
    }
}
