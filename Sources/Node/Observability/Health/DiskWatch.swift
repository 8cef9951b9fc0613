import Base
import Storage

/// Measures how long the log has waited for the disk. An idle log would show nothing, so it is probed while the node's health is
/// being asked for (docs/decisions/0086-symptoms-first.md).
final class DiskWatch {
    /// Limits the writes that KV.STATUS can cause.
    private static let probeIntervalMin: Nanoseconds = .milliseconds(100)
    private static let quietMax: Nanoseconds = .milliseconds(2_000)

    private let context: NodeContext
    private let disk: Disk
    private let space: DiskSpace
    private var clock: SampleClock
    private var timer: StallTimer = StallTimer()
    /// The operation of the probe in flight.
    private var probeInFlight: UInt64?
    private var probeCount: Int = 0
    private var probedAt: Instant?
    /// `begun`, and when it was first seen.
    private var lastWrite: (begun: Int, seenAt: Instant)

    init(_ context: NodeContext, _ disk: Disk, _ space: DiskSpace) {
        self.context = context
        self.disk = disk
        self.space = space
        clock = SampleClock(context.now.instant)
        lastWrite = (0, context.now.instant)
    }

    /// These two grow with each log write or probe that begins, and that finishes. Writes finish in order.
    var begun: Int { disk.log.writtenBytes + probeCount }
    var finished: Int { disk.log.durableBytes + probeCount - (probeInFlight == nil ? 0 : 1) }

    /// The age of the oldest unfinished write, as of the last sample.
    var waitSeconds: Int { timer.age.wholeSeconds }

    /// A probe may need a new segment, which a nearly full disk must keep for entries.
    var canProbe: Bool { context.lifecycle.isActive && !context.lifecycle.isStopping && space.own.level == .sufficient }

    func sample() {
        // A log that lacks disk space has a finding of its own.
        let isWaiting: Bool = probeInFlight != nil || !disk.log.isIdle && !disk.isLogBlocked
        timer.advance(by: clock.step(to: context.now.instant), position: isWaiting ? UInt64(finished) : nil)
        if lastWrite.begun != begun { lastWrite = (begun, context.now.instant) }
    }

    /// Begins a write, unless one is in flight or the last probe was very recent.
    func probe() {
        guard canProbe, probeInFlight == nil, disk.log.isIdle else { return }
        if let probedAt, context.now.instant - probedAt < DiskWatch.probeIntervalMin { return }
        probedAt = context.now.instant
        probeInFlight = disk.log.probe(into: &context.effects.disk)
        if probeInFlight != nil { probeCount += 1 }
        sample()
    }

    /// For observers that ask all the time.
    func probeIfQuiet() {
        sample()
        if context.now.instant - lastWrite.seenAt >= DiskWatch.quietMax { probe() }
    }

    @inline(never)
    func noteCompleted(_ operation: UInt64) {
        if operation == probeInFlight { probeInFlight = nil }
    }
}
