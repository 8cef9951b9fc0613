import Base
import Database

/// The driver's measurement of the process's memory, taken a few times a second.
package struct MemorySample: Equatable, Sendable {
    package var residentBytes: Int = 0
    /// How much more the process may allocate under its own limits; nil without any.
    package var privateFreeBytes: Int?
    /// The free part of the memory that the process shares with others: the machine's RAM or a cgroup.
    package var sharedFreeBytes: Int?
    /// Freed memory that the allocator has kept, as far as it lies in large blocks.
    package var reusableBytes: Int = 0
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
    /// The memory that could certainly be allocated, and the size of the data at that time. Nil from a release that doesn't report it.
    var measured: Measured?

    struct Measured: Equatable {
        var freeBytes: Int
        var dataBytes: Int
    }

    /// Kept free for replies, scripts, state files and errors of estimation.
    var reserveBytes: Int { limitBytes / 5 }

    /// How much the data may still grow; negative within the reserve.
    func availableBytes(data: Int) -> Int { dataLimitBytes - data }
    func usedBytes(data: Int) -> Int { max(0, limitBytes - reserveBytes - availableBytes(data: data)) }

    /// How much the data may grow until the next measurement. `availableBytes` expects that gaps in the heap are reused. This
    /// keeps half of the reserve free even if they are not, and after that only tries them with a part of what is left.
    ///
    /// - Parameter reserved: the part of the data that may lie in the reserve.
    func growthBytes(data: Int, reserved: Int = 0) -> Int {
        guard let measured else { return availableBytes(data: data - reserved) }
        let step: Int = max(measured.freeBytes - reserveBytes / 2, measured.freeBytes / 8)
        return min(dataLimitBytes + reserved, measured.dataBytes + step) - data
    }

    /// The node's free memory: what it may still allocate, with the reserve.
    func freeBytes(data: Int) -> Int { min(availableBytes(data: data) + reserveBytes, measured?.freeBytes ?? .max) }
    func limits(data: Int) -> WorkLimits { WorkLimits(freeBytes: freeBytes(data: data)) }

    /// How many bytes of state to encode in this turn, regardless of `--state-rate`; 0 while memory is not short.
    ///
    /// A state file, snapshot or digest holds the old value of every key that changes before it is encoded. Writes that outpace the
    /// encoding would double the data, and evicting would free nothing.
    ///
    /// - Parameter held: the state machine's memory other than the data, such as those old values.
    func catchUpBytes(held: Int, data: Int) -> Int {
        if limitBytes == 0 { return 0 }
        let excess: Int = held - max(WorkLimits.workBytesMin, availableBytes(data: data) / 8)
        return max(0, min(excess, limitBytes / 64, MemoryReport.catchUpBytesMax))
    }
    /// Keeps a turn within a few milliseconds.
    private static let catchUpBytesMax: Int = 4 << 20
}

/// Computes this node's `MemoryReport` from the driver's samples.
///
/// The resident size alone is not enough, because the allocator keeps freed memory: writes would never resume after a delete. So the gauge
/// measures the overhead (resident less accounted bytes) when the accounted bytes peak, and treats the rest of the resident size as freed. Only half
/// of that counts as available, because small gaps can't hold large values. If the process grows into its reserve all the same, the
/// gaps have proved useless, and writes stop until more is deleted.
struct MemoryGauge {
    private(set) var report: MemoryReport = MemoryReport()
    /// The accounted and resident bytes when the accounted bytes were highest.
    private var peak: (accounted: Int, resident: Int) = (0, 0)
    /// The highest resident size without buffers, and the size of the data when the process grew to it.
    private var growth: (resident: Int, data: Int) = (0, 0)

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
        let certain: Int = max(0, free + sample.reusableBytes)
        report.measured = MemoryReport.Measured(freeBytes: certain, dataBytes: data)
        if sample.residentBytes - buffers > growth.resident + report.limitBytes / 256 {
            growth = (sample.residentBytes - buffers, data)
        }
        if certain + buffers < report.reserveBytes / 4 * 3 {
            report.dataLimitBytes = min(report.dataLimitBytes, max(growth.data - growth.data / 16, report.limitBytes / 16))
        }
    }
}
