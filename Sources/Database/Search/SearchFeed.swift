import Base

/// Reports a keyspace's changes to the search engine. It rules out most keys that no index covers with a few instructions.
struct SearchFeed {
    let engine: any SearchEngine
    /// The number of a key's first bytes that decide: those that all prefixes have, up to 8.
    private let length: Int
    /// The `bit` of each prefix.
    private var bits: UInt64 = 0

    init(_ engine: any SearchEngine) {
        self.engine = engine
        let prefixes: [[UInt8]] = engine.prefixes
        length = prefixes.reduce(8) { min($0, $1.count) }
        for prefix in prefixes { bits |= prefix.withView(bit) }
    }

    @inline(__always)
    private func bit(of key: ByteView) -> UInt64 {
        var start: UInt64 = 0
        for position in 0..<length { start = start &<< 8 | UInt64(key[position]) }
        return 1 &<< ((start &* 0x9E37_79B9_7F4A_7C15) &>> 58)
    }

    @inline(__always)
    func willChange(_ key: ByteView) { if key.count >= length && bits & bit(of: key) != 0 { engine.willChange(key) } }
}
