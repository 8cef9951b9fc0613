import Base

/// A machine's two clocks, as functions of simulated time: a monotonic clock that drifts, and a wall clock that may jump.
package struct SimulatedClock: Sendable {
    /// The wall clock at simulated time 0, without any offset, in microseconds: 2026-01-01.
    package static let epoch: Int64 = 1_767_225_600_000_000

    /// The drift in parts per million. A negative value means slow.
    private var drift: Int64
    /// The simulated time and the machine's time at which the current drift began.
    private var base: Instant
    private var origin: UInt64
    /// What the wall clock shows at the simulation's time 0.
    private let epoch: Int64
    /// How much the wall clock is ahead, in microseconds.
    package var wallOffset: Int64 = 0
    /// Whether a fault has made the wall clock jump.
    var wasSet = false

    /// A clock that shows `origin` nanoseconds at the simulation's time `base`.
    package init(
        origin: UInt64, base: Instant, driftPartsPerMillion drift: Int64, epoch: Int64 = SimulatedClock.epoch
    ) {
        check(drift > -500_000 && drift < 500_000, "a clock drifts by less than half")
        self.origin = origin
        self.epoch = epoch
        self.base = base
        self.drift = drift
    }

    /// The clock readings at the simulated `time`, which must not precede the start of the current drift.
    package func now(at time: Instant) -> Now {
        let wall = epoch + wallOffset + Int64(time.nanoseconds / 1000)
        return Now(instant: local(at: time), wall: WallTime(microseconds: wall))
    }

    private func local(at time: Instant) -> Instant {
        let elapsed = (time - base).rawValue
        let rate = UInt64(1_000_000 + drift)
        let local = elapsed / 1_000_000 * rate + elapsed % 1_000_000 * rate / 1_000_000
        return Instant(nanoseconds: origin + local)
    }

    /// The earliest simulated time at which the monotonic clock shows at least `local`; `base` if that has passed.
    package func time(of local: Instant) -> Instant {
        if local == .never { return .never }
        if local.nanoseconds <= origin { return base }
        let wanted = local.nanoseconds - origin
        let rate = UInt64(1_000_000 + drift)
        let elapsed = wanted / rate * 1_000_000 + wanted % rate * 1_000_000 / rate
        var time = base + Nanoseconds(elapsed)
        while self.local(at: time) < local { time = time + Nanoseconds(1) }
        return time
    }

    /// Advances both clocks without any simulated time passing, as a suspended machine sees it.
    mutating func skip(_ span: Nanoseconds) {
        origin += span.rawValue
        wallOffset += Int64(span.rawValue / 1000)
    }

    /// Changes the drift from the simulated `time` on.
    package mutating func setDrift(_ partsPerMillion: Int64, at time: Instant) {
        check(partsPerMillion > -500_000 && partsPerMillion < 500_000, "a clock drifts by less than half")
        origin = local(at: time).nanoseconds
        base = time
        drift = partsPerMillion
    }
}
