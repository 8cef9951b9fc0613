import Base
import Node

/// A connection between two nodes, or between a client and a node: two pipes and who stands at their ends.
final class Link {
    /// Who stands at an end.
    enum End {
        /// A client connection of a machine's node in its `run`.
        case server(machine: Int, run: UInt64, id: ConnectionID)
        /// A peer connection of a machine's node in its `run`.
        case peer(machine: Int, run: UInt64, id: PeerLinkID)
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

    /// Number in the whole run, from 0.
    let number: Int
    /// Side 0 opened the connection, side 1 accepted it.
    var ends: [End]
    /// Machine at each side, kept after the end is gone; nil for a client.
    let machines: [Int?]
    /// Pipe 0 carries what side 0 sends.
    var pipes = [Pipe(), Pipe()]
    /// The usual delay of a chunk.
    var delay: Nanoseconds
    /// Bytes in flight above which a pipe takes no more.
    var capacity: Int
    /// The client has asked the node to close this connection behind its replies.
    var hasQuit = false
    /// The users that it has tried to log in as (`Simulation+Users`).
    var passes: [Int] = []
    /// It has reached data. Before that a node in trouble may answer AUTH by the users that it knows (docs/internals/access.md), and one that has
    /// none yet closes the connection.
    var isAccepted = false
    /// The node wants to know when its output has left up to this place.
    var awaitedPlace: Int?
    /// The node wants this connection closed when its output has left.
    var closesAfterOutput = false

    enum Use { case any, waits, listens }
    /// What the client is there for.
    var use = Use.any

    // What left the node for a client that waits for elements (`Simulation+Work`).
    let departed = ReplyReader()
    /// What the next reply that leaves belongs to.
    var asked = RingBuffer<Client.Expectation>()
    /// When the last reply left, and the place that it had an element of.
    var repliedAt: Instant?
    var served: Int?
    /// Places whose lines the client has left before somebody who had waited longer, since its last reply.
    var overtook: [Int] = []
    /// One of them from which it has got an element.
    var suspected: Int?

    init(number: Int, ends: [End], delay: Nanoseconds, capacity: Int) {
        check(ends.count == 2, "a connection has two ends")
        self.number = number
        self.ends = ends
        machines = ends.map(\.machine)
        self.delay = delay
        self.capacity = capacity
    }

    /// Nobody is left at either end.
    var isOver: Bool { ends[0].isGone && ends[1].isGone }
}
