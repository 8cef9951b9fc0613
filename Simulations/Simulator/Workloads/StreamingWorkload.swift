import Base

/// The step that a reply to a streaming client belongs to.
enum StreamStep {
    /// The client increments its own counter.
    case increment
    /// It reads its own counter.
    case own
    /// It reads another client's counter, which some client has already seen at `floor`.
    case other(Int, floor: Int64)
}

/// What a streaming client knows about its counter, which no other client changes.
struct StreamState {
    /// The last value that a reply showed.
    var value: Int64 = 0
    /// Increments sent on connections that broke. Each may be executed once, at any time, or never.
    var unconfirmed: Int64 = 0
    /// The total number of increments sent.
    var sent: Int64 = 0
    /// The highest value that any client has seen.
    var seen: Int64 = 0
    /// Whether the client only reads for now. A read queued after a pending write could never be stale.
    var onlyReads = false
}

/// Streaming clients send without waiting for replies, like libraries that share one connection between threads. A connection's
/// replies must match sequential execution, and no read may return less than any client saw before the read was sent.
final class StreamingWorkload: Component {
    private lazy var prefix: String = world.uniqueName("stream")

    private func counter(_ client: Int) -> String { "\(prefix).\(client)" }

    func addClients() { for _ in 0..<options.streamerCount { world.addClient(.streamer, waitsForever: true) } }

    func sendStream(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        if client.random.chance(1, in: 40) { client.stream.onlyReads.toggle() }
        for _ in 0..<1 + client.random.index(below: 3) {
            switch (client.stream.onlyReads ? 2 : 0) + client.random.index(below: client.stream.onlyReads ? 4 : 6) {
            case 0...1:
                client.stream.sent += 1
                send("INCR \(counter(client.index))", .streamed(.increment))
            case 2...3: send("GET \(counter(client.index))", .streamed(.own))
            default:
                let others = clients.filter { if case .streamer = $0.role { true } else { false } }
                let other = client.random.choice(of: others)
                send("GET \(counter(other.index))", .streamed(.other(other.index, floor: other.stream.seen)))
            }
        }
    }

    func takeStreamed(_ step: StreamStep, _ reply: Reply, _ client: Client) throws(Violation) {
        var command: String {
            switch step {
            case .increment: "INCR \(counter(client.index))"
            case .own: "GET \(counter(client.index))"
            case .other(let index, _): "GET \(counter(index))"
            }
        }
        note(
            "client \(client.index) streams: \(command) → \(reply), at node \(client.link?.machines[1].map { machines[$0].id.rawValue } ?? 0)"
        )
        if world.isRefusal(reply) { return }
        guard let value = reply == .null ? 0 : reply.wholeNumber else {
            throw Violation(.reply, "client \(client.index) reads a counter and gets \(reply)")
        }
        if case .other(let index, let floor) = step {
            let other = clients[index]
            if value < floor || value > other.stream.sent {
                throw Violation(
                    .linearizability,
                    "client \(client.index) reads counter \(index) as \(value), but it was already seen at \(floor), and \(other.stream.sent) increments were sent"
                )
            }
            other.stream.seen = max(other.stream.seen, value)
            return
        }
        var least = client.stream.value
        if case .increment = step { least += 1 }
        if value < least || value > least + client.stream.unconfirmed {
            throw Violation(
                .linearizability,
                "client \(client.index) is the only writer of its counter and last saw \(client.stream.value); its next command, \(command), gives \(value), not \(least)"
                    + (client.stream.unconfirmed > 0 ? " to \(least + client.stream.unconfirmed)" : ""))
        }
        client.stream.unconfirmed -= value - least
        client.stream.value = value
        client.stream.seen = max(client.stream.seen, value)
    }
}
