import Base
import HTTP
import Storage

/// What a driver has to do at the end of a turn, in this order:
/// 1. send the peers' output (`peerOutput`), one write per link;
/// 2. send the clients' output (`clientOutput`), one write per connection;
/// 3. carry out `disk` in order; a log write may run inline now, its completion is the next turn's first event;
/// 4. close, dial, log.
///
/// Output stays in the node's buffers: the driver asks `Node.output(of:)` for the buffer and consumes what the socket took.
/// What the socket did not take stays there; the driver sends it when the socket is writable again, without a new effect.
/// The arrays are reused: the driver empties them with `removeAll()` when done.
package struct NodeEffects {
    /// Links that have new output.
    package var peerOutput: [PeerLinkID] = []
    /// Connections that have new output.
    package var clientOutput: [ConnectionID] = []
    /// Connections that the node waits for until their output has left up to a place (`ByteBuffer.passed`), or all of it, after this turn's was sent: then
    /// the driver reports `clientOutputLeft`.
    package var awaitOutput: [(connection: ConnectionID, through: Int)] = []
    /// Those of `awaitOutput` whose output must not be lost. Where one has ended its sending side and may be gone altogether, which the node need not know
    /// yet, it counts as left when the other end's kernel has it. If the connection ends without that, the driver reports `clientOutputLost` first.
    package var awaitArrival: [ConnectionID] = []
    /// Disk work, in order.
    package var disk: [DiskOperation] = []
    /// Client connections to close; with `afterOutput`, once their output has left (within the driver's linger limit).
    package var closeClients: [(connection: ConnectionID, afterOutput: Bool)] = []
    /// Peer links to close at once.
    package var closePeers: [PeerLinkID] = []
    /// Where nodes are to be dialled that the driver was not told of at the start. To be heeded before `dial`.
    package var addresses: [(node: NodeID, address: String)] = []
    /// Nodes to dial.
    package var dial: [NodeID] = []
    /// Stop or resume reading from a client (its unanswered commands or output are at the limit).
    package var reading: [(connection: ConnectionID, enabled: Bool)] = []
    /// From now on, so many clients are let in at most (CONFIG SET maxclients): never more than the node was started for.
    package var clientsMax: Int?
    /// What those are answered who asked with HTTP.
    package var answers: [(request: WebRequestID, response: HTTPResponse)] = []
    /// ACL LOAD and ACL SAVE.
    package var usersFiles: [UsersFileJob] = []
    /// For the operator's log.
    package var log: [LogLine] = []
    /// The node has finished an orderly shutdown: the process may end with this exit code.
    package var exit: Int32?

    package init() {}

    /// Empties everything and keeps the memory.
    package mutating func removeAll() {
        peerOutput.clear()
        clientOutput.clear()
        awaitOutput.clear()
        awaitArrival.clear()
        disk.clear()
        closeClients.clear()
        closePeers.clear()
        addresses.clear()
        dial.clear()
        reading.clear()
        answers.clear()
        log.clear()
        usersFiles.clear()
        clientsMax = nil
        exit = nil
    }
}

/// A line for the operator. Levels as in swift-log.
package struct LogLine: Sendable {
    package enum Level: UInt8, Sendable, Comparable {
        case debug, info, notice, warning, error
        package static func < (a: Level, b: Level) -> Bool { a.rawValue < b.rawValue }
    }
    package var level: Level
    package var message: String
    package init(_ level: Level, _ message: String) {
        self.level = level
        self.message = message
    }
}
