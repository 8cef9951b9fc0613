import Base
import RESP
import ReferenceModel

/// Changes the limits of commands across shards and of KV.ONCE, so that the other applications reach them.
final class LimitsApplication: Application {
    override class var name: String { "limits" }

    override func addClients() { if options.availabilityCheck == nil { addClients(1) } }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(400) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let timeout: Int = client.random.choice(of: [10, 50, 300, 5_000])
        let bytes: Int = client.random.choice(of: [700, 3_000, 8 << 20, 8 << 20])
        client.send(
            ["CONFIG", "SET", "cross-shard-timeout-ms", "\(timeout)", "cross-shard-max-bytes", "\(bytes)"], .any, to: buffer)
        if options.dropsOnceReplies {
            client.send(["CONFIG", "SET", "once-max-replies", client.random.choice(of: ["0", "1", "1", "4"])], .any, to: buffer)
        }
    }
}

extension RunOptions {
    /// Whether `LimitsApplication` limits the stored replies of KV.ONCE. In the other runs every retry must get its reply.
    var dropsOnceReplies: Bool { availabilityCheck == nil && seed % 3 != 0 || hasSmallOnceShare }

    /// Whether a retry of KV.ONCE has learned only that its command was executed, in a run that allows this.
    func isDroppedOnceReply(_ reply: Reply) -> Bool { dropsOnceReplies && reply.isError(Model.droppedReplyError) }
}
