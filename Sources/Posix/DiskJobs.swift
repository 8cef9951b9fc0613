import Base
import CLinux
import Glibc
import Storage
import Synchronization

/// A job for the disk thread, which runs them in order.
enum DiskJob: Sendable {
    case write(number: UInt64, name: FileName, offset: Int, block: DiskBlock)
    case rename(number: UInt64, from: FileName, to: FileName)
    case remove(number: UInt64, name: FileName)

    func perform(writer: BlockWriter, steps: FileSteps, trash: FileTrash) -> DiskQueue.Report {
        do throws(DiskFailure) {
            switch self {
            case .write(let number, let name, let offset, let block):
                let start = SystemClock.instant()
                try writer.write(name, offset: offset, block.buffer.view)
                return .wrote(number: number, time: SystemClock.instant() - start)
            case .rename(let number, let from, let to):
                writer.forget(from)
                writer.forget(to)
                try steps.rename(from: from, to: to)
                return .changedNames(number: number)
            case .remove(let number, let name):
                writer.forget(name)
                try DiskJob.delete(name, steps: steps, trash: trash)
                return .changedNames(number: number)
            }
        } catch {
            return .failed(error)
        }
    }

    private static func delete(_ name: FileName, steps: FileSteps, trash: FileTrash) throws(DiskFailure) {
        if trash.take(name) { return try steps.syncDirectory(name, operation: "remove") }
        // A file that is already gone counts as removed.
        do throws(DiskFailure) { try steps.remove(name) } catch { if error.code != ENOENT { throw error } }
    }
}

/// A job for the file thread.
enum FileJob: Sendable {
    case create(number: UInt64, name: FileName, byteCount: Int, writesZeros: Bool)
    /// The job owns the descriptor and closes it.
    case read(number: UInt64, name: FileName, descriptor: Int32, offset: Int, count: Int)
    case extend(number: UInt64, name: FileName, offset: Int, block: DiskBlock)
    case publish(number: UInt64, name: FileName)
    case discard(number: UInt64, name: FileName)
}

/// Runs the file thread's jobs. New files are written in chunks, so that log writes can run in between.
final class FileJobs: Sendable {
    private let steps: FileSteps
    private let trash: FileTrash
    private let reports: Mailbox<DiskQueue.Report>
    private let growing: GrowingFiles

    init(steps: FileSteps, trash: FileTrash, reports: Mailbox<DiskQueue.Report>) {
        self.steps = steps
        self.trash = trash
        self.reports = reports
        growing = GrowingFiles(steps: steps, trash: trash)
    }

    /// Used space that counts as free, because a new segment gets it on demand.
    var reclaimableBytes: Int { growing.reusedBytes + trash.byteCount }

    func perform(_ job: FileJob) {
        let isTaken = reports.post(report(of: job))
        check(isTaken, "the completion queue has capacity for every job")
    }

    private func report(of job: FileJob) -> DiskQueue.Report {
        do throws(DiskFailure) {
            switch job {
            case .create(let number, let name, let byteCount, let writesZeros):
                do throws(DiskFailure) { try create(name, byteCount: byteCount, writesZeros: writesZeros) } catch {
                    if error.isOutOfSpace { return outcome(number, of: error) }
                    throw error
                }
                return .created(number: number)
            case .read(let number, let name, let descriptor, let offset, let count):
                defer { Glibc.close(descriptor) }
                let bytes = DiskBlock(capacity: max(count, 1))
                // A failed read is reported as refused and is not fatal; the node decides what to do.
                do throws(DiskFailure) {
                    try steps.read(descriptor, name, offset: offset, count: count, into: bytes.buffer)
                } catch { return outcome(number, of: error) }
                return .read(number: number, bytes: bytes)
            case .extend(let number, let name, let offset, let block):
                return outcome(number, of: growing.extend(name, offset: offset, block.buffer.view))
            case .publish(let number, let name):
                return outcome(number, of: try growing.publish(name))
            case .discard(let number, let name):
                growing.discard(name)
                return .didFileStep(number: number)
            }
        } catch {
            return .failed(error)
        }
    }

    /// Creates a log segment. The log can't continue without it, so the spare state file is deleted if space is short.
    private func create(_ name: FileName, byteCount: Int, writesZeros: Bool) throws(DiskFailure) {
        trash.makeRoom(for: byteCount)
        while true {
            do throws(DiskFailure) {
                return try steps.create(name, byteCount: byteCount, writesZeros: writesZeros)
            } catch {
                guard error.isOutOfSpace, growing.releaseSpace() else { throw error }
            }
        }
    }

    private func outcome(_ number: UInt64, of refusal: DiskFailure?) -> DiskQueue.Report {
        guard let refusal else { return .didFileStep(number: number) }
        return .refused(number: number, reason: refusal.reason)
    }
}
