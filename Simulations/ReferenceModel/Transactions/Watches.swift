/// The keys that clients watch.
package struct Watches: Sendable {
    private struct Key {
        var database: Int
        var name: String
        /// Whether the key existed at WATCH.
        var existed: Bool
        /// When the key or the first of the fields that it had then expires.
        var expiryTime: Int
    }

    /// The keys of each client whose watches are intact.
    private var intact: [ClientID: [Key]] = [:]
    /// The clients whose next EXEC must abort.
    private var broken: Set<ClientID> = []

    package var clients: [ClientID] { Array(intact.keys) + broken }

    /// One for each intact watch, and one for each client whose watches are broken.
    package var systemKeyCount: Int { intact.values.reduce(broken.count) { $0 + $1.count } }

    mutating func add(_ name: String, in database: Int, of client: ClientID, _ data: Databases) {
        if broken.contains(client) || intact[client, default: []].contains(where: { $0.name == name && $0.database == database })
        {
            return
        }
        let stored: Databases.Stored? = data.live(name, in: database)
        intact[client, default: []].append(
            Key(database: database, name: name, existed: stored != nil, expiryTime: stored?.firstExpiryTime ?? .max))
    }

    /// Whether the client watches keys, and none has changed or expired.
    func areIntact(of client: ClientID, _ data: Databases) -> Bool {
        intact[client]?.allSatisfy { $0.expiryTime > data.now } ?? false
    }

    func exist(of client: ClientID) -> Bool { intact[client] != nil || broken.contains(client) }

    mutating func remove(where isGone: (ClientID) -> Bool) {
        for client in clients where isGone(client) {
            intact[client] = nil
            broken.remove(client)
        }
    }

    /// The removal of a key that had already expired at WATCH is no change.
    mutating func note(_ change: Change) {
        if change.kind != .value { return }
        breakAll { $0.name == change.key && $0.database == change.database && ($0.existed || !change.isExpiry) }
    }

    /// Call when a database was flushed or swapped. A key that is absent before and after has not changed.
    mutating func noteReplaced(_ database: Int, _ data: Databases) {
        breakAll { $0.database == database && ($0.existed || data.isLive($0.name, in: database)) }
    }

    private mutating func breakAll(where isChanged: (Key) -> Bool) {
        for (client, keys) in intact where keys.contains(where: isChanged) {
            intact[client] = nil
            broken.insert(client)
        }
    }
}

extension Databases {
    /// Whether a key exists and has not expired.
    func isLive(_ key: String, in database: Int) -> Bool { live(key, in: database) != nil }
}
