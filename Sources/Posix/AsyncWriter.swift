import Base
import CLinux
import Glibc
import Storage

/// Writes blocks with Linux AIO (io_submit(2)): the event loop continues while the disk works, and no thread has to be woken. For
/// direct I/O only, because a buffered write completes before the submission returns.
///
/// One write is in flight at a time; the log batches what arrives meanwhile into the next.
final class AsyncWriter {
    /// A write in flight.
    struct InFlightWrite {
        var number: UInt64
        var name: FileName
        var offset: Int
        /// Kept alive until the kernel is done with its memory.
        var block: DiskBlock
        var began: Instant
    }

    private var context: aio_context_t = 0
    private let notifier: Int32
    private(set) var inFlight: InFlightWrite?

    /// - Parameter notifier: an eventfd that is incremented when a write completes.
    /// - Returns: nil if the kernel lacks AIO or a seccomp filter forbids it.
    init?(notifier: Int32) {
        self.notifier = notifier
        if coracle_aio_setup(4, &context) != 0 { return nil }
    }

    deinit {
        // This waits for the write in flight, so its memory can be freed afterwards.
        _ = coracle_aio_destroy(context)
    }

    /// Submits a write. False if the kernel can't accept it now; the caller then writes another way.
    func begin(_ write: InFlightWrite, descriptor: Int32) -> Bool {
        check(inFlight == nil, "one write at a time")
        let bytes = write.block.buffer.view
        check(bytes.count > 0 && bytes.count % LogOptions.blockBytes == 0, "a write is a whole number of blocks")
        if coracle_aio_write(context, descriptor, bytes.start, bytes.count, Int64(write.offset), notifier) != 1 { return false }
        inFlight = write
        return true
    }

    /// Whether `takeFinished` may have a result. This needs no system call.
    var hasFinished: Bool { coracle_aio_has_ended(context) != 0 }

    /// The completed write and its result: the bytes written, or a negative error number.
    func takeFinished(waits: Bool = false) -> (write: InFlightWrite, result: Int)? {
        guard let write = inFlight else { return nil }
        var result: Int64 = 0
        while true {
            let count = coracle_aio_take(context, waits ? 1 : 0, &result)
            if count == 1 { break }
            if count == 0 { return nil }
            check(coracle_errno() == EINTR, "waiting on a valid AIO context fails only with EINTR")
        }
        inFlight = nil
        return (write, Int(result))
    }
}
