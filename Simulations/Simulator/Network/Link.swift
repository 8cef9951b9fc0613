import Base
import Node
import ReferenceModel

/// A connection between two nodes, or between a client and a node: two pipes and their endpoints.
final class Link {
    /// An endpoint.
    enum End {
        /// A node's end of a client connection. `generation` identifies the incarnation.
        case server(machine: Int, generation: UInt64, id: ConnectionID)
        /// A node's end of a peer connection. `generation` identifies the incarnation.
        case peer(machine: Int, generation: UInt64, id: PeerLinkID)
        /// A client.
        case client(Int)
        /// Closed at this end, or its process is gone.
        case gone

        var machine: Int? {
            switch self {
            case .server(let machine, _, _), .peer(let machine, _, _): machine
            case .client, .gone: nil
            }
        }

        var isGone: Bool {
            if case .gone = self { return true }
            return false
        }
    }

    /// Its number in the run, from 0.
    let number: Int
    /// Side 0 opened the connection, side 1 accepted it.
    var ends: [End]
    /// Machine at each side, kept after the end is gone; nil for a client.
    let machines: [Int?]
    /// Pipe 0 carries what side 0 sends.
    var pipes = [Pipe(), Pipe()]
    /// The usual delay of a chunk.
    var delay: Nanoseconds
    /// The maximum number of bytes in flight in each pipe.
    var capacity: Int
    /// How the log identifies a client connection, once the node has accepted it.
    var clientID: ClientID?
    /// The operations that had no reply when the client gave up the connection.
    var unansweredOperations: [Int] = []
    /// When the node last received the end of a request, by its own clock.
    var lastRequestAt: Instant = Instant(nanoseconds: 0)
    /// The client has asked for the end of the connection: by QUIT, a protocol error or a half-close.
    var hasQuit = false
    /// The client has sent a user name and password.
    var hasSentLogin: Bool = false
    var hasSentHTTP: Bool = false
    /// The ACL file that the node reads for this client's ACL LOAD, and the one that it has written for its ACL SAVE.
    var usersToLoad: String = ""
    var savedUsers: String = ""
    enum HalfClose { case sent, reported }
    /// Set if the client has closed only its sending side.
    var halfClose: HalfClose?
    /// The node has closed the connection only because the client asked for it, and no output was lost.
    var owesAllReplies: Bool = false
    /// The node wants to be notified when its output has been sent up to this offset.
    var awaitedOffset: Int?
    /// The node wants this connection closed once its output has been sent.
    var closesAfterOutput = false

    var listener: ClientListener = .ordinary
    /// The client of an `Application` has blocked or subscribed, so its node closes it if it may have missed something.
    var awaitsPushes: Bool = false
    /// The client has sent CLIENT SETNAME, so its subscriptions resume.
    var isNamed: Bool = false

    /// The client has sent a subscription command; it has sent such a command or CLIENT TRACKING.
    var hasSubscribed = false
    var getsPushes = false

    enum Use { case any, waits, subscribes }
    /// Whether the client blocks on elements, subscribes, or does neither.
    var use = Use.any

    /// Parses what the node has sent to a composed client (`BlockingChecker`).
    let departed = ReplyReader()

    init(number: Int, ends: [End], delay: Nanoseconds, capacity: Int) {
        check(ends.count == 2, "a connection has two ends")
        self.number = number
        self.ends = ends
        machines = ends.map(\.machine)
        self.delay = delay
        self.capacity = capacity
    }

    /// Whether both ends are closed.
    var isOver: Bool { ends[0].isGone && ends[1].isGone }
}
