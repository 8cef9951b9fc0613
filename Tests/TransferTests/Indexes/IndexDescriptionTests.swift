import Base
import Client
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport
@testable import Transfer

private func text(_ commands: [[[UInt8]]]) -> [String] {
    commands.map { $0.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ") }
}

private func list(of driver: LogDriver) -> IndexList {
    IndexList { command in
        var parser = ReplyParser()
        let lines = driver.read(text([command])[0]).split(separator: "|", omittingEmptySubsequences: false)
        guard case .reply(let reply, _) = Array(lines.map { $0 + "\r\n" }.joined().utf8).withView({ parser.next(in: $0) }) else {
            return .null
        }
        return reply
    }
}

@Suite struct IndexDescriptionTests {
    private let file = RecordedIndexes.fromFile
    private let info = RecordedIndexes.fromInfo

    @Test func anRDBFileGivesTheCommandsBack() {
        expectEqual(
            text(file.prefix(2).flatMap { $0.commands + $0.aliasCommands }),
            [
                "FT.CREATE h ON HASH PREFIX 2 a: b: SCORE 0.5 STOPWORDS 2 bar foo SCHEMA t AS title TEXT WEIGHT 2.5 NOSTEM INDEXEMPTY "
                    + "SORTABLE UNF g TAG SEPARATOR ; CASESENSITIVE n NUMERIC SORTABLE UNF NOINDEX p GEO "
                    + "v VECTOR HNSW 12 DIM 2 DISTANCE_METRIC COSINE EF_CONSTRUCTION 200 EF_RUNTIME 33 M 8 TYPE FLOAT16",
                "FT.ALIASUPDATE current h",
                "FT.CREATE j ON JSON SCHEMA $.a AS a TAG INDEXMISSING $.w AS w VECTOR FLAT 6 DIM 3 DISTANCE_METRIC IP TYPE FLOAT64",
            ])
        expectEqual(zip(file, info).map { $0.hasDefinition(of: $1) }, [true, true, false])
    }

    @Test func everyUnsupportedOptionIsNamed() {
        let shape = "GEOSHAPE in the field \"s\""
        expectEqual(
            file.last?.unsupported,
            ["TEMPORARY", "NOFREQS", "PHONETIC in the field \"t\"", shape, "FILTER", "a LANGUAGE other than English", "synonyms"])
        expectEqual(
            IndexDescription.problems(of: info), [nil, nil, "search does not support NOFREQS, FILTER, LANGUAGE german, \(shape)"])
        let newer = "( index_definition ( novelty 1 ) attributes ( ( identifier t attribute t type TEXT FANCY ) ) )"
        expectEqual(
            IndexDescription(name: [], info: RecordedIndexes.reply(newer)).unsupported, ["NOVELTY", "FANCY in the field \"t\""])
    }

    @Test func aMissingScoreIsZero() {
        let reply = RecordedIndexes.reply("( index_definition ( key_type HASH prefixes ( '' ) ) attributes ( ) )")
        expectEqual(text(IndexDescription(name: [105], info: reply).commands), ["FT.CREATE i ON HASH SCORE 0 SCHEMA"])
    }

    @Test func aRecordWithAnotherLayoutIsRefused() {
        let record = RecordedIndexes.record
        for count in 0..<record.count { #expect(Array(record.prefix(count)).withView(RDBIndexReader.indexes(in:)) == nil) }
        // The last byte of the module's id is its version.
        for version: UInt8 in [20, 24, 25, 28] {
            #expect((record[..<9] + [version] + record[10...]).map { $0 }.withView(RDBIndexReader.indexes(in:)) == nil)
        }
    }

    /// The layouts of Redis 8.0, and of 8.2 and later. They were written from its source, and not recorded.
    @Test(arguments: [(24, "1024 8 99 33", ""), (26, "8 99 33 0.5", "EPSILON 0.5 "), (27, "8 99 33 0.5 1", "EPSILON 0.5 ")])
    func newerLayoutsAreRead(version: UInt8, parameters: String, epsilon: String) {
        var record = Array(RecordedIndexes.record[..<9]) + [version]
        for part in "1 1 i 83 1 v 0 16 0 0 8 2 1 0 0 2 0 0 \(parameters) HASH 1 k 0 0 0 0 1.0 0 0 0 0".split(separator: " ") {
            if let number = UInt16(part) {
                record += [2, 0x40 | UInt8(number >> 8), UInt8(number & 255)]
            } else if let number = Double(part) {
                record += [4] + withUnsafeBytes(of: number, Array.init)
            } else {
                record += [5, UInt8(part.count + 1)] + Array(part.utf8) + [0]
            }
        }
        let vector = "DIM 2 DISTANCE_METRIC L2 EF_CONSTRUCTION 99 EF_RUNTIME 33 \(epsilon)M 8 TYPE FLOAT32"
        expectEqual(
            (record + [0]).withView(RDBIndexReader.indexes(in:)).map { text($0.flatMap(\.commands)) },
            ["FT.CREATE i ON HASH PREFIX 1 k SCHEMA v VECTOR HNSW \(epsilon.isEmpty ? 12 : 14) \(vector)"])
    }

    @Test func coracleListsWhatItWasGiven() {
        let driver = LogDriver()
        for command in text(file.prefix(2).flatMap { $0.commands + $0.aliasCommands }) { expectEqual(driver.run(command), "+OK") }
        expectEqual(list(of: driver).indexes, Array(file.prefix(2)))
        let refusal = "ERR unknown command 'FT._LIST'"
        #expect(IndexList { _ in .error(Array(refusal.utf8)) }.lacksSearch)
    }

    @Test func aListedIndexThatSomeShardLacksMakesTheListIncomplete() {
        let driver = LogDriver()
        expectEqual(driver.run("FT.CREATE i SCHEMA t TEXT"), "+OK")
        #expect(list(of: driver).isComplete)
        let lagging = IndexList { command in
            command.count == 1
                ? .array([.bulk(Array("i".utf8))]) : .error(Array("ERR Unknown index name 'i': no such index".utf8))
        }
        #expect(!lagging.isComplete && lagging.refusal == nil)
    }

    @Test func aFieldThatIsNamedLikeAnOptionIsAddedSeparately() {
        let commands = ["FT.CREATE i ON HASH SCHEMA t TEXT WEIGHT 1", "FT.ALTER i SCHEMA ADD weight NUMERIC"]
        expectEqual(text(list(of: LogDriver(commands[0], commands[1])).indexes.flatMap(\.commands)), commands)
    }

    @Test func anIndexIsRebuiltOnlyIfFieldsCannotBeAdded() {
        var (shorter, other) = (info[0], info[0])
        shorter.fields.removeLast(2)
        other.prefixes.removeLast()
        func names(replacing present: IndexDescription) -> [String] { text(file[0].commands(replacing: present).map { [$0[0]] }) }
        expectEqual(names(replacing: info[0]), [])
        expectEqual(names(replacing: shorter), ["FT.ALTER", "FT.ALTER"])
        expectEqual(names(replacing: other), ["FT.DROPINDEX", "FT.CREATE"])
    }

    @Test func theComparisonFindsMissingAndChangedIndexes() {
        let source = list(of: LogDriver("ft.create a schema t text", "ft.create b schema t text", "ft.create c schema t text"))
        let ours = list(of: LogDriver("ft.create a schema t text", "ft.create b schema t tag", "ft.create d schema t tag"))
            .indexes
        for skips in [false, true] {
            let result = IndexComparison([("m", source)], with: ours, skipsUnsupported: skips)
            let named = [result.differences, result.notes].map { $0.map { $0.split(separator: "\"")[1] }.joined() }
            expectEqual(named, skips ? ["b", "cd"] : ["bc", "d"])
            expectEqual(result.equalCount, 1)
        }
    }
}
