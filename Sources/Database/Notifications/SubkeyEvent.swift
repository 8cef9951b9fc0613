import Base
import RESP

/// A hash event with its fields, on the channels of the flags S, T, I and V (docs/internals/notifications.md#subkey-events).
struct SubkeyEvent {
    /// A longer list of fields continues in another message.
    static let listBytesMax: Int = 1 << 20
    /// The flag I repeats the key for each field, so a short command could cause any amount of work.
    static let itemBytesMax: Int = 64 << 20

    let name: ByteView
    let key: ByteView
    let database: Int
    /// Each after its length (varint).
    let fields: ByteView

    func publish(_ kinds: KeyspaceEventKinds, _ execution: Execution) {
        let (channel, message): (ByteBuffer, ByteBuffer) = (ByteBuffer(capacity: 64), ByteBuffer(capacity: 64))
        if kinds.contains(.subkeysByKey) {
            begin(channel, "__subkeyspace@").append(key)
            message.append(name)
            message.append("|")
            publishLists(on: channel, after: message, execution)
        }
        if kinds.contains(.subkeysByEvent) {
            begin(channel, "__subkeyevent@").append(name)
            SubkeyEvent.append(counted: key, to: message)
            message.append("|")
            publishLists(on: channel, after: message, execution)
        }
        // A newline separates the key from the field.
        if kinds.contains(.subkeysByItem) && key.firstIndex(of: UInt8(ascii: "\n")) == nil {
            publishItems(on: channel, execution)
        }
        if kinds.contains(.subkeysByEventAndKey) {
            begin(channel, "__subkeyspaceevent@").append(name)
            channel.append("|")
            channel.append(key)
            publishLists(on: channel, after: message, execution)
        }
    }

    private func begin(_ channel: ByteBuffer, _ prefix: StaticString) -> ByteBuffer {
        KeyspaceEvents.begin(channel, prefix, database: database)
        return channel
    }

    /// Leaves `message` empty.
    private func publishLists(on channel: ByteBuffer, after message: ByteBuffer, _ execution: Execution) {
        let start: Int = message.count
        var reader: ByteReader = ByteReader(fields)
        while let field = reader.word() {
            if message.count > start { message.append(",") }
            SubkeyEvent.append(counted: field, to: message)
            if reader.remaining > 0 && message.count - start < max(SubkeyEvent.listBytesMax, key.count) { continue }
            execution.publish(channel.view, message.view, isEvent: true)
            message.truncate(to: start)
        }
        message.removeAll()
    }

    private func publishItems(on channel: ByteBuffer, _ execution: Execution) {
        begin(channel, "__subkeyspaceitem@").append(key)
        channel.append("\n")
        let start: Int = channel.count
        var (reader, bytes): (ByteReader, Int) = (ByteReader(fields), 0)
        while let field = reader.word() {
            bytes += key.count
            if bytes > SubkeyEvent.itemBytesMax {
                execution.local.statistics.droppedEvents += 1
                continue
            }
            channel.append(field)
            execution.publish(channel.view, name, isEvent: true)
            channel.truncate(to: start)
        }
    }

    private static func append(counted word: ByteView, to buffer: ByteBuffer) {
        buffer.append(decimal: Int64(word.count))
        buffer.append(":")
        buffer.append(word)
    }
}
