import Base
import RESP

/// Each client sets a key that expires within about one transaction, watches it, and reads it in a transaction across shards. If the
/// watch holds, the transaction must see the key.
final class LeaseApplication: Application {
    override class var name: String { "leases" }

    /// By connection: the key that it watches and has seen.
    private var held: [Int: String] = [:]

    override func addClients() { addClients(2) }

    override func pause(of client: Client) -> Nanoseconds {
        held[client.connection] == nil ? options.thinkTime : Nanoseconds(1_000)
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if let key = held.removeValue(forKey: client.connection) { return use(key, from: client, to: buffer) }
        let key: String = "lease:\(client.nextToken())" + client.random.choice(of: tags)
        let check: (Reply?) throws(Violation) -> Void = { [unowned self, unowned client] reply throws(Violation) in
            if reply == nil { connections.disconnect(client) }
        }
        send(["UNWATCH"], from: client, to: buffer, check)
        let lifetime: Int = 2 << client.random.index(below: 8) + client.random.index(below: 8)
        // The memory limit may refuse it for the rest of the run. The GET then finds nothing.
        send(["SET", key, "1", "PX", "\(lifetime)"], from: client, to: buffer) { _ in }
        send(["WATCH", key], from: client, to: buffer, check)
        send(["GET", key], from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            if reply?.text != nil { held[client.connection] = key }
        }
    }

    private func use(_ key: String, from client: Client, to buffer: ByteBuffer) {
        let other: String = "lease:user" + client.random.choice(of: tags)
        let commands: [[String]] =
            client.random.chance(1, in: 3)
            ? [["EVAL", "return redis.call('GET',KEYS[2])", "2", other, key]] : [["INCR", other], ["GET", key]]
        sendTransaction(commands, from: client, to: buffer) { reply throws(Violation) in
            guard let reply, reply != .null, reply.elements?.last?.text == nil else { return }
            throw Violation(.transaction, "the watch on \(key) has held, but the transaction reads \(reply)")
        }
    }
}
