import Base
import Database

/// The driver's measurement of the process's memory, taken a few times a second.
package struct MemorySample: Equatable, Sendable {
    package var residentBytes: Int = 0
    /// How much more the process may allocate under its own limits; nil without any.
    package var privateFreeBytes: Int?
    /// The free part of the memory that the process shares with others: the machine's RAM or a cgroup.
    package var sharedFreeBytes: Int?
    /// Identifies that shared memory. Nodes that report the same pool split its free memory evenly.
    package var pool: UInt64 = 0

    package init() {}
}

/// A node's memory limits, as it reports them to its peers.
struct MemoryReport: Equatable {
    /// The most that the process can use; 0 if unknown.
    var limitBytes: Int = 0
    /// The size of the data at which only the reserve is left. Unlike free memory, it does not change with replication lag.
    var dataLimitBytes: Int = 0
    var pool: UInt64 = 0

    /// Kept free for replies, scripts, state files and errors of estimation.
    var reserveBytes: Int { limitBytes / 5 }

    /// How much the data may still grow; negative within the reserve.
    func availableBytes(data: Int) -> Int { dataLimitBytes - data }
    func usedBytes(data: Int) -> Int { max(0, limitBytes - reserveBytes - availableBytes(data: data)) }

    /// How much temporary memory one command may use. Buffers grow by doubling, so the command may briefly need twice as much.
    func workBytes(data: Int) -> Int { max(MemoryReport.workBytesMin, (availableBytes(data: data) + reserveBytes) / 4) }
    static let workBytesMin: Int = 1 << 20

    /// How many bytes of state to encode in this turn, regardless of `--state-rate`; 0 while memory is not short.
    ///
    /// A state file, snapshot or digest holds the old value of every key that changes before it is encoded. Writes that outpace the
    /// encoding would double the data, and evicting would free nothing.
    ///
    /// - Parameter held: the state machine's memory other than the data, such as those old values.
    func catchUpBytes(held: Int, data: Int) -> Int {
        if limitBytes == 0 { return 0 }
        let excess: Int = held - max(MemoryReport.workBytesMin, availableBytes(data: data) / 8)
        return max(0, min(excess, limitBytes / 64, MemoryReport.catchUpBytesMax))
    }
    /// Keeps a turn within a few milliseconds.
    private static let catchUpBytesMax: Int = 4 << 20
}

/// Computes this node's `MemoryReport` from the driver's samples.
///
/// The resident size alone is not enough, because the allocator keeps freed memory: writes would never resume after a delete. So the gauge
/// measures the overhead (resident less accounted bytes) when the accounted bytes peak, and treats the rest of the resident size as freed. Only half
/// of that counts as available, because small gaps can't hold large values.
struct MemoryGauge {
    private(set) var report: MemoryReport = MemoryReport()
    /// The accounted and resident bytes when the accounted bytes were highest.
    private var peak: (accounted: Int, resident: Int) = (0, 0)

    /// - Parameters:
    ///   - data: bytes of the state machine.
    ///   - buffers: other accounted bytes: client and peer buffers, the log cache, the script engine.
    ///   - nodesInPool: how many nodes share the sample's pool, this one included.
    mutating func take(_ sample: MemorySample, data: Int, buffers: Int, nodesInPool: Int) {
        guard let free = [sample.privateFreeBytes, sample.sharedFreeBytes.map { $0 / nodesInPool }].compactMap({ $0 }).min()
        else {
            report = MemoryReport()
            return
        }
        let accounted: Int = data + buffers
        if accounted >= peak.accounted { peak = (accounted, sample.residentBytes) }
        report.limitBytes = max(1, sample.residentBytes + free)
        // The cap ensures that a node without data accepts writes, whatever the resident size was at the peak.
        let overhead: Int = min(max(0, peak.resident - peak.accounted), report.limitBytes / 4)
        let freed: Int = max(0, min(sample.residentBytes, report.limitBytes) - accounted - overhead)
        let used: Int = max(accounted, min(sample.residentBytes, report.limitBytes) - freed / 2)
        report.dataLimitBytes = max(0, report.limitBytes - report.reserveBytes - (used - data))
        report.pool = sample.pool
    }
}
