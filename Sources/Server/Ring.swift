import Base
import CLinux
import Glibc
import Posix

/// An io_uring instance and its receive buffers. It belongs to the thread that created it, and the kernel processes its requests
/// only within `submit` and `wait`.
final class Ring {
    typealias Completion = coracle_ring_completion

    private static let submissionCount: UInt32 = 256
    private static let completionCount: UInt32 = 4096
    static let bufferCount = 512
    /// The size of a receive buffer. It is not a power of two, because then all buffers would start in the same few CPU cache
    /// sets.
    static let bufferBytes = 16 << 10 + 192

    /// Memory that is shared with the kernel.
    private final class Mapping {
        let start: UnsafeMutableRawPointer
        private let count: Int

        init(_ count: Int, of ring: Int32 = -1, at offset: Int = 0) throws(PosixError) {
            let flags = ring < 0 ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED
            guard let start = mmap(nil, count, PROT_READ | PROT_WRITE, flags, ring, offset), Int(bitPattern: start) != -1 else {
                throw .system(operation: "map memory for io_uring", code: coracle_errno())
            }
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
    private let completions: UnsafeMutablePointer<Completion>
    private let submissionHead, submissionTail, completionHead, completionTail: UnsafeMutablePointer<UInt32>
    private let provided: UnsafeMutablePointer<coracle_ring_buffer>
    private let buffers: UnsafeMutableRawPointer
    private var providedTail: UInt16 = 0

    /// - Throws: `system` if the kernel is older than 6.1, or io_uring is forbidden.
    init() throws(PosixError) {
        var parameters = coracle_ring_parameters()
        parameters.completions = Ring.completionCount
        // CQSIZE, SUBMIT_ALL, SINGLE_ISSUER, DEFER_TASKRUN.
        parameters.flags = 1 << 3 | 1 << 7 | 1 << 12 | 1 << 13
        let descriptor = coracle_ring_setup(Ring.submissionCount, &parameters)
        if descriptor < 0 { throw .system(operation: "set up io_uring (Linux 6.1 or newer)", code: coracle_errno()) }
        let mappings: [Mapping]
        do throws(PosixError) {
            let queueBytes = max(
                parameters.submission.array + 4 * Ring.submissionCount, parameters.completion.entries + 16 * Ring.completionCount)
            mappings = [
                try Mapping(Int(queueBytes), of: descriptor),
                try Mapping(64 * Int(Ring.submissionCount), of: descriptor, at: 0x1000_0000),
                try Mapping(16 * Ring.bufferCount), try Mapping(Ring.bufferCount * Ring.bufferBytes),
            ]
            if coracle_ring_provide(descriptor, mappings[2].at(0), UInt32(Ring.bufferCount)) != 0 {
                throw .system(operation: "register buffers with io_uring", code: coracle_errno())
            }
        } catch {
            close(descriptor)
            throw error
        }
        (self.descriptor, self.mappings) = (descriptor, mappings)
        let queues = mappings[0]
        (submissionHead, submissionTail) = (queues.at(parameters.submission.head), queues.at(parameters.submission.tail))
        (completionHead, completionTail) = (queues.at(parameters.completion.head), queues.at(parameters.completion.tail))
        completions = queues.at(parameters.completion.entries)
        (submissions, provided, buffers) = (mappings[1].at(0), mappings[2].at(0), mappings[3].start)
        let order: UnsafeMutablePointer<UInt32> = queues.at(parameters.submission.array)
        for place in 0..<Ring.submissionCount { order[Int(place)] = place }
        for number in 0..<Ring.bufferCount { provide(number) }
    }

    deinit { close(descriptor) }

    // MARK: requests

    /// Receives until it is cancelled, the connection ends or the buffers run out (multishot RECV with a selected buffer).
    func receive(_ socket: Int32, tag: UInt64) { request(27, socket, tag) { ($0.flags, $0.mode) = (1 << 5, 1 << 1) } }

    /// Sends what the socket accepts immediately (SEND). The bytes must stay valid until the completion.
    func send(_ socket: Int32, _ bytes: ByteView, tag: UInt64) {
        request(26, socket, tag) {
            ($0.address, $0.length) = (UInt64(UInt(bitPattern: bytes.start)), UInt32(min(bytes.count, 1 << 30)))
            $0.operation_flags = UInt32(coracle_msg_nosignal()) | UInt32(MSG_DONTWAIT)
        }
    }

    /// Completes once, when the descriptor is readable (POLL_ADD).
    func poll(_ descriptor: Int32, tag: UInt64) { request(6, descriptor, tag) { $0.operation_flags = UInt32(POLLIN) } }

    /// Cancels a request, which then delivers its last completion (ASYNC_CANCEL).
    func cancel(_ other: UInt64, tag: UInt64) { request(14, -1, tag) { $0.address = other } }

    private var unsubmitted: UInt32 { submissionTail.pointee &- coracle_load_acquire(submissionHead) }

    private func request(_ operation: UInt8, _ descriptor: Int32, _ tag: UInt64, _ fill: (inout coracle_ring_submission) -> Void)
    {
        if unsubmitted == Ring.submissionCount { submit() }
        var entry = coracle_ring_submission()
        (entry.operation, entry.descriptor, entry.tag) = (operation, descriptor, tag)
        fill(&entry)
        submissions[Int(submissionTail.pointee % Ring.submissionCount)] = entry
        coracle_store_release(submissionTail, submissionTail.pointee &+ 1)
    }

    /// Submits all queued requests.
    func submit() {
        while unsubmitted > 0 {
            if coracle_ring_submit(descriptor, unsubmitted) < 0 { requireTransientError() }
        }
    }

    /// Submits and waits for a completion, indefinitely if `timeout` is nil. It may return early.
    func wait(_ timeout: Nanoseconds?) {
        if coracle_ring_wait(descriptor, unsubmitted, timeout.map { Int64(clamping: $0.rawValue) } ?? -1) < 0 {
            requireTransientError()
        }
    }

    private func requireTransientError() {
        let code = coracle_errno()
        check(
            code == ETIME || code == EINTR || code == EAGAIN || code == EBUSY,
            "io_uring_enter fails only with a transient error: \(errorText(code))")
    }

    // MARK: completions

    /// Removes and returns the oldest completion.
    func take() -> Completion? {
        let head = completionHead.pointee
        if head == coracle_load_acquire(completionTail) { return nil }
        defer { coracle_store_release(completionHead, head &+ 1) }
        return completions[Int(head % Ring.completionCount)]
    }

    /// Passes the bytes that a completion received, if any, to `body`, then returns their buffer to the kernel.
    func withBytes(of completion: Completion, _ body: (ByteView) -> Void) {
        if completion.flags & 1 == 0 { return }
        let (number, count) = (Int(completion.flags >> 16), Int(completion.result))
        check(number < Ring.bufferCount && count <= Ring.bufferBytes, "the kernel fills only registered buffers")
        if count > 0 { body(ByteView(start: buffers + number * Ring.bufferBytes, count: count)) }
        provide(number)
    }

    private func provide(_ number: Int) {
        let entry = provided + Int(providedTail) % Ring.bufferCount
        entry.pointee.address = UInt64(UInt(bitPattern: buffers + number * Ring.bufferBytes))
        entry.pointee.length = UInt32(Ring.bufferBytes)
        entry.pointee.number = UInt16(number)
        providedTail &+= 1
        coracle_ring_publish(provided, providedTail)
    }
}

extension Ring.Completion {
    /// Whether this is the last completion of its request.
    var isLast: Bool { flags & 2 == 0 }
}
