import Base

/// Finds the most used keys and the busiest clients for KV.TOP. It works only while a caller renews its lease.
///
/// It selects some batches of entries or reads, and some commands in those, so that the cost per second doesn't grow with the load.
final class LoadSampler {
    /// What has happened since `start`.
    struct Window {
        let start: Instant
        let totalsAtStart: RequestTimes.Totals
        var keys: TopKeys = TopKeys()
        /// The estimated number of executed commands.
        var commands: Int = 0
    }

    /// A connection's counters.
    struct Counts {
        var commands: UInt64 = 0
        var bytesIn: UInt64 = 0
        var bytesOut: UInt64 = 0
    }

    private static let samplesPerSecond: UInt64 = 1_000
    /// The ratio follows the load after this time, or after the samples that it should have.
    private static let period: Nanoseconds = .milliseconds(100)
    private static let samplesPerPeriod: Int = 100
    /// Under load, one batch in this many is sampled. A larger number would leave too few batches for a steady estimate.
    private static let batchRatioMax: Int = 16
    /// Just below the default interval of `kvctl top`. Several callers share the windows.
    private static let windowMin: Nanoseconds = .milliseconds(900)

    private let context: NodeContext
    private let clients: ClientTable
    private var leaseEnd: Instant = Instant(nanoseconds: 0)
    /// The last complete window, if there is one, and the current one. Empty without a lease.
    private(set) var windows: [Window] = []
    private var random: RandomGenerator = RandomGenerator(seed: 0)
    private var batchRatio: Int = 1
    private var commandRatio: Int = 1
    private var isBatchSampled: Bool = false
    private var commandsUntilSample: Int = 1
    private var periodStart: (time: Instant, executed: UInt64) = (Instant(nanoseconds: 0), 0)
    private var samples: Int = 0

    init(_ context: NodeContext, _ clients: ClientTable) {
        self.context = context
        self.clients = clients
    }

    private var executedCount: UInt64 { context.statistics.commandsApplied &+ context.statistics.reads }

    /// Starts or continues the sampling, and begins a new window if the current one is old enough.
    func renewLease(for duration: Nanoseconds) {
        let now: Instant = context.now.instant
        let isNew: Bool = now >= leaseEnd
        leaseEnd = max(leaseEnd, now + duration)
        if isNew {
            windows = []
            periodStart = (now, executedCount)
        }
        if let current = windows.last, now - current.start < LoadSampler.windowMin { return }
        windows = windows.suffix(1) + [Window(start: now, totalsAtStart: context.requestTimes.totals)]
        for connection in clients.all {
            connection.activity.marks = (isNew ? connection.counts : connection.activity.marks.current, connection.counts)
        }
    }

    /// Decides whether the next batch of commands is sampled.
    ///
    /// - Parameter isCounted: false if another node counts these commands.
    func beginBatch(isCounted: Bool) -> Bool {
        isBatchSampled = false
        if windows.isEmpty { return false }
        let now: Instant = context.now.instant
        if now >= leaseEnd {
            windows = []
            return false
        }
        if samples >= LoadSampler.samplesPerPeriod || now - periodStart.time >= LoadSampler.period { followLoad(at: now) }
        isBatchSampled = isCounted && random.index(below: batchRatio) == 0
        return isBatchSampled
    }

    private func followLoad(at now: Instant) {
        let microseconds: UInt64 = max(1_000, (now - periodStart.time).rawValue / 1_000)
        let perSecond: UInt64 = (executedCount &- periodStart.executed) &* 1_000_000 / microseconds
        let ratio: Int = Int(min(max(1, perSecond / LoadSampler.samplesPerSecond), 1 << 20))
        batchRatio = min(ratio, LoadSampler.batchRatioMax)
        commandRatio = (ratio + batchRatio / 2) / batchRatio
        commandsUntilSample = min(commandsUntilSample, commandRatio)
        periodStart = (now, executedCount)
        samples = 0
    }

    /// How many commands the next one stands for; 0 if it is not sampled.
    func weightOfNextCommand() -> Int {
        if !isBatchSampled { return 0 }
        commandsUntilSample -= 1
        if commandsUntilSample > 0 { return 0 }
        // A fixed distance could always hit the same command of a repeated pipeline.
        commandsUntilSample = 1 + random.index(below: 2 * commandRatio - 1)
        samples += 1
        return batchRatio * commandRatio
    }

    func add(_ keys: [TopKeys.Key], weight: Int) {
        guard let last = windows.indices.last else { return }
        windows[last].commands += weight
        for key in keys { windows[last].keys.add(key, weight: weight) }
    }
}

extension ClientConnection {
    /// Its answered commands and its traffic so far.
    var counts: LoadSampler.Counts {
        LoadSampler.Counts(
            commands: requests.answeredCount + activity.answeredOnArrival, bytesIn: bytesIn, bytesOut: UInt64(output.passed))
    }
}
