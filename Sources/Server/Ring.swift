import Base
import CLinux
import Glibc
import Posix

/// Executes a batch of receives and sends with one system call, through io_uring. It belongs to the thread that created it.
///
/// No request waits for its socket, so the kernel holds no buffer or descriptor once `execute` has returned.
final class Ring {
    /// The most requests in a batch.
    static let capacity: Int = 256

    /// Memory that is shared with the kernel.
    private final class Mapping {
        private let start: UnsafeMutableRawPointer
        private let count: Int

        init(_ count: Int, of ring: Int32, at offset: Int) throws(PosixError) {
            guard let start = mmap(nil, count, PROT_READ | PROT_WRITE, MAP_SHARED, ring, offset), Int(bitPattern: start) != -1
            else { throw .system(operation: "map memory for io_uring", code: coracle_errno()) }
            (self.start, self.count) = (start, count)
        }

        deinit { munmap(start, count) }

        func at<Element>(_ offset: UInt32) -> UnsafeMutablePointer<Element> {
            (start + Int(offset)).assumingMemoryBound(to: Element.self)
        }
    }

    private let descriptor: Int32
    private let mappings: [Mapping]
    private let submissions: UnsafeMutablePointer<coracle_ring_submission>
    private let completions: UnsafeMutablePointer<coracle_ring_completion>
    private let submissionHead, submissionTail, completionHead, completionTail: UnsafeMutablePointer<UInt32>
    private var results: [Int32] = [Int32](repeating: 0, count: Ring.capacity)
    /// The number of requests in the current batch.
    private var count: Int = 0

    /// - Throws: `system` if the kernel is older than 6.1, or io_uring is forbidden.
    init() throws(PosixError) {
        var parameters: coracle_ring_parameters = coracle_ring_parameters()
        parameters.completions = UInt32(Ring.capacity)
        // CQSIZE, SUBMIT_ALL, SINGLE_ISSUER, DEFER_TASKRUN.
        parameters.flags = 1 << 3 | 1 << 7 | 1 << 12 | 1 << 13
        let descriptor: Int32 = coracle_ring_setup(UInt32(Ring.capacity), &parameters)
        if descriptor < 0 { throw .system(operation: "set up io_uring (Linux 6.1 or newer)", code: coracle_errno()) }
        let queueBytes: Int = max(
            Int(parameters.submission.array) + 4 * Ring.capacity, Int(parameters.completion.entries) + 16 * Ring.capacity)
        do throws(PosixError) {
            // A seccomp filter may forbid only this call.
            if coracle_ring_enter(descriptor, 0, 0) < 0 { throw .system(operation: "use io_uring", code: coracle_errno()) }
            mappings = [
                try Mapping(queueBytes, of: descriptor, at: 0), try Mapping(64 * Ring.capacity, of: descriptor, at: 0x1000_0000),
            ]
        } catch {
            close(descriptor)
            throw error
        }
        self.descriptor = descriptor
        let queues: Mapping = mappings[0]
        (submissionHead, submissionTail) = (queues.at(parameters.submission.head), queues.at(parameters.submission.tail))
        (completionHead, completionTail) = (queues.at(parameters.completion.head), queues.at(parameters.completion.tail))
        completions = queues.at(parameters.completion.entries)
        submissions = mappings[1].at(0)
        let order: UnsafeMutablePointer<UInt32> = queues.at(parameters.submission.array)
        for place in 0..<Ring.capacity { order[place] = UInt32(place) }
    }

    deinit { close(descriptor) }

    /// Adds a RECV to the batch.
    func receive(_ socket: Int32, into buffer: UnsafeMutableRawPointer, count: Int) { add(27, socket, buffer, count, flags: 0) }

    /// Adds a SEND to the batch. The bytes must stay valid until `execute` returns.
    func send(_ socket: Int32, _ bytes: ByteView) { add(26, socket, bytes.start, bytes.count, flags: coracle_msg_nosignal()) }

    private func add(_ operation: UInt8, _ socket: Int32, _ address: UnsafeRawPointer?, _ length: Int, flags: Int32) {
        check(count < Ring.capacity, "a batch fits into the ring")
        var entry: coracle_ring_submission = coracle_ring_submission()
        (entry.operation, entry.descriptor, entry.tag) = (operation, socket, UInt64(count))
        (entry.address, entry.length) = (UInt64(UInt(bitPattern: address)), UInt32(min(length, 1 << 30)))
        entry.operation_flags = UInt32(flags) | UInt32(MSG_DONTWAIT)
        submissions[(Int(submissionTail.pointee) + count) % Ring.capacity] = entry
        count += 1
    }

    /// Executes the batch. Element `i` is the result of its request `i`: a byte count, or a negative error number.
    func execute() -> [Int32] {
        let size: UInt32 = UInt32(exchange(&count, with: 0))
        let end: UInt32 = submissionTail.pointee &+ size
        coracle_store_release(submissionTail, end)
        while coracle_load_acquire(completionTail) != end {
            if coracle_ring_enter(descriptor, end &- coracle_load_acquire(submissionHead), size) >= 0 { continue }
            let code: Int32 = coracle_errno()
            check(code == EINTR || code == EAGAIN, "io_uring_enter fails only with a transient error: \(errorText(code))")
        }
        for place in 0..<Int(size) {
            let completion: coracle_ring_completion = completions[(Int(completionHead.pointee) + place) % Ring.capacity]
            results[Int(completion.tag)] = completion.result
        }
        coracle_store_release(completionHead, end)
        return results
    }
}
