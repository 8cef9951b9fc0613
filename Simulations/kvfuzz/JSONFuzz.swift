import Base
import JSON

/// Fuzzes the readers of JSON text, CBOR and the stored encoding with valid and corrupted input.
///
/// Checks: nothing crashes; valid input is accepted; whatever is accepted keeps the invariants, and reads back the same from its
/// text and from its encoding in slices.
struct JSONFuzz: FuzzTarget {
    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        var source: JSONSource = JSONSource(&random)
        let context: JSONContext = JSONContext(seed: random.next())
        let format: Int = random.index(below: 4)
        var input: [UInt8] = format == 0 ? source.cbor() : source.text()
        var isCorrupt: Bool = false
        do {
            if format == 1 { input = try JSONFuzz.encoding(input.withView { try JSONDocument(text: $0, context) }) }
            isCorrupt = random.chance(1, in: 2)
            if isCorrupt { source.corrupt(&input, tokens: #"[ ] { } , : " \ \u \ud800 - . e 1e999 {"a": 0 ! 1"#) }
            let document: JSONDocument = try input.withView { bytes in
                if format == 0 { return try JSONDocument(cbor: bytes, context) }
                return format == 1 ? try JSONFuzz.load(bytes, &random) : try JSONDocument(text: bytes, context)
            }
            isCorrupt = false
            return try JSONFuzz.problem(document, &random).map { .failed($0, input: input) } ?? .passed
        } catch {
            return isCorrupt ? .passed : .failed("valid input was refused: \(error)", input: input)
        }
    }

    static func encoding(_ document: JSONDocument) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        document.appendEncoding(0..<document.encodedBytes, to: buffer)
        return buffer.view.array
    }

    static func load(_ bytes: ByteView, _ random: inout RandomGenerator) throws -> JSONDocument {
        let loader: JSONLoader = JSONLoader(seed: random.next())
        var rest: ByteView = bytes
        while !rest.isEmpty {
            let count: Int = min(rest.count, 1 + random.index(below: random.chance(1, in: 2) ? 4 : 3000))
            try loader.append(rest.slice(0, count))
            rest = rest.dropFirst(count)
        }
        return try loader.finish()
    }

    static func problem(_ document: JSONDocument, _ random: inout RandomGenerator) throws -> String? {
        document._checkInvariants()
        let context: JSONContext = JSONContext(seed: random.next())
        let encoded: [UInt8] = encoding(document)
        let buffer: ByteBuffer = ByteBuffer()
        let style: JSONTextStyle =
            random.chance(1, in: 4) ? JSONTextStyle(indent: [9], newline: [10], space: [32]) : JSONTextStyle()
        try JSONTextWriter.write(.value(document.root), style: style, to: buffer, context)
        let parsed: JSONDocument = try JSONDocument(text: buffer.view, context)
        if encoding(parsed) != encoded { return "the text reads back as another document" }
        if try !parsed.root.equals(document.root, context) { return "a document does not equal its copy" }
        buffer.removeAll()
        while buffer.count < encoded.count {
            let end: Int = min(encoded.count, buffer.count + 1 + random.index(below: 2000))
            document.appendEncoding(buffer.count..<end, to: buffer)
        }
        if buffer.view.array != encoded { return "the encoding depends on its slices" }
        var loaded: JSONDocument = try load(buffer.view, &random)
        if encoding(loaded) != encoded { return "the encoding reads back as another document" }
        var budget: Int = 1 + random.index(below: 8)
        if random.chance(1, in: 2) { while !loaded.discard(budget: &budget) { budget = 3 } }
        return nil
    }
}
