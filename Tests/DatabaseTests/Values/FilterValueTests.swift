import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

@Suite struct FilterValueTests {
    /// RedisBloom's DUMP after `BF.ADD k hello`, without its footer.
    private static let hello: [UInt8] = bytes(
        "07813016e5a289bef8040201020102050202024064047b14ae47e17a743f020804e9862fb2350e26400244800200"
            + "05c31f4090010000a0000320000002a00ae021000002e01a36e00c582014e00b00010000020100")

    private let driver = LogDriver()

    private static func bytes(_ hex: String) -> [UInt8] {
        let digits = Array(hex)
        return stride(from: 0, to: digits.count, by: 2).compactMap { UInt8(String(digits[$0...$0 + 1]), radix: 16) }
    }

    private func filter(_ key: String, in machine: StateMachine? = nil) throws -> FilterValue {
        try #require(Array(key.utf8).withView { (machine ?? driver.machine).entry(of: $0, 0) }?.collection as? FilterValue)
    }

    private func restore(_ body: [UInt8], in other: LogDriver? = nil) -> String {
        let payload = ByteBuffer.bytes {
            $0.append(body)
            DumpPayload.appendFooter(to: $0)
        }
        return LogDriver.lines(
            (other ?? driver).call(bytes: LogDriver.words("restore k 0") + [payload] + LogDriver.words("replace")))
    }

    private func loadHeader(_ header: [UInt8]) -> String {
        driver.call("del k")
        return LogDriver.lines(driver.call(bytes: LogDriver.words("bf.loadchunk k 1") + [header]))
    }

    private func add(_ items: Range<Int>, to key: String) { driver.run(["bf.madd", key] + items.map(String.init)) }

    /// `StoredKey.holds` compares only the three bits. It must ask the object once a second type shares them.
    @Test func onlyOneTypeIsEscaped() {
        expectEqual((0...UInt8.max).compactMap(ValueType.init), ValueType.allCases)
        expectEqual(ValueType.allCases.filter { $0.rawValue >= ValueType.escapeCode }, [.filter])
    }

    @Test func anEscapedTypeFollowsItsEntrysFirstByte() throws {
        expectEqual(ByteBuffer.bytes { StateFormat.appendCode(.json, form: 1, hasExpiry: true, to: $0) }, [0x9E])
        expectEqual(ByteBuffer.bytes { StateFormat.appendCode(.filter, form: 0, hasExpiry: true, to: $0) }, [0x8F, 7])
        for byte: UInt8 in [0, 6, 7, 8] {
            let type: ValueType? = [byte].withView {
                var reader = StateReader($0)
                return try? reader.type(ofEntry: 0x87)
            }
            expectEqual(type, byte == 7 ? .filter : nil)
        }
    }

    @Test func theBitsAndTheDumpAreThoseOfRedisBloom() throws {
        driver.run("bf.add k hello")
        let value = try filter("k")
        let bits = ByteBuffer.bytes { value.appendBytes(at: 0, to: $0) }
        expectEqual((0..<1152).filter { bits[$0 / 8] >> ($0 % 8) & 1 == 1 }, [77, 97, 497, 517, 537, 789, 809, 957])
        expectEqual(restore(Self.hello), "+OK")
        expectEqual(try filter("k").digest(seed: 1), value.digest(seed: 1))
    }

    /// One page, two levels, three levels, and layers that end within pages.
    @Test(arguments: [3, 5_000, 200_000]) func aFilterSurvivesEveryForm(capacity: Int) throws {
        driver.run("bf.reserve a \(capacity == 5_000 ? "1e-9" : "0.01") \(capacity)")
        add(0..<min(capacity + 900, 5_900), to: "a")
        let (value, digest) = (try filter("a"), try filter("a").digest(seed: 1))
        expectEqual(restore(ByteBuffer.bytes { RDBEncoder($0).append(value as CollectionValue) }), "+OK")
        for command in ["expire a 100", "copy a copy", "rename a moved", "bf.add moved new"] { driver.run(command) }
        var iterator: Int64 = 0
        while true {
            var parser = ReplyParser()
            let reply = driver.call(bytes: LogDriver.words("bf.scandump k \(iterator)"))
            guard case .reply(.array(let parts), _) = reply.withView({ parser.next(in: $0) }), case .integer(let next) = parts[0],
                case .bulk(let chunk) = parts[1], next != 0
            else { break }
            iterator = next
            expectEqual(LogDriver.lines(driver.call(bytes: LogDriver.words("bf.loadchunk chunks \(next)") + [chunk])), "+OK")
        }
        try driver.reload()
        driver.checkValues()
        for key in ["k", "copy", "chunks"] { expectEqual(try filter(key).digest(seed: 1), digest, "\(key)") }
        expectEqual([driver.run("bf.mexists moved 0 new"), driver.run("ttl moved")], ["*2|:1|:1", ":100"])
    }

    @Test(arguments: [false, true]) func aViewKeepsTheOldFilterInSlices(isRDB: Bool) throws {
        driver.run("bf.insert k capacity 20 error 1e-300 expansion 300 items a")
        add(0..<30, to: "k")
        let (digest, file) = (try filter("k").digest(seed: 1), ByteBuffer())
        let format = RDBViewFormat(of: driver.machine, auxiliaryFields: [], keepsFieldExpiries: true)
        let view = try #require(isRDB ? driver.machine.openView(as: format) : driver.machine.openView())
        var sizes = [0]
        repeat {
            sizes.append(file.count)
            add(100 + sizes.count..<101 + sizes.count, to: "k")
        } while !view.encode(into: file, budgetBytes: 1000)
        #expect(sizes.count > 10 && zip(sizes.dropFirst(), sizes).allSatisfy { $0 - $1 < 140_000 })
        if !isRDB {
            return expectEqual(try filter("k", in: EncodedState.load(file.view.array, piece: 777).get()).digest(seed: 1), digest)
        }
        var (reader, found) = (try RDBFileReader(file.view), [Digest]())
        while true {
            let record = try reader.next()
            if case .end = record { break }
            if case .key(let key) = record,
                case .collection(let value) = try RDBDecoder(RDBReader(key.value), seed: 1).value(key.type)
            {
                found.append(value.digest(seed: 1))
            }
        }
        expectEqual(found, [digest])
    }

    @Test func aWriteCopiesOnlyThePagesOfItsBits() throws {
        driver.run("bf.reserve k 0.01 2000000")
        driver.run("copy k old")
        driver.run("bf.add k a")
        let (old, new) = (FilterBits(root: try filter("old").page), FilterBits(root: try filter("k").page))
        let leaves = stride(from: 0, to: old.byteCount, by: FilterBits.leafBytes)
        expectEqual(leaves.count { old.run(at: $0).start != new.run(at: $0).start }, 8)
        expectEqual(driver.run("bf.exists old a"), ":0")
    }

    @Test func aLargeFilterIsFreedLazily() {
        driver.run("bf.reserve k 0.01 20000000")
        driver.run("del k")
        #expect(driver.machine.hasPendingFrees)
        while driver.machine.hasPendingFrees { driver.tick() }
        driver.checkInvariants()
    }

    @Test func aWriteThatAddsNothingIsNoChange() {
        driver.run("bf.madd k a b")
        let changes = driver.execution.changes
        driver.run("bf.madd k b a")
        expectEqual(driver.execution.changes, changes)
    }

    @Test func aScriptThatFindsItsItemsCopiesNothing() {
        driver.run("bf.insert k capacity 2000000 items a")
        driver.execution.budget.workBytes = 1 << 20
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
        expectEqual(driver.run(["eval", "for i = 1, 500 do redis.call('bf.add', 'k', 'a') end return 1", "0"]), ":1")
    }

    // MARK: limits and bad input

    @Test func theBudgetIsCheckedBeforeAnyChange() throws {
        for command in ["bf.reserve large 0.01 1000000", "bf.insert full capacity 3 expansion 32768 items a b"] {
            driver.run(command)
        }
        let large = try filter("large")
        let dump = ByteBuffer.bytes { RDBEncoder($0).append(large as CollectionValue) }
        driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
        let digest = driver.machine.contentDigest()
        let replies = [
            driver.run("bf.reserve k 0.01 1000000"), driver.run("bf.insert k capacity 1000000 items a"),
            driver.run("bf.madd full c d"), driver.run("copy large k"), loadHeader(large.header.encoded), restore(dump),
        ]
        for reply in replies { #expect(reply.hasPrefix("-OOM"), "\(reply)") }
        expectEqual(driver.machine.contentDigest(), digest)
        expectEqual(driver.run("bf.madd full a b c"), "*3|:0|:0|:1")
    }

    @Test func restoreExplainsWhatItRefuses() {
        func refusal(setting index: Int, to byte: UInt8) -> String {
            var body = Self.hello
            body[index] = byte
            return restore(body)
        }
        let start = "-ERR Bad data format: a Bloom filter can't be read: "
        expectLines(
            [refusal(setting: 9, to: 3), refusal(setting: 15, to: 1)], start + "…old RedisBloom…", start + "…old RedisBloom…")
        expectEqual(refusal(setting: 11, to: 2), start + "its number of items differs from the sum of its layers")
        expectEqual(refusal(setting: 13, to: 0), start + "it must have 1 to 1100 layers")
        expectEqual(refusal(setting: 42, to: 0x45), start + "a layer's sizes in bits and bytes differ")
    }

    @Test func version7HasNoFilters() {
        let old = LogDriver(version: .seventh)
        expectEqual(restore(Self.hello, in: old), "-ERR Bad data format")
        #expect(old.run("bf.add k a").hasPrefix("-ERR") && old.run("exists k") == ":0")
    }

    @Test func damagedHeadersAndPayloadsGiveAnErrorOrAUsableFilter() throws {
        driver.run("bf.insert source capacity 2 items a b c d e f g")
        let source = try filter("source")
        let (header, dump) = (source.header.encoded, ByteBuffer.bytes { RDBEncoder($0).append(source as CollectionValue) })
        var (random, accepted) = (RandomGenerator(seed: 1), 0)
        for round in 0..<2000 {
            var input = round % 2 == 0 ? header : dump
            for _ in 0...random.index(below: 2) {
                let bytes: [UInt8] = [0, 1, 0x7F, 0x81, 0xFF, UInt8(random.index(below: 256))]
                input[random.index(below: input.count)] = bytes[random.index(below: bytes.count)]
            }
            if random.chance(1, in: 10) { input.removeLast(random.index(below: input.count)) }
            driver.execution.budget.nodeCeiling = driver.execution.budget.charged + 100_000
            let reply = round % 2 == 0 ? loadHeader(input) : restore(input)
            guard reply == "+OK" else {
                #expect(
                    ["-ERR received bad data: ", "-ERR Bad data format", "-OOM"].contains { reply.hasPrefix($0) }, "\(reply)")
                continue
            }
            accepted += 1
            let added = driver.call("bf.madd k 1 2 3 4 5 6 7 8 9")
            if !added.contains("-") { expectEqual(LogDriver.lines(Array(driver.call("bf.mexists k 1 9").utf8)), "*2|:1|:1") }
            driver.call("bf.info k")
            if round % 16 < 2 { try driver.reload() }
        }
        #expect((200..<1800).contains(accepted))
    }

    // MARK: shards

    @Test(arguments: [10, 3000], 0..<3) func aFilterTravelsToAnotherShard(capacity: Int, home: Int) throws {
        let cluster = ThreeShards.upgraded(reloads: true)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(home), allowsFragments: true)
        cluster.options?.allowsFilters = true
        cluster.set("cross-shard-max-bytes", 1000)
        _ = cluster[0].send(.command, LogDriver.words("bf.insert {b}k capacity \(capacity) items a b"), from: nil, connection: 1)
        let digest = try filter("{b}k", in: cluster[0].machine).digest(seed: 1)
        cluster.startMulti("copy {b}k {c}copy", "rename {b}k {a}k")
        cluster.settle()
        expectEqual(try filter("{c}copy", in: cluster[1].machine).digest(seed: 1), digest)
        expectEqual(try filter("{a}k", in: cluster[2].machine).digest(seed: 1), digest)
        #expect(cluster.isIdle)
    }

    @Test(arguments: [10, 3000]) func aHomeOfVersion7FetchesNoFilter(capacity: Int) throws {
        let cluster = ThreeShards(reloads: false)
        for (shard, version) in zip(cluster.shards, [8, 8, 7] as [UInt64]) { shard.tell(.clusterVersion, version) }
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(2), allowsFragments: true)
        cluster.set("cross-shard-max-bytes", 1000)
        _ = cluster[0].send(.command, LogDriver.words("bf.insert {b}k capacity \(capacity) items a"), from: nil, connection: 1)
        #expect(cluster.call("rename {b}k {a}k").contains("-"))
        expectEqual(try filter("{b}k", in: cluster[0].machine).header.itemCount, 1)
        #expect(cluster[2].machine.entry(of: ByteView("{a}k"), 0) == nil && cluster.isIdle)
    }

    @Test func noFilterIsSentToAShardThatMayHaveVersion7() throws {
        let cluster = ThreeShards.upgraded(reloads: false)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(0), allowsFragments: true)
        _ = cluster[0].send(.command, LogDriver.words("bf.add {b}k a"), from: nil, connection: 1)
        #expect(cluster.call("rename {b}k {a}k").contains("only once its shards have cluster version 8"))
        expectEqual(try filter("{b}k", in: cluster[0].machine).header.itemCount, 1)
        #expect(cluster[2].machine.entry(of: ByteView("{a}k"), 0) == nil)
    }
}
