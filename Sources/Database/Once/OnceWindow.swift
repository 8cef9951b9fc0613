import Base
import Structures

/// A KV.ONCE id and the digest of its command.
struct OnceID: Equatable {
    var id: [UInt8]
    var digest: Digest
    /// `User.id` of the sender.
    var user: UInt64
    /// In a shard: the slot of the command's first key, with which the reply moves.
    var slot: Int?
}

/// How many KV.ONCE replies are stored per user, and for how long. Before cluster version 7, the oldest id is forgotten at a limit.
/// Since then, `replies` and `bytes` are what a user keeps at any age while the memory allows (`OnceRetention`).
struct OnceLimits: Equatable {
    var replies = 100_000
    /// The total size of ids and replies.
    var bytes = 64 << 20
    var seconds = 86_400
    /// The share of the memory while the nodes' size is unknown. It holds all that the limits above allow.
    var fallbackShareBytes: Int = 320 << 20
}

/// The replies stored before cluster version 4, when all users shared one window: the index of the system keys of kind
/// `onceReply`.
struct OnceWindow {
    /// Oldest first. May include replies that have already expired.
    private var order = RingBuffer<(sequence: UInt64, id: [UInt8])>()
    private(set) var count = 0
    private(set) var byteCount = 0

    /// What the replies count in `SystemMemory`.
    var storedBytes: Int { byteCount + count * (1 + SystemMemory.overheadBytes) }
    var oldest: (sequence: UInt64, id: [UInt8])? { order.first }

    mutating func add(_ sequence: UInt64, _ id: ByteView, bytes: Int) {
        order.append((sequence, id.array))
        count += 1
        byteCount += bytes
    }

    /// Drops the oldest element of `order`, after its reply was removed.
    mutating func dropOldest() { _ = order.popFirst() }

    /// Accounts for a removed reply.
    mutating func removed(bytes: Int) {
        count -= 1
        byteCount -= bytes
        check(count >= 0 && byteCount >= 0, "the KV.ONCE window's counters don't underflow")
    }
}
