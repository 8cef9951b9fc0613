import Base

/// Sends a few transactions whose share and replies are so large that they travel in parts. Only the runs with default limits and
/// fast links can afford them.
final class LargeMessageApplication: Application {
    override class var name: String { "largeMessages" }

    /// The size of a part (docs/internals/cross-shard-commands.md#large-messages).
    private static let partBytes: Int = 1 << 20

    private var members: [Client] = []
    private var remaining: Int = 2

    override func addClients() { if options.availabilityCheck != nil { members = addClients(1) } }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(1_000) }
    override func releaseBlockedClients() { endPauses(of: members) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.pipes[0].isUnused || remaining == 0 || phase != .safety { return client.send("PING", .any, to: buffer) }
        remaining -= 1
        var places: [String] = otherTags
        client.random.permute(&places)
        // A message ends shortly before or after the end of a part. No two parts are equal.
        let count: Int = Self.partBytes * client.random.choice(of: [1, 1, 2]) + client.random.index(below: 200) - 100
        let value: String = String(decoding: (0..<count).map { UInt8(ascii: "a") + UInt8($0 / 1_000 % 23) }, as: UTF8.self)
        let key: String = "large" + places[1]
        let commands: [[String]] = [["EXISTS", "large:home" + places[0]], ["SET", key, value], ["GET", key], ["DEL", key]]
        sendTransaction(commands, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply, reply != .array([.integer(0), .ok, .text(value), .integer(1)]) else { return }
            throw unexpected(reply, to: "EXEC with \(count) bytes")
        }
    }
}
