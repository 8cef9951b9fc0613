import Base

/// A node's health summary, which lets any node's dashboard show all nodes. It is appended to keepalives
/// (`Keepalives`).
struct NodeHealth: Equatable {
    /// The recent command rate of the node's clients.
    var commandsPerSecond: UInt64 = 0
    /// The p50 and p99 command latency over the last few seconds, in microseconds.
    var medianMicroseconds: UInt64 = 0
    var p99Microseconds: UInt64 = 0
    var clients: UInt64 = 0
    var keys: UInt64 = 0
    /// The size of the data, and the resident memory of the process.
    var dataBytes: UInt64 = 0
    var residentBytes: UInt64 = 0
    var logBytes: UInt64 = 0
    var appliedIndex: UInt64 = 0
    var uptimeSeconds: UInt64 = 0
    private var memoryLimitBytes: UInt64 = 0
    private var dataLimitBytes: UInt64 = 0
    private var memoryPool: UInt64 = 0
    /// One more than `MemoryReport.Measured.freeBytes`; 0 if there is none.
    private var measuredFreeBytes: UInt64 = 0
    private var measuredDataBytes: UInt64 = 0
    var counters: CounterCheck.Sample = CounterCheck.Sample()
    /// Since the node's start. Its numbers follow `fields`; key paths are too slow for more of those.
    var times: StageTimes = StageTimes()

    var memory: MemoryReport {
        get {
            let most: UInt64 = 1 << 56
            var report: MemoryReport = MemoryReport(
                limitBytes: Int(min(memoryLimitBytes, most)), dataLimitBytes: Int(min(dataLimitBytes, most)), pool: memoryPool)
            if measuredFreeBytes > 0 {
                report.measured = MemoryReport.Measured(
                    freeBytes: Int(min(measuredFreeBytes - 1, most)), dataBytes: Int(min(measuredDataBytes, most)))
            }
            return report
        }
        set {
            (memoryLimitBytes, dataLimitBytes, memoryPool) = (
                UInt64(newValue.limitBytes), UInt64(newValue.dataLimitBytes), newValue.pool
            )
            measuredFreeBytes = newValue.measured.map { UInt64($0.freeBytes) + 1 } ?? 0
            measuredDataBytes = UInt64(newValue.measured?.dataBytes ?? 0)
        }
    }

    private static let fields: [WritableKeyPath<NodeHealth, UInt64> & Sendable] = [
        \.commandsPerSecond, \.medianMicroseconds, \.p99Microseconds, \.clients, \.keys, \.dataBytes, \.residentBytes, \.logBytes,
        \.appliedIndex, \.uptimeSeconds, \.memoryLimitBytes, \.dataLimitBytes, \.memoryPool, \.measuredFreeBytes,
        \.measuredDataBytes, \.counters.index, \.counters.checksum,
    ]

    init() {}

    func encode(into buffer: ByteBuffer) {
        buffer.append(byte: UInt8(NodeHealth.fields.count &+ StageTimes.fieldCount))
        for field in NodeHealth.fields { buffer.append(variable: self[keyPath: field]) }
        times.encode(into: buffer)
    }

    /// Decodes the output of `encode`; nil if it is absent. Extra fields from a newer release are skipped.
    init?(_ reader: inout ByteReader) {
        guard let count = reader.integer(UInt8.self) else { return nil }
        for index in 0..<Int(count) {
            guard let value = reader.variable() else { return nil }
            if index < NodeHealth.fields.count {
                self[keyPath: NodeHealth.fields[index]] = value
            } else {
                times.setField(at: index - NodeHealth.fields.count, to: value)
            }
        }
    }
}

/// Command latencies of the last few seconds.
struct RecentTimes {
    private static let interval = Nanoseconds.milliseconds(2_000)
    /// The histograms of the previous interval and the current one.
    private var last = DurationHistogram()
    private var current = DurationHistogram()
    private var since = Instant(nanoseconds: 0)

    mutating func record(_ time: Nanoseconds, count: UInt64, at now: Instant) {
        turn(now)
        current.record(time, count: count)
    }

    /// Starts the next interval if it is due.
    mutating func turn(_ now: Instant) {
        let passed = now - since
        if passed < RecentTimes.interval { return }
        last = passed < Nanoseconds(RecentTimes.interval.rawValue * 2) ? current : DurationHistogram()
        current = DurationHistogram()
        since = now
    }

    var combined: DurationHistogram {
        var combined = last
        combined.merge(current)
        return combined
    }
}
