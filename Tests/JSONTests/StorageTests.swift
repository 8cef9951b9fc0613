import Base
import Testing

@testable import JSON
@testable import TestSupport

@Suite struct StorageTests {
    private static func record(_ number: Int) -> String {
        #"{"id":\#(1000 + number),"name":"User \#(number)","email":"u\#(number)@example.com","active":true,"score":4.5,"tags":["a","bc"]}"#
    }

    /// Documents of about `bytes` of text, each with a path to one of its numbers.
    private static func shapes(bytes: Int) -> [(text: String, path: String)] {
        let records: String = list(bytes / 100, record)
        let groups: String = list(max(1, bytes / 10_000)) { "\"g\($0)\":{\"items\":[\(list(min(100, bytes / 100), record))]}" }
        return [
            ("{" + list(bytes / 20) { "\"field\(100_000 + $0)\":\($0)" } + "}", "$.field100002"),
            ("[" + list(bytes / 7) { String(100_000 + $0) } + "]", "$[\(bytes / 14)]"),
            ("[" + records + "]", "$[\(bytes / 200)].id"),
            ("{\"data\":{" + groups + "}}", "$.data.g0.items[0].id"),
            ("{\"log\":\"" + String(repeating: "x", count: bytes) + "\",\"n\":1}", "$.n"),
        ]
    }

    @Test func documentsTakeAtMostTwiceTheirText() throws {
        for bytes in [100, 1000, 1300, 3000, 50_000] {
            let digits: String = "[" + list(bytes / 2) { String($0 % 10) } + "]"
            let prices: String = "[" + list(bytes / 4) { "\($0 % 10).5" } + "]"
            for text in StorageTests.shapes(bytes: bytes).map(\.text) + [digits, prices] {
                let memoryBytes: Int = try parse(text).memoryBytes
                expectEqual(memoryBytes <= 2 * text.utf8.count, true, "\(memoryBytes) for \(text.utf8.count): \(text.prefix(30))")
            }
        }
    }

    @Test func documentsStayCompactAsTheyGrowAndShrink() throws {
        var document: JSONDocument = try parse(#"{"list":[],"map":{}}"#)
        for number in 0..<1500 {
            try document.run("insert list \(number / 2) \(number)")
            try document.run("set map.field\(number) \"value\(number)\"")
        }
        expectEqual(document.memoryBytes <= 2 * document.text.utf8.count, true)
        try document.run("del $.*[?(@>150||@=~'[1-9]$')]")
        document._checkInvariants()
        expectEqual(document.memoryBytes <= 2 * document.text.utf8.count, true)
    }

    @Test func aChangeCostsLittleMoreInALargeDocument() throws { try expectCheapChanges(bytes: 100_000) }

    @Test(.long) func aChangeCostsLittleMoreInAMegabyte() throws { try expectCheapChanges(bytes: 1 << 20) }

    /// Compares the bytes written, and the steps, with those for a document of a thousandth of a megabyte.
    private func expectCheapChanges(bytes: Int) throws {
        func cost(_ text: String, _ command: String) throws -> (bytes: Int, steps: Int) {
            let original: JSONDocument = try parse(text)
            var document: JSONDocument = original
            let context: JSONContext = JSONContext(seed: 1)
            try document.run(command, context)
            expectEqual(document.sharesContent(with: original), false)
            return (context.writtenBytes, context.steps)
        }
        for (small, large) in zip(StorageTests.shapes(bytes: 1000), StorageTests.shapes(bytes: bytes)) {
            let base: (bytes: Int, steps: Int) = try cost(small.text, "add \(small.path) 1")
            let more: (bytes: Int, steps: Int) = try cost(large.text, "add \(large.path) 1")
            expectEqual(more.bytes <= 3 * base.bytes && more.steps <= 3 * base.steps, true, "\(large.path): \(base), \(more)")
        }
        let texts: [String] = StorageTests.shapes(bytes: bytes).map(\.text)
        let commands: [(shape: Int, text: String)] = [
            (0, "set new 1"), (0, "del field100002"), (1, "insert . 5 1"), (1, "pop . 0"), (2, "trim . 9 -9"),
            (4, "strappend log \"y\""),
        ]
        for command in commands {
            expectEqual(try cost(texts[command.shape], command.text).bytes < 16_000, true, "\(command.text)")
        }
    }

    private func large() throws -> JSONDocument {
        let long: String = String(repeating: "é\\n", count: 10_000)
        return try parse("{\"\(long)\":\"\(long)\"," + list(600) { "\"k\($0)\":\(StorageTests.record($0))" } + "}")
    }

    @Test func aDocumentIsWrittenAndLoadedInSlices() throws {
        let document: JSONDocument = try large()
        let buffer: ByteBuffer = ByteBuffer()
        for start in stride(from: 0, to: document.encodedBytes, by: 777) {
            document.appendEncoding(start..<min(start + 777, document.encodedBytes), to: buffer)
        }
        let loaded: JSONDocument = try JSONDocument(loading: buffer.view.array, sliceBytes: 13)
        loaded._checkInvariants()
        expectEqual(loaded.digest(seed: 5), document.digest(seed: 5))
        expectEqual(loaded.digest(seed: 5) == loaded.digest(seed: 6), false)

        var writer: JSONTextWriter = JSONTextWriter(loaded)
        var text: [UInt8] = []
        var isDone: Bool = false
        while !isDone {
            buffer.removeAll()
            isDone = writer.run(into: buffer, limit: 100)
            expectEqual(buffer.count < 10_000, true)
            text += buffer.view.array
        }
        expectEqual(text == Array(document.text.utf8), true)
    }

    @Test func aDocumentIsFreedInStepsAndItsCopiesSurvive() throws {
        func callsToDiscard(_ document: inout JSONDocument) -> Int {
            var calls: Int = 0
            var budget: Int = 0
            repeat {
                budget = 5
                calls += 1
            } while !document.discard(budget: &budget)
            return calls
        }
        var original: JSONDocument = try large()
        var copy: JSONDocument = original
        expectEqual(callsToDiscard(&copy), 1)
        var changed: JSONDocument = original
        try changed.run("toggle k7.active")
        let digest: UInt128 = changed.digest(seed: 1)
        let sharedCalls: Int = callsToDiscard(&original)
        changed._checkInvariants()
        expectEqual(changed.digest(seed: 1), digest)
        expectEqual(callsToDiscard(&changed) > sharedCalls, true)
    }

    private final class Mover: BlockMover {
        var movedBytes: Int = 0

        func shouldMove(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool { true }

        func copy(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer? {
            let fresh: UnsafeMutableRawPointer = .allocate(byteCount: bytes, alignment: 8)
            fresh.copyMemory(from: block, byteCount: bytes)
            block.initializeMemory(as: UInt8.self, repeating: 0xFF, count: bytes)
            movedBytes += bytes
            return fresh
        }

        func retire(_ block: UnsafeMutableRawPointer) { block.deallocate() }
    }

    @Test func onlyUnsharedPagesMove() throws {
        var document: JSONDocument = try large()
        let digest: UInt128 = document.digest(seed: 1)
        let mover: Mover = Mover()
        for start in stride(from: 0, to: document.memoryBytes, by: 5000) {
            document.movePages(by: mover, range: start..<start + 5000)
        }
        expectEqual(mover.movedBytes > document.memoryBytes * 9 / 10 && mover.movedBytes < document.memoryBytes, true)
        var changed: JSONDocument = document
        changed.movePages(by: mover, range: 0..<changed.memoryBytes)
        try changed.run("del k7")
        changed.movePages(by: mover, range: 0..<changed.memoryBytes)
        changed._checkInvariants()
        expectEqual(document.digest(seed: 1), digest)
    }

    @Test func namesWithTheSameHashStayApart() throws {
        // With seed 1, the index keeps the same 32 bits of these names' hashes.
        let names: [String] = ["n0010392", "n0071702"]
        let keys: [UInt64] = names.map { name in Array(name.utf8).withView { NameIndex.key($0, position: 0, seed: 1) } }
        expectEqual(keys[0], keys[1])
        var document: JSONDocument = try parse("{\"\(names[0])\":1,\(list(300) { "\"k\($0)\":0" }),\"\(names[1])\":2}")
        expectEqual(try document.get("$['\(names[1])','\(names[0])']"), "[2,1]")
        try document.run("del \(names[0])")
        document._checkInvariants()
        expectEqual(try document.get("$['\(names[1])','\(names[0])']"), "[2]")
    }
}
