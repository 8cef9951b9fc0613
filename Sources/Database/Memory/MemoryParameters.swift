import Base

/// Which keys are evicted when the data exceeds `maxmemory`. Raw values are part of the state file format.
package enum EvictionPolicy: Int, CaseIterable, Sendable {
    case noEviction, allKeysLRU, allKeysLFU, allKeysRandom, volatileLRU, volatileLFU, volatileRandom, volatileTTL

    /// The policy's name in `maxmemory-policy`.
    package var name: StaticString {
        switch self {
        case .noEviction: "noeviction"
        case .allKeysLRU: "allkeys-lru"
        case .allKeysLFU: "allkeys-lfu"
        case .allKeysRandom: "allkeys-random"
        case .volatileLRU: "volatile-lru"
        case .volatileLFU: "volatile-lfu"
        case .volatileRandom: "volatile-random"
        case .volatileTTL: "volatile-ttl"
        }
    }

    /// Whether only keys with a TTL are evicted.
    package var isVolatile: Bool { rawValue >= EvictionPolicy.volatileLRU.rawValue }
    @inline(__always) package var isLFU: Bool {
        switch self {
        case .allKeysLFU, .volatileLFU: true
        default: false
        }
    }
    package var isLRU: Bool { self == .allKeysLRU || self == .volatileLRU }
}

/// The cluster parameters for the memory limit and eviction.
package struct MemoryParameters: Equatable, Sendable {
    /// `maxmemory` in bytes; 0 for no limit.
    package var limit: Int = 0
    package var policy: EvictionPolicy = .noEviction
    package var samples: Int = 5
    package var logFactor: Int = 10
    package var decayMinutes: Int = 1

    package init() {}

    /// Whether the leader evicts keys.
    package var evicts: Bool { limit > 0 && policy != .noEviction }

    static let parameters: [ClusterParameter] = [
        number("maxmemory", 0...Int64.max, .size, \.limit),
        ClusterParameter(
            name: "maxmemory-policy", range: 0...Int64(EvictionPolicy.allCases.count - 1),
            words: EvictionPolicy.allCases.map(\.name), version: .fourth
        ) { values, value in
            if let policy = value.flatMap(EvictionPolicy.init) { values.memory.policy = policy }
            return values.memory.policy.rawValue
        },
        number("maxmemory-samples", 0...Int64(Int32.max), .plain, \.samples),
        number("lfu-log-factor", 0...Int64(Int32.max), .plain, \.logFactor),
        number("lfu-decay-time", 0...Int64(Int32.max), .plain, \.decayMinutes),
    ]

    private static func number(
        _ name: StaticString, _ range: ClosedRange<Int64>, _ syntax: ClusterParameter.Syntax,
        _ field: WritableKeyPath<MemoryParameters, Int> & Sendable
    ) -> ClusterParameter {
        ClusterParameter(name: name, range: range, syntax: syntax, version: .fourth) { values, value in
            if let value { values.memory[keyPath: field] = value }
            return values.memory[keyPath: field]
        }
    }
}
