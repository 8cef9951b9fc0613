import Base
import RESP

/// Rewrites a move's messages on their way into the log of a shard at cluster version 6.
///
/// By that version's rules, a write that reallocates an arriving string also gives it its new TTL, and so counts one change less than a
/// write in place. Replicas differ in which they do. So the key's head goes first once more, without edits: that sets the TTL alike in
/// every replica of every release, and leaves none for the write to change.
///
/// The outboxes are replicated state, and keep the original messages. The leaders of both shards call this, because either may run
/// release 0.5.0. A second call changes nothing.
package enum ExpiryFirstEdits {
    /// - Parameter items: the encoded items of a batch of messages.
    /// - Returns: nil if they need no change.
    package static func rewrite(_ items: ByteView) -> ByteBuffer? {
        let arguments: Arguments = Arguments()
        var reader: ByteReader = ByteReader(items)
        var output: ByteBuffer?
        var copied: Int = 0
        while reader.remaining > 0 {
            let start: Int = reader.offset
            guard let item = CommandBatch.item(&reader, end: items.count, arguments: arguments) else { break }
            guard item.kind == .internalCommand, arguments.count == 4, InternalCommand.shardMessage.isNamed(by: arguments[0]),
                arguments[1].count == 1, arguments[1][0] == ShardMessage.Kind.edits.rawValue,
                let payload = rewrite(payload: arguments[3])
            else { continue }
            let (buffer, message): (ByteBuffer, Arguments) = (output ?? ByteBuffer(), Arguments())
            output = buffer
            buffer.append(items.slice(copied, start - copied))
            message.replace(with: [arguments[0].array, arguments[1].array, arguments[2].array, payload])
            CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: message, to: buffer)
            copied = reader.offset
        }
        output?.append(items.dropFirst(copied))
        return output
    }

    /// Nil if it needs no change, or if it is malformed, which the target reports.
    private static func rewrite(payload: ByteView) -> [UInt8]? {
        var reader: ByteReader = ByteReader(payload)
        var repeated: [Range<Int>] = []
        var previous: ByteView = .empty
        while reader.remaining > 0 {
            let start: Int = reader.offset
            guard EditedKey(&reader) != nil else { return nil }
            let head: ByteView = payload.slice(start, reader.offset - start)
            var kind: ValueEdit.Kind? = ValueEdit(&reader)?.kind
            // After `clear`, all replicas allocate the string.
            if kind == .bytes && !head.equals(previous) { repeated.append(start..<start + head.count) }
            while kind != .end {
                if kind == nil { return nil }
                kind = ValueEdit(&reader)?.kind
            }
            previous = head
        }
        if repeated.isEmpty { return nil }
        markCoverage("expirySentFirst")
        return ByteBuffer.bytes { output in
            var copied: Int = 0
            for head in repeated {
                output.append(payload.slice(copied, head.upperBound - copied))
                ValueEdit(.end).append(to: output)
                copied = head.lowerBound
            }
            output.append(payload.dropFirst(copied))
        }
    }
}
