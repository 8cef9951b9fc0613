import Base
import RESP

/// Prefetches the keys of the next commands, so that their cache misses overlap (`KeyPrefetcher`). This never affects results.
extension StateMachine {
    /// The maximum number of keys prefetched together.
    package static let prefetchedKeysMax = KeyPrefetcher.window

    /// Prefetches keys from `next` until it returns nil, at most `prefetchedKeysMax`.
    @inline(__always)
    package func prefetchKeys(_ next: () -> (database: Int, key: ByteView)?) {
        for _ in 0..<KeyPrefetcher.window {
            guard let found = next() else { break }
            prefetcher.note(found.key, in: .passUnretained(execution.keyspaces[found.database]))
        }
        prefetcher.prefetchEntries()
    }

    /// Decodes the next items of the open entry, and prefetches their likely keys: the first argument after the name, or the third for
    /// EVAL, FCALL and their variants.
    @inline(never)
    func decodeAhead(from reader: ByteReader, batchEnd: Int) {
        window.fill(from: reader, batchEnd: batchEnd)
        if window.count < 2 { return }
        let (scriptCalls, views): (ScriptCallFilter, Arguments.Views) = (table.scriptCalls, window.arguments.views)
        for index in 0..<window.count {
            let decoded: ItemWindow.Decoded = window[index]
            let isScript: Bool = decoded.argumentCount > 3 && scriptCalls.matches(views[decoded.firstArgument, in: decoded.bytes])
            let place: Int = isScript ? 3 : min(1, decoded.argumentCount &- 1)
            let key: ByteView = views[decoded.firstArgument &+ place, in: decoded.bytes]
            prefetcher.note(key, in: .passUnretained(execution.keyspaces[decoded.item.database]))
        }
        prefetcher.prefetchEntries()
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
