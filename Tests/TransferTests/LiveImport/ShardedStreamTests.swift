import Base
import Client
import Commands
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport
@testable import Transfer

/// Divides a master's stream among three shards. The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` to shard 2.
/// Every command counts as 10 bytes.
private struct Importer {
    static let id: String = String(repeating: "a", count: 40)

    let layout: TargetLayout = TargetLayout(slots: SlotMap(shardCount: 3), table: CommandTable.standard)
    let batch: ImportBatch = ImportBatch(shardCount: 3)
    var translator: StreamTranslator
    var needsFullSync: Bool = false
    let stale: StaleKeys = StaleKeys()

    static func position(_ offset: Int64, extra: Int64 = 0, id: String = Importer.id) -> SourcePosition {
        SourcePosition(id: id, offset: offset, database: 0, extraBytes: extra)
    }

    init(stored: [SourcePosition] = [Importer.position(0)], skipped: SkippedKeys? = nil) throws {
        let start: (position: SourcePosition, leads: ShardLeads) = try #require(ShardLeads.resuming(stored))
        translator = StreamTranslator(at: start.position, leads: start.leads, of: SourceShard(), skipped: skipped, stale: stale)
    }

    /// Returns the last command's pending write.
    @discardableResult mutating func take(_ commands: String...) throws -> StreamTranslator.PendingWrite? {
        var pending: StreamTranslator.PendingWrite?
        for command in commands {
            let arguments: Arguments = Arguments()
            arguments.replace(with: LogDriver.words(command))
            switch try translator.take(arguments, byteCount: 10, into: batch, layout) {
            case .taken: pending = nil
            case .needsFullSync: needsFullSync = true
            case .pending(let write): pending = write
            }
        }
        return pending
    }

    /// Empties the batch, and returns each shard's arguments after its `SELECT 0`.
    func sent() -> [String] {
        defer { batch.removeAll() }
        return batch.commands.map { (buffer: ByteBuffer) -> String in
            let lines: [Substring] = buffer.view.text.split(whereSeparator: \.isNewline)
            return lines.filter { !$0.hasPrefix("*") && !$0.hasPrefix("$") }.dropFirst(2).joined(separator: " ")
        }
    }

    var stored: [SourcePosition] { batch.shards.map { translator.leads[$0] ?? translator.position } }
}

private func text(_ commands: [[[UInt8]]]) -> [String] {
    commands.map { $0.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ") }
}

@Suite struct ShardedStreamTests {
    private static let routes: [(String, [String])] = [
        ("INCR c", ["", "INCR c", ""]), ("RENAME b f", ["RENAME b f", "", ""]), ("DEL a b f", ["DEL b f", "", "DEL a"]),
        ("MSETNX a 1 c 2", ["", "MSET c 2", "MSET a 1"]), ("SMOVE a b x", ["SADD b x", "", "SREM a x"]),
        ("MSETEX 2 a 1 b 2 PXAT 9", ["MSETEX 1 b 2 PXAT 9", "", "MSETEX 1 a 1 PXAT 9"]),
        ("FLUSHDB", ["FLUSHDB", "FLUSHDB", "FLUSHDB"]), ("PUBLISH a x", ["PUBLISH a x", "", ""]),
        ("FUNCTION FLUSH", ["FUNCTION FLUSH", "", ""]), ("OTHER.ADD a 1 1", ["OTHER.ADD a 1 1", "", ""]),
        ("SORT a BY {a}:* STORE {a}s", ["", "", "SORT a BY {a}:* STORE {a}s"]),
    ]

    @Test func eachShardGetsItsPartOfACommand() throws {
        for (command, expected) in ShardedStreamTests.routes {
            var importer: Importer = try Importer()
            try importer.take(command)
            expectEqual(importer.sent(), expected, "\(command)")
        }
    }

    @Test(arguments: [
        (["JSON.SET a . 1", "SET json.a 1", "INCR c"], "a", "SET json.a 1 INCR c"), (["json.mset a . 1 b . c"], "a b", ""),
        (["JSON.DEL a", "RPUSH a x", "LMOVE a b LEFT LEFT", "DEL b c", "DEL f"], "a b c", "DEL f"),
        (["JSON.SET a . 1", "RENAME a b", "MOVE b 3", "COPY a c DB 4"], "3:b 4:c a b c", ""),
        (["JSON.SET a . 1", "SWAPDB 0 2", "SELECT 2", "PERSIST a"], "2:a a", "SWAPDB 0 2 SWAPDB 0 2 SWAPDB 0 2"),
        (["JSON.SET a . 1", "SORT b BY w* STORE f", "SPUBLISH a x"], "a b f", "SPUBLISH a x"),
    ])
    func writesThatDependOnAJSONWriteMakeTheirKeysStale(commands: [String], stale: String, sent: String) throws {
        var importer: Importer = try Importer()
        for command in commands { try importer.take(command) }
        let names = importer.stale.page(count: 10).map {
            ($0.database == 0 ? "" : "\($0.database):") + String(decoding: $0.key, as: UTF8.self)
        }
        expectEqual(names.sorted().joined(separator: " "), stale)
        expectEqual(importer.sent().joined(separator: " ").split(separator: " ").sorted(), sent.split(separator: " ").sorted())
    }

    /// The cluster has the filter `b`.
    @Test(arguments: [
        (["BF.ADD b x"], "", "BF.MADD b x"), (["bf.insert b cap 5 ERROR 0.9 it items y"], "", "BF.MADD b items y"),
        (["PEXPIREAT b 9", "BF.LOADCHUNK b 2 x"], "", "PEXPIREAT b 9 BF.LOADCHUNK b 2 x"),
        (["BF.ADD f x"], "f", ""), (["BF.RESERVE f 0.1 9"], "f", ""), (["DEL b", "BF.MADD b x"], "b", "DEL b"),
        (["RENAME b f", "BF.ADD b x"], "b", "RENAME b f"), (["MOVE b 1", "BF.ADD b x"], "b", "MOVE b 1"),
        (["FLUSHDB", "BF.ADD b x"], "b", "FLUSHDB"), (["BF.ADD f x", "COPY f b REPLACE", "BF.ADD b y"], "b f", ""),
    ])
    func aWriteThatMayCreateAFilterMakesItStale(commands: [String], stale: String, sent: String) throws {
        var importer: Importer = try Importer()
        importer.stale.filters.insert(StaleKeys.Name(database: 0, key: Array("b".utf8)))
        for command in commands { try importer.take(command) }
        expectEqual(importer.stale.names.map { String(decoding: $0.key, as: UTF8.self) }.sorted().joined(separator: " "), stale)
        expectEqual(importer.sent()[0], sent)
    }

    @Test func aResumedImportFindsTheStaleKeysAgainAndRepeatsNoWrite() throws {
        var importer: Importer = try Importer()
        try importer.take("INCR c", "JSON.SET a . 1", "INCR c", "RENAME a b")
        // The copy of `a` must not hide the cause of `b` being stale.
        importer.stale.remove(StaleKeys.Name(database: 0, key: Array("a".utf8)))
        _ = importer.stale.page(count: 1)
        let stored = importer.stored.map(importer.stale.resumable)
        expectEqual(stored, Array(repeating: Importer.position(10, extra: 30), count: 3))
        var next: Importer = try Importer(stored: stored)
        try next.take("JSON.SET a . 1", "INCR c", "RENAME a b", "DECR c")
        expectEqual(next.sent(), ["", "DECR c", ""])
        #expect(next.stale.contains(Array("b".utf8), in: 0))
        for name in next.stale.page(count: 2) { next.stale.remove(name) }
        expectEqual(next.stale.resumable(next.translator.position), Importer.position(50))
    }

    @Test func aShardThatIsAheadSkipsWhatItHasAndKeepsItsPosition() throws {
        var importer: Importer = try Importer(stored: [Importer.position(20), Importer.position(0), Importer.position(10)])
        try importer.take("MSET a 1 b 1 c 1")
        expectEqual(importer.stored.map(\.offset), [20, 10, 10])
        try importer.take("MSET a 2 b 2 c 2", "INCR b")
        expectEqual(importer.sent(), ["INCR b", "MSET c 1 MSET c 2", "MSET a 2"])
        #expect(importer.translator.leads.isEmpty && ShardLeads.resuming([Importer.position(0), nil]) == nil)
    }

    @Test func theStreamResumesOnlyIfTheMasterHasWhatEveryShardHas() throws {
        let new: String = String(repeating: "b", count: 40)
        let fields: String = "master_replid:\(new)\nmaster_repl_offset:90\nmaster_replid2:\(Importer.id)\nsecond_repl_offset:51"
        let master: SourceInfo = try SourceInfo(.bulk(Array(fields.utf8)), from: Address(host: "127.0.0.1", port: 1))
        let highest: [SourcePosition] = [
            Importer.position(50), Importer.position(90, id: new), Importer.position(51), Importer.position(40, extra: 11),
            Importer.position(91, id: new), Importer.position(10, id: String(repeating: "c", count: 40)),
        ]
        let results: [Bool?] = highest.map { ShardLeads.resuming([Importer.position(10), $0])?.leads.areInHistory(of: master) }
        expectEqual(results, [true, true, false, false, false, false])
    }

    @Test func aWriteAcrossShardsCommitsItsTransactionSoFar() throws {
        var importer: Importer = try Importer()
        let taken: StreamTranslator.PendingWrite? = try importer.take("MULTI", "RPUSH a x", "LMOVE a b LEFT RIGHT")
        let pending: StreamTranslator.PendingWrite = try #require(taken)
        expectEqual(importer.sent(), ["", "", "RPUSH a x"])
        expectEqual(importer.stored, Array(repeating: Importer.position(0, extra: 20), count: 3))
        expectEqual(text(pending.write.reads), ["LINDEX a 0"])
        expectEqual(text(try pending.write.commands(after: [.bulk(Array("x".utf8))], importer.layout)), ["RPUSH b x"])
        importer.translator.finish(pending, into: importer.batch)
        try importer.take("INCR c", "EXEC")
        expectEqual(importer.sent(), ["", "INCR c", "LPOP a"])
        expectEqual(importer.stored, Array(repeating: Importer.position(50), count: 3))
    }

    @Test func afterACrashOnlyTheMissingPartOfSuchAWriteIsSent() throws {
        let (before, after): (SourcePosition, SourcePosition) = (Importer.position(0, extra: 20), Importer.position(0, extra: 30))
        expectEqual(SourcePosition.decode(SourcePosition.encode([("all", after)])), ["all": after])
        var importer: Importer = try Importer(stored: [after, before, before])
        try importer.take("MULTI", "RPUSH a x", "LMOVE a b LEFT RIGHT", "INCR c", "EXEC")
        expectEqual(importer.sent(), ["", "INCR c", "LPOP a"])

        // The element is in neither shard.
        importer = try Importer(stored: [before, before, after])
        try importer.take("MULTI", "RPUSH a x", "LMOVE a b LEFT RIGHT")
        #expect(importer.needsFullSync)
    }

    @Test func otherWritesRunOnCopiesInTheDestinationsShard() throws {
        var importer: Importer = try Importer()
        let taken: StreamTranslator.PendingWrite? = try importer.take("BITOP OR b f a")
        let write: CrossShardWrite = try #require(taken).write
        expectEqual(text(write.reads), ["DUMP a", "PEXPIRETIME a"])
        let commands: [[[UInt8]]] = try write.commands(after: [.bulk(Array("v".utf8)), .integer(7)], importer.layout)
        let name: String = String(decoding: commands[0][1], as: UTF8.self)
        expectEqual(text(commands), ["RESTORE \(name) 7 v ABSTTL", "BITOP OR b f \(name)", "UNLINK \(name)"])
        #expect(write.destination == 0 && write.removal == nil && commands[0][1].withView(importer.layout.shard(of:)) == 0)
    }

    @Test func aSortByKeysOfOtherShardsStopsTheImport() throws {
        var importer: Importer = try Importer()
        #expect(throws: Failure.self) { try importer.take("SORT a BY weight:* STORE {a}s") }
        #expect(importer.batch.isEmpty && importer.translator.position.offset == 0)
    }
}

@Suite struct ReplicatedIndexTests {
    private func importer(stored: [SourcePosition] = [Importer.position(0)], skips: Bool = false, obstacle: String? = nil) throws
        -> Importer
    {
        var importer: Importer = try Importer(stored: stored)
        importer.translator.indexes = ReplicatedIndexes(
            RecordedIndexes.fromFile.dropLast(), obstacle: obstacle, skipsUnsupported: skips)
        return importer
    }

    @Test(arguments: [
        ("FT._CREATEIFNX i SCHEMA t TEXT", "FT.CREATE i SCHEMA t TEXT"),
        ("_FT._CREATEIFNX j SCHEMA t TEXT", "FT.DROPINDEX j FT.CREATE j SCHEMA t TEXT"),
        ("FT._ALTERIFNX current SCHEMA ADD x TAG", "FT.ALTER h SCHEMA ADD x TAG"), ("FT._ALTERIFNX h SCHEMA ADD g TAG", ""),
        ("FT._ALTERIFNX o SCHEMA ADD x TAG", ""), ("FT._DROPINDEXIFX current _FORCEKEEPDOCS", "FT.DROPINDEX h"),
        ("FT._DROPINDEXIFX o _FORCEKEEPDOCS", ""), ("FT._ALIASADDIFNX a j", "FT.ALIASUPDATE a j"),
        ("FT._ALIASDELIFX current", "FT.ALIASDEL current"), ("FT._ALIASDELIFX a", ""), ("FT.SYNUPDATE o g a b", ""),
    ])
    func shardZeroGetsOnlyCommandsThatSucceed(command: String, sent: String) throws {
        var importer: Importer = try importer()
        try importer.take(command)
        expectEqual(importer.sent(), [sent, "", ""])
    }

    @Test(arguments: [
        ("FT._CREATEIFNX i LANGUAGE german SCHEMA t TEXT", "german", ""),
        ("FT._CREATEIFNX current SCHEMA t TEXT", "an alias has that name", ""),
        ("FT._ALTERIFNX h SCHEMA ADD s GEOSHAPE", "GEOSHAPE", "FT.DROPINDEX h"),
        ("FT._ALTERIFNX h SKIPINITIALSCAN SCHEMA ADD s TAG", "SKIPINITIALSCAN", "FT.DROPINDEX h"),
        ("FT.SYNUPDATE j g a b", "synonyms", "FT.DROPINDEX j"), ("FT.ALIASUPDATE current o", "lacks", "FT.ALIASDEL current"),
    ])
    func anUnsupportedChangeStopsTheImportOrIsNamed(command: String, reason: String, sent: String) throws {
        var strict: Importer = try importer()
        let error: Failure? = #expect(throws: Failure.self) { try strict.take(command) }
        #expect(error?.message.contains(reason) == true && strict.translator.position.offset == 0 && strict.batch.isEmpty)
        var skipping: Importer = try importer(skips: true)
        try skipping.take(command)
        expectEqual(skipping.sent(), [sent, "", ""])
        expectEqual(skipping.translator.indexes?.takeNotes().map { $0.contains(reason) }, [true])
    }

    @Test func aClusterThatListsNoIndexesMissesNoChangeSilently() throws {
        var importer: Importer = try importer(obstacle: "no permission")
        #expect(throws: Failure.self) { try importer.take("FT._DROPINDEXIFX x _FORCEKEEPDOCS") }
    }

    @Test func aFlushOfAnyDatabaseDropsTheIndexes() throws {
        var importer: Importer = try importer()
        try importer.take("SELECT 1", "FLUSHDB", "FT._ALIASDELIFX current")
        expectEqual(importer.sent(), ["FT.DROPINDEX h FT.DROPINDEX j SELECT 1 FLUSHDB", "FLUSHDB", "FLUSHDB"])
    }

    @Test func commandsThatShardZeroHasAreNotRepeated() throws {
        var importer: Importer = try importer(stored: [20, 0, 0].map { Importer.position($0) })
        try importer.take("FLUSHALL", "FT._CREATEIFNX h SCHEMA t TEXT", "FT._ALIASDELIFX current")
        expectEqual(importer.sent(), ["FT.ALIASDEL current", "FLUSHALL", "FLUSHALL"])
    }

    @Test(arguments: ["FT._DROPIFX h", "FT._DROPINDEXIFX h DD"]) func aDropThatDeletesKeysNeedsAFullSync(command: String) throws {
        var importer: Importer = try importer()
        try importer.take(command)
        #expect(importer.needsFullSync && importer.batch.isEmpty)
    }
}

/// `--skip-unsupported`. The source has the array `b`.
@Suite struct SkippedKeyTests {
    private let skipped: SkippedKeys = SkippedKeys()

    init() throws {
        skipped.beginLoad()
        try skipped.add(Array("b".utf8), type: "array", in: 0)
    }

    @Test(arguments: [
        "CF.ADD b x", "ts.add b 1 1", "FT.SUGADD b x 1", "VADD b", "arset b 0 x", "RESTORE b 0 \u{1C}x",
    ])
    func onlyTheFlagLetsACommandOfAnUnsupportedTypePass(command: String) throws {
        var strict: Importer = try Importer()
        let error: Failure? = #expect(throws: Failure.self) { try strict.take(command) }
        #expect(error?.message.contains("--skip-unsupported") == true && strict.translator.position.offset == 0)
        var importer: Importer = try Importer(skipped: skipped)
        try importer.take(command)
        expectEqual(importer.sent(), [command.hasPrefix("RESTORE") ? "UNLINK b" : "", "", ""])
        expectEqual(importer.translator.position.offset, 10)
        expectEqual(skipped.count(in: 0), 0...1)
    }

    @Test(arguments: [
        ("RENAME b f", "UNLINK f COPY b f UNLINK b", 0...2), ("RENAME f b", "RENAME f b", 0...1),
        ("RENAME b b", "RENAME b b", 0...1),
        ("COPY b f REPLACE", "UNLINK f COPY b f REPLACE", 0...2), ("SET b 1 XX", "SETNX b SET b 1 XX", 0...1),
        ("SET b xx", "SET b xx", 0...1), ("SET f 1 XX", "SET f 1 XX", 1...1), ("OTHER.SET b 1", "OTHER.SET b 1", 1...1),
    ])
    func commandsForAnyTypeDoNotDependOnASkippedKey(command: String, sent: String, count: ClosedRange<Int>) throws {
        var importer: Importer = try Importer(skipped: skipped)
        try importer.take(command)
        expectEqual(importer.sent(), [sent, "", ""])
        expectEqual(skipped.count(in: 0), count)
    }

    @Test func aRenameAcrossShardsOnlyRemovesItsDestination() throws {
        var importer: Importer = try Importer(skipped: skipped)
        let pending: StreamTranslator.PendingWrite = try #require(try importer.take("RENAME b a"))
        expectEqual(importer.sent(), ["", "", "UNLINK a"])
        expectEqual(try pending.write.commands(after: [.null, .integer(-2)], importer.layout), [])
    }

    @Test func anAnswerIsOutdatedIfTheStreamNamesTheKeyAgain() throws {
        var importer: Importer = try Importer(skipped: skipped)
        try importer.take("ARDEL b 0", "ARSET f 0 x", "ARSET c 0 x")
        expectEqual(skipped.beginCheck(of: 0).count, 3)
        try importer.take("ARSET b 0 x")
        for (name, type) in [("b", "none"), ("f", "array"), ("c", "string")] {
            skipped.settle(Array(name.utf8), type: type, in: 0)
        }
        expectEqual(skipped.count(in: 0), 1...2)
        try importer.take("SWAPDB 0 1")
        expectEqual([skipped.count(in: 0), skipped.count(in: 1)], [0...2, 0...2])
    }
}
