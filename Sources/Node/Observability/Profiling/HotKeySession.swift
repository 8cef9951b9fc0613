import Base
import Database

/// One tracking session of HOTKEYS. It sees every command with keys that this node executes.
final class HotKeySession {
    struct Options {
        var tracksTime: Bool = false
        var tracksBytes: Bool = false
        var count: Int = 10
        var duration: Nanoseconds?
        var sampleRatio: Int = 1
        /// Nil for all.
        var slots: SlotSet?
    }

    /// What some commands have cost.
    struct Cost {
        var nanoseconds: Int = 0
        var bytes: Int = 0

        static func += (sum: inout Cost, other: Cost) {
            sum.nanoseconds &+= other.nanoseconds
            sum.bytes &+= other.bytes
        }
    }

    /// A moment, with the process's CPU time until then.
    struct Mark {
        let now: Now
        let userMicroseconds: UInt64
        let systemMicroseconds: UInt64

        init(_ context: NodeContext) {
            now = context.now
            (userMicroseconds, systemMicroseconds) = context.driverStatistics.cpuMicroseconds()
        }
    }

    let options: Options
    let start: Mark
    /// Nil while it is tracking.
    private(set) var end: Mark?
    /// All commands, those in the selected slots, and the sampled ones of those.
    private(set) var all: Cost = Cost()
    private(set) var selected: Cost = Cost()
    private(set) var sampled: Cost = Cost()
    private(set) var byTime: TopKeys = TopKeys()
    private(set) var byBytes: TopKeys = TopKeys()
    private var random: RandomGenerator

    init(_ options: Options, _ context: NodeContext) {
        self.options = options
        start = Mark(context)
        random = RandomGenerator(seed: context.now.instant.nanoseconds)
    }

    /// Ends the session if its duration has passed.
    func isTracking(_ context: NodeContext) -> Bool {
        if let duration = options.duration, context.now.instant - start.now.instant >= duration { stop(context) }
        return end == nil
    }

    func stop(_ context: NodeContext) { end = end ?? Mark(context) }

    /// As in Redis, the keys of a command share its cost equally.
    func add(_ keys: [TopKeys.Key], slot: Int?, _ cost: Cost) {
        all += cost
        guard let slot, options.slots?.contains(slot) != false else { return }
        selected += cost
        if !random.chance(1, in: UInt64(options.sampleRatio)) { return }
        sampled += cost
        for key in keys {
            if options.tracksTime { byTime.add(key, weight: cost.nanoseconds / keys.count) }
            if options.tracksBytes { byBytes.add(key, weight: cost.bytes / keys.count) }
        }
    }
}
