import Base
import RESP

/// An entry on its way to a change stream. It points into the bytes that it was read from.
///
///     UInt8 1 if it ends a transaction | key | event | details
///
/// The last three each follow their length (varint). So do the names and values of the further fields, which make up the details.
struct ChangeEntry {
    /// Stands for entries that could not be stored.
    static var loss: ChangeEntry { ChangeEntry(event: ByteView("lost")) }

    var isLast: Bool = false
    var key: ByteView = .empty
    let event: ByteView
    var details: ByteView = .empty

    var isLoss: Bool { event.equals(ByteView("lost")) }
    /// What it is charged in the `MemoryBudget`.
    var chargedBytes: Int { key.count + event.count + details.count + 2 * MemoryBudget.overheadBytes }

    func append(to buffer: ByteBuffer) {
        buffer.append(byte: isLast ? 1 : 0)
        buffer.append(word: key)
        buffer.append(word: event)
        buffer.append(word: details)
    }

    static func areWellFormed(_ entries: ByteView) -> Bool {
        var reader: ByteReader = ByteReader(entries)
        while reader.remaining > 0 {
            guard let entry = ChangeEntry(&reader) else { return false }
            var fields: ByteReader = ByteReader(entry.details)
            while fields.remaining > 0 { if fields.word() == nil || fields.word() == nil { return false } }
        }
        return true
    }

    /// - Parameter closing: marks the last entry as the end of a transaction.
    @inline(__always)
    static func forEach(in entries: ByteView, closing: Bool = false, _ body: (ChangeEntry) -> Void) {
        var reader: ByteReader = ByteReader(entries)
        while reader.remaining > 0 {
            guard var entry = ChangeEntry(&reader) else { unreachable("entries are validated when they arrive") }
            if closing && reader.remaining == 0 { entry.isLast = true }
            body(entry)
        }
    }
}

extension ChangeEntry {
    init?(_ reader: inout ByteReader) {
        guard let flag = reader.integer(UInt8.self), let key = reader.word(), let event = reader.word(),
            let details = reader.word()
        else { return nil }
        self.init(isLast: flag == 1, key: key, event: event, details: details)
    }
}
