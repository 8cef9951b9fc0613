import Base

/// The system keys of watches (`Execution.watchArguments`).
struct WatchSystemTable: SystemTable {
    static let kind = SystemKeyKind.watch

    /// The clients with intact watches, and those with a broken watch.
    private var watching: Set<ClientReference> = []
    private var broken: Set<ClientReference> = []

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        var reader = ByteReader(key)
        guard let client = ClientReference(&reader) else { return false }
        guard let database = reader.integer(UInt8.self) else {
            broken.insert(client)
            return true
        }
        watching.insert(client)
        return database < Execution.databases && value.count == 9 && value[0] <= 1 && value.integer(at: 1, as: Int64.self) >= -1
    }

    var fits: Bool { watching.isDisjoint(with: broken) }

    static func index(_ execution: Execution) {
        let watches = execution.indexes.watches
        execution.forEachSystemKey(kind) { key, value, _ in
            var reader = ByteReader(key)
            guard let client = ClientReference(&reader) else { unreachable("a watch has a client") }
            guard let database = reader.integer(UInt8.self) else { return watches.add(nil, of: client) }
            check(value.count == 9, "a watch stores the state of its key")
            watches.add(
                WatchTable.Key(
                    database: Int(database), name: key.dropFirst(reader.offset).array, wasAlive: value[0] == 1,
                    fields: Int(value.integer(at: 1, as: Int64.self))),
                of: client)
        }
        if !watches.isEmpty { execution.changeTracker.set(.watches, isActive: true) }
    }

    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {
        execution.stopWatching(client)
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        for client in execution.indexes.watches.clients.clients(of: owner, before: incarnation) { execution.stopWatching(client) }
    }

    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool {
        execution.indexes.watches.clients.hasClients(of: owner, before: incarnation)
    }
}
