import Base

/// Moves a growing heap into huge pages, one region at a time (docs/decisions/0066-huge-pages.md).
struct HugePageCollapser {
    enum Outcome: Equatable {
        case collapsed(duration: Nanoseconds)
        /// The kernel is using one of the region's pages, for example for a disk write.
        case busy
        /// The kernel has no free huge page, or does not support the call.
        case refused
    }

    static let regionBytes: Int = 2 << 20
    /// The event loop may have to wait while the kernel copies a region, so the pause after a copy is this many times as long.
    static let pauseFactor: UInt64 = 20
    static let pauseWhenIdle: Nanoseconds = .milliseconds(250)
    /// A refusal may have cost the kernel a memory compaction.
    static let pauseAfterRefusal: Nanoseconds = .milliseconds(60_000)
    /// The most regions that one step tries.
    static let attemptsMax: Int = 16

    private let start: Int
    /// The end of the regions that are collapsed or in `waiting`.
    private var end: Int
    /// The addresses of the regions that are not collapsed, in the order of their next attempt.
    private var waiting: RingBuffer<Int> = RingBuffer()
    /// A collapse makes the untouched pages of its region resident. This many more bytes may become resident that way.
    private var allowance: Int

    init(heapStart: Int, memoryLimit: Int) {
        allowance = max(0, memoryLimit / 64)
        start = HugePageCollapser.roundedDown(heapStart + HugePageCollapser.regionBytes - 1)
        end = start
    }

    private static func roundedDown(_ address: Int) -> Int { address - address % regionBytes }

    /// Collapses at most one region, and returns how long to pause before the next step.
    ///
    /// - Parameter residentBytes: how much of the region at an address is resident.
    mutating func step(heapEnd: Int, residentBytes: (Int) -> Int, collapse: (Int) -> Outcome) -> Nanoseconds {
        follow(heapEnd: max(start, HugePageCollapser.roundedDown(heapEnd)))
        for _ in 0..<min(waiting.count, HugePageCollapser.attemptsMax) {
            guard let address = waiting.popFirst() else { break }
            let growth: Int = HugePageCollapser.regionBytes - residentBytes(address)
            let outcome: Outcome? = growth <= min(allowance, HugePageCollapser.regionBytes / 2) ? collapse(address) : nil
            if case .collapsed(let duration) = outcome {
                allowance -= growth
                return min(Nanoseconds(duration.rawValue * HugePageCollapser.pauseFactor), HugePageCollapser.pauseAfterRefusal)
            }
            waiting.append(address)
            if outcome == .refused { return HugePageCollapser.pauseAfterRefusal }
        }
        return HugePageCollapser.pauseWhenIdle
    }

    private mutating func follow(heapEnd: Int) {
        if heapEnd < end {
            for _ in 0..<waiting.count {
                if let address = waiting.popFirst(), address < heapEnd { waiting.append(address) }
            }
        }
        for address in stride(from: end, to: heapEnd, by: HugePageCollapser.regionBytes) { waiting.append(address) }
        end = heapEnd
    }
}
