import Base

/// Adds keys to all shards and never removes them. DBSIZE and KEYS must cover every key that was acknowledged before they were sent.
final class CensusApplication: Application {
    override class var name: String { "census" }

    /// No other client uses it.
    static let database: Int = 5

    private var sentCount: Int = 0
    private var acknowledged: [String] = []

    override func addClients() { addClients(2) }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(100) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.pipes[0].isUnused { return client.send("SELECT \(Self.database)", .setup, to: buffer) }
        let known: Int = acknowledged.count
        switch client.random.index(below: 4) {
        case 0:
            send(["DBSIZE"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply, !(known...sentCount).contains(Int(reply.wholeNumber ?? -1)) else { return }
                throw Violation(.scan, "DBSIZE gives \(reply), but there are \(known) to \(sentCount) keys")
            }
        case 1:
            send(["KEYS", "*"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply else { return }
                guard let keys = reply.texts, Set(keys).count == keys.count else { throw unexpected(reply, to: "KEYS") }
                if let key = Set(acknowledged.prefix(known)).subtracting(keys).min() {
                    throw Violation(.scan, "KEYS lacks \(key)")
                }
            }
        default:
            sentCount += 1
            let key: String = "counted:\(sentCount)"
            send(["SET", key, "1"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply else { return }
                if reply != .ok { throw unexpected(reply, to: "SET") }
                acknowledged.append(key)
            }
        }
    }
}
