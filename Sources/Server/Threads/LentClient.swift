import Base
import Posix

/// The main thread's record of a connection that an I/O thread serves.
///
/// Output stays in the node's buffer until a receipt says that the kernel has taken it; the thread gets a copy. "Consumed" thus
/// means the same as without threads, which pending deliveries, slow readers and the memory account rely on.
struct LentClient {
    enum Phase {
        /// The slot holds no lent connection.
        case none
        /// Not reported to the owner yet.
        case opening(Opening)
        case open
        /// The owner has closed it, and the thread still has the descriptor. With a deadline, the close is graceful.
        case closing(Instant?)
    }

    final class Opening {
        let purpose: SocketPurpose
        let address: SocketAddress

        init(_ purpose: SocketPurpose, _ address: SocketAddress) {
            self.purpose = purpose
            self.address = address
        }
    }

    enum Input {
        case open
        /// It has ended. The owner learns of that when it reads again.
        case ended
        case endReported
    }

    /// The most bytes in one send. After a short send, the next has `sliceBytesMin`, which covers the records that TLS has sealed.
    static let sliceBytesMax: Int = ThreadLink.channelBytes / 4
    static let sliceBytesMin: Int = 64 << 10

    var socket: SocketID = SocketID(packed: 0)
    var phase: Phase = .none
    var thread: Int = 0
    var isEncrypted: Bool = false
    var isReading: Bool = true
    var input: Input = .open
    /// How much output had arrived when the input ended.
    var arrivedBytes: Int?

    var buffer: ByteBuffer?
    /// The bytes at the front of `buffer` that the owner has asked to send. The node may hold later ones back.
    var offeredBytes: Int = 0
    var sentBytes: Int = 0
    var sliceBytes: Int = LentClient.sliceBytesMax
    /// The thread has a slice, and its receipt has not been read. There is one at a time.
    var isInFlight: Bool = false
    /// The socket is full.
    var isBlocked: Bool = false
    /// It is in `ThreadedBackend.backlog`.
    var isListed: Bool = false
    /// The owner is about to close it, and can offer nothing more.
    var isFinishing: Bool = false
    /// The sends of the offered bytes must check whether the remote end has closed.
    var checksEnd: Bool = false
    /// What `sentBytes` must reach before the input after this `ThreadedBackend.round` is taken.
    var debt: (round: UInt64, end: Int) = (0, 0)

    var isOpen: Bool { if case .open = phase { true } else { false } }
    var isClosing: Bool { if case .closing = phase { true } else { false } }
    /// Whether offered bytes wait for the thread, and not for the client.
    var isSending: Bool { isOpen && (isInFlight || offeredBytes > 0 && !isBlocked) }

    /// Consumes bytes that the kernel has taken.
    mutating func noteSent(_ bytes: Int) {
        guard let buffer else { unreachable("only offered bytes are sent") }
        // The node drops the output of a client that it closes, but still compares `passed` with its pending deliveries.
        if buffer.count < bytes { buffer.append(zeros: bytes - buffer.count) }
        buffer.consume(bytes)
        sentBytes += bytes
        offeredBytes = max(0, offeredBytes - bytes)
        if offeredBytes == 0 { checksEnd = false }
    }
}
