import Base
import RESP

/// Prefetches the keys of the next commands, so that their cache misses overlap (`KeyPrefetcher`). This never affects results.
extension StateMachine {
    /// The maximum number of keys prefetched together.
    package static let prefetchedKeysMax = KeyPrefetcher.window

    /// Prefetches keys from `next` until it returns nil, at most `prefetchedKeysMax`.
    @inline(__always)
    package func prefetchKeys(_ next: () -> (database: Int, key: ByteView)?) {
        var (database, keyspace) = (0, execution.keyspaces[0])
        for _ in 0..<KeyPrefetcher.window {
            guard let found = next() else { break }
            if found.database != database { (database, keyspace) = (found.database, execution.keyspaces[found.database]) }
            // A long argument is probably a script or a fragment, not a key, so don't hash it.
            if found.key.count <= 256 { prefetcher.note(found.key, in: keyspace) }
        }
        prefetcher.prefetchAhead()
    }

    /// Prefetches for the next items of an entry. It crosses batches, because without pipelining a batch has only one or two
    /// items.
    func prefetchAhead(_ entry: inout OpenEntry) {
        var (reader, end) = (entry.reader, entry.batchEnd)
        let scriptCalls: ScriptCallFilter = table.scriptCalls
        prefetchKeys {
            if reader.offset >= end, let batch = CommandBatch.batchHeader(&reader) { end = reader.offset + batch.byteCount }
            guard let found = CommandBatch.skipItem(&reader, end: end, scriptCalls: scriptCalls) else { return nil }
            entry.prefetchedEnd = reader.offset
            return found
        }
    }

    /// Prefetches for the next commands of the transaction in `arguments`, starting at argument `first`.
    func prefetchAhead(_ item: TransactionItem.Reader, from first: Int) {
        var (item, first) = (item, first)
        let views = arguments.views
        prefetchKeys {
            if first == views.count - 1 { return nil }
            defer { first += item.next() }
            return (execution.database, views[first + 1])
        }
    }
}
