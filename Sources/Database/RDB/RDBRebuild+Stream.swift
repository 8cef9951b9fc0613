import Base
import RESP

// Rebuilds streams entry by entry. An untrimmed stream is often too large for one RESTORE.
extension RDBRebuild {
    /// Writes the commands that recreate a stream, except for the times at which its consumers were last seen.
    static func write(_ stream: StreamValue, key: ByteView, to writer: CommandWriter, _ commandWritten: () -> Void) {
        stream.entries.forEach { entry in
            writer.begin(3 + 2 * entry.fieldCount)
            writer.argument("XADD")
            writer.argument(key)
            entry.id.withText { writer.argument($0) }
            entry.forEachField { field, value in
                field.withBytes { writer.argument($0) }
                value.withBytes { writer.argument($0) }
            }
            commandWritten()
            return true
        }
        let position = stream.position
        if stream.count == 0 {
            // Adding an entry with MAXLEN 0 creates an empty stream.
            writer.begin(7)
            writer.argument("XADD")
            writer.argument(key)
            writer.argument("MAXLEN")
            writer.argument("0")
            max(position.lastID, StreamID(milliseconds: 0, sequence: 1)).withText { writer.argument($0) }
            writer.argument("field")
            writer.argument("value")
            commandWritten()
        }
        writer.begin(7)
        writer.argument("XSETID")
        writer.argument(key)
        position.lastID.withText { writer.argument($0) }
        writer.argument("ENTRIESADDED")
        writer.argument(text: "\(Int64(clamping: position.entriesAdded))")
        writer.argument("MAXDELETEDID")
        position.maxDeletedID.withText { writer.argument($0) }
        commandWritten()
        stream.forEachGroup { write($0, key: key, to: writer, commandWritten) }
    }

    private static func write(_ group: StreamGroup, key: ByteView, to writer: CommandWriter, _ commandWritten: () -> Void) {
        writer.begin(7)
        writer.argument("XGROUP")
        writer.argument("CREATE")
        writer.argument(key)
        writer.argument(group.name)
        group.lastID.withText { writer.argument($0) }
        writer.argument("ENTRIESREAD")
        writer.argument(text: "\(group.entriesRead)")
        commandWritten()
        group.forEachConsumer { name, _ in
            writer.begin(5)
            writer.argument("XGROUP")
            writer.argument("CREATECONSUMER")
            writer.argument(key)
            writer.argument(group.name)
            writer.argument(name)
            commandWritten()
        }
        group.forEachPending { id, pending in
            writer.begin(12)
            writer.argument("XCLAIM")
            writer.argument(key)
            writer.argument(group.name)
            writer.argument(group.consumerName(pending.consumer))
            writer.argument("0")
            id.withText { writer.argument($0) }
            writer.argument("TIME")
            writer.argument(text: "\(pending.deliveryTime)")
            writer.argument("RETRYCOUNT")
            writer.argument(text: "\(pending.deliveryCount)")
            writer.argument("FORCE")
            writer.argument("JUSTID")
            commandWritten()
            return true
        }
    }
}
