import CLinux
import Glibc
import Posix
import Synchronization

/// Wakes a thread through an eventfd, but only while it sleeps and only for the reasons that it has named.
///
/// The sleeper calls `arm` and then looks for work once more; the other thread publishes its work and then calls `ring`. All these
/// steps are sequentially consistent, so at least one of the two notices the other.
final class Doorbell: Sendable {
    struct Reasons: OptionSet {
        let rawValue: UInt8

        /// There are commands or input.
        static let work: Reasons = Reasons(rawValue: 1)
        /// The other thread has read messages, so there may be room or receipts.
        static let progress: Reasons = Reasons(rawValue: 2)
        static let all: Reasons = [.work, .progress]
    }

    let descriptor: Int32
    private let armed: Atomic<UInt8> = Atomic(0)

    init() throws(PosixError) {
        descriptor = eventfd(0, coracle_eventfd_cloexec() | coracle_eventfd_nonblock())
        if descriptor < 0 { throw .system(operation: "create an eventfd", code: coracle_errno()) }
    }

    deinit { close(descriptor) }

    func arm(for reasons: Reasons) { armed.store(reasons.rawValue, ordering: .sequentiallyConsistent) }
    func disarm() { armed.store(0, ordering: .relaxed) }

    func ring(for reasons: Reasons) {
        guard armed.load(ordering: .sequentiallyConsistent) & reasons.rawValue != 0,
            armed.exchange(0, ordering: .sequentiallyConsistent) != 0
        else { return }
        // It fails only if the counter is full, and the descriptor is readable then.
        _ = eventfd_write(descriptor, 1)
    }

    /// Sleeps outside the event loop. It may return early.
    func sleep(milliseconds: Int32 = -1) {
        var request: pollfd = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        var count: eventfd_t = 0
        if poll(&request, 1, milliseconds) == 1 { _ = eventfd_read(descriptor, &count) }
    }
}
