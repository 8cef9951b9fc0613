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
    /// How often a watch was added or broken.
    package private(set) var changeCount: Int = 0

    package var clients: [ClientID] { Array(intact.keys) + broken }

    /// The keys with an intact watch, in ascending order.
    package func keys(in database: Int) -> [String] {
        intact.values.joined().filter { $0.database == database }.map(\.name).sorted()
    }

    /// One for each intact watch, and one for each client whose watches are broken.
    package var systemKeyCount: Int { intact.values.reduce(broken.count) { $0 + $1.count } }

    mutating func add(_ name: String, in database: Int, of client: ClientID, _ data: Databases) {
        if broken.contains(client) || intact[client, default: []].contains(where: { $0.name == name && $0.database == database })
        {
            return
        }
        let stored: Databases.Stored? = data.live(name, in: database)
        changeCount += 1
        intact[client, default: []].append(
            Key(database: database, name: name, existed: stored != nil, expiryTime: stored?.firstExpiryTime ?? .max))
    }

    /// Whether the client watches keys, and none has changed, expired or lost a hash field to expiry.
    package func areIntact(of client: ClientID, _ data: Databases) -> Bool {
        intact[client]?.allSatisfy { $0.expiryTime > data.now } ?? false
    }

    /// Whether a key that the client watches has a TTL.
    package func mayExpire(of client: ClientID) -> Bool { intact[client]?.contains { $0.expiryTime != .max } ?? false }

    func exist(of client: ClientID) -> Bool { intact[client] != nil || broken.contains(client) }

    mutating func `break`(_ client: ClientID) {
        intact[client] = nil
        broken.insert(client)
        changeCount += 1
    }

    mutating func remove(where isGone: (ClientID) -> Bool) {
        for client in clients where isGone(client) {
            intact[client] = nil
            broken.remove(client)
        }
    }

    /// Call after the command that made the change. A key that was absent or expired before and after it has not changed.
    mutating func note(_ change: Change, _ data: Databases) {
        breakAll { key in
            let isTouched: Bool = change.kind == .value ? key.name == change.key : change.kind == .flush || change.kind == .swap
            return isTouched && key.database == change.database && (key.existed || data.live(key.name, in: key.database) != nil)
        }
    }

    private mutating func breakAll(where isChanged: (Key) -> Bool) {
        for (client, keys) in intact where keys.contains(where: isChanged) {
            intact[client] = nil
            broken.insert(client)
            changeCount += 1
        }
    }
}
