import Base
import RESP
import Structures

/// Replicated watches. They are keyed by `ClientReference`, and change only through log entries. So a watch survives leader
/// changes and restarts of other nodes, and sees every change of its key. It comes from a logged WATCH or a `WatchHandover`.
///
/// While its watches are intact, a client has one system key (`WatchSystemTable`) per watched key. It is named by client,
/// database and key, and holds the key's state at WATCH. After a change, a single system key named by the client alone replaces
/// them.
extension Execution {
    /// The maximum number of keys that one client may watch.
    static let watchedKeysMax = 1 << 16
    /// The maximum total size of the names of all watched keys.
    static let watchedBytesMax = 64 << 20

    /// Executes WATCH for the keys in `arguments`.
    package func watchArguments() {
        if item.kind == .transaction { return reply.error("ERR WATCH inside MULTI is not allowed") }
        let client = item.client
        let watcher = indexes.watches.watcher(client)
        // The transaction will abort anyway.
        if watcher?.isBroken ?? false { return reply.ok() }
        if let shard, shard.mayBounce, !(1..<arguments.count).allSatisfy({ serves(arguments[$0]) }) {
            breakWatch(of: client)
            return reply.ok()
        }
        var bytes = 0
        for index in 1..<arguments.count { bytes += arguments[index].count }
        if let rejectionReason = rejectionReason(toWatching: arguments.count - 1, bytes: bytes, watcher) {
            // The keys are not watched, so the transaction that depends on them must abort.
            if let watcher { indexes.watches.break(watcher) }
            return reply.error(text: rejectionReason)
        }
        for index in 1..<arguments.count { watch(watchedState(of: arguments[index]), client) }
        changeTracker.set(.watches, isActive: true)
        reply.ok()
    }

    private func rejectionReason(toWatching keys: Int, bytes: Int, _ watcher: WatchTable.Watcher?) -> String? {
        if (watcher?.keys.count ?? 0) + keys > Execution.watchedKeysMax {
            return "ERR a connection can watch \(Execution.watchedKeysMax) keys at most; none was added"
        }
        if indexes.watches.byteCount + bytes > Execution.watchedBytesMax {
            return "ERR the names of all watched keys may have \(Execution.watchedBytesMax) bytes at most; none was added"
        }
        return refusal(ofStoring: .watches, keys: keys, bytes: bytes)
    }

    /// A key of the selected database as it is now.
    func watchedState(of name: ByteView) -> WatchTable.Key {
        let entry = peek(name)
        let fields = entry.map { $0.hasFieldExpiries ? visibleFields($0) : -1 } ?? -1
        return WatchTable.Key(database: database, name: name.array, wasAlive: entry != nil, fields: fields)
    }

    private func watch(_ key: WatchTable.Key, _ client: ClientReference) {
        let watchKey = key.name.withView { systemKeys.watch(client, key.database, $0) }
        if systemValue(.watch, watchKey) != nil { return }
        let value = ByteBuffer(capacity: 16)
        value.append(byte: key.wasAlive ? 1 : 0)
        value.append(integer: Int64(key.fields))
        setSystemKey(.watch, watchKey, value.view)
        indexes.watches.add(key, of: client)
    }

    /// Adds watches that began earlier.
    func adoptWatches(_ keys: [WatchTable.Key], of client: ClientReference) {
        if indexes.watches.watcher(client)?.isBroken == true { return }
        for key in keys { watch(key, client) }
        watchersChanged()
    }

    /// Whether a key exists if and only if it did at WATCH, and a hash with field TTLs has as many fields.
    func looksUnchanged(_ key: WatchTable.Key) -> Bool {
        guard let entry = key.name.withView({ keyspaces[key.database].find($0) }), isAlive(entry) else { return !key.wasAlive }
        return key.wasAlive && (key.fields < 0 || entry.type == .hash && visibleFields(entry) == key.fields)
    }

    /// Enables key change reports while any client watches keys.
    func watchersChanged() { changeTracker.set(.watches, isActive: !indexes.watches.isEmpty || !indexes.localWatches.isEmpty) }

    /// The number of unexpired fields of a hash.
    private func visibleFields(_ entry: StoredKey) -> Int {
        guard entry.hasFieldExpiries else { return entry.elementCount }
        let hash = unsafeDowncast(entry.collection, to: HashValue.self)
        hash.setReaderTime(at: expiryCutoff)
        return hash.count
    }

    // MARK: ending a watch

    /// Removes a client's watches. Returns true if no watched key has changed, or if it had no watches.
    @discardableResult
    package func stopWatching(_ client: ClientReference) -> Bool {
        guard let watcher = indexes.watches.watcher(client) else { return true }
        let isIntact: Bool = isIntact(watcher)
        if watcher.isBroken && watcher.keys.isEmpty {
            removeSystemKey(.watch, systemKeys.client(client))
        } else {
            removeWatchKeys(watcher)
        }
        indexes.watches.remove(watcher)
        watchersChanged()
        return isIntact
    }

    /// Makes a client's next transaction abort, whether or not it watches keys here.
    func breakWatch(of client: ClientReference) {
        if let watcher = indexes.watches.watcher(client) {
            if !watcher.isBroken { indexes.watches.break(watcher) }
            return
        }
        indexes.watches.add(nil, of: client)
        setSystemKey(.watch, systemKeys.client(client), ByteView("!"))
        changeTracker.set(.watches, isActive: true)
    }

    /// Whether a client watches keys, and none of them has changed.
    func hasIntactWatches(_ client: ClientReference) -> Bool { indexes.watches.watcher(client).map(isIntact) ?? false }

    private func isIntact(_ watcher: WatchTable.Watcher) -> Bool {
        !watcher.isBroken && watcher.keys.allSatisfy(isUnexpiredSinceWatch)
    }

    /// Whether the key and its hash fields have not expired since WATCH. Expiry can happen without any command.
    private func isUnexpiredSinceWatch(_ key: WatchTable.Key) -> Bool {
        if !key.wasAlive { return true }
        return key.name.withView { name in
            guard let entry = keyspaces[key.database].find(name), isAlive(entry)
            else { return false }
            return key.fields < 0 || visibleFields(entry) == key.fields
        }
    }

    private func removeWatchKeys(_ watcher: WatchTable.Watcher) {
        for key in watcher.keys {
            let removed = key.name.withView { removeSystemKey(.watch, systemKeys.watch(watcher.client, key.database, $0)) }
            check(removed, "every watched key has a system key")
        }
    }

    // MARK: changes

    /// Notes that a key was changed or created, or is about to be deleted.
    func breakWatches(_ name: ByteView, _ database: Int) {
        func isChange(_ key: WatchTable.Key) -> Bool {
            // Deleting a key that had already expired at WATCH, or swapping in an expired one with SWAPDB, is not a change.
            if key.wasAlive { return true }
            guard let entry = keyspaces[database].find(name) else { return true }
            return isAlive(entry)
        }
        if !indexes.watches.isEmpty { indexes.watches.changed(name, database, isChange) }
        if !indexes.localWatches.isEmpty { indexes.localWatches.changed(name, database, isChange) }
    }

    /// Notes that a database is about to be flushed, or swapped with `other`.
    func breakWatches(ofAll database: Int, replacedBy other: Int? = nil) {
        func isChange(_ key: WatchTable.Key) -> Bool {
            if key.database != database { return false }
            return key.name.withView { name in
                if key.wasAlive || exists(name, database) { return true }
                return other.map { exists(name, $0) } ?? false
            }
        }
        indexes.watches.changedAny(isChange)
        indexes.localWatches.changedAny(isChange)
    }

    private func exists(_ name: ByteView, _ database: Int) -> Bool {
        keyspaces[database].find(name).map { isAlive($0) } ?? false
    }

    /// At the end of an item, stores which watches it broke.
    func storeBrokenWatches() {
        for watcher in indexes.localWatches.takeBroken() { indexes.localWatches.removeWatchedKeys(watcher) }
        let broken = indexes.watches.takeBroken()
        if broken.isEmpty { return }
        for watcher in broken {
            removeWatchKeys(watcher)
            indexes.watches.removeWatchedKeys(watcher)
            setSystemKey(.watch, systemKeys.client(watcher.client), ByteView("!"))
        }
        endCommand()
    }

    // MARK: for CLIENT LIST

    /// The number of keys that a client watches; nil if one of them has changed.
    package func watchedKeys(of client: ClientReference) -> Int? {
        guard let watcher = indexes.localWatches.watcher(client) ?? indexes.watches.watcher(client) else { return 0 }
        return watcher.isBroken ? nil : watcher.keys.count
    }
}
