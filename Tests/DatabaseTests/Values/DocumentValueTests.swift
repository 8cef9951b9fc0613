import Base
import Commands
import JSON
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct DocumentValueTests {
    /// Inline, a bare page, a tree, and several chunks of a state file.
    private static let texts: [String] = ["12", #"{"n":0}"#] + [3, 40, 1000].map(Documents.records)

    private let driver: LogDriver = LogDriver()
    private var execution: Execution { driver.execution }

    @discardableResult private func restore(_ key: String, _ text: String) -> String {
        LogDriver.lines(driver.call(bytes: Documents.restoring(key, text)))
    }

    private func restore(payload: [UInt8], in driver: LogDriver) -> String {
        LogDriver.lines(driver.call(bytes: LogDriver.words("restore k 0") + [payload]))
    }

    @Test(arguments: texts.indices) func aDocumentIsAKeyLikeAnyOther(number: Int) throws {
        let text: String = Self.texts[number]
        expectEqual(restore("k", text), "+OK")
        expectEqual(driver.run("type k"), "+ReJSON-RL")
        #expect(driver.run("object encoding k").hasSuffix("raw") && driver.run("get k").hasPrefix("-WRONGTYPE"))
        #expect(driver.run("sort k").hasPrefix("-WRONGTYPE") && driver.run("scan 0 type rejson-rl").hasSuffix("k"))
        for command in ["expire k 100", "copy k copy", "rename k moved"] { driver.run(command) }
        try execution.setJSON("moved", at: "$", to: "[1]")
        try driver.reload()
        expectEqual([execution.jsonText("copy"), execution.jsonText("moved")], [text, "[1]"])
        expectEqual(driver.run("ttl moved"), ":100")
        driver.run("del copy moved")
        while driver.machine.hasPendingFrees { driver.tick() }
        driver.checkInvariants()
    }

    @Test(arguments: [1, 2, 3, 9, 12, 14, 40, 1000]) func aDocumentTakesAtMostTwiceItsText(records: Int) throws {
        let text: String = Documents.records(records)
        restore("k", text)
        try execution.setJSON("k", at: "$.n", to: "1")
        let entry: StoredKey = try #require(driver.machine.entry(of: ByteView("k"), 0))
        #expect(entry.memoryBytes <= 2 * text.utf8.count, "\(entry.memoryBytes) for \(text.utf8.count)")
        driver.checkInvariants()
    }

    @Test func theStateFormatHasTheEncoding() throws {
        restore("k", #"{"a":[1,true]}"#)
        let value: CollectionValue = try #require(driver.machine.entry(of: ByteView("k"), 0)).collection
        var encoder: ValueEncoder = ValueEncoder(seed: 1, form: value.coding.stateForm)
        expectEqual(
            ByteBuffer.bytes { _ = encoder.run(value, into: $0, limit: .max) }, [8, 0x22, 6, 0x81, 0x61, 0x21, 2, 0x41, 2])
        expectEqual([value.valueType.rawValue, value.coding.stateForm], [6, 0])
    }

    @Test func aViewKeepsTheOldDocuments() throws {
        for (number, text) in Self.texts.enumerated() { restore("k\(number)", text) }
        let (view, digest): (StateView, Digest) = (try #require(driver.machine.openView()), driver.machine.digest())
        let bytes: ByteBuffer = ByteBuffer()
        repeat {
            for number in Self.texts.indices {
                try execution.setJSON("k\(number)", at: number % 2 == 0 ? "$.n" : "$", to: Documents.records(bytes.count % 30))
            }
        } while !view.encode(into: bytes, budgetBytes: 1000)
        let loaded: StateMachine = try EncodedState.load(bytes.view.array, piece: 777).get()
        expectEqual(loaded.digest(), digest)
        expectEqual(Self.texts.indices.map { loaded.execution.jsonText("k\($0)") }, Self.texts)
        _ = try EncodedState.verify(bytes.view.array)
    }

    // MARK: memory

    @Test func growthBeyondTheBudgetChangesNothing() throws {
        let (text, long): (String, String) = (Documents.records(100), "\"\(String(repeating: "x", count: 2000))\"")
        restore("k", text)
        execution.budget.nodeCeiling = execution.budget.charged + 100_000
        #expect(throws: JSONError.exceeded(.growthBytes, 100_000)) { try execution.setJSON("k", at: "$..name", to: long) }
        #expect(
            try !execution.changeJSON("k", at: "$") { document, _, _ in document = try Documents.parse(Documents.records(2000)) })
        expectEqual(execution.jsonText("k"), text)
        #expect(try execution.setJSON("k", at: "$.items[0:10].name", to: long))
        #expect((79_000...81_000).contains(execution.budget.nodeRemaining))
    }

    @Test func onlyALargeRemovedPartIsFreedLazily() throws {
        restore("k", Documents.records(4000))
        try execution.setJSON("k", at: "$.items[77].id", to: "1")
        #expect(!driver.machine.hasPendingFrees)
        try execution.setJSON("k", at: "$.items", to: "[]")
        #expect(driver.machine.hasPendingFrees)
        while driver.machine.hasPendingFrees { driver.tick() }
        expectEqual(execution.jsonText("k"), #"{"n":0,"items":[]}"#)
        driver.checkInvariants()
    }

    // MARK: RDB

    @Test func dumpWritesVersion3AndRestoreReadsVersion4Too() {
        expectEqual(
            restore(payload: Documents.payload([0xA1, 0x61, 0x61, 0x82, 0x01, 0xF5], id: 0x45E2_5238_DF91_2C04), in: driver),
            "+OK")
        let payload: [UInt8] = Documents.payload(Array(#"{"a":[1,true]}"#.utf8))
        expectEqual(driver.call(bytes: LogDriver.words("dump k")), Array("$\(payload.count)\r\n".utf8) + payload + [13, 10])
    }

    @Test func restoreExplainsWhatItRefuses() {
        func refusal(_ text: String, id: UInt64 = 0x45E2_5238_DF91_2C03) -> String {
            restore(payload: Documents.payload(Array(text.utf8), id: id), in: driver)
        }
        #expect(refusal("[1,").hasPrefix("-ERR Bad data format: a JSON document can't be read: invalid JSON at offset 3"))
        #expect(refusal(String(repeating: "[", count: 200)).contains("limit of 128 nesting levels"))
        #expect(refusal("1", id: 0x45E2_5238_DF91_2C02).contains("has encoding version 2, but only 3 and 4"))
        expectEqual([refusal("1", id: 0x45E2_5238_DF91_3C03), driver.run("exists k")], ["-ERR Bad data format", ":0"])
    }

    @Test(arguments: ["1", "[1,"]) func version6RestoresNoDocument(text: String) {
        expectEqual(restore(payload: Documents.payload(Array(text.utf8)), in: LogDriver(version: .sixth)), "-ERR Bad data format")
    }

    @Test func anRDBFileHasTheDocumentsInBoundedSteps() throws {
        let texts: [String] = Self.texts + [Documents.records(3000)]
        for (number, text) in texts.enumerated() { restore("\(number)", text) }
        let format: RDBViewFormat = RDBViewFormat(of: driver.machine, auxiliaryFields: [], keepsFieldExpiries: true)
        let (view, file): (StateView, ByteBuffer) = (try #require(driver.machine.openView(as: format)), ByteBuffer())
        var sizes: [Int] = [0]
        while !view.encode(into: file, budgetBytes: 4000) {
            sizes.append(file.count)
            try execution.setJSON("5", at: "$.n", to: "\(sizes.count)")
        }
        let steps: [Int] = zip(sizes.dropFirst(), sizes).map { $0 - $1 }
        #expect(steps.contains(0) && steps.allSatisfy { $0 < 20_000 }, "measuring the text takes steps of its own")
        var (reader, found): (RDBFileReader, [String]) = (try RDBFileReader(file.view), texts.map { _ in "" })
        while true {
            let record: RDBFileReader.Record = try reader.next()
            if case .end = record { break }
            guard case .key(let key) = record,
                case .collection(let value) = try RDBDecoder(RDBReader(key.value), seed: 1).value(key.type),
                case .json(let json) = value.typed
            else { continue }
            found[try #require(Int(key.name.text))] = Documents.text(of: json.document)
        }
        #expect(found == texts)
    }

    // MARK: shards

    @Test(arguments: [1, 2, 4], 0..<3) func aDocumentTravelsToAnotherShard(number: Int, home: Int) {
        let cluster: ThreeShards = ThreeShards.upgraded(reloads: number < 4)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(home), allowsFragments: true)
        cluster.set("cross-shard-max-bytes", number < 4 ? 200 : 20_000)
        _ = cluster[0].send(.command, Documents.restoring("{b}k", Self.texts[number]), from: nil, connection: 1)
        cluster.startMulti("copy {b}k {c}copy", "rename {b}k {a}k")
        cluster.settle()
        let found: [String?] = zip(cluster.shards, ["{b}k", "{c}copy", "{a}k"]).map { $0.execution.jsonText($1) }
        #expect(found == [nil, Self.texts[number], Self.texts[number]] && cluster.isIdle)
    }

    @Test func noDocumentIsSentToAShardThatMayHaveVersion6() {
        let cluster: ThreeShards = ThreeShards.withOptions()
        _ = cluster[0].send(.command, Documents.restoring("{b}k", "1"), from: nil, connection: 1)
        #expect(cluster.call("rename {b}k {a}k").contains("only once its shards have cluster version 7"))
        expectEqual([cluster[0].execution.jsonText("{b}k"), cluster[2].execution.jsonText("{a}k")], ["1", nil])
    }
}
