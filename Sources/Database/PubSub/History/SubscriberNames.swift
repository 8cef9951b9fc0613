import Base

/// The names of subscribers: the in-memory index of the system keys of kind `subscriberName`.
struct SubscriberNames {
    private var names: [ClientReference: [UInt8]] = [:]
    /// For each name in use, a node-local number that identifies it, and the number of clients with that name.
    private var uses: [[UInt8]: (number: UInt64, count: Int)] = [:]
    private var lastNumber: UInt64 = 0

    func name(of client: ClientReference) -> [UInt8]? { names[client] }

    /// The number of a client's name (`NamedSubscriptions`).
    func number(of client: ClientReference) -> UInt64? { names[client].flatMap { uses[$0]?.number } }

    /// The number of clients that have this name.
    func count(of name: [UInt8]) -> Int { uses[name]?.count ?? 0 }

    mutating func set(_ name: [UInt8], of client: ClientReference) {
        remove(client)
        names[client] = name
        lastNumber += 1
        let use = uses[name] ?? (lastNumber, 0)
        uses[name] = (use.number, use.count + 1)
    }

    mutating func remove(_ client: ClientReference) {
        guard let name = names.removeValue(forKey: client), let use = uses[name] else { return }
        uses[name] = use.count > 1 ? (use.number, use.count - 1) : nil
    }

    /// The clients of a node's incarnations before `incarnation`, ascending.
    func clients(of owner: NodeID, before incarnation: Incarnation) -> [ClientReference] {
        names.keys.filter { $0.owner == owner && $0.incarnation < incarnation }.ordered()
    }
}

/// The delivery progress of a node incarnation that has named subscribers.
struct DeliveryProgress {
    var incarnation: Incarnation
    /// Its subscribers have received all messages up to this sequence number. The node reports this periodically, because it
    /// can't be asked after a crash.
    var sequence: UInt64
    /// When a peer lost contact with the node, in milliseconds since 1970; 0 if none did.
    var unreachableSince: Int64 = 0

    /// How long `unreachableSince` applies. After that it applies only while the node is marked absent.
    static let unreachableMilliseconds: Int64 = 10_000
}
