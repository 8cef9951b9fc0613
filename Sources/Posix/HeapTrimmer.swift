import Base
import CLinux
import Glibc

/// Returns freed memory to the system (docs/internals/memory.md#returning-memory). It decides when a `HeapPass` is worth its cost,
/// and runs it in slices between turns.
package final class HeapTrimmer {
    /// The result of one step of moving the owner's allocations.
    package enum MoveStep {
        case advanced, blocked, finished
    }

    private enum Phase {
        case discarding, collectingGaps, makingRoom, moving, releasing
    }

    /// Memory that is reused sooner than this stays, which saves its page faults.
    private static let delay: Nanoseconds = .milliseconds(5_000)
    private static let slice: Nanoseconds = .microseconds(250)
    private static let toleratedBytes: Int = 16 << 20

    private let heapStart: Int = Int(bitPattern: sbrk(0))
    private let controlsHeapEnd: Bool
    private var pass: HeapPass?
    private var phase: Phase = .discarding
    /// The pass has moved allocations, so another must discard the pages that they have left.
    private var hasMoved: Bool = false
    /// The pass has discarded what it could, and the next measurement decides how it continues.
    package private(set) var awaitsMeasurement: Bool = false
    /// The resident bytes beyond the accounted ones that the last pass could not return.
    private var remainingBytes: Int = 0
    /// The largest size of the data since the heap was last known to be dense.
    private var peakDataBytes: Int = 0
    private var accountedAtStart: Int = 0
    private var purges: UInt64 = 0
    private var dueAt: Instant = .never
    /// When `advance` must be called next.
    package private(set) var nextSlice: Instant = .never

    /// Create it before the heap grows. Nil under a limit on the address space: discarded pages would still count, and the blocks that
    /// a pass holds could make allocations fail.
    package init?(memoryLimit: Int?, hasIOThreads: Bool = false) {
        if coracle_address_space_limit() >= 0 || coracle_data_limit() >= 0 { return nil }
        controlsHeapEnd = memoryLimit ?? .max >= FreeHeap.largeLimitBytes
        // The value that the allocator would reach by itself. It stops adjusting it when the other threshold is set.
        if controlsHeapEnd { mallopt(M_MMAP_THRESHOLD, 32 << 20) }
        // The threshold would keep the other threads' heaps from shrinking too, and a pass doesn't reach them. I/O threads need
        // their own all the same, or the main thread would wait for the allocator's lock.
        if controlsHeapEnd && !hasIOThreads { mallopt(M_ARENA_MAX, 1) }
        allowShrinking(false)
    }

    /// One `free` at the end of the heap could otherwise return gigabytes of resident pages at once.
    private func allowShrinking(_ isAllowed: Bool) {
        if controlsHeapEnd { mallopt(M_TRIM_THRESHOLD, isAllowed ? Int32(HeapTrimmer.toleratedBytes) : -1) }
    }

    /// Call a few times a second.
    package func measured(residentBytes: Int, limitBytes: Int?, _ usage: HeapUsage, now: Instant) {
        let surplus: Int = max(0, residentBytes - usage.accountedBytes)
        let tolerated: Int = usage.accountedBytes / 8 + HeapTrimmer.toleratedBytes
        peakDataBytes = max(peakDataBytes, usage.dataBytes)
        let hasShrunk: Bool = !usage.isFreeing && usage.dataBytes < peakDataBytes / 8 * 7 - HeapTrimmer.toleratedBytes / 4
        let mayBeSparse: Bool = hasShrunk && surplus > tolerated + HeapTrimmer.toleratedBytes
        if awaitsMeasurement {
            awaitsMeasurement = false
            if hasShrunk { peakDataBytes = usage.dataBytes }
            // Keys that were deleted during the pass may have left pages that it has missed.
            remainingBytes = max(0, surplus - max(0, accountedAtStart - usage.accountedBytes))
            phase = mayBeSparse ? .collectingGaps : .releasing
            nextSlice = now
        }
        if pass != nil {
            // Commands can't use the gaps that the pass holds.
            if let limitBytes, phase != .discarding, residentBytes > limitBytes / 16 * 15 { phase = .releasing }
            return
        }
        remainingBytes = min(remainingBytes, surplus)
        dueAt = mayBeSparse || surplus > remainingBytes + tolerated ? min(dueAt, now + HeapTrimmer.delay) : .never
        guard now >= dueAt || hasMoved || usage.purges != purges else { return }
        purges = usage.purges
        hasMoved = false
        dueAt = .never
        accountedAtStart = usage.accountedBytes
        pass = HeapPass(heapStart: heapStart)
        phase = .discarding
        nextSlice = now
    }

    /// Works for one slice.
    ///
    /// - Parameters:
    ///   - restingSlices: the pause before the next slice, in multiples of this one.
    ///   - move: offers some of the owner's allocations to the mover. It begins again with the first one if the flag is set.
    package func advance(restingSlices: UInt64, move: (any BlockMover, _ isFirst: Bool) -> MoveStep) {
        guard let pass else { return }
        let began: Instant = SystemClock.instant()
        var now: Instant = began
        let shrinks: Bool = phase == .releasing && !hasMoved
        if shrinks { allowShrinking(true) }
        defer { if shrinks { allowShrinking(false) } }
        nextSlice = .never
        while now - began < HeapTrimmer.slice {
            switch phase {
            case .discarding:
                awaitsMeasurement = !pass.collect(bytesMin: HeapPass.pageBytes)
                if awaitsMeasurement { return }
            case .collectingGaps: if !pass.collect(bytesMin: HeapPass.movedBytesMin) { phase = .makingRoom }
            case .makingRoom: if !pass.makeRoom() { phase = .moving }
            case .moving:
                let step: MoveStep = move(pass, !hasMoved)
                hasMoved = true
                if step == .finished { phase = .releasing }
                if step == .blocked {
                    nextSlice = now + .milliseconds(1)
                    return
                }
            case .releasing:
                if !pass.release() {
                    self.pass = nil
                    return
                }
            }
            now = SystemClock.instant()
        }
        nextSlice = now + max(Nanoseconds(restingSlices * (now - began).rawValue), .microseconds(20))
    }
}
