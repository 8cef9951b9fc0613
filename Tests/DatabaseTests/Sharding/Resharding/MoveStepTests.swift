import Base
import Commands
import Forms
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Shard 0 gets single steps of a move or of a change of the shards, and the test plays the other shards.
@Suite struct MoveStepTests {
    private let shard = ShardDriver(0)
    private let map = SlotMap(shardCount: 3)
    /// The slots of the keys `b` and `a`, each with a neighbour.
    private let own = SlotSet([3_300..<3_302])
    private let foreign = SlotSet([15_495..<15_497])
    private var moves: SlotMoves { shard.state.moves }
    private var now: UInt64 { UInt64(shard.now.microseconds) }

    private func begin() { shard.ask(.move(own, to: ShardID(2), rate: 0, pauseLimit: 50)) }
    private func step(visits: UInt64 = 1_000, bytes: UInt64 = 1_000) { shard.tell(.moveStep, moves.move.id, visits, bytes) }
    private func offer(_ slots: SlotSet) -> Wire { Wire(bytes: ByteBuffer.bytes(slots.append)).raw(map.encoded) }
    private func value(_ key: String) -> Wire { Wire().byte(0).text(key).byte(0x80 | ValueType.string.rawValue).text("v") }
    private func expect(_ phase: SlotMove.Phase, at place: SourceLocation = #_sourceLocation) throws {
        expectEqual(moves.move.phase, phase, sourceLocation: place)
        try expectEqual(shard.machine.readBack().machine.shard?.moves.move, moves.move, sourceLocation: place)
    }

    @Test func stepsKeepTheirBudgetAndCatchingUpEndsAfterFourPasses() throws {
        let write = "mset {b}1 v {b}2 v {b}3 v {b}4 v {b}5 v {b}6 v"
        shard.run(write)
        begin()
        shard.run(write)
        shard.tell(.moveStep, moves.move.id + 1, 1_000, 1_000)
        expectEqual([shard.machine.moveProgress, moves.changedKeyCount], [0, 0])
        // Each key takes nine bytes.
        for (visits, bytes, keys): (UInt64, UInt64, UInt64) in [(2, 99, 2), (9, 9, 3), (9, 10, 5), (2, 99, 6)] {
            step(visits: visits, bytes: bytes)
            expectEqual([moves.move.keyCount, moves.move.byteCount], [keys, keys * 9])
        }
        for _ in 0..<2 { shard.run(write) }
        let cost: Int = 2 * 5 + 128
        for _ in 0..<2 {
            expectEqual(moves.changed.byteCount, 6 * cost)
            try shard.reload()
        }
        step()
        expectEqual(shard.messages(to: 2), "begin keys keys keys keys")
        expectEqual(moves.move.lastMessage, 5)
        expectEqual(shard.machine.moveProgress, 1_000)
        for _ in 0...24 {
            expectEqual(moves.move.phase, .catchingUp)
            shard.run(write)
            step(visits: 1)
        }
        try expect(.frozen)
        #expect(shard.ask(.abort(id: moves.move.id + 1, reason: "no")).hasPrefix("-ERR"))
        shard.ask(.abort(id: moves.move.id, reason: "stop"))
        shard.take(.failed, moves.move.id, from: 2)
        expectEqual(shard.execution.local.statistics.movesAborted, 1)
        step(visits: 4)
        expectEqual(moves.changed.byteCount, cost)
        step(visits: 1)
        try expect(.finished)
    }

    @Test func progressWeighsEachDatabaseByItsKeys() {
        shard.run("mset b 1 f 1 j 1")
        begin()
        // The shard's record, the move and its first message are three system keys.
        for (database, progress) in [(0, 250), (1, 500), (16, 750)] {
            let cursor = KeyCursor(database: database, position: 1 << 47)
            moves.store.move.cursor = cursor
            expectEqual(shard.machine.moveProgress, progress)
            expectEqual(KeyCursor(number: cursor.number), cursor)
        }
        #expect(KeyCursor(number: 17 << 48) == nil)
        expectEqual(KeyCursor.end.number, 0)
    }

    @Test(arguments: [50_999, 51_000]) func sourceCommitsOnlyOnATimelyAnswerToItsSeal(lag: UInt64) throws {
        shard.run("mset b 1 {b}2 1 {b}3 1")
        begin()
        let id = moves.move.id
        shard.take(.ready, id, Wire().u64(now), from: 2)
        shard.now.microseconds += 1
        step()
        let due: Int64 = shard.now.milliseconds + 51
        expectEqual(moves.nextTimeout, due)
        shard.take(.ready, id + 1, Wire().u64(now), from: 2)
        shard.take(.ready, id, Wire().u64(now), from: 1)
        shard.take(.ready, id, Wire().u64(now).byte(0), from: 2)
        try expect(.sealed)
        expectEqual([3_301, 3_302].map(moves.isSwitching), [true, false])
        for _ in 0..<2 { shard.take(.ready, id, Wire().u64(now - lag), from: 2) }
        expectEqual(shard.messages(to: 2), lag == 51_000 ? "begin keys seal abort" : "begin keys seal take")
        if lag == 51_000 { return }
        expectEqual([shard.execution.local.statistics.slotsMovedOut, shard.state.record.slots.epoch], [2, 1])
        step(visits: 2)
        expectEqual(shard.execution.keyspaces[0].hiddenCount, 1)
        step()
        let moved = shard.state.record.slots
        for (announced, sender) in [(map, 2), (map.assigning(own, to: ShardID(1), epoch: 1), 1), (moved, 2)] {
            try expect(.cleaning)
            shard.take(.slots, 0, Wire(bytes: announced.encoded), from: sender)
        }
        try expect(.finished)
    }

    @Test func sealWaitsOnlyForMessagesPublishedBeforeIt() throws {
        let source = ShardDriver(1)
        source.run("publish n 1")
        source.ask(.move(SlotSet([6_000..<6_001]), to: ShardID(2), rate: 0, pauseLimit: 50))
        source.tell(.moveStep, source.state.moves.move.id, 99, 99)
        try source.reload()
        source.run("publish n 2")
        #expect(source.state.moves.move.awaitsRelay)
        source.tell(.messagesAcknowledged, 0, 1)
        expectEqual(source.messages(to: 2), "begin seal")
        #expect(!source.state.moves.move.awaitsRelay)
    }

    @Test func targetTakesEachStepOnlyInItsPhase() throws {
        shard.take(.begin, 1 << 62, offer(foreign), from: 2)
        for slots in [SlotSet(), SlotSet([5_461..<5_463]), foreign, foreign] { shard.take(.begin, 7, offer(slots), from: 2) }
        let charged = shard.execution.budget.charged
        shard.take(.keys, 7, value("a").raw(value("b")), from: 2)
        shard.take(.take, 7, Wire().u64(now, 1), from: 2)
        try expect(.receiving)
        let counts: [Int] = [
            Int(moves.move.keyCount), Int(moves.move.byteCount), shard.execution.budget.charged - charged,
            shard.machine.moveProgress,
        ]
        expectEqual(counts, [2, 12, 76, 0])
        expectEqual(shard.execution.keyspaces[0].moving?.areMuted, true)
        for kind: ShardMessage.Kind in [.seal, .seal, .keys] { shard.take(kind, 7, value("{a}2"), from: 2) }
        for payload in [Wire().u64(now, 1).dropLast(), Wire().u64(1 << 62, 1), Wire().u64(now, 1 << 62)] {
            shard.take(.take, 7, payload, from: 2)
        }
        #expect(shard.ask(.abort(id: 0, reason: "no")).hasPrefix("-ERR"))
        shard.run("flushall")
        try expect(.ready)
        expectEqual(shard.execution.keyspaces[0].moving?.areMuted, false)
        for kind: ShardMessage.Kind in [.take, .abort] { shard.take(kind, 7, Wire().u64(now + 1, 4), from: 2) }
        try expect(.taking)
        shard.now.microseconds += 1
        shard.tell(.nodeReturned)
        try expect(.finished)
        expectEqual([0, 1, 2].map(shard.messages), ["", "slots", "failed failed ready slots"])
        expectEqual([shard.execution.local.statistics.slotsMovedIn, shard.state.record.slots.epoch], [2, 4])
        expectEqual(shard.run("keys *", connection: 2), "*1|$1|a")
        #expect(shard.execution.keyspaces[0].moving == nil)
    }

    @Test(arguments: ["can't read the keys", "is out of memory", "stop"]) func targetReportsItsFailureOnce(reason: String) {
        shard.take(.begin, 7, offer(foreign), from: 2)
        if reason == "stop" { shard.ask(.abort(id: 0, reason: reason)) }
        if reason == "is out of memory" { shard.execution.budget.maxmemoryCeiling = 0 }
        for _ in 0..<2 { shard.take(.keys, 7, Wire().byte(17, 0, 0), from: 2) }
        #expect(moves.move.failure.contains(reason))
        expectEqual(shard.messages(to: 2), "failed")
    }

    @Test func oversizedKeyIsNamedInPrintableCharacters() {
        let name = Wire().raw("{b}").byte(31, 32, 126, 127).filled(94).bytes
        shard.send(.command, [Array("setrange".utf8), name] + LogDriver.words("\(64 << 20) x"), from: nil, connection: 1)
        begin()
        step()
        #expect(
            moves.move.failure.hasPrefix("the key '{b}? ~?\(String(repeating: "x", count: 93))' is larger than 67108864 bytes"))
    }

    @Test func lastSixteenArrivalsAreRemembered() {
        let start = shard.execution.changes
        for number in 0...16 {
            SlotArrivals.add(SlotSet([number..<number + 1, 99..<100]), epoch: UInt64(number), to: shard.execution)
        }
        let found: [UInt64?] = [(0, 0), (1, 1), (99, 15), (99, 16)].map {
            SlotArrivals(of: shard.execution).sequence(of: $0, epoch: $1).map { $0 - start }
        }
        expectEqual(found, [nil, 1, nil, 16])
    }

    @Test(arguments: [
        "blpop k S", "BLMPOP S 1 k left", "bzmpop S 1 k min", "xread count 1 block 5 block M streams block 0",
        "xreadgroup group block streams noack block M streams k >", "xread streams k block 0 0", "xread block", "xread block M",
    ])
    func remainingTimeoutReplacesItsArgument(command: String) {
        var words = LogDriver.words(command)
        let form = words[0].withView { LogDriver().execution.table.find($0)?.definition.blocking }
        form?.setTimeout(in: &words, milliseconds: 2_001)
        expectEqual(words, LogDriver.words(command.replacing(" S", with: " 2.001").replacing(" M", with: " 2001")))
    }

    @Test func bouncedConnectionIsRememberedUntilItEnds() throws {
        begin()
        for command in ["get a", "get f"] { shard.run(command) }
        expectEqual(shard.execution.local.statistics.commandsBounced, 2)
        try shard.reload()
        let found: [Bool] = [(1, 1), (2, 2), (1, 2)].map { shard.machine.hasClients(of: NodeID($0), before: Incarnation($1)) }
        expectEqual(found, [false, false, true])
        shard.tell(.clientDisconnected, 1)
        try shard.reload()
        #expect(shard.state.bounces.clients.isEmpty)
    }

    @Test func toolsSeeOnlyOwnedKeys() {
        shard.run("mset b 1 f 1 j 1")
        var (cursor, counts) = (KeyCursor(), [0, 0])
        shard.machine.measureKeys(from: &cursor, count: 2) { _, _, _ in counts[0] += 1 }
        shard.take(.begin, 7, offer(foreign), from: 2)
        shard.take(.keys, 7, value("a"), from: 2)
        cursor = KeyCursor()
        shard.machine.measureKeys(from: &cursor, count: 99) { _, _, _ in counts[1] += 1 }
        expectEqual(counts, [2, 3])
        shard.machine.removeKeys(
            notOwnedIn: map.assigning(.all, to: ShardID(1), epoch: 1).assigning(foreign, to: .first, epoch: 2))
        expectEqual(shard.run("keys *"), "*1|$1|a")
    }

    @Test func subscriptionResumesOnlyAfterItsOwnMoveAndWithPermission() {
        let guest = NodeID(10_001)
        func ask(_ kind: SubscriptionRequest.Kind, _ channels: String = "b", user: UInt64 = 1, epoch: UInt64 = 4)
            -> SubscriptionEvent.Kind?
        {
            let index = shard.machine.appliedIndex
            let request = SubscriptionRequest(kind, LogDriver.words(channels), connection: 1, user: user, epoch: epoch)
            shard.send(.internalCommand, request.words, from: guest, connection: 0)
            var reader = ByteReader(shard.feeds[guest]?.records(after: index) ?? .empty)
            return FeedRecord(&reader).flatMap { SubscriptionEvent($0.bytes)?.kind }
        }
        shard.changeSetting("acl setuser one on &b")
        SlotArrivals.add(own, epoch: 4, to: shard.execution)
        let refused = [ask(.subscribe), ask(.resume, "b {b}2"), ask(.resume, user: 9), ask(.resume, epoch: 3)]
        expectEqual(Set(refused), [.refused])
        let others = [ask(.resume, "b a"), ask(.resume), ask(.unsubscribe, user: 9)]
        expectEqual(others, [.notOwner, .done, .done])
        shard.changeSetting("kv.set-parameter pubsub-history-messages 0")
        expectEqual(ask(.resume), .refused)
    }

    @Test(arguments: [
        "script flush": true, "ssubscribe a": true, "kv.once i del b a": true, "sunsubscribe a": false, "watch a": false,
        "dbsize": false, "kv.once i kv.once j del a": false,
    ])
    func readyTargetBouncesOnlyCommandsThatItCannotServe(command: String, isBounced: Bool) {
        for kind: ShardMessage.Kind in [.begin, .seal] { shard.take(kind, 7, offer(foreign), from: 2) }
        shard.run(command)
        #expect(shard.state.bounces.clients.isEmpty != isBounced)
    }

    // MARK: adding and removing shards

    private func add(_ number: UInt8, identity: UInt64 = 7) -> ShardRequest {
        .add(ShardDriver.members(number, identity: identity, UInt32(number) * 10_000 + 1).bytes.withView(ShardMembers.init)!)
    }

    @Test func impossibleChangesOfTheShardsAreRefused() {
        let (plain, full, candidate) = (
            ShardDriver(0, isCreated: false), ShardDriver(0, isCreated: false), ShardDriver(3, isCreated: false)
        )
        #expect(plain.ask(.enable(identity: 1)).hasSuffix("upgrade all nodes first"))
        plain.tell(.clusterVersion, 5)
        full.tell(.shardCreated, 0, 250, 1, 1)
        candidate.tell(.shardCreated, 3, 0, 7, 5)
        expectEqual([shard, full, candidate].map(\.execution.access.parameters.isProtected), [false, true, true])
        shard.state.transactions.locks.acquire(LockSet(isWholeShard: true))
        let rows: [(ShardDriver, ShardRequest, String)] = [
            (plain, .remove, "not sharded"), (plain, .enable(identity: 0), "identity is 0"), (plain, .enable(identity: 1), "+OK"),
            (plain, .enable(identity: 0), "+OK"), (plain, .remove, "0 can't be removed"), (plain, add(2), "the number 1"),
            (full, add(250), "-ERR"), (candidate, add(4), "only a node of shard 0"), (candidate, .remove, "has not been added"),
            (shard, .move(own, to: .first, rate: 0, pauseLimit: 1), "both the source and the target"),
            (shard, .move(own, to: ShardID(3), rate: 0, pauseLimit: 1), "the last one is 2"),
            (shard, .move(own, to: ShardID(1), rate: 0, pauseLimit: 1), "SWAPDB is running"),
            (shard, .move(own, to: ShardID(1), rate: 0, pauseLimit: 0), "can't be read"),
        ]
        for (shard, request, reply) in rows { #expect(shard.ask(request).contains(reply)) }
    }

    @Test func addedShardGetsTheSettingsAndLeavesNothingBehind() throws {
        let (added, other) = (ShardDriver(3, isCreated: false), ShardDriver(1))
        added.tell(.shardCreated, 3, 0, 7, 5)
        for setting in ["acl setuser z", "acl setuser a", "acl setuser gone", "acl deluser gone", "script load return(1)"] {
            shard.changeSetting(setting)
        }
        for parameter in ["cross-shard-timeout-ms 10", "volatile-channels v*", "sentinel-master-names m"] {
            shard.changeSetting("kv.set-parameter \(parameter)")
        }
        shard.run("eval return(2) 0")
        shard.report(ShardDriver.members(1, 10_001))
        expectEqual([add(3), add(3), add(3, identity: 8)].map { shard.ask($0) == "+OK" }, [true, true, false])
        added.take(.joined, 1, Wire().u64(1, 1).raw(shard.state.record.slots.encoded), from: 2)
        other.take(.added, 1, ShardDriver.members(3, 30_001), from: 2)
        expectEqual(other.state.record.slots, map)
        for receiver in [added, other] { receiver.receiveAll(from: shard) }
        added.take(.joined, 1, Wire().u64(1, 1).raw(shard.state.record.slots.encoded), from: 0)
        added.take(.setting, 1, Wire().text("cross-shard-timeout-ms").u64(20), from: 0)
        let record = added.state.record
        expectEqual([record.settingsVersion, record.generation, record.lastUserID], [9, 10, 3])
        expectEqual(added.machine.users.all.map(\.id), [2, 0, 1])
        expectEqual(added.execution.crossShard.timeoutMilliseconds, 10)
        expectEqual([.script, .volatileChannels, .sentinelNames, .shard].map(added.count), [1, 1, 1, 2])
        added.receiveAll(from: other)
        for greeting: UInt64 in [0, 1] {
            added.take(.begin, 7, offer(foreign), from: 2)
            added.take(.slots, greeting, Wire(bytes: map.encoded), from: 2)
        }
        added.take(.begin, 7, offer(foreign), from: 2)
        expectEqual(added.ask(.remove), "-ERR shard 3 is in a move")
        added.take(.abort, 7, from: 2)
        added.ask(.remove)
        added.take(.begin, 8, offer(foreign), from: 2)
        expectEqual([0, 2].map(added.messages), ["", "failed failed failed"])
        #expect(added.state.isChanging)
        added.tell(.messagesAcknowledged, 2, 3)
        expectEqual(added.ask(.remove), "+OK")
        expectEqual(added.state.record.status, .left)
        shard.ask(.move(own, to: added.id, rate: 0, pauseLimit: 50))
        for generation: UInt64 in [9, 10] {
            expectEqual(shard.state.record.slots.shardCount, 4)
            for receiver in [shard, other] { receiver.incarnations[added.id.sender] = generation }
            shard.receiveAll(from: added)
        }
        expectEqual(moves.move.failure, "shard 3 was removed")
        for kind: ShardMessage.Kind in [.left, .removed] { other.take(kind, 3, Wire(bytes: map.encoded), from: 3) }
        expectEqual(other.state.record.slots.shardCount, 4)
        other.receiveAll(from: shard)
        expectEqual([other.count(.shard), other.count(.outbox), other.state.outboxes.messageCount], [1, 0, 0])
        expectEqual([shard, other].map(\.state.record.settingsVersion), [10, 10])
        try shard.reload()
    }
}

extension ShardDriver {
    @discardableResult fileprivate func ask(_ request: ShardRequest) -> String {
        send(.internalCommand, request.words, from: nil, connection: 50)
    }

    fileprivate func take(_ kind: ShardMessage.Kind, _ number: UInt64, _ payload: Wire = Wire(), from sender: Int) {
        let words: [[UInt8]] = [
            [InternalCommand.shardMessage.rawValue], [kind.rawValue], Wire().u64(number).bytes, payload.bytes,
        ]
        send(.internalCommand, words, from: ShardID(sender).sender, connection: 0)
    }

    /// The kinds of the messages in an outbox.
    fileprivate func messages(to target: Int) -> String {
        let (box, arguments) = (state.outboxes[ShardID(target)], Arguments())
        return (box.acknowledged..<box.last).compactMap { number -> String? in
            var reader = ByteReader(execution.message(number + 1, to: ShardID(target)))
            _ = CommandBatch.item(&reader, end: reader.view.count, arguments: arguments)
            return ShardMessage(arguments).map { "\($0.kind)" }
        }.joined(separator: " ")
    }

    fileprivate func count(_ kind: SystemKeyKind) -> Int {
        var count = 0
        execution.forEachSystemKey(kind) { _, _, _ in count += 1 }
        return count
    }
}
