import Base

/// How long a restart would spend on the entries after the newest state file. A short log of scripts can take hours.
///
/// The times are measured, so they stay zero on a node without a clock.
struct ReplayCost {
    /// A replay of this length is accepted at any size of the data.
    private let timeMin: Nanoseconds
    /// The time spent on the entries after the newest file.
    private(set) var time: Nanoseconds = Nanoseconds(0)
    /// The save time estimates the load time, because a node may never have loaded a state.
    private var save: PassCost = PassCost()

    init(_ options: StateFileOptions) {
        // An operator who allows a longer log wants fewer files.
        timeMin = .milliseconds(2_000 * UInt64(min(max(1, options.logBytesMin / StateFileOptions().logBytesMin), 1 << 20)))
    }

    mutating func add(_ applying: Nanoseconds) { time = Nanoseconds(time.rawValue + applying.rawValue) }

    /// Call for a new file, with the `time` at which it was begun. A file from another node has no cost.
    mutating func saved(through mark: Nanoseconds, cost: PassCost?) {
        time = Nanoseconds(time.rawValue - mark.rawValue)
        save = cost ?? save
    }

    func limit(dataBytes: Int) -> Nanoseconds { max(timeMin, save.estimate(dataBytes: dataBytes)) }

    @inline(__always)
    func isDue(dataBytes: @autoclosure () -> Int) -> Bool { time > timeMin && time > limit(dataBytes: dataBytes()) }

    /// Whether a file fits well into a shutdown, and shortens the restart by more than it takes.
    func isWorthSavingAtExit(dataBytes: Int) -> Bool {
        let cost: Nanoseconds = save.estimate(dataBytes: dataBytes)
        return cost < .milliseconds(400) && time.rawValue > max(timeMin.rawValue / 10, 2 * cost.rawValue)
    }
}
