/// A value of `maxmemory-policy`, as docs/guides/memory.md describes it. The checks don't use the product's type, so that a wrong
/// classification there can't hide itself.
struct CachePolicy: Equatable, Sendable {
    enum Candidates: Sendable { case noKeys, keysWithTTL, allKeys }
    enum Order: Sendable { case any, lastUse, frequency, expiryTime }

    let name: String
    let candidates: Candidates
    let order: Order

    static let all: [CachePolicy] = [
        CachePolicy(name: "noeviction", candidates: .noKeys, order: .any),
        CachePolicy(name: "allkeys-lru", candidates: .allKeys, order: .lastUse),
        CachePolicy(name: "volatile-lru", candidates: .keysWithTTL, order: .lastUse),
        CachePolicy(name: "allkeys-lfu", candidates: .allKeys, order: .frequency),
        CachePolicy(name: "volatile-lfu", candidates: .keysWithTTL, order: .frequency),
        CachePolicy(name: "allkeys-random", candidates: .allKeys, order: .any),
        CachePolicy(name: "volatile-random", candidates: .keysWithTTL, order: .any),
        CachePolicy(name: "volatile-ttl", candidates: .keysWithTTL, order: .expiryTime),
    ]

    /// Whether reading a key protects it.
    var countsReads: Bool { order == .lastUse || order == .frequency }
}
