import Base
import Synchronization

/// All that the main thread and one I/O thread share. Messages name a connection by its id on the main thread.
final class ThreadLink: Sendable {
    /// From the main thread.
    enum Command: BitwiseCopyable {
        /// The payload is the remote `SocketAddress`.
        case adopt(SocketID, descriptor: Int32, purpose: SocketPurpose)
        /// Send as much of the payload as the socket takes now, and forget the rest. Each gets one `Receipt.sent`.
        case send(SocketID, checksEnd: Bool)
        case setReading(SocketID, Bool)
        /// `Event.released` follows, unless it is on its way already.
        case release(SocketID)
        /// The receiver takes over one reference.
        case useCredentials(Unmanaged<SharedCredentials>)
        case releaseIdleBuffers
    }

    /// From the I/O thread. The main thread reads a receipt before every later `Event`, and also while it takes no input.
    enum Receipt: BitwiseCopyable {
        /// - Parameter hadEnded: the remote end had closed by the end of the send. Checked only on request.
        case sent(SocketID, bytes: Int, isBlocked: Bool, hadEnded: Bool)
        case writable(SocketID)
        /// The payload is a `ThreadCounts`.
        case counts
    }

    /// From the I/O thread.
    enum Event: BitwiseCopyable {
        /// The handshake on a protected port is done.
        case opened(SocketID, isEncrypted: Bool)
        case received(SocketID)
        /// - Parameter arrivedBytes: how much of all output the remote kernel had acknowledged by then.
        case inputEnded(SocketID, arrivedBytes: Int?)
        /// The thread no longer uses the descriptor. The payload is the reason, if the connection broke.
        case released(SocketID)
        /// The payload is a line for the log.
        case warning
    }

    /// The capacity for output, and again for input.
    static let channelBytes: Int = 1 << 20

    let commands: Channel<Command> = Channel(capacity: ThreadLink.channelBytes)
    let receipts: Channel<Receipt> = Channel(capacity: 128 << 10)
    let events: Channel<Event> = Channel(capacity: ThreadLink.channelBytes)
    let bell: Doorbell
    /// All I/O threads share it.
    let mainBell: Doorbell
    let isStopping: Atomic<Bool> = Atomic(false)

    init(bell: Doorbell, mainBell: Doorbell) {
        self.bell = bell
        self.mainBell = mainBell
    }
}

final class SharedCredentials: Sendable {
    let credentials: Credentials
    init(_ credentials: Credentials) { self.credentials = credentials }
}

/// What an I/O thread has counted since its last report.
struct ThreadCounts: BitwiseCopyable {
    private let values: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64)

    /// Resets the counters. Nil if they were all zero.
    init?(taking from: DriverStatistics) {
        if from.reads == 0 && from.writes == 0 && from.handshakeFailures == 0 && from.connectionsWithoutTLS == 0
            && from.tlsConnections == 0
        {
            return nil
        }
        values = (
            exchange(&from.reads, with: 0), exchange(&from.bytesRead, with: 0), exchange(&from.writes, with: 0),
            exchange(&from.bytesWritten, with: 0), exchange(&from.shortWrites, with: 0), exchange(&from.tlsConnections, with: 0),
            exchange(&from.connectionsWithoutTLS, with: 0), exchange(&from.handshakeFailures, with: 0)
        )
    }

    func add(to total: DriverStatistics) {
        total.reads += values.0
        total.bytesRead += values.1
        total.writes += values.2
        total.bytesWritten += values.3
        total.shortWrites += values.4
        total.tlsConnections += values.5
        total.connectionsWithoutTLS += values.6
        total.handshakeFailures += values.7
    }
}
