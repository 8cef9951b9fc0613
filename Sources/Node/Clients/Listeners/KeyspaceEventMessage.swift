import Base

/// A pub/sub message that is a keyspace event. Shard 0 sends every subscriber the events of all shards, but a Cluster client
/// subscribes on each master, and expects only that master's.
struct KeyspaceEventMessage {
    let key: ByteView

    /// Nil for any other message. It is in RESP2 form.
    init?(_ message: ByteView) {
        var strings: PushStrings = PushStrings(message)
        guard let kind = strings.next(),
            kind.equalsIgnoringCase("message") || kind.equalsIgnoringCase("pmessage") && strings.next() != nil,
            let channel = strings.next()
        else { return nil }
        if channel.rawBuffer.starts(with: "__keyspace@".utf8), let colon = channel.firstIndex(of: UInt8(ascii: ":")) {
            key = channel.dropFirst(colon + 1)
        } else if channel.rawBuffer.starts(with: "__keyevent@".utf8), let payload = strings.next() {
            key = payload
        } else {
            return nil
        }
    }
}
