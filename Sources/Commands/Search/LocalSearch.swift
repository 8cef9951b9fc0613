import Base
import Database
import Lua
import RESP
import Search
import Structures

/// Connects the module `Search` to a state machine.
final class LocalSearch: SearchEngine {
    /// Distances are those of GEODIST, before positions are rounded to a geohash.
    static let mathematics: SearchMathematics = SearchMathematics(
        logarithm: { ElementaryFunctions.log($0) },
        distance: {
            GeoShape.distance(
                GeoHash.Position(longitude: $0.longitude, latitude: $0.latitude),
                GeoHash.Position(longitude: $1.longitude, latitude: $1.latitude))
        })

    /// A step takes about as long as encoding this many bytes.
    private static let bytesPerStep: Int = 4

    let indexes: LocalIndexes = LocalIndexes()

    func definitionsChanged(_ execution: Execution) { indexes.define(SearchCatalog(execution).all(.index), seed: execution.seed) }
    var prefixes: [[UInt8]] { indexes.allPrefixes }
    func willChange(_ key: ByteView) { indexes.willChange(key) }
    func willChangeAllKeys() { indexes.willChangeAllKeys() }

    var hasWork: Bool { indexes.hasWork }

    func work(bytes: Int, _ execution: Execution) {
        indexes.work(steps: bytes / LocalSearch.bytesPerStep, KeyspaceSource(execution: execution))
    }

    func keepUp(_ execution: Execution) { indexes.keepUp(KeyspaceSource(execution: execution)) }

    var memoryBytes: Int { indexes.memoryBytes }
    func limitMemory(to bytes: Int) { indexes.limitMemory(to: bytes) }
    var oversizedCount: Int { indexes.oversizedCount }

    func denial(of words: [[UInt8]], user: UInt64, _ execution: Execution) -> String? {
        SearchCommands.denial(of: words, user: user, execution)
    }

    func index(named name: [UInt8], thatGave part: [UInt8], _ execution: Execution) -> [UInt8]? {
        guard let (index, definition) = SearchCommands.index(named: name, execution) else { return nil }
        return LocalSearch.decode(part)?.fingerprint == definition.fingerprint(name: index) ? index : nil
    }

    private static func decode(_ reply: [UInt8]) -> ShardPart? {
        var parser: ReplyParser = ReplyParser()
        guard case .reply(.bulk(let bytes), _) = reply.withView({ parser.next(in: $0) }) else { return nil }
        return bytes.withView { ShardPart($0) }
    }

    func merge(_ parts: [[UInt8]], asked: [UInt8]) -> SearchMerge {
        let decoded: [ShardPart] = parts.compactMap(LocalSearch.decode)
        if decoded.count < parts.count { return .reply { $0.error("ERR a shard's reply is malformed") } }
        return switch MergedParts(decoded, asked: asked) {
        case .complete(let part): .reply(part.write)
        case .askAgain(let argument): .askAgain(argument)
        case .mixed: .mixed
        }
    }
}

/// The keys of database 0. Reading them counts no access and opens no value, because only one replica may be doing it.
struct KeyspaceSource: DocumentSource {
    private struct Fields: HashFields {
        let hash: HashValue
        let seed: UInt64

        func append(valueOf field: [UInt8], to output: ByteBuffer) -> Bool {
            field.withView { hash.value(of: $0, seed: seed)?.withBytes { output.append($0) } != nil }
        }

        func forEach(_ body: ([UInt8], [UInt8]) -> Void) { hash.forEach { body($0.array, $1.array) } }
    }

    let execution: Execution
    private var keyspace: Keyspace { execution.keyspaces[0] }

    func record(at key: ByteView, isJSON: Bool) -> Record? {
        guard let entry = keyspace.find(key) else { return nil }
        if isJSON { return execution.json(of: entry).map { Record(version: entry.version, .json($0)) } }
        guard entry.holds(.hash) else { return nil }
        let hash: HashValue = unsafeDowncast(entry.collection, to: HashValue.self)
        hash.setReaderTime(at: execution.expiryCutoff)
        return Record(
            version: hash.count == hash.storedCount ? entry.version : nil, .hash(Fields(hash: hash, seed: execution.seed)))
    }

    func scan(from cursor: UInt64, count: Int, _ body: (ByteView) -> Void) -> UInt64 {
        keyspace.scan(from: cursor, count: count, mayEndEarly: false) { body($0.key) }
    }

    func fraction(scannedBefore cursor: UInt64) -> Double { Execution.fraction(scannedBefore: cursor) }

    func forEachHashWithExpiredFields(_ body: (ByteView) -> Void) { execution.forEachHashWithExpiredFields(body) }

    var mayHideKeys: Bool { execution.mayHideKeysFromSearch }

    func listHiddenKeys(_ body: (ByteView) -> Bool) -> Bool {
        if !execution.hidesOnlyExpiredKeysFromSearch { return false }
        var wantsMore: Bool = true
        execution.forEachDueKey { key in
            wantsMore = isVisible(key) || body(key)
            return wantsMore
        }
        // A hash also expires with its last field.
        execution.forEachHashWithExpiredFields { key in
            if wantsMore && !isVisible(key) && keyspace.find(key)?.expiryTime ?? .max > execution.expiryCutoff {
                wantsMore = body(key)
            }
        }
        return true
    }

    func isVisible(_ key: ByteView) -> Bool {
        guard let entry = keyspace.find(key) else { return false }
        return execution.isAlive(entry) && !keyspace.hides(key) && execution.mayList(key)
    }
}
