import Base

/// How much memory KV.ONCE replies or compact ids take, by age and by slot. It tells what a move would bring to its target.
struct OnceCensus: Equatable {
    private static let periodMilliseconds: Int64 = 4096
    /// Stands for the ids from before sharding.
    private static let anySlot: Int = -1

    private var periods: OrderedSet<Int64> = OrderedSet()
    private var byPeriod: [Int64: Int] = [:]
    private var bySlot: [Int: Int] = [:]

    /// - Parameter bytes: negative for a removal.
    mutating func add(_ bytes: Int, slot: Int?, expiryTime: Int64) {
        bySlot[slot ?? OnceCensus.anySlot, default: 0] += bytes
        let period: Int64 = expiryTime / OnceCensus.periodMilliseconds
        let total: Int = byPeriod[period, default: 0] + bytes
        check(total >= 0, "the census removes only what it has counted")
        if total == 0 { periods.remove(period) } else if total == bytes { periods.insert(period) }
        byPeriod[period] = total == 0 ? nil : total
    }

    static func == (a: OnceCensus, b: OnceCensus) -> Bool {
        a.byPeriod == b.byPeriod && a.periods.elementsEqual(b.periods)
            && a.bySlot.filter { $0.value != 0 } == b.bySlot.filter { $0.value != 0 }
    }

    /// The range is widened to whole periods.
    func bytes(expiringAfter start: Int64, through end: Int64 = .max) -> Int {
        if end <= start { return 0 }
        let (first, last): (Int64, Int64) = (start / OnceCensus.periodMilliseconds, end / OnceCensus.periodMilliseconds)
        return periods.elements(skipping: { $0 < first }).lazy.prefix { $0 <= last }.reduce(0) { $0 + byPeriod[$1, default: 0] }
    }

    /// Includes the ids that may belong to any slot.
    func bytes(in slots: SlotSet) -> Int {
        slots.ranges.joined().reduce(bySlot[OnceCensus.anySlot, default: 0]) { $0 + bySlot[$1, default: 0] }
    }
}
