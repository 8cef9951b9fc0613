import Base

/// The in-memory index of the system keys of kind `watch`, or of a node's local watches. A change looks up only the watchers of its key.
///
/// A client's watch is *broken* once one of its keys has changed. Its next EXEC aborts, so its keys are no longer tracked.
final class WatchTable {
    /// A key as it was at WATCH.
    struct Key {
        let database: Int
        let name: [UInt8]
        let wasAlive: Bool
        /// For a hash with field TTLs, the number of unexpired fields, which detects a later field expiry. Otherwise -1.
        let fields: Int
    }

    final class Watcher {
        let client: ClientReference
        var keys: [Key] = []
        var isBroken = false

        init(_ client: ClientReference) { self.client = client }
    }

    /// One key of one watcher.
    private struct Link: Comparable {
        let watcher: Watcher
        /// An index into `watcher.keys`.
        let index: Int

        static func == (a: Link, b: Link) -> Bool { a.watcher === b.watcher && a.index == b.index }

        static func < (a: Link, b: Link) -> Bool {
            a.watcher === b.watcher ? a.index < b.index : a.watcher.client < b.watcher.client
        }
    }

    private let seed: UInt64
    private var watchers: [ClientReference: Watcher] = [:]
    /// The keys of `watchers`.
    private(set) var clients: OrderedSet<ClientReference> = OrderedSet()
    /// The intact watchers of a key, by the hash of its name and database. Other keys may have the same hash.
    private var byKey: [UInt64: OrderedSet<Link>] = [:]
    /// The watchers whose watch broke since the last `takeBroken`.
    private var broken: [Watcher] = []
    /// The total size of all watched keys' names.
    private(set) var byteCount = 0
    /// The number of watched keys, counted for each watcher.
    private(set) var linkCount: Int = 0

    init(seed: UInt64) { self.seed = seed }

    var isEmpty: Bool { watchers.isEmpty }
    var keyCount: Int { byKey.count }

    func watcher(_ client: ClientReference) -> Watcher? { watchers[client] }

    private func slot(_ name: ByteView, _ database: Int) -> UInt64 { hash(name, seed: seed &+ UInt64(database)) }

    /// Adds a watched key; nil marks the client's watch as already broken.
    func add(_ key: Key?, of client: ClientReference) {
        let watcher = watchers[client] ?? Watcher(client)
        if watchers.updateValue(watcher, forKey: client) == nil { clients.insert(client) }
        guard let key else {
            watcher.isBroken = true
            return
        }
        watcher.keys.append(key)
        byteCount += key.name.count
        linkCount += 1
        let link = Link(watcher: watcher, index: watcher.keys.count - 1)
        byKey[key.name.withView { slot($0, key.database) }, default: OrderedSet()].insert(link)
    }

    private func unlink(_ watcher: Watcher) {
        for (index, key) in watcher.keys.enumerated() {
            let slot = key.name.withView { self.slot($0, key.database) }
            byKey[slot]?.remove(Link(watcher: watcher, index: index))
            if byKey[slot]?.isEmpty ?? false { byKey[slot] = nil }
        }
    }

    /// Drops a client's keys from the index.
    func removeWatchedKeys(_ watcher: Watcher) {
        if !watcher.isBroken { unlink(watcher) }
        for key in watcher.keys { byteCount -= key.name.count }
        linkCount -= watcher.keys.count
        watcher.keys.removeAll()
    }

    /// Drops a client.
    func remove(_ watcher: Watcher) {
        removeWatchedKeys(watcher)
        watchers[watcher.client] = nil
        clients.remove(watcher.client)
    }

    /// Breaks the watches on a changed key for which `isChange` returns true.
    func changed(_ name: ByteView, _ database: Int, _ isChange: (Key) -> Bool) {
        guard let found = byKey[slot(name, database)] else { return }
        for link in found where !link.watcher.isBroken {
            let key = link.watcher.keys[link.index]
            let isBroken = key.database == database && key.name.withView { $0.equals(name) } && isChange(key)
            if isBroken { `break`(link.watcher) }
        }
    }

    /// Breaks the watches on all keys for which `isChange` returns true.
    func changedAny(_ isChange: (Key) -> Bool) {
        // The order does not matter, because `takeBroken` sorts.
        for watcher in watchers.values where !watcher.isBroken && watcher.keys.contains(where: isChange) { `break`(watcher) }
    }

    /// Marks a client's watch as broken.
    func `break`(_ watcher: Watcher) {
        // Further changes of its keys in the same script or transaction must not visit it again.
        unlink(watcher)
        watcher.isBroken = true
        broken.append(watcher)
    }

    func checkInvariants() {
        let keys = watchers.values.flatMap(\.keys)
        check(byteCount == keys.reduce(0) { $0 + $1.name.count }, "the bytes of watched keys are counted")
        let intact = watchers.values.reduce(0) { $0 + ($1.isBroken ? 0 : $1.keys.count) }
        check(intact == byKey.values.reduce(0) { $0 + $1.count }, "the index has the watched keys, and no others")
    }

    /// The watchers broken since the last call, sorted by client.
    func takeBroken() -> [Watcher] {
        if broken.isEmpty { return [] }
        let taken = broken.filter { watchers[$0.client] === $0 }.sorted { $0.client < $1.client }
        broken.removeAll()
        return taken
    }
}
