import Base
import Database

/// The deliveries whose replies are sent, until their confirmation goes into a shard's log. It waits for a batch that is sent anyway,
/// because in an entry of its own it would delay the worker's next command by an fsync.
struct DeferredConfirmations {
    /// A crash of the node delivers the elements of this period twice.
    static let delayMax: Nanoseconds = .milliseconds(5)
    private static let countMax: Int = 1024

    private var deliveries: [UInt64] = []
    /// When they must be proposed, even alone.
    private(set) var due: Instant = .never

    @inline(__always) var isEmpty: Bool { deliveries.isEmpty }
    var isFull: Bool { deliveries.count >= DeferredConfirmations.countMax }

    mutating func add(_ numbers: [UInt64], now: Instant) {
        deliveries += numbers
        due = min(due, now + DeferredConfirmations.delayMax)
    }

    mutating func take() -> [UInt64] {
        due = .never
        return exchange(&deliveries, with: [])
    }

    /// Whether they must precede the internal command with this code, which would requeue their elements.
    func mustPrecede(_ code: UInt8) -> Bool {
        !isEmpty && (code == InternalCommand.clientDisconnected.rawValue || code == InternalCommand.incarnationEnds.rawValue)
    }
}
