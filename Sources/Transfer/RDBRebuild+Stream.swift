import Base
import Database
import RESP
import Structures

// Rebuilds streams entry by entry. An untrimmed stream is often too large for one RESTORE.
extension RDBRebuild {
    /// Writes the commands that recreate a stream, except for the times at which its consumers were last seen, and the counters
    /// of its idempotent ids.
    static func write(_ stream: StreamValue, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback) {
        func command(_ name: StaticString, _ rest: String...) {
            writer.begin(2 + rest.count)
            writer.argument(name)
            writer.argument(key)
            for word in rest { writer.argument(text: word) }
            commandWritten()
        }
        func text(_ id: StreamID) -> String { "\(id.milliseconds)-\(id.sequence)" }
        let position: StreamValue.Position = stream.position
        func setPosition(entriesAdded: Int64) {
            command(
                "XSETID", text(position.lastID), "ENTRIESADDED", "\(entriesAdded)", "MAXDELETEDID", text(position.maxDeletedID))
        }

        // XCLAIM, XNACK and XIDMPRECORD need an entry, so a deleted one that is still referred to gets a temporary one.
        let placeholders: [StreamID] = deletedReferencedIDs(of: stream)
        var unwritten: ArraySlice<StreamID> = placeholders[...]
        stream.entries.forEach { entry in
            while let id = unwritten.first, id < entry.id { command("XADD", text(unwritten.removeFirst()), "field", "value") }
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
        for id in unwritten { command("XADD", text(id), "field", "value") }
        if stream.count == 0 && placeholders.isEmpty {
            // Adding an entry with MAXLEN 0 creates an empty stream.
            command("XADD", "MAXLEN", "0", text(max(position.lastID, StreamID(milliseconds: 0, sequence: 1))), "field", "value")
        }
        let entriesAdded: Int64 = Int64(clamping: position.entriesAdded)
        setPosition(entriesAdded: max(entriesAdded, Int64(stream.count + placeholders.count)))
        stream.forEachGroup { write($0, key: key, to: writer, commandWritten) }
        if let producers = stream.producers {
            command("XCFGSET", "IDMP-DURATION", "\(producers.summary.seconds)", "IDMP-MAXSIZE", "\(producers.summary.idsMax)")
            producers.forEach { record in
                if record.id > position.lastID || record.id == .zero { return true }
                writer.command([
                    Array("XIDMPRECORD".utf8), key.array, record.producer.array, record.name.array, Array(text(record.id).utf8),
                ])
                commandWritten()
                return true
            }
        }
        if placeholders.isEmpty { return }

        // XDEL raises the largest deleted ID, which XSETID can't reset to zero. So trim wherever the original may have been trimmed.
        for id in placeholders where stream.count > 0 && id > position.firstID { command("XDEL", text(id)) }
        command("XTRIM", "MAXLEN", "\(stream.count)")
        setPosition(entriesAdded: entriesAdded)
    }

    /// The IDs of deleted entries that are pending or have an idempotent id, in order.
    private static func deletedReferencedIDs(of stream: StreamValue) -> [StreamID] {
        var ids: Set<StreamID> = []
        func take(_ id: StreamID) -> Bool {
            if id > .zero && id <= stream.position.lastID && stream.entries.find(id) == nil { ids.insert(id) }
            return true
        }
        stream.forEachGroup { $0.forEachPending { id, _ in take(id) } }
        stream.producers?.forEach { take($0.id) }
        return ids.ordered()
    }

    private static func write(_ group: StreamGroup, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback) {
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
        for (id, pending) in group.releasedEntries {
            let options: [String] = [
                "FAIL", "RETRYCOUNT", "\(pending.deliveryCount)", "FORCE", "IDS", "1", id.withText { $0.text },
            ]
            writer.command([Array("XNACK".utf8), key.array, group.name.array] + options.map { Array($0.utf8) })
            commandWritten()
        }
        group.forEachPending { id, pending in
            if pending.isReleased { return true }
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
