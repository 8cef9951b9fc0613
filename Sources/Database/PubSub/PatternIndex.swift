import Base

/// The subscribed patterns, grouped by their literal prefix. A message is matched only against the groups whose prefix begins its
/// channel, so patterns such as `room:17:*` cost nothing for other rooms.
struct PatternIndex {
    /// A longer prefix is cut to this length, which bounds the lookups for one message.
    private static let prefixBytesMax: Int = 63

    private let seed: UInt64
    private var groups: [UInt64: OrderedSet<Topic>] = [:]
    /// The number of patterns for each length of prefix.
    private var counts: [Int] = Array(repeating: 0, count: PatternIndex.prefixBytesMax + 1)
    /// One bit for each length that has a pattern.
    private var lengths: UInt64 = 0

    init(seed: UInt64) { self.seed = seed }

    var isEmpty: Bool { lengths == 0 }

    /// The key includes the length, so that a channel never finds one group twice.
    private func key(_ name: ByteView, _ length: Int) -> UInt64 {
        Base.hash(name.slice(0, length), seed: seed) << 6 | UInt64(length)
    }

    private func group(of pattern: Topic) -> (key: UInt64, length: Int) {
        pattern.name.withView { name in
            let length: Int = min(globLiteralCount(name), PatternIndex.prefixBytesMax)
            return (key(name, length), length)
        }
    }

    mutating func insert(_ pattern: Topic) {
        let (key, length): (UInt64, Int) = group(of: pattern)
        groups[key, default: OrderedSet()].insert(pattern)
        counts[length] += 1
        lengths |= 1 << UInt64(length)
    }

    mutating func remove(_ pattern: Topic) {
        let (key, length): (UInt64, Int) = group(of: pattern)
        check(groups[key]?.remove(pattern) == true, "a pattern is indexed")
        if groups[key]?.isEmpty == true { groups[key] = nil }
        counts[length] -= 1
        if counts[length] == 0 { lengths &= ~(1 << UInt64(length)) }
    }

    /// The patterns that match a channel, in byte order.
    func matching(_ channel: ByteView) -> [Topic] {
        var found: [Topic] = []
        var isOrdered: Bool = true
        var left: UInt64 = lengths
        while left != 0 && left.trailingZeroBitCount <= channel.count {
            let length: Int = left.trailingZeroBitCount
            left &= left - 1
            guard let group = groups[key(channel, length)] else { continue }
            let before: Int = found.count
            for pattern in group where pattern.name.withView({ globMatch($0, channel) }) { found.append(pattern) }
            if before > 0 && found.count > before { isOrdered = false }
        }
        return isOrdered ? found : found.ordered(by: <)
    }
}
