import Base
import Database

/// Decides when a leader takes the next step of a move, and how large it is.
///
/// A client's command waits for the step that its node is executing. So a step's size follows the time between steps:
/// where commits are fast, steps are short, and they take a similar share of the time on any disk.
struct MovePacer {
    private static let intervalMin: Nanoseconds = .milliseconds(1)
    /// The nominal cost of each key that a step looks at. Removing a key costs more than copying it.
    private static let copyingNanoseconds: Double = 400
    private static let cleaningNanoseconds: Double = 1_000
    /// With a rate limit, a step waits until it may send `bytes`, but for at most `time`.
    private static let limitedStep: (bytes: UInt64, time: Nanoseconds) = (4096, .milliseconds(50))
    private static let messagesInFlightMax: UInt64 = 8

    /// What the move had sent before a step.
    private struct Progress {
        let message: UInt64
        let bytes: UInt64
    }

    /// The part of the thread that steps may take.
    var share: Double = BackgroundPace.share(debt: 0)
    private let limit: MoveBudget
    /// The last move that this shard has sent. Only a move's source makes its id unique.
    private var id: UInt64 = 0
    private var lastStep: Instant = Instant(nanoseconds: 0)
    /// The time between steps. It rises slowly, so that a stall is not followed by a long step.
    private var interval: Nanoseconds = MovePacer.intervalMin
    /// The time up to which the bytes sent before the last step have used up the rate limit.
    private var paidUntil: Instant = Instant(nanoseconds: 0)
    /// For the last few steps, oldest first.
    private var recent: [Progress] = []

    /// The large key in transit, with its size and the move's `byteCount` when this leader first saw it.
    private var largeKey: (name: [UInt8], bytes: UInt64, start: UInt64)?
    /// How often the pace has doubled for that key.
    private var doublings: UInt64 = 0

    init(limit: MoveBudget) { self.limit = limit }

    /// - Parameter applied: the last message that the target has applied.
    func nextStep(of move: SlotMove, applied: UInt64, now: Instant) -> Instant {
        if move.phase == .cleaning { return lastStep + MovePacer.intervalMin }
        guard move.phase == .copying, move.id == id else { return applied < move.lastMessage ? .never : now }
        if applied < move.lastMessage {
            // Whatever is in flight when the source freezes adds to the pause.
            guard move.lastMessage - applied < MovePacer.messagesInFlightMax,
                let arrived = recent.last(where: { $0.message <= applied }), move.byteCount - arrived.bytes < limit.bytes
            else { return .never }
        }
        return max(lastStep + MovePacer.intervalMin, paidUntil + timeForLastStep(of: move) + credit(forStepOf: move))
    }

    private func credit(forStepOf move: SlotMove) -> Nanoseconds {
        min(time(toSend: MovePacer.limitedStep.bytes, in: move), MovePacer.limitedStep.time)
    }

    private func time(toSend bytes: UInt64, in move: SlotMove) -> Nanoseconds {
        Nanoseconds(move.rate > 0 ? min(bytes, 1 << 32) * 1_000_000_000 / rate(of: move) : 0)
    }

    private func rate(of move: SlotMove) -> UInt64 { min(min(move.rate, 1 << 40) << doublings, 1 << 40) }

    private func timeForLastStep(of move: SlotMove) -> Nanoseconds {
        time(toSend: move.byteCount - (recent.last?.bytes ?? move.byteCount), in: move)
    }

    /// Returns the budget of a step that is proposed now.
    mutating func step(_ move: SlotMove, sending key: KeyInTransit? = nil, now: Instant) -> MoveBudget {
        if move.phase == .copying { noteProgress(of: move, now: now) }
        noteStep(now: now)
        follow(key, in: move)
        var budget: MoveBudget = limit
        budget.visits <<= min(doublings, 4)
        budget.bytes <<= min(doublings, 2)
        // These keys are busy. Once one has gone in fragments, only its changes follow.
        if move.phase == .catchingUp { budget.wholeBytesMax = limit.wholeBytesMax.map { $0 / 16 } }
        // The later phases must outrun the clients' writes.
        if move.phase != .copying && move.phase != .cleaning { return budget }
        let perKey: Double = move.phase == .copying ? MovePacer.copyingNanoseconds : MovePacer.cleaningNanoseconds
        budget.visits = min(budget.visits, visits(costing: perKey) << min(doublings, 4))
        if move.phase == .copying && move.rate > 0 {
            let microseconds: UInt64 = min((now - paidUntil).rawValue / 1000, 1_000_000)
            budget.bytes = min(budget.bytes, Int(rate(of: move) * microseconds / 1_000_000))
        }
        return budget
    }

    /// Clients may add to a key faster than it is copied. Once its original size has been sent, the rest stems from their writes,
    /// which the rate limit does not cover. So the pace doubles then, and again with each further quarter of that size.
    private mutating func follow(_ key: KeyInTransit?, in move: SlotMove) {
        doublings = 0
        guard let key, let known = largeKey, known.name == key.name, known.start <= move.byteCount else {
            largeKey = key.map { ($0.name, UInt64(max($0.memoryBytes, 1)), move.byteCount) }
            return
        }
        let quarters: UInt64 = 4 * (move.byteCount - known.start) / known.bytes
        if key.isBusy && quarters >= 4 { doublings = min(quarters - 3, 20) }
    }

    /// For `MoveBudget.checkBytes`. Only digests travel, so the rate limit does not apply.
    var checkBytes: Int { 4 * max(limit.bytes, 64) }

    /// When the check for a change of the rules may take its next step.
    var nextCheck: Instant { lastStep + MovePacer.intervalMin }

    /// Returns the number of keys for such a step that is proposed now.
    mutating func check(now: Instant) -> Int {
        noteStep(now: now)
        return min(limit.visits, visits(costing: MovePacer.copyingNanoseconds))
    }

    private func visits(costing nanoseconds: Double) -> Int { Int(interval.rawValue / UInt64((nanoseconds / share).rounded())) }

    private mutating func noteStep(now: Instant) {
        let elapsed: Nanoseconds = max(now - exchange(&lastStep, with: now), MovePacer.intervalMin)
        interval = min(elapsed, Nanoseconds(interval.rawValue + interval.rawValue / 32))
    }

    private mutating func noteProgress(of move: SlotMove, now: Instant) {
        if move.id != id { (id, recent, paidUntil) = (move.id, [], now) }
        // Unused credit is kept for one step, so that steps that find no moving key don't wait. More would allow a burst.
        let saved: UInt64 = min(credit(forStepOf: move).rawValue, now.nanoseconds)
        paidUntil = max(paidUntil + timeForLastStep(of: move), min(lastStep, Instant(nanoseconds: now.nanoseconds - saved)))
        if recent.last?.message != move.lastMessage { recent.append(Progress(message: move.lastMessage, bytes: move.byteCount)) }
        if recent.count > MovePacer.messagesInFlightMax { recent.removeFirst() }
    }
}
