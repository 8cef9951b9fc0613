import Base
import Commands
import Database

@testable import Simulator

/// The fields of the stored formats, written without the product's encoders.
enum Stored {
    /// The hash seed of all images and replays. It is fixed, so that keys with colliding hashes are known.
    static let seed: UInt64 = 2_903
    /// The hashes of the first eight keys share 16 bits, some of them 28, and two 48. The last one begins with 28 ones.
    static let neighbours: [String] = [
        "cjcjakja", "apagccna", "mimdbbbb", "naoaonkb", "iongfmmd", "lkfjbfpb", "mkckbbia", "bcjminca", "nbpebfdc",
    ]
    /// Two keys with the same hash.
    static let twins: [String] = ["zzzzzzwyzzzzzzwy", "uGMsucsCuGMsucsC"]
    static let milliseconds: Int = 1_800_000_000_000

    static func join(_ parts: [UInt8]...) -> [UInt8] { parts.reduce(into: [], +=) }
    static func fixed(_ values: UInt64...) -> [UInt8] { values.withUnsafeBytes { Array($0) } }
    static func fixed32(_ values: UInt32...) -> [UInt8] { values.withUnsafeBytes { Array($0) } }
    static func variable(_ value: UInt64) -> [UInt8] {
        value < 128 ? [UInt8(value)] : [UInt8(value % 128 + 128)] + variable(value / 128)
    }
    static func number(_ value: Int) -> [UInt8] { variable(UInt64(value)) }
    static func zigzag(_ value: Int) -> UInt64 { value < 0 ? UInt64(~value) * 2 + 1 : UInt64(value) * 2 }
    static func signed(_ value: Int) -> [UInt8] { variable(zigzag(value)) }
    static func text(_ text: String) -> [UInt8] { number(text.utf8.count) + Array(text.utf8) }
    static func hash(_ key: String) -> UInt64 { Array(key.utf8).withView { Base.hash($0, seed: seed) } }

    static func element(_ text: String) -> [UInt8] {
        guard let integer = Int(text) else { return number(text.utf8.count * 2) + Array(text.utf8) }
        return zigzag(integer) < 1 << 62 ? variable(zigzag(integer) * 2 + 3) : [1] + fixed(UInt64(truncatingIfNeeded: integer))
    }

    /// The count of the elements, and their size in a listpack of Redis.
    static func packedHeader(_ elements: [String]) -> [UInt8] {
        func size(_ text: String) -> Int {
            if let integer = Int(text) {
                return (0..<128).contains(integer) ? 2 : 3 + ([13, 16, 24, 32].firstIndex { zigzag(integer) >> $0 == 0 } ?? 7)
            }
            let count: Int = text.utf8.count
            let body: Int = count + (count < 64 ? 1 : count < 4_096 ? 2 : 5)
            return body + (body < 128 ? 1 : body < 16_383 ? 2 : 3)
        }
        return number(elements.count) + number(elements.map(size).reduce(0, +))
    }

    static func packed(_ elements: [String]) -> [UInt8] { elements.map(element).reduce(into: packedHeader(elements), +=) }

    /// The listpack elements of a stream node whose entries have the field `f` with the value `v`.
    static func streamElements(deltas: [UInt8]) -> [UInt8] {
        [0x81, 0x66, 2, 0, 1] + deltas.flatMap { (delta: UInt8) -> [UInt8] in [2, 1, delta, 1, 0, 1, 0x81, 0x76, 2, 4, 1] }
    }
}

/// Files store the digest of their state, so its definition is part of the format.
struct StoredDigest {
    var high: UInt64 = 0
    var low: UInt64 = 0

    static func of(_ text: String) -> Self { of(Array(text.utf8)) }

    static func of(_ bytes: [UInt8], seed: UInt64 = Stored.seed) -> Self {
        if bytes.count > 65_536 {
            return chain(stride(from: 0, to: bytes.count, by: 65_536).map { of(Array(bytes[$0...].prefix(65_536))) })
        }
        return bytes.withView {
            Self(high: hash($0, seed: seed ^ 0x6A09_E667_F3BC_C908), low: hash($0, seed: seed &+ 0xBB67_AE85_84CA_A73B))
        }
    }

    static func sum(_ parts: [Self]) -> Self { parts.reduce(Self()) { Self(high: $0.high &+ $1.high, low: $0.low &+ $1.low) } }
    static func chain(_ parts: [Self]) -> Self { parts.reduce(Self()) { $0.then($1) } }
    func then(_ part: Self) -> Self { then(word: part.high).then(word: part.low) }
    func then(_ numbers: [Int]) -> Self { numbers.reduce(self) { $0.then(word: UInt64(truncatingIfNeeded: $1)) } }

    func then(word: UInt64) -> Self {
        let next: UInt64 = fold(high ^ word ^ 0x9E37_79B9_7F4A_7C15, 0xD6E8_FEB8_6659_FD93 ^ low)
        let mixed: UInt64 = fold(low &+ word, 0xA5A5_5A5A_C3C3_3C3D) ^ (word &* 0xFF51_AFD7_ED55_8CCD)
        return Self(high: next, low: mixed &+ next)
    }
}

/// An independent writer of the serialized state that `StateFormat` describes.
struct StateImage {
    struct Value {
        /// The first byte of its entry: 0x80 + type + 16 * form.
        var code: UInt8
        var bytes: [UInt8]
        var digest: StoredDigest = StoredDigest()

        static func string(_ text: String, code: UInt8 = 0x80) -> Self {
            Self(code: code, bytes: Stored.text(text), digest: .of(text))
        }
        static func integer(_ value: Int) -> Self { Self(code: 0xA0, bytes: Stored.signed(value), digest: .of("\(value)")) }

        static func list(_ elements: [String]) -> Self {
            Self(code: 0x81, bytes: Stored.packed(elements), digest: .chain(elements.map { .of($0) }))
        }

        static func set(_ members: [String], code: UInt8, header: [UInt8]) -> Self {
            Self(code: code, bytes: header + members.flatMap(Stored.element), digest: .sum(members.map { .of($0) }))
        }

        static func sortedSet(_ pairs: KeyValuePairs<String, Double>, code: UInt8 = 0x83, header: [UInt8]) -> Self {
            Self(
                code: code, bytes: header + pairs.flatMap { Stored.element($0) + Stored.fixed($1.bitPattern) },
                digest: .sum(pairs.map { .of($0).then(word: $1.bitPattern) }))
        }

        /// Fields with the value `v`, and their expiry times or -1.
        static func hash(_ fields: KeyValuePairs<String, Int>, code: UInt8, header: [UInt8]) -> Self {
            Self(
                code: code,
                bytes: header
                    + fields.flatMap { Stored.join(Stored.element($0), [2, 0x76], code < 0xA0 ? [] : Stored.number($1 + 1)) },
                digest: .sum(fields.map { .of($0).then(.of("v")).then($1 < 0 ? [] : [$1]) }))
        }
    }

    struct Key {
        var name: String
        var value: Value
        var database: Int = 0
        var age: Int = 1
        var expiryTime: Int?

        var bytes: [UInt8] {
            let expiry: [UInt8] = expiryTime.map { Stored.signed($0 - Stored.milliseconds) } ?? []
            return Stored.join(
                [value.code | (expiry.isEmpty ? 0 : 8)], Stored.number(age), expiry, Stored.text(name), value.bytes)
        }
    }

    var version: UInt32 = 3
    var keys: [Key] = []
    /// The time, the applied index and term, and the change counter.
    var counters: [Int] = [Stored.milliseconds * 1_000, 7, 2, 100]
    var expires: Int = 1
    var parameters: [(name: String, value: Int)] = [
        ("hash-max-listpack-entries", 512), ("hash-max-listpack-value", 64), ("list-max-listpack-size", -2),
        ("set-max-intset-entries", 512), ("set-max-listpack-entries", 128), ("set-max-listpack-value", 64),
        ("zset-max-listpack-entries", 128), ("zset-max-listpack-value", 64), ("stream-node-max-bytes", 4_096),
        ("stream-node-max-entries", 100), ("hll-sparse-max-bytes", 3_000),
    ]
    /// For each node: its id, incarnation and last item.
    var sessions: [[Int]] = []
    var partials: [(node: Int, total: Int, bytes: [UInt8])] = []

    var head: [UInt8] {
        var bytes: [UInt8] = Stored.join([1], Stored.fixed(Stored.seed), counters.withUnsafeBytes { Array($0) }, [UInt8(expires)])
        bytes += Stored.number(parameters.count) + parameters.flatMap { Stored.text($0.name) + Stored.signed($0.value) }
        bytes += Stored.join(
            Stored.number(sessions.count), sessions.joined().flatMap(Stored.number), Stored.number(partials.count))
        for (node, total, fragment) in partials {
            let digest: StoredDigest = .chain([.of(fragment, seed: 0)])
            bytes += [node, total, fragment.count].flatMap(Stored.number) + Stored.fixed(digest.high, digest.low)
        }
        var counts: [UInt8] = Array(repeating: 0, count: version < 3 ? 16 : 17)
        for key in keys { counts[key.database] += 1 }
        return Stored.join(bytes, [UInt8(counts.count)], counts)
    }

    /// The items of each key.
    var entries: [[UInt8]] {
        keys.enumerated().map { ($0 > 0 && keys[$0 - 1].database == $1.database ? [] : [2, UInt8($1.database)]) + $1.bytes }
    }

    var trailer: [UInt8] {
        var digest: StoredDigest = StoredDigest().then(Array(sessions.joined()))
        digest = digest.then(
            partials.reduce(StoredDigest()) { $0.then([$1.node, $1.total]).then(.chain([.of($1.bytes, seed: 0)])) })
        digest = digest.then(word: Stored.seed).then(counters).then(parameters.map { $0.value }).then([expires])
        var databases: [[StoredDigest]] = Array(repeating: [], count: keys.last?.database == 16 ? 17 : 16)
        for key in keys {
            let fields: [Int] = [Int(key.value.code & 7), key.expiryTime ?? -1, counters[3] - key.age]
            databases[key.database].append(.of(key.name).then(fields).then(key.value.digest))
        }
        for parts in databases { digest = digest.then(.sum(parts).then(word: UInt64(parts.count))) }
        return [3, UInt8(keys.count)] + Stored.fixed(digest.high, digest.low)
    }

    var items: [UInt8] {
        let fragments: [UInt8] = partials.flatMap {
            Stored.join([4], Stored.number($0.node), Stored.number($0.bytes.count), $0.bytes)
        }
        return Stored.join(head, fragments, entries.reduce(into: [], +=), trailer)
    }

    /// Puts the keys into the order of the product's encoder.
    mutating func sort() { keys.sort { ($0.database, Stored.hash($0.name)) < ($1.database, Stored.hash($1.name)) } }

    /// The prefix and the blocks.
    static func blocks(_ items: [UInt8], version: UInt32 = 3, size: Int = 1 << 20) -> [[UInt8]] {
        var blocks: [[UInt8]] = [Array("CORACLE\n".utf8) + Stored.fixed32(version)]
        let block: ByteBuffer = ByteBuffer(capacity: 64)
        items.withView { items in
            for start in stride(from: 0, to: items.count, by: size) {
                let content: ByteView = items.slice(start, min(size, items.count - start))
                block.append(integer: UInt32(content.count))
                block.append(content)
                block.append(integer: hash(content, seed: UInt64(start / size) ^ 0x53_7461_7465))
                blocks.append(block.view.array)
                block.removeAll()
            }
        }
        return blocks
    }

    /// The contents of the blocks that the product writes for a state.
    static func blocks(of state: StateMachine, budget: Int = 1 << 20) -> [[UInt8]] {
        let (view, output): (StateView?, ByteBuffer) = (state.openView(), ByteBuffer())
        while view?.encode(into: output, budgetBytes: budget) == false {}
        var (reader, blocks): (ByteReader, [[UInt8]]) = (ByteReader(output.view.dropFirst(12)), [])
        while let count = reader.integer(UInt32.self), let block = reader.bytes(Int(count)), reader.bytes(8) != nil {
            blocks.append(block.array)
        }
        return blocks
    }

    static func load(_ chunks: [[UInt8]], builds: Bool = true, after: (StateLoader) -> Void = { _ in }) throws(Violation)
        -> StateMachine
    {
        let (loader, input): (StateLoader, ByteBuffer) = (
            StateLoader(table: .standard, buildsState: builds), ByteBuffer(capacity: 64)
        )
        for chunk in chunks {
            input.removeAll()
            chunk.withView { input.append($0) }
            // The loader repeats its first error in every later call.
            try? loader.load(input.view)
            after(loader)
        }
        do { return try loader.finish() } catch { throw Violation(.drill, error.text) }
    }

    /// The loader's error, or `loaded`.
    static func verdict(_ chunks: [[UInt8]], builds: Bool = true) -> String {
        do { _ = try load(chunks, builds: builds) } catch { return error.message }
        return "loaded"
    }
}
