import Base
import CLinux
import Glibc
import Storage

/// Measures the latency of a durable 4 KiB write in a data directory. It writes as the log does: into a zero-filled file, with
/// O_DIRECT if the file system supports it.
package enum DiskProbe {
    package struct Result: Sendable {
        /// The lower quartile of the latencies, because other nodes on this machine may be starting too.
        package var typical: Nanoseconds
        /// Whether the writes bypassed the page cache.
        package var isDirect: Bool
        /// Whether io_submit waits for the disk itself. File systems that can't write asynchronously do that without reporting it.
        package var submissionBlocks: Bool = false
    }

    private static let writes = 12
    private static let submissionsMin: Int = 8
    private static let submissionsMax: Int = 256
    private static let name = FileName("probe")

    /// Writes a few blocks into a temporary file and removes it.
    ///
    /// - Throws: `directory` when the disk can't be written.
    package static func run(_ directory: DataDirectory, wantsDirect: Bool) throws(PosixError) -> Result {
        do throws(DiskFailure) {
            let steps = directory.steps
            try steps.create(name, byteCount: writes * LogOptions.blockBytes)
            let writer = BlockWriter(steps: steps, isDirect: wantsDirect)
            let block = DiskBlock(capacity: LogOptions.blockBytes)
            block.buffer.append(zeros: LogOptions.blockBytes)
            var times: [Nanoseconds] = []
            let start = SystemClock.instant()
            for index in 0..<writes {
                let before = SystemClock.instant()
                try writer.write(name, offset: index * LogOptions.blockBytes, block.buffer.view)
                times.append(SystemClock.instant() - before)
                // A very slow disk needs no further samples.
                if SystemClock.instant() - start > Nanoseconds.milliseconds(500) { break }
            }
            let blocks = try submissionBlocks(writer, block)
            try steps.remove(name)
            times = times.ordered()
            return Result(typical: times[times.count / 4], isDirect: writer.isDirect, submissionBlocks: blocks)
        } catch {
            throw .directory(path: error.file, operation: error.operation, code: error.code)
        }
    }

    private static func submissionBlocks(_ writer: BlockWriter, _ block: DiskBlock) throws(DiskFailure) -> Bool {
        guard let descriptor = try writer.descriptorForDirectWrites(name),
            let notifier = try? Mailbox<Int>(capacity: 1, isWatched: true),
            let asyncWriter = AsyncWriter(notifier: notifier.descriptor)
        else { return false }
        defer { withExtendedLifetime(notifier) {} }
        return alwaysSleeps(clock: SystemClock.instant) { index in
            let write = AsyncWriter.InFlightWrite(
                number: 0, name: name, offset: index % writes * LogOptions.blockBytes, block: block, began: SystemClock.instant())
            let sleepsBefore = coracle_thread_sleeps()
            if !asyncWriter.begin(write, descriptor: descriptor) { return false }
            let hasSlept = coracle_thread_sleeps() > sleepsBefore
            _ = asyncWriter.takeFinished(waits: true)
            return hasSlept
        }
    }

    /// Whether the thread sleeps in every submission. Some sleep on any file system: if a fast disk finishes the write before the
    /// submission returns, the submission also waits for the flush. That can happen dozens of times in a row.
    static func alwaysSleeps(clock: () -> Instant, submissionSleeps: (Int) -> Bool) -> Bool {
        let start: Instant = clock()
        for index in 0..<submissionsMax {
            if index >= submissionsMin && clock() - start > Nanoseconds.milliseconds(250) { break }
            if !submissionSleeps(index) { return false }
        }
        return true
    }
}
