import Base
import JSON
import RESP
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport
@testable import Transfer

/// Values that are too large for one RESTORE are rebuilt with commands.
@Suite struct RDBRebuildTests {
    /// Parses the commands in a buffer into their arguments.
    private func commands(_ buffer: ByteBuffer) -> [[[UInt8]]] {
        var rest = buffer.view.array[...]
        func number() -> Int {
            let line = rest.prefix { $0 != 0x0D }
            rest = rest.dropFirst(line.count + 2)
            return Int(String(decoding: line.dropFirst(), as: UTF8.self)) ?? 0
        }
        var commands: [[[UInt8]]] = []
        while !rest.isEmpty {
            commands.append(
                (0..<number()).map { _ in
                    let count = number()
                    defer { rest = rest.dropFirst(count + 2) }
                    return Array(rest.prefix(count))
                })
        }
        return commands
    }

    @Test func aDocumentIsRebuiltInParts() throws {
        let long: String = "\"\(String(repeating: "x", count: 400_000))\""
        let text: String = #"{"é":[1,[\#(long),\#(long),\#(long),2],null],"whole":{"\"":[\#(long),\#(long),\#(long)]},"z":null}"#
        let buffer = ByteBuffer()
        RDBRebuild.write(.collection(DocumentValue(try Documents.parse(text))), key: ByteView("k"), to: CommandWriter(buffer)) {}
        var (copy, context): (JSONDocument, JSONContext) = (JSONDocument(), JSONContext(seed: 1))
        let all: [[String]] = commands(buffer).map { $0.map { String(decoding: $0, as: UTF8.self) } }
        for words in all {
            let (path, values) = (
                try Array(words[2].utf8).withView { try JSONPath($0, context) }, try words[3...].map(Documents.parse)
            )
            if words[0] == "JSON.SET" {
                _ = try copy.set(path, to: values[0], context)
            } else {
                _ = try copy.insert(path, values, context)
            }
        }
        #expect(Documents.text(of: copy) == text)
        expectEqual(
            all.map { $0[2] },
            ["$", #"$["é"]"#, #"$["é"]"#, #"$["é"][1]"#, #"$["é"][1]"#, #"$["é"]"#, #"$["whole"]"#, #"$["z"]"#])
    }

    @Test func onlyReadableDocumentsAreImported() throws {
        var (writer, file): (RDBFileWriter, [UInt8]) = (RDBFileWriter(auxiliaryFields: []), [])
        for version: UInt64 in [2, 3, 4, 0x403] {
            Array(Documents.payload([0x31], id: 0x45E2_5238_DF91_2C00 + version).dropLast(DumpPayload.footerBytes)).withView {
                writer.append(ByteView("k"), value: $0, expiryTime: nil, database: 0)
            }
        }
        writer.finish { file = $0.array }
        let reasons: [String?] = try file.withView { view in
            var (reader, reasons): (RDBFileReader, [String?]) = (try RDBFileReader(view), [])
            while case .key(let key) = try reader.next() {
                reasons.append(ImportCommand.unsupported(key))
            }
            return reasons
        }
        expectEqual(reasons, ["JSON documents of encoding version 2", nil, nil, "values of module ReJSON-RM"])
    }

    @Test func aFilterIsReadInChunksAndRebuilt() throws {
        let driver = LogDriver()
        driver.call("bf.insert k capacity 2 expansion 3 items a b c d e f g h i j")
        let read = try PagedValue.payload(of: Array("k".utf8), on: "Coracle", warn: { Issue.record("\($0)") }) { words in
            var parser = ReplyParser()
            guard case .reply(let reply, _) = driver.call(bytes: words).withView({ parser.next(in: $0) }) else { return .null }
            return reply
        }
        let payload = try #require(read)
        let name = try payload.withView { payload in
            let staged = try #require(StagedValue(ByteView("k"), payload: payload, rules: PlacementRules()))
            staged.build { (command: ByteView) in
                var parser = RequestParser()
                let arguments = Arguments()
                _ = parser.next(in: command, arguments: arguments)
                return driver.call(bytes: (0..<arguments.count).map { arguments[$0].array }).first == UInt8(ascii: "+")
            }
            return staged.name
        }
        expectEqual(driver.call(bytes: LogDriver.words("dump") + [name]), driver.call(bytes: LogDriver.words("dump k")))
    }

    /// The server refuses replies above 300 bytes.
    @Test func aDocumentIsReadInPages() throws {
        let text: String = #"{"a\"\n":\#(Documents.records(9)),"b":[[\#(Documents.records(4))]],"c":1}"#
        let document: JSONDocument = try Documents.parse(text)
        func answer(_ words: [[UInt8]]) throws -> Reply {
            if words.count == 2 { return .bulk(Array("ReJSON-RL".utf8)) }
            let context: JSONContext = JSONContext(seed: 1)
            let nodes: [JSONNode] = try document.select(words[2].withView { try JSONPath($0, context) }, context)
            switch String(decoding: words[0], as: UTF8.self) {
            case "JSON.ARRLEN": return .array(nodes.map { $0.type == .array ? .integer(Int64($0.count)) : .null })
            case "JSON.OBJKEYS": return .array(nodes.map { .array($0.children.map { .bulk($0.name.withBytes { $0.array }) }) })
            default:
                let reply: [UInt8] = Array("[\(nodes.map { Documents.text(of: JSONDocument($0)) }.joined(separator: ","))]".utf8)
                return reply.count > 300 ? .error(Array("OOM the reply is larger".utf8)) : .bulk(reply)
            }
        }
        let payload: [UInt8]? = try PagedValue.payload(of: [0x6B], on: "Coracle", warn: { Issue.record("\($0)") }) {
            (try? answer($0)) ?? .null
        }
        let driver: LogDriver = LogDriver()
        _ = driver.call(bytes: LogDriver.words("restore k 0") + [try #require(payload)])
        expectEqual(driver.execution.jsonText("k"), text)
    }

    @Test(arguments: ["", "idmp p a "]) func aStreamInPagesWarnsOfItsIdempotentIDs(option: String) throws {
        let driver = LogDriver()
        driver.call("xadd s \(option)* f v")
        var warnings: [String] = []
        let payload = try PagedValue.payload(of: Array("s".utf8), on: "Coracle", warn: { warnings.append($0) }) { words in
            var parser = ReplyParser()
            guard case .reply(let reply, _) = driver.call(bytes: words).withView({ parser.next(in: $0) }) else { return .null }
            return reply
        }
        _ = driver.call(bytes: LogDriver.words("restore copy 0") + [try #require(payload)])
        expectEqual(driver.call("xrange copy - +"), driver.call("xrange s - +"))
        expectEqual(warnings.map { $0.contains("lacks the idempotent ids") }, option.isEmpty ? [] : [true])
    }

    @Test(arguments: [false, true]) func rebuiltStreamKeepsAllVisibleState(isEmptied: Bool) throws {
        let machine = LogDriver()
        for number in 1...250 { machine.call("xadd s \(number)-5 name \(number) text value:\(number)") }
        machine.call("xadd s 251-1 other long \"\" \"\"")
        machine.call("xdel s 3-5 150-5 251-1")
        machine.call("xtrim s maxlen 240")
        machine.call("xgroup create s empty $")
        machine.call("xgroup create s g 0")
        machine.call("xgroup createconsumer s g idle")
        machine.call("xreadgroup group g 12 count 50 streams s >")
        machine.call("xreadgroup group g bob count 7 streams s >")
        machine.call("xclaim s g bob 0 20-5 21-5 retrycount 9")
        machine.call("xadd s 252-1 last one")
        machine.call("xclaim s g bob 0 252-1 force")
        machine.call("xnack s g fatal ids 4 40-5 30-5 12-5 200-5 force")
        machine.call("xcfgset s idmp-duration 500")
        let added: [String] = ["a", "b"].map { machine.call("xadd s idmp p \($0) * f v") }
        machine.call("xdel s 30-5 252-1 1700000000000-0")
        machine.call("xtrim s minid 15")
        if isEmptied { machine.call("xtrim s maxlen 0") }
        guard let stream = Array("s".utf8).withView({ machine.machine.execution.keyspaces[0].find($0)?.collection }) else {
            Issue.record("expected a stream")
            return
        }
        let buffer = ByteBuffer()
        var written = 0
        Array("copy".utf8).withView { key in
            RDBRebuild.write(.collection(stream), key: key, to: CommandWriter(buffer)) { written += 1 }
        }
        let commands = commands(buffer)
        expectEqual(commands.count, written)
        for command in commands {
            let reply = String(decoding: machine.call(bytes: command), as: UTF8.self)
            #expect(!reply.hasPrefix("-"), "\(reply)")
        }
        let asked = [
            "xrange KEY - +", "xinfo groups KEY", "xpending KEY g", "xpending KEY g - + 1000", "xpending KEY g - + 1000 bob",
            "xlen KEY",
        ]
        for command in asked {
            let replies = ["s", "copy"].map { machine.call(command.replacing("KEY", with: $0)) }
            expectEqual(replies[0], replies[1], "\(command)")
        }
        let facts = ["s", "copy"].map { key in
            let lines = machine.call("xinfo stream \(key)").split(separator: "\r\n").map(String.init)
            return ["last-generated-id", "max-deleted-entry-id", "entries-added", "recorded-first-entry-id"].map { name in
                lines.firstIndex(of: name).map { lines[$0 + 1] + lines[$0 + 2] } ?? name
            }
        }
        expectEqual(facts[0], facts[1])
        expectEqual(["a", "b"].map { machine.call("xadd copy idmp p \($0) * f v") }, added)
        let claims = ["s", "copy"].map { machine.run("xreadgroup group g c claim 9 count 2 streams \($0) >").suffix(100) }
        expectEqual(claims[0], claims[1])
    }

    /// Each command has at most 4 MB and a limited number of arguments.
    @Test(arguments: [
        ("rpush", "lrange KEY 0 -1", 1), ("sadd", "scard KEY", 1), ("zadd", "zrange KEY 0 -1 withscores", 2),
        ("hset", "hlen KEY", 2),
    ])
    func largeCollectionsAreSplitIntoSeveralCommands(maker: String, question: String, each: Int) throws {
        let machine = LogDriver()
        let words = (0..<20_000).flatMap {
            each == 1 ? ["e\($0)"] : maker == "zadd" ? ["\($0)", "m\($0)"] : ["f\($0)", "v\($0)"]
        }
        machine.call([maker, "k"] + words)
        guard let value = Array("k".utf8).withView({ machine.machine.execution.keyspaces[0].find($0)?.collection }) else {
            Issue.record("expected a value")
            return
        }
        let buffer = ByteBuffer()
        Array("copy".utf8).withView { RDBRebuild.write(.collection(value), key: $0, to: CommandWriter(buffer)) {} }
        let commands = commands(buffer)
        expectEqual(commands.count, 20_000 * each / 8192 + 1)
        for command in commands { machine.call(bytes: command) }
        expectEqual(machine.call("DEBUG DIGEST-VALUE k"), machine.call("DEBUG DIGEST-VALUE copy"))
        expectEqual(machine.call(question.replacing("KEY", with: "k")), machine.call(question.replacing("KEY", with: "copy")))
    }
}
