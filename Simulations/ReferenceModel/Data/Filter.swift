/// A Bloom filter with the error rate 0.01. The model has its bits, because a reply also depends on the false positives.
package struct Filter: Equatable, Sendable {
    private struct Layer: Equatable, Sendable {
        let capacity: Int
        let size: UInt64
        let hashes: Int
        var items: Int = 0
        var bits: Set<UInt64> = []

        /// - Parameter halvings: how often the error rate has been halved.
        init(capacity: Int, halvings: Int) {
            let bitsPerItem: Double = (4.605170185988091 + 0.6931471805599453 * Double(halvings)) / 0.480453013918201
            self.capacity = capacity
            size = (UInt64(Double(capacity) * bitsPerItem) + 63) / 64 * 64
            hashes = Int(0.693147180559945 * bitsPerItem) + 1
        }

        func bits(of item: String) -> [UInt64] {
            let first: UInt64 = Filter.murmur(Array(item.utf8), seed: Filter.factor)
            let step: UInt64 = Filter.murmur(Array(item.utf8), seed: first)
            return (0..<hashes).map { (first &+ UInt64($0) &* step) % size }
        }
    }

    private static let factor: UInt64 = 0xC6A4_A793_5BD1_E995

    private var layers: [Layer]
    /// 0 if it doesn't scale.
    private let expansion: Int
    /// The items that were new.
    private(set) var items: [String] = []

    init(capacity: Int, expansion: Int) {
        layers = [Layer(capacity: capacity, halvings: expansion == 0 ? 0 : 1)]
        self.expansion = expansion
    }

    func contains(_ item: String) -> Bool { layers.contains { $0.bits.isSuperset(of: $0.bits(of: item)) } }

    /// Whether the item is new; nil if there is no room for it.
    mutating func add(_ item: String) -> Bool? {
        if contains(item) { return false }
        if let last = layers.last, last.items == last.capacity {
            if expansion == 0 { return nil }
            layers.append(Layer(capacity: last.capacity * expansion, halvings: layers.count + 1))
        }
        let last: Int = layers.count - 1
        layers[last].bits.formUnion(layers[last].bits(of: item))
        layers[last].items += 1
        items.append(item)
        return true
    }

    /// MurmurHash64A.
    private static func murmur(_ bytes: [UInt8], seed: UInt64) -> UInt64 {
        var hash: UInt64 = seed ^ (UInt64(bytes.count) &* factor)
        for start in stride(from: 0, to: bytes.count, by: 8) {
            var word: UInt64 = bytes[start...].prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
            if start + 8 <= bytes.count { word = mix(word &* factor) &* factor }
            hash = (hash ^ word) &* factor
        }
        return mix(mix(hash) &* factor)
    }

    private static func mix(_ word: UInt64) -> UInt64 { word ^ word >> 47 }
}

extension Databases {
    mutating func filter(_ words: Words, writes: Bool) throws -> Answer {
        let stored: Value? = (writes ? open(words[1]) : read(words[1]))?.value
        let old: Filter? = if case .filter(let filter)? = stored { filter } else { nil }
        if words[0] == "BF.MEXISTS" { return .array(words.dropFirst(2).map { .boolean(old?.contains($0) == true) }) }
        if stored != nil && old == nil { throw Failure.wrongType }
        if words[0] == "BF.CARD" { return .integer(old?.items.count ?? 0) }
        let expansion: Int = words.contains("NONSCALING") ? 0 : words.number(after: "EXPANSION") ?? 2
        if words[0] == "BF.RESERVE" {
            if old != nil { throw Failure(text: "ERR item exists") }
            update(words[1], to: .filter(Filter(capacity: words.number(3), expansion: expansion)), "bf.reserve")
            return .ok
        }
        var filter: Filter = old ?? Filter(capacity: words.number(after: "CAPACITY") ?? 100, expansion: expansion)
        var answers: [Answer] = []
        for item in words[0] == "BF.INSERT" ? words.rest(after: "ITEMS") : Array(words[2...]) where answers.last?.isError != true
        {
            answers.append(filter.add(item).map(Answer.boolean) ?? .error("ERR non scaling filter is full"))
        }
        if filter != old { update(words[1], to: .filter(filter), "bf.add") }
        return words[0] == "BF.ADD" ? answers[0] : .array(answers)
    }
}
