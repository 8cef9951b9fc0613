/// The I/O driver's metrics for `INFO coracle`. The driver writes and the node reads them, both on the event loop's thread.
/// Counters start at zero with each process; sizes and times have their unit in the name.
package final class DriverStatistics {
    /// The network backend: "epoll" or "io_uring".
    package var network = "epoll"
    /// The threads that serve clients, including the main thread.
    package var threadCount: Int = 1
    package static let threadsMax: Int = 64
    /// Event-loop iterations ("turns").
    package var turns: UInt64 = 0
    /// Slices of background work. The node counts them, so that the driver can tell such a turn from an empty one.
    package var backgroundSlices: UInt64 = 0
    /// Waits for events (one per turn).
    package var waits: UInt64 = 0
    /// Socket reads, and the bytes read.
    package var reads: UInt64 = 0
    package var bytesRead: UInt64 = 0
    /// Socket writes, and the bytes written.
    package var writes: UInt64 = 0
    package var bytesWritten: UInt64 = 0
    /// Partial socket writes.
    package var shortWrites: UInt64 = 0
    /// Connections accepted, clients refused because of the limit, and connections lost because the kernel had no descriptor or memory.
    package var accepts: UInt64 = 0
    package var refusedClients: UInt64 = 0
    package var acceptErrors: UInt64 = 0
    /// Connections with TLS; client connections without TLS, if TLS is optional; failed handshakes.
    package var tlsConnections: UInt64 = 0
    package var connectionsWithoutTLS: UInt64 = 0
    package var handshakeFailures: UInt64 = 0
    /// The earliest expiry time of the node's certificates.
    package var certificateExpiry: WallTime?
    /// The same for the CAs that they depend on.
    package var authorityExpiry: WallTime?
    /// Peers dialled, and dials that failed.
    package var dials: UInt64 = 0
    package var dialFailures: UInt64 = 0
    /// Durable writes to the log, and their bytes.
    package var diskWrites: UInt64 = 0
    package var diskBytesWritten: UInt64 = 0
    /// Files created, renamed or removed; and disk reads.
    package var diskFileSteps: UInt64 = 0
    package var diskReads: UInt64 = 0
    /// Time of each durable write.
    package var diskWriteTime = DurationHistogram()
    /// Time from the end of each wait to the end of its turn, disk writes included.
    package var turnTime = DurationHistogram()
    /// How the log is written.
    package enum DiskMode: String, Sendable {
        /// By asynchronous kernel I/O, while the event loop continues.
        case kernel = "async"
        /// By the event loop, at the end of its turn.
        case inline
        /// By the disk thread.
        case thread
    }
    /// The current mode.
    package var diskMode = DiskMode.inline
    /// Whether log writes bypass the page cache (O_DIRECT).
    package var isDiskDirect = false
    /// Times the mode was switched because the disk became slower or faster.
    package var diskModeSwitches: UInt64 = 0

    // Process metrics, read from the operating system about once a second.
    /// The resident set size.
    package var residentBytes = 0
    /// The machine's total RAM.
    package var systemMemoryBytes = 0

    /// Reads the process's CPU time. Clients subtract two readings, so a periodic sample would be too old.
    package var cpuMicroseconds: () -> (user: UInt64, system: UInt64) = { (0, 0) }
    /// The same for the calling thread.
    package var threadCPUMicroseconds: () -> (user: UInt64, system: UInt64) = { (0, 0) }

    package init() {}
}
