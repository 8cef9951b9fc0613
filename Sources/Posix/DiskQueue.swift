import Base
import CLinux
import Glibc
import Storage

/// How the log is written.
package enum DiskMode: String, Sendable, CaseIterable {
    /// `async` if available. Otherwise inline on a fast disk and on a thread on a slow one, adapting to the measured latency.
    /// Always on a thread if io_submit blocks.
    case auto
    /// With io_submit, while the event loop continues; needs direct I/O. Falls back to `thread` if io_submit blocks.
    case async
    /// The event loop writes at the end of its turn, and waits for the write.
    case inline
    /// The disk thread writes.
    case thread
}

/// Executes `DiskOperation`s in order, each durable before the next starts:
///
/// - `write` is submitted to the kernel (async), runs inline (the loop waits) or runs on the disk thread;
/// - `rename` and `remove` run on the disk thread, and no later operation starts before they complete;
/// - `create`, `read` and operations on growing files start in order and then run concurrently on the file thread.
///
/// Removing a large file only takes its name away. The file thread frees its space between jobs (`FileTrash`).
///
/// A failure is thrown once and ends the process. Operations that are allowed to fail are reported as refused instead.
package final class DiskQueue {
    /// A completed operation.
    package struct Finished: Sendable {
        package var number: UInt64
        /// The bytes of a `read`.
        package var bytes: DiskBlock?
        /// Why the operation failed, if it is one that is allowed to.
        package var refusal: String?
    }

    /// The result of a job on the disk thread or the file thread.
    enum Report: Sendable {
        case wrote(number: UInt64, time: Nanoseconds)
        case changedNames(number: UInt64)
        case created(number: UInt64)
        case didFileStep(number: UInt64)
        case refused(number: UInt64, reason: String)
        case read(number: UInt64, bytes: DiskBlock)
        case failed(DiskFailure)
    }

    /// The largest inline write. A longer one would delay heartbeats.
    package static let inlineBytesMax = 1 << 20
    /// While log writes are this large on average, new segments are not filled with zeros. Writing every byte twice would cost
    /// more than the metadata update that each write to unwritten space needs.
    private static let unzeroedWriteBytesMin: Int = 128 << 10
    /// The most unfinished jobs per thread; further ones wait in this queue.
    private static let outstandingMax = 64

    private let directory: DataDirectory
    private let statistics: DriverStatistics
    private let writer: BlockWriter
    private let reports: Mailbox<Report>
    private let files: FileJobs
    private let diskThread: WorkerThread<DiskJob>
    private let fileThread: WorkerThread<FileJob>
    /// The submitted operations. Those from `firstWaiting` on have not started yet.
    private var waiting: [DiskOperation] = []
    private var firstWaiting = 0
    /// Unfinished writes on the disk thread.
    private var writesOutstanding = 0
    /// A rename or remove is running on the disk thread.
    private var isChangingNames = false
    /// Unfinished jobs on the file thread.
    private var filesOutstanding = 0
    /// A moving average of the size of log writes.
    private var recentWriteBytes: Int = 0
    /// Whether the next new segment is filled with zeros.
    package var zeroesSegments: Bool { recentWriteBytes < DiskQueue.unzeroedWriteBytesMin }
    /// Segments that were created without zeros, and whether they are in use yet. `io_submit` on unwritten space may wait for
    /// the file system's journal, which `DiskProbe` does not test, so the disk thread writes to them.
    private var unzeroed: [FileName: Bool] = [:]
    private var modeChooser: DiskModeChooser
    /// Finished operations, for the owner to take.
    private var finished: RingBuffer<Finished> = RingBuffer()

    /// Nil if the kernel or the file system does not support it, or the mode does not use it.
    private var asyncWriter: AsyncWriter?

    /// Whether `advance` starts log writes without waiting for them.
    package var writesAsynchronously: Bool { asyncWriter != nil || !modeChooser.isInline }

    /// Signalled when a thread has a result or an async write has completed.
    package var descriptor: Int32 { reports.descriptor }

    /// Whether the data directory has been deleted. Open files still accept writes, but those could never be read again.
    package var isDirectoryRemoved: Bool { directory.isRemoved }
    /// The free disk space and the id of the file system.
    package var freeSpace: (free: UInt64, fileSystem: UInt64)? {
        directory.freeSpace.map { ($0.free + UInt64(files.reclaimableBytes), $0.fileSystem) }
    }
    /// The error to report when the directory has been deleted.
    package var removal: DiskFailure { DiskFailure(file: directory.path, operation: "find", code: ENOENT) }

    /// Starts the threads.
    ///
    /// - Throws: `system`.
    package init(
        directory: DataDirectory, mode: DiskMode, probe: DiskProbe.Result, statistics: DriverStatistics
    ) throws(PosixError) {
        self.directory = directory
        self.statistics = statistics
        // A blocking submission would stop the event loop for as long as the disk stalls.
        let mode = probe.submissionBlocks && (mode == .auto || mode == .async) ? DiskMode.thread : mode
        modeChooser = DiskModeChooser(mode: mode, probed: probe.typical)
        let writer = BlockWriter(steps: directory.steps, isDirect: probe.isDirect)
        let reports = try Mailbox<Report>(capacity: 3 * DiskQueue.outstandingMax, isWatched: true)
        let steps = directory.steps
        self.writer = writer
        self.reports = reports
        let trash: FileTrash = FileTrash(steps: steps)
        let files = FileJobs(steps: steps, trash: trash, reports: reports)
        self.files = files
        let fileThread: WorkerThread<FileJob> = try WorkerThread(
            name: "kvd files", capacity: DiskQueue.outstandingMax + 1, perform: { files.perform($0) },
            betweenJobs: { trash.advance() })
        self.fileThread = fileThread
        diskThread = try WorkerThread(name: "kvd disk", capacity: DiskQueue.outstandingMax + 1) { job in
            let isTaken = reports.post(job.perform(writer: writer, steps: steps, trash: trash))
            check(isTaken, "the completion queue has capacity for every job")
            if case .remove = job { fileThread.wake() }
        }
        if (mode == .auto || mode == .async) && probe.isDirect { asyncWriter = AsyncWriter(notifier: reports.descriptor) }
        noteMode()
        statistics.isDiskDirect = probe.isDirect
    }

    private func noteMode() {
        statistics.diskMode = asyncWriter != nil ? .kernel : modeChooser.isInline ? .inline : .thread
    }

    /// Finishes the operations in progress and stops the threads. Call it once.
    package func stop() {
        _ = asyncWriter?.takeFinished(waits: true)
        diskThread.stop()
        fileThread.stop()
    }

    /// Queues operations in order; `advance` starts them.
    package func submit(_ operations: [DiskOperation]) {
        if firstWaiting == waiting.count {
            waiting.clear()
            firstWaiting = 0
        }
        for operation in operations { waiting.append(operation) }
    }

    /// Whether completed operations are waiting to be taken, in which case the owner must not sleep.
    package var hasFinished: Bool { !finished.isEmpty }

    /// Whether everything submitted is finished and taken.
    package var isIdle: Bool {
        firstWaiting == waiting.count && writesOutstanding == 0 && asyncWriter?.inFlight == nil && filesOutstanding == 0
            && !isChangingNames && finished.isEmpty
    }

    /// Starts every operation that may start. Inline writes are complete when it returns.
    package func advance() throws(DiskFailure) {
        while firstWaiting < waiting.count && canBegin(waiting[firstWaiting].action) {
            let operation = waiting[firstWaiting]
            firstWaiting += 1
            try begin(operation)
        }
    }

    /// Collects the results of the kernel and the threads for `takeFinished`.
    package func collect() throws(DiskFailure) {
        if let asyncWriter, asyncWriter.hasFinished, let (write, result) = asyncWriter.takeFinished() { try take(write, result) }
        for report in reports.takeAll() { try take(report) }
    }

    /// The next completed operation, in the order of completion.
    package func takeFinished() -> Finished? { finished.popFirst() }

    private func canBegin(_ action: DiskOperation.Action) -> Bool {
        if isChangingNames { return false }
        // Other kinds of operations may start while an async write is in flight.
        let isWriting = asyncWriter?.inFlight != nil
        switch action {
        case .write(let name, _, let block):
            if isWriting { return false }
            return runsInline(block, in: name) ? writesOutstanding == 0 : writesOutstanding < DiskQueue.outstandingMax
        case .rename, .remove: return !isWriting && writesOutstanding < DiskQueue.outstandingMax
        case .create, .read, .extend, .publish, .discard: return filesOutstanding < DiskQueue.outstandingMax
        }
    }

    private func runsInline(_ block: DiskBlock, in name: FileName) -> Bool {
        if asyncWriter != nil && !unzeroed.isEmpty && unzeroed[name] != nil { return false }
        return (modeChooser.isInline || asyncWriter != nil) && block.buffer.count <= DiskQueue.inlineBytesMax
    }

    /// Submits an async write. False if the kernel does not accept it.
    private func beginAsync(_ number: UInt64, _ name: FileName, _ offset: Int, _ block: DiskBlock) throws(DiskFailure) -> Bool {
        guard let asyncWriter else { return false }
        guard let descriptor = try writer.descriptorForDirectWrites(name) else {
            // The file system refuses direct I/O, so choose between inline and thread by latency.
            self.asyncWriter = nil
            noteMode()
            return false
        }
        let write = AsyncWriter.InFlightWrite(
            number: number, name: name, offset: offset, block: block, began: SystemClock.instant())
        return asyncWriter.begin(write, descriptor: descriptor)
    }

    /// Handles a completed async write.
    private func take(_ write: AsyncWriter.InFlightWrite, _ result: Int) throws(DiskFailure) {
        let bytes = write.block.buffer.view
        check(result <= bytes.count, "a write reports at most the bytes submitted")
        if result < 0 && result != -Int(EINVAL) && result != -Int(EINTR) && result != -Int(EAGAIN) {
            throw directory.steps.failure(write.name, "write", Int32(-result))
        }
        // The write was short or direct I/O was refused: repeat it synchronously. None of it has been reported as durable.
        if result < bytes.count { try writer.write(write.name, offset: write.offset, bytes) }
        wrote(write.number, time: SystemClock.instant() - write.began)
    }

    private func begin(_ operation: DiskOperation) throws(DiskFailure) {
        check(!isChangingNames, "no operation starts during a rename or remove")
        let number = operation.number
        switch operation.action {
        case .write(let name, let offset, let block):
            statistics.diskWrites += 1
            recentWriteBytes += (block.buffer.count - recentWriteBytes) / 32
            statistics.diskBytesWritten += UInt64(block.buffer.count)
            if !unzeroed.isEmpty && unzeroed[name] == false { unzeroed[name] = true }
            if runsInline(block, in: name) {
                check(writesOutstanding == 0, "only one write is in flight")
                if try beginAsync(number, name, offset, block) { return }
                let start = SystemClock.instant()
                try writer.write(name, offset: offset, block.buffer.view)
                wrote(number, time: SystemClock.instant() - start)
            } else {
                writesOutstanding += 1
                post(.write(number: number, name: name, offset: offset, block: block))
            }
        case .rename(let from, let to):
            // A segment that was in use is being recycled, and its space has been written.
            if unzeroed.removeValue(forKey: from) == false { unzeroed[to] = false }
            isChangingNames = true
            post(.rename(number: number, from: from, to: to))
        case .remove(let name):
            unzeroed[name] = nil
            isChangingNames = true
            post(.remove(number: number, name: name))
        case .create(let name, let byteCount):
            if !zeroesSegments { unzeroed[name] = false }
            filesOutstanding += 1
            post(.create(number: number, name: name, byteCount: byteCount, writesZeros: zeroesSegments))
        case .read(let name, let offset, let count):
            statistics.diskReads += 1
            // Opened here, in order, so that a later rename or remove does not affect the read.
            let descriptor: Int32
            do throws(DiskFailure) {
                descriptor = try directory.steps.openFile(name, O_RDONLY, operation: "read")
            } catch {
                // Treated as a failed read: the node decides what to do.
                finished.append(Finished(number: number, refusal: error.reason))
                return
            }
            filesOutstanding += 1
            post(.read(number: number, name: name, descriptor: descriptor, offset: offset, count: count))
        case .extend(let name, let offset, let block):
            statistics.diskBytesWritten += UInt64(block.buffer.count)
            filesOutstanding += 1
            post(.extend(number: number, name: name, offset: offset, block: block))
        case .publish(let name):
            filesOutstanding += 1
            post(.publish(number: number, name: name))
        case .discard(let name):
            filesOutstanding += 1
            post(.discard(number: number, name: name))
        }
    }

    private func post(_ job: DiskJob) {
        let isTaken = diskThread.post(job)
        check(isTaken, "the disk thread's queue has capacity for every outstanding job")
    }

    private func post(_ job: FileJob) {
        let isTaken = fileThread.post(job)
        check(isTaken, "the file thread's queue has capacity for every outstanding job")
    }

    private func take(_ report: Report) throws(DiskFailure) {
        switch report {
        case .wrote(let number, let time):
            check(writesOutstanding > 0, "a finished write was outstanding")
            writesOutstanding -= 1
            wrote(number, time: time)
        case .changedNames(let number):
            check(isChangingNames, "a finished rename or remove was outstanding")
            isChangingNames = false
            statistics.diskFileSteps += 1
            finished.append(Finished(number: number))
        case .created(let number), .didFileStep(let number):
            filesOutstanding -= 1
            statistics.diskFileSteps += 1
            finished.append(Finished(number: number))
        case .refused(let number, let reason):
            filesOutstanding -= 1
            finished.append(Finished(number: number, refusal: reason))
        case .read(let number, let bytes):
            filesOutstanding -= 1
            finished.append(Finished(number: number, bytes: bytes))
        case .failed(let failure):
            throw failure
        }
        check(filesOutstanding >= 0, "a finished file step was outstanding")
    }

    private func wrote(_ number: UInt64, time: Nanoseconds) {
        statistics.diskWriteTime.record(time)
        finished.append(Finished(number: number))
        statistics.isDiskDirect = writer.isDirect
        if asyncWriter == nil && modeChooser.note(time) {
            statistics.diskModeSwitches += 1
            noteMode()
        }
    }
}
