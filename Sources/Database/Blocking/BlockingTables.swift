import Base

/// The system keys of blocked commands, keyed by a sequence number that gives their arrival order (`WaiterHeader`).
struct WaiterSystemTable: SystemTable {
    static let kind = SystemKeyKind.waiter
    static let expiryRule = SystemTables.ExpiryRule.some

    private var clients: Set<ClientReference> = []

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        var reader = ByteReader(value)
        guard state.sequence(key) != nil, let head = WaiterHeader(&reader), StoredArguments.read(&reader, into: state.arguments),
            reader.remaining == 0, !head.keys.isEmpty, head.keys.upperBound <= state.arguments.count,
            case .command(let command) = state.table.resolve(state.arguments), command.flags.contains(.blocking)
        else { return false }
        if let once = head.once, !(1...Execution.onceIDBytesMax).contains(once.id.count) { return false }
        return clients.insert(head.client).inserted
    }

    static func index(_ execution: Execution) {
        var found: [(sequence: UInt64, record: [UInt8], expiryTime: Int64?)] = []
        execution.forEachSystemKey(kind) { key, value, expiryTime in
            found.append((key.integer(at: 0, as: UInt64.self).bigEndian, value.array, expiryTime))
        }
        for waiter in found.ordered(by: { $0.sequence < $1.sequence }) {
            waiter.record.withView { execution.index(sequence: waiter.sequence, $0, expiryTime: waiter.expiryTime) }
        }
    }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) { execution.waiterExpired(key) }

    /// Unblocks the client, and puts back any elements that it has not received yet.
    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {
        if let waiter = execution.waiters.waiter(of: client) { execution.removeWaiter(waiter) }
        execution.undoDeliveries(execution.indexes.pendingDeliveries.newestFirst(of: client))
        execution.observersChanged()
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        let isGone: (ClientReference) -> Bool = { $0.owner == owner && $0.incarnation < incarnation }
        for waiter in execution.waiters.inOrder where isGone(waiter.client) { execution.removeWaiter(waiter) }
        execution.undoDeliveries(execution.indexes.pendingDeliveries.newestFirst(of: owner).filter { isGone($0.client) })
        execution.setAbsent(owner, false)
        execution.observersChanged()
    }

    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool {
        execution.hasWaiting(owner)
    }
}

/// The system keys of pending deliveries: popped elements that their clients have not received yet
/// (`Execution.registerDelivery`).
struct PendingDeliverySystemTable: SystemTable {
    static let kind = SystemKeyKind.pendingDelivery

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        var reader = ByteReader(value)
        guard state.sequence(key) != nil, ClientReference(&reader) != nil, reader.integer(UInt64.self) != nil,
            let database = reader.integer(UInt8.self), database < Execution.databases, let commands = reader.integer(UInt8.self)
        else { return false }
        for _ in 0..<commands {
            guard StoredArguments.read(&reader, into: state.arguments),
                case .command(let command) = state.table.resolve(state.arguments),
                command.definition.traits.contains(.undoesPop)
            else { return false }
        }
        return reader.remaining == 0
    }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, value, _ in
            var reader = ByteReader(value)
            guard let client = ClientReference(&reader) else { unreachable("a stored pending delivery can be decoded") }
            execution.indexes.pendingDeliveries.add(key.integer(at: 0, as: UInt64.self).bigEndian, of: client)
        }
    }
}

/// The system keys of absent (unreachable) nodes, keyed by node id.
struct AbsentNodeSystemTable: SystemTable {
    static let kind = SystemKeyKind.absentNode

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.isNode(key) && value.isEmpty
    }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, _, _ in
            execution.waiters.park(NodeID(UInt32(truncatingIfNeeded: key.integer(at: 0, as: UInt64.self).bigEndian)))
        }
    }
}

extension Execution {
    /// Whether a node has blocked clients or pending deliveries.
    func hasWaiting(_ node: NodeID) -> Bool { waiters.hasAny(of: node) || indexes.pendingDeliveries.hasAny(of: node) }

    /// Marks a node as absent, so that its blocked clients are skipped, or as present, which restores their places in the queues.
    func setAbsent(_ node: NodeID, _ isAbsent: Bool) {
        if waiters.absent.contains(node) == isAbsent { return }
        let key = sequenceKey(UInt64(node.rawValue))
        if isAbsent {
            setSystemKey(.absentNode, key, .empty)
            waiters.park(node)
        } else {
            removeSystemKey(.absentNode, key)
            waiters.unpark(node)
        }
    }
}
