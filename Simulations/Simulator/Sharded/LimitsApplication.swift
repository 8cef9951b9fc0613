import Base
import RESP

/// Changes the limits of commands across shards, so that the other applications reach them.
final class LimitsApplication: Application {
    override class var name: String { "limits" }

    override func addClients() { if options.availabilityCheck == nil { addClients(1) } }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(400) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let timeout: Int = client.random.choice(of: [10, 50, 300, 5_000])
        let bytes: Int = client.random.choice(of: [700, 3_000, 8 << 20, 8 << 20])
        client.send(
            ["CONFIG", "SET", "cross-shard-timeout-ms", "\(timeout)", "cross-shard-max-bytes", "\(bytes)"], .any, to: buffer)
    }
}
