import Base
import HTTP

/// Holds replies back during a strict snapshot (docs/design.md, 7.7). No reply is sent between recording this node's state and
/// receiving the last marker. Otherwise a client could carry information from after the cut to a node that has not recorded its
/// state yet.
///
/// Replies are written as usual, but the driver is not notified and sees an empty output buffer. Older replies that a slow client
/// has not read are held too, for a fraction of a second at most.
final class ReplyGate: NodeComponent {
    private let context: NodeContext
    private let clients: ClientTable
    private var heldSince: Instant?
    private var heldOutput: [ConnectionID] = []
    private var heldCloses: [ConnectionID] = []
    private var heldAnswers: [(request: HTTPRequestID, response: HTTPResponse)] = []
    private let noOutput: ByteBuffer = ByteBuffer(capacity: 16)

    init(_ context: NodeContext, _ clients: ClientTable) {
        self.context = context
        self.clients = clients
    }

    var isHolding: Bool { heldSince != nil }

    /// The output that may be sent to a client now; nil if the connection is gone.
    func output(of id: ConnectionID) -> ByteBuffer? {
        clients.unretained(id.rawValue)?._withUnsafeGuaranteedRef { output(of: $0) }
    }

    @inline(__always)
    private func output(of client: ClientConnection) -> ByteBuffer {
        isHolding || client.heldForVersion != nil ? output(ofHeld: client) : client.output
    }

    @inline(never)
    private func output(ofHeld client: ClientConnection) -> ByteBuffer {
        // A connection that the driver is closing gets no more replies, so its output is older than the hold.
        if client.flow.isLeaving { return client.output }
        if isHolding && !client.output.isEmpty && clients.markListed(client) { heldOutput.append(client.id) }
        return noOutput
    }

    func hold() {
        check(!isHolding && heldOutput.isEmpty && heldCloses.isEmpty, "replies are held once")
        heldSince = context.now.instant
    }

    /// Ends the hold. The held replies are sent with this turn's replies.
    func release() {
        guard let since = heldSince.take() else { unreachable("only held replies are released") }
        context.statistics.holdTime.record(context.now.instant - since)
        for id in heldOutput where clients[id] != nil { context.effects.clientOutput.append(id) }
        for id in heldCloses where clients[id] != nil {
            context.effects.closeClients.append((id, afterOutput: true))
        }
        context.effects.answers += heldAnswers
        heldAnswers.removeAll()
        heldOutput.removeAll(keepingCapacity: true)
        heldCloses.removeAll()
    }

    /// While holding: takes this turn's replies, and the closes that wait for them, out of the effects.
    func finishTurn() {
        if !isHolding { return clients.requestOutputReports() }
        heldOutput.append(contentsOf: context.effects.clientOutput)
        context.effects.clientOutput.removeAll(keepingCapacity: true)
        heldAnswers += context.effects.answers
        context.effects.answers.removeAll()
        heldCloses.append(contentsOf: context.effects.closeClients.filter(\.afterOutput).map(\.connection))
        context.effects.closeClients.removeAll(where: \.afterOutput)
    }

    var leak: String? { isHolding || !heldOutput.isEmpty || !heldCloses.isEmpty ? "held replies" : nil }
}
