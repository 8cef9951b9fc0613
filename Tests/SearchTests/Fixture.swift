import Base
import Glibc
import JSON
import RESP
import Testing

@testable import Search
@testable import TestSupport

func bytes(_ text: some StringProtocol) -> [UInt8] { Array(text.utf8) }

/// Splits at spaces. `<1,2>` is a vector of floats, and `␣` a space.
func words(_ text: some StringProtocol) -> [[UInt8]] {
    text.split(separator: " ").map { word in
        guard word.first == "<" else { return bytes(word == "''" ? "" : String(word).replacing("␣", with: " ")) }
        return word.dropFirst().dropLast().split(separator: ",").flatMap { withUnsafeBytes(of: Float($0) ?? .nan) { Array($0) } }
    }
}

let mathematics = SearchMathematics(
    logarithm: { log($0) },
    distance: { a, b in
        let radians: Double = .pi / 180
        let u: Double = sin((a.latitude - b.latitude) * radians / 2)
        let v: Double = sin((a.longitude - b.longitude) * radians / 2)
        let cosines: Double = cos(a.latitude * radians) * cos(b.latitude * radians)
        return 2 * 6_372_797.560856 * asin((u * u + cosines * v * v).squareRoot())
    })

struct Hash: HashFields {
    var words: [[UInt8]]

    func append(valueOf field: [UInt8], to output: ByteBuffer) -> Bool {
        stride(from: 0, to: words.count, by: 2).first { words[$0] == field }.map { output.append(words[$0 + 1]) } != nil
    }
    func forEach(_ body: ([UInt8], [UInt8]) -> Void) {
        for index in stride(from: 0, to: words.count, by: 2) { body(words[index], words[index + 1]) }
    }
}

/// The keys of a shard, with an index named `i`.
final class Shard: DocumentSource {
    let indexes = LocalIndexes()
    let definition: IndexDefinition
    var records: [[UInt8]: Record] = [:]
    var hidden: Set<[UInt8]> = []
    private var version: UInt64 = 0

    init(_ definition: IndexDefinition) {
        self.definition = definition
        indexes.define([(bytes("i"), definition.encoded)], seed: 7)
    }

    /// JSON text, or the fields and values of a hash.
    func set(_ key: String, _ value: String?) throws {
        bytes(key).withView(indexes.willChange)
        version += 1
        records[bytes(key)] = try value.map { value in
            guard value.first == "{" else { return Record(version: version, .hash(Hash(words: words(value)))) }
            return Record(version: version, .json(try bytes(value).withView { try JSONDocument(text: $0, JSONContext(seed: 0)) }))
        }
    }

    func record(at key: ByteView, isJSON: Bool) -> Record? {
        guard let record = records[key.array] else { return nil }
        if case .json = record.content { return isJSON ? record : nil }
        return isJSON ? nil : record
    }

    func scan(from cursor: UInt64, count: Int, _ body: (ByteView) -> Void) -> UInt64 {
        // The order shapes the index's trees, and a dictionary's own order depends on its address.
        let hashed = records.keys.map { (key: $0, hash: $0.withView { hash($0, seed: 1) }) }.filter { $0.hash % 4 == cursor }
        for entry in hashed.sorted(by: { $0.hash < $1.hash }) { entry.key.withView(body) }
        return (cursor + 1) % 4
    }

    func fraction(scannedBefore cursor: UInt64) -> Double { Double(cursor) / 4 }

    func forEachHashWithExpiredFields(_ body: (ByteView) -> Void) {
        for (key, record) in records where record.version == nil { key.withView(body) }
    }

    var mayHideKeys: Bool { !hidden.isEmpty }
    func isVisible(_ key: ByteView) -> Bool { !hidden.contains(key.array) }
    func listHiddenKeys(_ body: (ByteView) -> Bool) -> Bool {
        if hidden.count % 2 == 0 { return false }
        _ = hidden.allSatisfy { $0.withView(body) }
        return true
    }

    func searcher(scans: Bool = false, _ meter: WorkMeter = WorkMeter()) -> Searcher {
        (scans ? nil : Searcher(self, name: bytes("i"), in: indexes, meter))
            ?? Searcher(scanning: self, name: bytes("i"), definition, meter)
    }

    func search(_ arguments: [[UInt8]], scans: Bool = false, _ meter: WorkMeter = WorkMeter(), bytesMax: Int = 1 << 30) -> String
    {
        reply {
            try searcher(scans: scans, meter).search(SearchRequest(arguments: arguments), mathematics, bytesMax: bytesMax).write(
                to: $0)
        }
    }
}

/// What `write` replies, or the error.
func reply(_ version: RESPVersion = .two, _ write: (ReplyWriter) throws -> Void) -> String {
    func text(_ reply: Reply) -> String {
        switch reply {
        case .array(let elements): "[" + elements.map(text).joined(separator: " ") + "]"
        case .map(let pairs): "{" + pairs.map { text($0.key) + ":" + text($0.value) }.joined(separator: " ") + "}"
        case .integer(let number): "\(number)"
        case .double(let number): "\(number)"
        default: reply.text ?? "nil"
        }
    }
    let buffer = ByteBuffer()
    do { try write(ReplyWriter(buffer, version: version)) } catch {
        return "error: \((error as? SearchError)?.message ?? "\(error)")"
    }
    var parser = ReplyParser()
    guard case .reply(let parsed, buffer.count) = parser.next(in: buffer.view) else { return "not one reply" }
    return withExtendedLifetime(buffer) { text(parsed) }
}

/// The same keys in one shard, and spread over three.
final class Cluster {
    let whole: Shard
    let parts: [Shard]

    init(_ create: String, _ keys: KeyValuePairs<String, String> = [:]) throws {
        let definition = try IndexDefinition(arguments: words(create))
        whole = Shard(definition)
        parts = (0..<3).map { _ in Shard(definition) }
        for (key, value) in keys { try set(key, value) }
    }

    func shards(of key: String) -> [Shard] { [whole, parts[Int(bytes(key).withView { hash($0, seed: 2) } % 3)]] }

    func set(_ key: String, _ value: String?) throws { for shard in shards(of: key) { try shard.set(key, value) } }

    /// Fails unless the scan, the index and the three shards agree.
    func search(_ arguments: [[UInt8]], line: Int = #line) -> String {
        let scanned = whole.search(arguments, scans: true)
        let shown = arguments.map(\.shown).joined(separator: " ")
        expectEqual(whole.search(arguments), scanned, "the index: \(shown)", line: line)
        expectEqual(reply { try merge(arguments, shared: [], to: $0) }, scanned, "three shards: \(shown)", line: line)
        return scanned
    }

    private func merge(_ arguments: [[UInt8]], shared: [UInt8], to writer: ReplyWriter) throws {
        let request = try SearchRequest(arguments: arguments)
        let answers = try parts.map { try $0.searcher().part(request, shared: shared, mathematics, bytesMax: 1 << 30).encoded }
        switch MergedParts(answers.compactMap { $0.withView { ShardPart($0) } }, asked: shared) {
        case .complete(let part): part.write(to: writer)
        case .askAgain(let next): try merge(arguments, shared: next, to: writer)
        case .mixed: writer.simple("mixed")
        }
    }

    /// A row is `query [ ¦ options] → reply`. `…` stands for any text.
    func expect(options: String = "NOCONTENT DIALECT 2", _ table: String, filePath: String = #filePath, line: Int = #line) {
        for row in table.split(separator: "\n") {
            let sides = row.split(separator: " → ")
            let request = sides[0].split(separator: " ¦ ")
            let result = search([bytes(request[0])] + words(options) + request.dropFirst().flatMap(words), line: line)
            if !result.fits(String(sides[1])) { expectEqual(result, String(sides[1]), "\(row)", filePath: filePath, line: line) }
        }
    }
}
