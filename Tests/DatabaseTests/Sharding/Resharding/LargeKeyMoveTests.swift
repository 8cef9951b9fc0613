import Base
import Commands
import JSON
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Shard 1 gives all slots to shard 0, in steps that split most keys.
@Suite struct LargeKeyMoveTests {
    /// Two replicas of a shard. Only the second loads state files, so the two differ in everything that is not replicated.
    private struct Replicas {
        let all: [ShardDriver]
        var first: ShardDriver { all[0] }

        init(_ shard: Int, version: UInt64) {
            all = (0..<2).map { _ in ShardDriver(shard) }
            for replica in all {
                replica.tell(.clusterVersion, version)
                var record: ShardRecord = replica.state.record
                record.slots = record.slots.assigning(.all, to: ShardID(1), epoch: 1)
                replica.execution.setShardRecord(record)
            }
        }

        /// Applies one entry.
        func apply(_ items: [[UInt8]]) {
            for replica in all { _ = replica.driver.apply(items, of: first.id.node(1)) }
        }

        func run(_ commands: String...) { apply(commands.map { LargeKeyMoveTests.item(.command, LogDriver.words($0)) }) }

        func receive(from sender: Replicas) {
            let last: UInt64 = sender.first.state.outboxes[first.id].last
            for replica in all { replica.receiveAll(from: sender.first) }
            for replica in sender.all { replica.tell(.messagesAcknowledged, UInt64(first.id.rawValue), last) }
        }

        func pass(milliseconds: Int) {
            for replica in all { replica.now.microseconds += Int64(milliseconds) * 1000 }
            repeat { apply([]) } while first.machine.hasExpiredKeys
        }

        func reload() throws {
            try all[1].reload()
            try #require(all[0].machine.digest() == all[1].machine.digest())
        }

        var keys: [String: Digest] {
            var found: [String: Digest] = [:]
            for database in 0..<Execution.databases {
                first.machine.forEachEntry(database) {
                    found["\(database) \($0.key.text)"] = first.machine.digest(of: $0, seed: 1)
                }
            }
            return found
        }
    }

    private var source: Replicas = Replicas(1, version: 7)
    private var target: Replicas = Replicas(0, version: 7)
    private var move: SlotMove { source.first.state.moves.move }

    private static func item(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], database: Int = 0) -> [UInt8] {
        // Only a client's items are bounced: at the freeze, and if they change a parameter outside shard 0.
        let isSetting: Bool = words[0].withView { $0.equalsIgnoringCase("kv.set-parameter") }
        let connection: UInt64 = kind == .internalCommand || isSetting ? 0 : 1
        return LogDriver.item(kind, words, database: database, connection: connection)
    }

    private func begin() {
        source.apply([Self.item(.internalCommand, ShardRequest.move(.all, to: .first, rate: 0, pauseLimit: 3_600_000).words)])
    }

    private func step(visits: Int = 2048, bytes: Int = 1 << 10, whole: Int = 1 << 10) -> [UInt8] {
        let verifies: Bool = [source, target].allSatisfy { $0.first.machine.clusterVersion >= .verifiedLargeKeyMoves }
        let numbers: [[UInt8]] = ([Int(move.id), visits, bytes, whole] + (verifies ? [4 * bytes] : [])).map {
            Wire().u64(UInt64($0)).bytes
        }
        return Self.item(.internalCommand, [[InternalCommand.moveStep.rawValue]] + numbers)
    }

    /// Finishes the move, and expects the target to get what the source had, and nothing to remain.
    private func finish(at place: SourceLocation = #_sourceLocation) throws {
        for _ in 0..<1_000 where source.first.machine.wantsMoveStep { source.apply([step(bytes: 1 << 20, whole: 1 << 20)]) }
        target.receive(from: source)
        try #require(target.first.state.moves.move.phase == .ready, "\(target.first.state.moves.move)", sourceLocation: place)
        source.pass(milliseconds: Int(max(0, target.first.now.milliseconds - source.first.now.milliseconds)))
        target.pass(milliseconds: Int(source.first.now.milliseconds - target.first.now.milliseconds))
        let (sent, received): ([String: Digest], [String: Digest]) = (source.keys, target.keys)
        let different: [String] = Set(sent.keys).union(received.keys).filter { sent[$0] != received[$0] }.sorted()
        expectEqual(different, [], sourceLocation: place)
        try cleanUp()
        #expect(source.keys.isEmpty, sourceLocation: place)
    }

    private func cleanUp() throws {
        for _ in 0..<4 {
            for (shard, other) in [(source, target), (target, source)] {
                shard.receive(from: other)
                for _ in 0..<100 where shard.first.machine.wantsMoveStep { shard.apply([step()]) }
            }
        }
        for shard in [source, target] {
            try shard.reload()
            #expect(shard.first.state.moves.isIdle)
            for keyspace in shard.first.execution.keyspaces { keyspace.checkInvariants() }
            for kind: SystemKeyKind in [.largeKey, .arrivingKey] {
                shard.first.execution.forEachSystemKey(kind) { _, _, _ in Issue.record("a key of kind \(kind) remains") }
            }
        }
    }

    // MARK: random changes

    /// Changes one key of each type in place. `#` is a small number, `%` one of many, `$` a value and `@` the id of an entry.
    private static let edits: [String] = [
        "append s $", "setrange s % $", "setbit s %# 1", "setbit s % 0", "bitfield s incrby u8 % 1 set u8 %# #",
        "pexpire s 9000%",
        "persist s", "hset h % $ % $", "hdel h % % %", "hincrby h n# 1", "hpexpire h 1%# fields 2 % %", "hpersist h fields 2 % %",
        "hsetex h px 1% fields 1 % $", "hgetdel h fields 1 %", "pexpire h 9000%", "sadd t m% $", "srem t m% m%", "spop t",
        "spop t 2", "zadd z % m% #.5 $", "zincrby z 1 m%", "zrem z m%", "zpopmin z", "zremrangebyrank z % 3#", "zpopmax z",
        "lpush l $ %", "rpush l $ %", "lpop l", "rpop l 2", "lset l % $", "lset l -1# $", "linsert l before % $", "lrem l 2 %",
        "ltrim l # -1", "lmove l l left right", "lmove l l right left", "persist l", "pexpire l 9000%", "xadd x * a $",
        "xadd x * b # c $", "xadd x maxlen ~ 15# * a #", "xdel x @ @", "xtrim x maxlen 17#", "xtrim x maxlen 16# acked",
        "xgroup create x g# 0", "xgroup destroy x g%", "xgroup setid x g# @", "xgroup createconsumer x g# c#",
        "xgroup delconsumer x g# c#", "xreadgroup group g# c# count 1# streams x >", "xreadgroup group g# c# streams x 0",
        "xack x g# @ @ @", "xclaim x g# c# 0 @ @ force", "xautoclaim x g# c# 0 @ count 3", "xackdel x g# delref ids 1 @",
        "xnack x g# fail ids 3 @ @ @ force", "xreadgroup group g# c# claim #0 count 2 streams x >", "xadd x idmp p# % * a #",
        "xadd x idmp p# # * a #", "xidmprecord x p% % @", "xcfgset x idmp-maxsize 1# idmp-duration 1",
        "getex s px 9000%", "getex s persist", "hgetex h px 1%# fields 1 %", "hincrbyfloat h f# 0.5", "hsetnx h % $",
        "smove t t m%",
        "zmpop 1 z min count 2", "zremrangebyscore z % 3#", "geoadd z # # m%", "lmpop 1 l right count 2", "xdelex x ids 1 @",
        "eval redis.call('hset',KEYS[1],%,#)redis.call('lpop',KEYS[2]) 2 h l",
    ]
    private static let filling: [String] = [
        "append s $", "hset h % $", "sadd t m% $", "zadd z % m% 99% $", "rpush l % $", "xadd x * a $", "xgroup create x g# 0",
        "xreadgroup group g# c# count 3 streams x >",
    ]
    private static let newerFilling: [String] = filling + ["xadd x idmp p% # * a #", "xnack x g# silent ids 1 @"]

    private func command(_ template: String, _ random: inout RandomGenerator) -> [UInt8] {
        var text: String = ""
        for character in template {
            switch character {
            case "#": text += "\(random.index(below: 4))"
            case "%": text += "\(random.index(below: 200))"
            case "$":
                text +=
                    String(repeating: "v", count: random.index(below: random.chance(1, in: 8) ? 400 : 9))
                    + "\(random.next() % 999)"
            case "@":
                let stream = source.first.machine.entry(of: ByteView("x"), 0).flatMap {
                    $0.isString ? nil : $0.collection as? StreamValue
                }
                var (id, left): (StreamID, Int) = (.zero, random.index(below: 1 + (stream?.count ?? 0)))
                stream?.entries.forEach { entry in
                    (id, left) = (entry.id, left - 1)
                    return left > 0
                }
                text += "\(id.milliseconds)-\(id.sequence)"
            default: text.append(character)
            }
        }
        return Self.item(.command, LogDriver.words(text))
    }

    /// - Parameter others: adds commands that replace, rename and remove keys, and keys in compact encodings.
    private func moveWhileWriting(seed: UInt64, others: Bool) throws {
        var (random, commands): (RandomGenerator, RandomCommands) = (RandomGenerator(seed: seed), RandomCommands(seed: seed))
        (commands.flushes, commands.keys, commands.longEvery) = (1 << 40, 2, 0)
        func other() -> [UInt8] {
            let (database, words): (Int, [String]) = commands.next()
            return Self.item(
                .command, words.map { Array(($0.count == 2 && $0.last == "0" ? String($0.prefix(1)) : $0).utf8) },
                database: database)
        }
        source.run("kv.set-parameter list-max-listpack-size 4 stream-node-max-entries 5", "append s -")
        for _ in 0..<200 { source.apply(Self.newerFilling.map { command($0, &random) } + (others ? [other()] : [])) }
        target.pass(milliseconds: random.pick([0, 700]))
        begin()
        var saving: (view: StateView, digest: Digest)?
        for _ in 0..<900 where move.phase == .copying || move.phase == .catchingUp {
            var items: [[UInt8]] = (0..<random.index(below: 5)).map { _ in command(random.pick(Self.edits), &random) }
            if others && random.chance(1, in: 2) { items.append(other()) }
            let next: [UInt8] = step(visits: 1 + random.index(below: 12), bytes: random.pick([0, 100, 900]), whole: 60)
            items.insert(next, at: random.index(below: items.count + 1))
            source.apply(items)
            if random.chance(1, in: 3) { target.receive(from: source) }
            if random.chance(1, in: 5) { for shard in [source, target] { shard.pass(milliseconds: 10) } }
            if !random.chance(1, in: 40) { continue }
            for shard in [source, target] { try shard.reload() }
            if let (view, digest) = saving {
                let bytes: ByteBuffer = ByteBuffer()
                while !view.encode(into: bytes, budgetBytes: 1 << 20) {}
                try expectEqual(EncodedState.load(bytes.view.array).get().digest(), digest)
            }
            saving = target.first.machine.openView().map { ($0, target.first.machine.digest()) }
        }
        saving = nil
        try finish()
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func changesInPlaceTravelAsEdits(seed: UInt64) throws {
        try moveWhileWriting(seed: seed, others: false)
        expectEqual(move.keyCount, 6, "no key is sent twice")
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func allOtherChangesArrive(seed: UInt64) throws {
        try moveWhileWriting(seed: seed, others: true)
    }

    @Test(.long, arguments: 5...60 as ClosedRange<UInt64>) func moreRandomChangesArrive(seed: UInt64) throws {
        try moveWhileWriting(seed: seed, others: seed % 2 == 0)
    }

    /// - Parameter shrinks: the document sometimes becomes small, so that it is sent again.
    @Test(arguments: 1...4 as ClosedRange<UInt64>, [false, true]) func aDocumentMovesWhileItChanges(seed: UInt64, shrinks: Bool)
        throws
    {
        var random: RandomGenerator = RandomGenerator(seed: seed)
        source.apply([("j", 150), ("small", 2)].map { Self.item(.command, Documents.restoring($0.0, Documents.records($0.1))) })
        begin()
        var steps: Int = 0
        while move.phase == .copying || move.phase == .catchingUp {
            steps += 1
            try #require(steps < 900, "the move ends")
            let (index, choice): (Int, Int) = (random.index(below: 100), random.index(below: shrinks ? 31 : 30))
            let value: JSONDocument = try Documents.parse(Documents.records(random.pick([0, 1, 20])))
            for execution in source.all.map(\.execution) {
                try execution.setJSON("j", at: "$.n", to: "\(steps)")
                try execution.changeJSON("j", at: choice < 20 ? "$.items" : "$.items[\(index)]") { document, path, context in
                    switch choice {
                    case 0..<10 where !shrinks: _ = try document.insert(path, [value], at: index, context)
                    case 0..<20: _ = try document.pop(path, at: index, context)
                    case 20..<30:
                        if try !document.select(path, context).isEmpty { _ = try document.merge(path, patch: value, context) }
                    default: document = value
                    }
                }
            }
            source.apply([step(visits: 1 + random.index(below: 4), bytes: random.pick([0, 900]), whole: 60)])
            if random.chance(1, in: 3) { target.receive(from: source) }
            if random.chance(1, in: 10) { for shard in [source, target] { try shard.reload() } }
        }
        try finish()
        #expect(target.first.execution.jsonText("j")?.hasPrefix("{\"n\":\(steps),") == true || shrinks)
        if !shrinks { expectEqual(move.keyCount, 2, "no key is sent twice") }
    }

    /// Version 7 must keep sending the document again, as release 0.6.0 does. Its shards can apply the splices of version 8.
    @Test(arguments: [7, 8] as [UInt64], [2, 30])
    mutating func aMergeThatRemovesAndAddsMembersTravelsAsEdits(version: UInt64, stepsBefore: Int) throws {
        source = Replicas(1, version: version)
        let members: String = (0..<900).map { "\"m\($0)\":\($0)" }.joined(separator: ",")
        source.apply([Self.item(.command, Documents.restoring("j", "{\(members)}"))])
        source.apply([Self.item(.command, LogDriver.words("setrange ballast 90000 x"), database: 1)])
        begin()
        for _ in 0..<stepsBefore { source.apply([step()]) }
        for number in 0..<10 {
            source.run("json.merge j $ {\"m\(number)\":null,\"n\(number)\":1}")
            source.apply([step()])
            try source.reload()
        }
        try finish()
        expectEqual(move.keyCount == 2, version == 8, "whether each key is sent once")
    }

    @Test(arguments: 0..<4 as Range<UInt64>) mutating func aFilterFollowsItsWritesAndNewLayers(seed: UInt64) throws {
        (source, target) = (Replicas(1, version: 8), Replicas(0, version: 8))
        var random: RandomGenerator = RandomGenerator(seed: seed)
        source.run("bf.reserve f 1e-100 100 expansion 1", "pexpire f 9000000", "bf.add small a")
        source.apply([Self.item(.command, LogDriver.words("setrange ballast 9000 x"), database: 1)])
        begin()
        var steps: Int = 0
        while move.phase == .copying || move.phase == .catchingUp {
            steps += 1
            try #require(steps < 900, "the move ends")
            source.run("bf.madd f " + (0..<8).map { _ in "\(random.next())" }.joined(separator: " "))
            if random.chance(1, in: 4) { source.run("bf.loadchunk f \(900 + random.index(below: 4000)) \(filler(800))") }
            source.apply([step(bytes: random.pick([300, 1500]), whole: 1000)])
            if random.chance(1, in: 3) { target.receive(from: source) }
            if random.chance(1, in: 10) { for shard in [source, target] { try shard.reload() } }
        }
        try #require(steps > 13, "the filter has grown")
        try finish()
        expectEqual(move.keyCount, 3, "no key is sent twice")

        func filler(_ count: Int) -> String { String(repeating: "@", count: count) }
    }

    @Test(arguments: [60, 1 << 20]) mutating func aShardOfVersion7TakesNoFilter(whole: Int) throws {
        source = Replicas(1, version: 8)
        source.run("bf.add f a")
        begin()
        source.apply([step(whole: whole)])
        target.receive(from: source)
        #expect(target.keys.isEmpty)
        try cleanUp()
        #expect(target.keys.isEmpty && !source.keys.isEmpty)
    }

    @Test(arguments: [60, 1 << 20]) mutating func aShardOfVersion6TakesNoDocument(whole: Int) throws {
        target = Replicas(0, version: 6)
        source.apply([Self.item(.command, Documents.restoring("j", Documents.records(20)))])
        begin()
        source.apply([step(whole: whole)])
        target.receive(from: source)
        #expect(target.keys.isEmpty)
        try cleanUp()
        #expect(target.keys.isEmpty && source.first.execution.jsonText("j") == Documents.records(20))
    }

    @Test(arguments: ["xadd x idmp p a * f v", "xnack x g fail ids 1 1 force"], [60, 1 << 20])
    mutating func aShardOfVersion6TakesNoStreamWithNewerState(command: String, whole: Int) throws {
        target = Replicas(0, version: 6)
        source.run("xadd x 1 f " + String(repeating: "v", count: 200), "xgroup create x g 0", command)
        begin()
        source.apply([step(whole: whole)])
        target.receive(from: source)
        #expect(target.keys.isEmpty)
        try cleanUp()
        #expect(target.keys.isEmpty && !source.keys.isEmpty)
    }

    @Test(arguments: [(6, 6), (6, 7), (7, 6)] as [(UInt64, UInt64)])
    mutating func shardsOfVersion6TakePart(from: UInt64, to: UInt64) throws {
        (source, target) = (Replicas(1, version: from), Replicas(0, version: to))
        var random = RandomGenerator(seed: 1)
        for _ in 0..<20 { source.apply(Self.filling.map { command($0, &random) }) }
        begin()
        for _ in 0..<20 { source.apply([step(bytes: 200, whole: 60)] + Self.filling.map { command($0, &random) }) }
        try finish()
    }

    /// In version 6 the replicas diverge, unless a leader rewrites the message (`HeldMoveTests`).
    @Test(arguments: [6, 7] as [UInt64], [(false, false), (false, true), (true, false), (true, true)])
    mutating func editAndChangeOfTTLCountAlikeWhereverTheStringIsReallocated(version: UInt64, how: (view: Bool, persist: Bool))
        throws
    {
        target = Replicas(0, version: version)
        source.run("setrange k 300000 x", how.persist ? "expire k 100" : "persist k")
        source.apply([Self.item(.command, LogDriver.words("setrange ballast 900000 x"), database: 1)])
        begin()
        source.apply([step(bytes: 400_000)])
        target.receive(from: source)
        let view: StateView? = how.view ? target.first.machine.openView() : nil
        if !how.view { try target.reload() }
        source.run("setrange k 301000 y", how.persist ? "persist k" : "expire k 100")
        target.receive(from: source)
        view?.cancel()
        expectEqual(target.all[0].machine.digest() == target.all[1].machine.digest(), version == 7)
        if version == 7 { try finish() }
    }

    // MARK: verifying

    /// Fills the key `k` and copies it. The key `z` is larger, and is copied and verified after it.
    private func copyKey(_ template: String) {
        for number in 1...600 { source.run(template.replacing("#", with: "\(number)")) }
        source.run("xgroup create k g 0", "xreadgroup group g c streams k >")
        source.apply([Self.item(.command, LogDriver.words("setrange z 60000 x"), database: 1)])
        begin()
        while journal("k")?.cursor.stage != .done { source.apply([step()]) }
        target.receive(from: source)
    }

    private func journal(_ key: StaticString) -> EditJournal? {
        source.first.state.moves.sender.journal(of: ByteView(key), in: 0)
    }

    /// Changes the hidden copy, as a wrong edit would.
    private func damage(_ command: String) {
        target.receive(from: source)
        for replica in target.all { #expect(!replica.run(command, connection: 0).hasPrefix("-")) }
    }

    private func expectAbort(at place: SourceLocation = #_sourceLocation) throws {
        let keys: [String: Digest] = source.keys
        while source.first.machine.wantsMoveStep { source.apply([step()]) }
        try cleanUp()
        expectEqual(move.failure, "shard 0's copy of the key 'k' " + SlotMove.wrongCopyEnding, sourceLocation: place)
        #expect(source.keys == keys && target.keys.isEmpty, sourceLocation: place)
    }

    @Test(arguments: [
        ("append k value#", "setrange k 4000 !"), ("append k value#", "append k !"), ("append k value#", "del k"),
        ("hset k f# v", "hset k f300 w"), ("hsetex k ex 900 fields 1 f# v", "hexpire k 901 fields 1 f300"),
        ("hsetex k ex 900 fields 1 f# v", "hdel k f9"), ("sadd k m#", "srem k m300"), ("zadd k # m#", "zincrby k 1 m300"),
        ("rpush k a-long-element-#", "lset k -1 x"), ("xadd k # f v", "xdel k 300"), ("xadd k # f v", "xack k g 600"),
    ])
    func wrongCopyAbortsTheMove(filling: String, change: String) throws {
        copyKey(filling)
        damage(change)
        try expectAbort()
    }

    @Test func keyThatChangesAfterItsCheckIsVerifiedAgainAtTheSeal() throws {
        copyKey("hset k f# v")
        while journal("k")?.check?.isDone != true { source.apply([step()]) }
        source.run("hset k f1 new")
        try source.reload()
        damage("hset k f1 v")
        try expectAbort()
    }

    @Test func checkIsBoundedAndFollowsAListThatShifts() throws {
        copyKey("rpush k a-long-element-#")
        while journal("k")?.check?.cursor.stage == .start { source.apply([step(visits: 5)]) }
        expectEqual(journal("k")?.check?.cursor.position, 20)
        source.run("lpop k 7", "lpush k a b", "rpush k c")
        expectEqual(journal("k")?.check?.cursor.position, 15)
        #expect(!move.isFrozen)
        try source.reload()
        try finish()
    }

    @Test(arguments: [5_000, 20_000, 70_000]) func fieldsThatExpireInTheTargetFirstRaiseNoAlarm(lead: Int) throws {
        copyKey("hsetex k px #00 fields 1 f# v")
        target.pass(milliseconds: lead)
        for _ in 0..<80 { source.apply([step(visits: 20)]) }
        try finish()
    }

    // MARK: bounds

    @Test(arguments: [
        "set k V", "hset k V V", "sadd k V", "zadd k 1 V", "rpush k V", "xadd k 1-1 f V",
        "eval for(i)=1,9000(do)redis.call('zadd',KEYS[1],i,i)end 1 k",
    ])
    func noMessageIsMuchLargerThanAStep(command: String) throws {
        let words: [String] = command.split(separator: " ").map {
            $0 == "V"
                ? String(repeating: "v", count: 50_000) : String($0).replacing("(i)", with: " i").replacing("(do)", with: " do ")
        }
        source.apply([Self.item(.command, words.map { Array($0.utf8) })])
        begin()
        while source.first.machine.wantsMoveStep {
            target.receive(from: source)
            source.apply([step()])
            try #require(source.first.state.outboxes[.first].byteCount < 1_400)
        }
        #expect(move.byteCount > 50_000)
        try finish()
    }

    @Test(arguments: ["hset k f V", "rpush k V", "xadd k 1-1 f V"])
    func longElementThatChangesHalfwayArrivesChanged(command: String) throws {
        source.run(command.replacing("V", with: String(repeating: "a", count: 2_000)))
        begin()
        for _ in 0..<3 { source.apply([step(bytes: 300, whole: 300)]) }
        let value: String = String(repeating: "b", count: 2_000)
        source.run("hset k f \(value)", "lset k 0 \(value)", "xtrim k maxlen 0", "xsetid k 0-1", "xadd k 1-1 f \(value)")
        try finish()
    }

    @Test func keyStartsAgainIfTheTargetFallsBehind() throws {
        source.run("setrange k 2000 x")
        source.apply([Self.item(.command, LogDriver.words("setrange k 9000 x"), database: 1)])
        begin()
        while move.byteCount < 4_000 { source.apply([step()]) }
        let write: [UInt8] = Self.item(.command, LogDriver.words("setrange k 0") + [[UInt8](repeating: 97, count: 3 << 20)])
        for _ in 0..<7 { source.apply([write]) }
        #expect(source.first.state.outboxes[.first].byteCount <= LargeKeySender.backlogBytesMax)
        expectEqual(source.first.state.moves.changedKeyCount, 1)
        try finish()
    }

    @Test func keyThatKeepsBeingReplacedDoesNotPreventTheFreeze() throws {
        let replace: String = "set k \(String(repeating: "v", count: 5_000))"
        source.run(replace)
        begin()
        for _ in 0..<20 where !move.isFrozen {
            source.run(replace)
            source.apply([step()])
        }
        #expect(move.isFrozen)
        try finish()
    }

    @Test func copyOutlivesItsOldExpiryTime() throws {
        source.run("setrange k 5000 x", "pexpire k 100")
        begin()
        for _ in 0..<2 { source.apply([step()]) }
        target.receive(from: source)
        target.pass(milliseconds: 200)
        source.run("pexpire k 1000")
        try finish()
        expectEqual(target.first.run("pttl k"), ":800")
    }

    // MARK: failures

    @Test(arguments: ["version 6", "out of memory", "flushed"]) mutating func failedMoveLeavesNothing(reason: String) throws {
        if reason == "version 6" { target = Replicas(0, version: 5) }
        if reason == "out of memory" { for replica in target.all { replica.execution.budget.nodeCeiling = 9_000 } }
        source.run("hset k f \(String(repeating: "v", count: 5_000))", "pexpire k 9000")
        begin()
        for _ in 0..<3 { source.apply([step()]) }
        target.receive(from: source)
        if reason == "flushed" { source.run("swapdb 0 1", "swapdb 0 1") }
        try cleanUp()
        #expect(move.failure.contains(reason) && target.keys.isEmpty)
        #expect(source.first.run("hset k f 1") == ":0" && source.first.state.outboxes.messageCount == 0)
    }

    @Test func stepWithFragmentsIsIgnoredBeforeVersion6() {
        var test: LargeKeyMoveTests = LargeKeyMoveTests()
        test.source = Replicas(1, version: 5)
        test.source.run("setrange k 5000 x")
        test.begin()
        test.source.apply([test.step()])
        #expect(test.move.phase == .copying && test.move.keyCount == 0)
    }

    @Test func corruptEditsAndSystemKeysAreHarmless() throws {
        var random: RandomGenerator = RandomGenerator(seed: 1)
        for round in 0..<120 {
            let test: LargeKeyMoveTests = LargeKeyMoveTests()
            let (sender, receiver): (ShardDriver, ShardDriver) = (test.source.first, test.target.first)
            for _ in 0..<8 { test.source.apply(Self.filling.map { test.command($0, &random) }) }
            test.source.run("pexpire h 9000")
            test.begin()
            test.target.receive(from: test.source)
            for _ in 0..<1 + random.index(below: 12) { test.source.apply([test.step(visits: 6, bytes: 200, whole: 1)]) }
            if round % 3 == 0 {
                test.target.receive(from: test.source)
                for (shard, kind): (ShardDriver, SystemKeyKind) in [(sender, .largeKey), (receiver, .arrivingKey)]
                where shard.corruptSystemKey(kind, &random) {
                    _ = try shard.reloadIfAccepted()
                }
            }
            test.source.apply((0..<20).map { _ in test.command(random.pick(Self.edits), &random) })
            for _ in 0..<1_000 where sender.machine.wantsMoveStep { test.source.apply([test.step()]) }
            let (box, arguments): (Outboxes.Box, Arguments) = (sender.state.outboxes[.first], Arguments())
            for number in box.acknowledged + 1..<box.last + 1 {
                var reader: ByteReader = ByteReader(sender.execution.message(number, to: .first))
                _ = CommandBatch.item(&reader, end: reader.view.count, arguments: arguments)
                var words: [[UInt8]] = (0..<arguments.count).map { arguments[$0].array }
                if round % 3 != 0 && random.chance(1, in: 4) { words[3].corrupt(&random) }
                receiver.apply([Self.item(.internalCommand, words)], of: sender.id.sender, first: number)
            }
            if round % 3 != 0 { try receiver.reload() }
        }
    }
}

extension RandomGenerator {
    fileprivate mutating func pick<Element>(_ elements: [Element]) -> Element { elements[index(below: elements.count)] }
}
