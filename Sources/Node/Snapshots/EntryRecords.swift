import Base
import Consensus

/// The encoding of consecutive log entries in a reply of KV.SNAPSHOT LOG and in the log archive (docs/internals/log-archive.md).
/// Archives store it, so a change needs a new version of their format.
///
///     each entry   UInt64 term | UInt8 kind | UInt32 payload length | payload
package enum EntryRecords {
    static let headerBytes: Int = 13

    package static func append(_ entries: some Sequence<Entry>, to buffer: ByteBuffer) {
        for entry in entries {
            buffer.append(integer: entry.term.rawValue)
            buffer.append(byte: entry.kind.rawValue)
            buffer.append(integer: UInt32(entry.payload.count))
            buffer.append(contentsOf: entry.payload)
        }
    }

    /// The entries, numbered from `first`; nil if the bytes are malformed.
    package static func decode(_ bytes: ByteView, first: LogIndex) -> [Entry]? {
        var reader = ByteReader(bytes)
        var entries: [Entry] = []
        while reader.remaining > 0 {
            guard let term = reader.integer(UInt64.self), let kind = reader.integer(UInt8.self).flatMap(Entry.Kind.init),
                let count = reader.integer(UInt32.self), let payload = reader.bytes(Int(count))
            else { return nil }
            let index = LogIndex(first.rawValue + UInt64(entries.count))
            entries.append(Entry(term: Term(term), index: index, kind: kind, payload: payload.array))
        }
        return entries
    }
}
