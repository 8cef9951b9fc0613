import Base
import RESP

/// A pub/sub message that is a keyspace event. Shard 0 sends every subscriber the events of all shards, but a Cluster client
/// subscribes on each master, and expects only that master's.
struct KeyspaceEventMessage {
    let key: ByteView

    /// Nil for any other message. It is in RESP2 form.
    init?(_ message: ByteView) {
        guard let headerEnd = message.firstIndex(of: 0x0A) else { return nil }
        var rest: ByteView = message.dropFirst(headerEnd + 1)
        func nextString() -> ByteView? {
            guard let end = rest.firstIndex(of: 0x0A), end > 2, rest[0] == UInt8(ascii: "$"),
                let length = parseInteger(rest.slice(1, end - 2)), length >= 0, length <= rest.count - end - 3
            else { return nil }
            defer { rest = rest.dropFirst(end + 3 + Int(length)) }
            return rest.slice(end + 1, Int(length))
        }
        guard let kind = nextString(),
            kind.equalsIgnoringCase("message") || kind.equalsIgnoringCase("pmessage") && nextString() != nil,
            let channel = nextString()
        else { return nil }
        if channel.rawBuffer.starts(with: "__keyspace@".utf8), let colon = channel.firstIndex(of: UInt8(ascii: ":")) {
            key = channel.dropFirst(colon + 1)
        } else if channel.rawBuffer.starts(with: "__keyevent@".utf8), let payload = nextString() {
            key = payload
        } else {
            return nil
        }
    }
}
