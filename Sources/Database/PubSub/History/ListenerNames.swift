import Base

/// The names that clients who listen have given themselves: the index of the system records of kind `listenerName`.
struct ListenerNames {
    private var names: [ClientReference: [UInt8]] = [:]
    /// Ascending.
    private var bearers: [[UInt8]: [ClientReference]] = [:]

    func name(of client: ClientReference) -> [UInt8]? { names[client] }

    /// All clients of a name, ascending.
    func bearers(of name: [UInt8]) -> [ClientReference] { bearers[name] ?? [] }

    mutating func set(_ name: [UInt8], of client: ClientReference) {
        remove(client)
        names[client] = name
        var all = bearers[name] ?? []
        all.insert(client, at: all.firstIndex { client < $0 } ?? all.count)
        bearers[name] = all
    }

    mutating func remove(_ client: ClientReference) {
        guard let name = names.removeValue(forKey: client) else { return }
        bearers[name]?.removeAll { $0 == client }
        if bearers[name]?.isEmpty == true { bearers[name] = nil }
    }

    /// The clients of a node's runs before one, ascending.
    func clients(of owner: NodeID, before incarnation: Incarnation) -> [ClientReference] {
        names.keys.filter { $0.owner == owner && $0.incarnation < incarnation }.ordered()
    }
}

/// A node's run with named clients.
struct ListeningRun {
    var incarnation: Incarnation
    /// Messages up to here have certainly reached them. The node says so again and again, as nobody can ask it when it has ended.
    var sequence: UInt64
    /// When another node lost sight of it, in milliseconds since 1970; 0 if none did.
    var unheardSince: Int64 = 0

    /// That says something for so long, and afterwards only while the node counts as absent.
    static let unheardMilliseconds: Int64 = 10_000
}
