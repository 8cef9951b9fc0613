import Base
import RESP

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
        guard let colon = channel.firstIndex(of: UInt8(ascii: ":")), let payload = strings.next(),
            let key = KeyspaceEventMessage.key(channel: channel, name: channel.dropFirst(colon + 1), payload)
        else { return nil }
        self.key = key
    }

    /// - Parameter name: the rest of the channel after the database.
    private static func key(channel: ByteView, name: ByteView, _ payload: ByteView) -> ByteView? {
        func begins(_ prefix: String) -> Bool { channel.rawBuffer.starts(with: prefix.utf8) }
        if begins("__keyspace@") || begins("__subkeyspace@") { return name }
        if begins("__keyevent@") { return payload }
        if begins("__subkeyspaceitem@") { return name.firstIndex(of: UInt8(ascii: "\n")).map { name.slice(0, $0) } }
        if begins("__subkeyspaceevent@") { return name.firstIndex(of: UInt8(ascii: "|")).map { name.dropFirst($0 + 1) } }
        guard begins("__subkeyevent@"), let colon = payload.firstIndex(of: UInt8(ascii: ":")),
            let length = parseInteger(payload.slice(0, colon)), (0..<Int64(payload.count - colon)).contains(length)
        else { return nil }
        return payload.slice(colon + 1, Int(length))
    }
}
