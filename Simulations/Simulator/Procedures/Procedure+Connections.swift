import Base
import Node

// Connections that stay open between commands, and that may get messages. No fault may strike while one is in use.
extension Procedure {
    final func connect(to machine: Machine, on listener: ClientListener = .ordinary) throws(Violation) -> Client {
        let client: Client = send([], to: machine, on: listener)
        client.download = []
        try converse(client, ["PING": "PONG"])
        return client
    }

    /// Sends commands without waiting.
    final func write(_ commands: [String], to client: Client) {
        client.script += commands.map(words)
        simulation.connections.sendScripted(client)
    }

    /// Waits for the next reply or message; nil if the node closes the connection instead.
    final func read(_ client: Client) throws(Violation) -> Reply? {
        while true {
            exchange(&client.download, with: [])?.withView { client.reader.append($0) }
            switch client.reader.next() {
            case .reply(let reply): return reply
            case .malformed(let reason): throw Violation(.reply, "client \(client.index) reads a malformed reply: \(reason)")
            case .incomplete: if isClosed(client) { return nil }
            }
            guard try simulation.advance(by: Self.waitMax, until: { client.download != [] || isClosed(client) }) else {
                throw Violation(.liveness, "client \(client.index) gets no reply or message")
            }
        }
    }

    private func isClosed(_ client: Client) -> Bool { client.link == nil && !client.isConnecting }

    final func receive(_ expected: String, by client: Client, after cause: String) throws(Violation) {
        try compare(read(client)?.plain ?? "a close", with: expected, after: cause)
    }

    /// Sends the commands as a pipeline, and compares their replies as `expect` does.
    final func converse(_ client: Client, _ table: KeyValuePairs<String, String>) throws(Violation) {
        write(table.map(\.key), to: client)
        for (command, expected) in table { try receive(expected, by: client, after: command) }
    }

    /// The client's output then stays in its node.
    final func stopReading(_ client: Client) {
        client.link?.capacity = 16
        client.link?.pipes[1].isHeld = true
    }

    final func resumeReading(_ client: Client) {
        guard let link = client.link, let machine = link.ends[1].machine else { return }
        link.capacity = options.capacity
        simulation.network.release(link.number)
        world.post(.writable(link, side: 1), to: machines[machine])
    }

    /// Whether the node has closed the connection, even if the client has not noticed.
    final func isDropped(_ client: Client) -> Bool { client.link?.closesAfterOutput ?? true }

    /// Performs about half of the steps, in any order. Each starts on an idle cluster, without connections and faults.
    final func performSome(of steps: [() throws(Violation) -> Void]) throws(Violation) {
        var order: [Int] = Array(steps.indices)
        random.permute(&order)
        for index in order.prefix((steps.count + 1) / 2) {
            hasFaults = false
            for client in clients { simulation.connections.disconnect(client) }
            try settle()
            try steps[index]()
        }
    }
}
