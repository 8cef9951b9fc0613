import Base

/// The keys that clients watch for their transactions, as an index of the system records of the kind `watch`: who watches a key is found by
/// every change of it, and nobody else pays.
///
/// A client whose key has changed is *broken*: its next EXEC carries out nothing. Its keys are then of no interest any more.
final class WatchTable {
    /// A key as it was at WATCH.
    struct Key {
        let database: Int
        let name: [UInt8]
        let wasAlive: Bool
        /// Fields of a hash that have deadlines: when one is over, the hash has changed though nobody did anything. -1 without such fields.
        let fields: Int
        /// The string that it held; noted where a bug is planted alone (`ExecutionFaults.missReturn`).
        var text: [UInt8]?
    }

    final class Watcher {
        let client: ClientReference
        var keys: [Key] = []
        var isBroken = false

        init(_ client: ClientReference) { self.client = client }
    }

    private let seed: UInt64
    private var watchers: [ClientReference: Watcher] = [:]
    /// Who watches a key, by the hash of its name and database. Others may have the same one.
    private var byKey: [UInt64: [Watcher]] = [:]
    /// Those that broke since the last `takeBroken`.
    private var broken: [Watcher] = []
    /// Bytes of all keys' names.
    private(set) var byteCount = 0

    init(seed: UInt64) { self.seed = seed }

    var isEmpty: Bool { watchers.isEmpty }

    func watcher(_ client: ClientReference) -> Watcher? { watchers[client] }

    private func slot(_ name: ByteView, _ database: Int) -> UInt64 { hash(name, seed: seed &+ UInt64(database)) }

    /// Adds a key, or with nil notes that one has changed already.
    func add(_ key: Key?, of client: ClientReference) {
        let watcher = watchers[client] ?? Watcher(client)
        watchers[client] = watcher
        guard let key else {
            watcher.isBroken = true
            return
        }
        watcher.keys.append(key)
        byteCount += key.name.count
        byKey[key.name.withView { slot($0, key.database) }, default: []].append(watcher)
    }

    /// Drops a client's keys from the index.
    func forgetKeys(_ watcher: Watcher) {
        for key in watcher.keys {
            let slot = key.name.withView { self.slot($0, key.database) }
            if !isPlanted("watchedBytesLeak") { byteCount -= key.name.count }
            byKey[slot]?.removeAll { $0 === watcher }
            if byKey[slot]?.isEmpty ?? false { byKey[slot] = nil }
        }
        watcher.keys.removeAll()
    }

    /// Drops a client.
    func remove(_ watcher: Watcher) {
        forgetKeys(watcher)
        watchers[watcher.client] = nil
        broken.removeAll { $0 === watcher }
    }

    /// The clients of a node's runs before one, in their order.
    func clients(of owner: NodeID, before incarnation: Incarnation) -> [ClientReference] {
        watchers.keys.filter { $0.owner == owner && $0.incarnation < incarnation }.ordered()
    }

    /// Breaks those who watch a key that has changed, where `isChange` agrees.
    func changed(_ name: ByteView, _ database: Int, _ isChange: (Key) -> Bool) {
        guard let found = byKey[slot(name, database)] else { return }
        for watcher in found where !watcher.isBroken {
            let isBroken = watcher.keys.contains {
                $0.database == database && $0.name.withView { $0.equals(name) } && isChange($0)
            }
            if isBroken { `break`(watcher) }
            if isBroken && isPlanted("firstWatcherOnly") { return }
        }
    }

    /// Breaks those who watch any key for which `isChange` holds.
    func changedAny(_ isChange: (Key) -> Bool) {
        // In any order: nothing is seen of it (`takeBroken`).
        for watcher in watchers.values where !watcher.isBroken && watcher.keys.contains(where: isChange) { `break`(watcher) }
    }

    /// Notes that a client has lost its watch.
    func `break`(_ watcher: Watcher) {
        watcher.isBroken = true
        broken.append(watcher)
    }

    func checkInvariants() {
        let keys = watchers.values.flatMap(\.keys)
        check(byteCount == keys.reduce(0) { $0 + $1.name.count }, "the bytes of watched keys are counted")
        check(keys.count == byKey.values.reduce(0) { $0 + $1.count }, "the index has the watched keys, and no others")
    }

    /// Those that broke since the last call, in the order of the clients.
    func takeBroken() -> [Watcher] {
        if broken.isEmpty { return [] }
        let taken = broken.sorted { $0.client < $1.client }
        broken.removeAll()
        return taken
    }
}
