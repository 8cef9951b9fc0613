/// Estimates the free disk space between two measurements, as snapshot parts are written and dropped.
///
/// The driver measures a few times a second. Within that time a part can grow by many MiB, and a dropped part may still be on the disk.
struct SnapshotSpace {
    /// Bytes of dropped files whose removal has not been requested yet.
    private var queuedBytes: Int = 0
    /// Removals that were requested and have not completed.
    private var removals: [(operation: UInt64, bytes: Int)] = []
    /// Bytes of parts handed to the disk since the last measurement.
    private(set) var writtenBytes: Int = 0

    /// Call when a new measurement arrives. Returns the bytes that it counts as used although they are about to be freed.
    mutating func measured() -> Int {
        writtenBytes = 0
        return removals.reduce(queuedBytes) { $0 + $1.bytes }
    }

    mutating func wrote(_ bytes: Int) { writtenBytes += bytes }

    mutating func dropped(_ bytes: Int) { queuedBytes += bytes }

    /// Call when the removal of all dropped files was requested. Removals complete in order, and `operation` is the last one.
    mutating func requestedRemoval(through operation: UInt64) {
        if queuedBytes > 0 { removals.append((operation, queuedBytes)) }
        queuedBytes = 0
    }

    mutating func completed(_ operation: UInt64) {
        if !removals.isEmpty { removals.removeAll { $0.operation == operation } }
    }
}
