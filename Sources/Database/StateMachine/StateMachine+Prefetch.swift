import Base
import RESP

/// Feeds the `KeyPrefetcher` with the keys of log items, transactions and reads. This never affects results.
extension StateMachine {
    /// How many commands execute between two steps of the prefetcher. It must be a power of two. Larger steps measured slower
    /// (docs/decisions/0007-write-path.md).
    @inlinable package static var prefetchStep: Int { 4 }

    /// Prefetches for a list of commands. Call it before each command whose index is a multiple of `prefetchStep`.
    ///
    /// - Parameter key: returns the likely key of the command at an index.
    package func prefetchKeys(before index: Int, of count: Int, key: (Int) -> (database: Int, key: ByteView)) {
        func step(from first: Int, keys: Int) {
            prefetcher.requestEntries()
            for position in min(first, count)..<min(first + keys, count) {
                let found: (database: Int, key: ByteView) = key(position)
                addPrefetchedKey(found.key, database: found.database)
            }
            prefetcher.requestSlots()
        }
        if index == 0 { step(from: 0, keys: KeyPrefetcher.depth) }
        step(from: index + KeyPrefetcher.depth, keys: KeyPrefetcher.step)
    }

    /// One step for the open entry, which adds the keys of the lookahead's next `count` items.
    @inline(never)
    func prefetchItems(_ count: Int) {
        if execution.pubSub.history.expectsChannels { prefetchChannels() }
        let scriptCalls: ScriptCallFilter = table.scriptCalls
        prefetcher.requestEntries()
        for _ in 0..<count {
            guard let (database, key) = lookahead.next(scriptCalls) else { break }
            addPrefetchedKey(key, database: database)
        }
        prefetcher.requestSlots()
    }

    /// After a PUBLISH, the lookahead's next keys are probably channels too.
    @inline(never)
    private func prefetchChannels() {
        var ahead: KeyLookahead = lookahead
        let scriptCalls: ScriptCallFilter = table.scriptCalls
        execution.pubSub.history.prefetchChannels { ahead.next(scriptCalls)?.key }
    }

    /// Prefetches for the next `KeyPrefetcher.depth` commands of the transaction in `arguments`, starting at argument `first`. Most
    /// transactions are too short for a pipeline, so both stages run at once.
    func prefetchAhead(_ item: TransactionItem.Reader, from first: Int) {
        var (item, first) = (item, first)
        let views = arguments.views
        prefetcher.requestEntries()
        for _ in 0..<KeyPrefetcher.depth where first < views.count - 1 {
            addPrefetchedKey(views[first + 1], database: execution.database)
            first += item.next()
        }
        prefetcher.requestSlots()
        prefetcher.requestEntries()
    }

    /// Prefetches the first keys of one command, so that their cache misses overlap.
    func prefetchKeys(at indexes: some Collection<Int>, of arguments: Arguments, database: Int) {
        prefetcher.requestEntries()
        for index in indexes.prefix(KeyPrefetcher.depth) { addPrefetchedKey(arguments[index], database: database) }
        prefetcher.requestSlots()
        prefetcher.requestEntries()
    }

    @inline(__always)
    private func addPrefetchedKey(_ key: ByteView, database: Int) {
        prefetcher.add(key, in: .passUnretained(execution.keyspaces[database]))
    }
}
