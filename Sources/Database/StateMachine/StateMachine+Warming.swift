import Base
import RESP

/// Looking ahead at the keys of the next commands, so that the processor waits for all of them at once (`KeyWarmer`). No result depends on it.
extension StateMachine {
    /// Keys that one look ahead takes.
    package static let warmedKeysMax = KeyWarmer.window

    /// Looks ahead at the keys that `next` gives, until it has none or there are `warmedKeysMax`.
    @inline(__always)
    package func warmKeys(_ next: () -> (database: Int, key: ByteView)?) {
        var (database, keyspace) = (0, execution.keyspaces[0])
        for _ in 0..<KeyWarmer.window {
            guard let found = next() else { break }
            if found.database != database { (database, keyspace) = (found.database, execution.keyspaces[found.database]) }
            // A long word is a script or a piece rather than a key, and would be hashed for nothing.
            if found.key.count <= 256 { warmer.note(found.key, in: keyspace) }
        }
        warmer.warm()
    }

    /// The next items of an entry, across its batches: without pipelines a batch has one or two.
    func warm(_ entry: inout OpenEntry) {
        var (reader, end) = (entry.reader, entry.batchEnd)
        warmKeys {
            if reader.offset >= end, let batch = CommandBatch.batchHeader(&reader) { end = reader.offset + batch.byteCount }
            guard let found = CommandBatch.skipItem(&reader, end: end) else { return nil }
            entry.warmedEnd = reader.offset
            return found
        }
    }

    /// The next commands of the transaction in `arguments`, whose words begin at `first`.
    func warm(_ item: TransactionItem.Reader, from first: Int) {
        var (item, first) = (item, first)
        let words = arguments.views
        warmKeys {
            if first == words.count - 1 { return nil }
            defer { first += item.next() }
            return (execution.database, words[first + 1])
        }
    }
}
