import Base

/// The system keys of subscriptions. A key holds the topic kind, the client and the topic name. For a named client, the value
/// holds the sequence number after which it gets all messages (`setCompleteSince`).
struct SubscriptionSystemTable: SystemTable {
    static let kind = SystemKeyKind.subscription

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        var reader = ByteReader(key)
        guard reader.integer(UInt8.self).flatMap(TopicKind.init) != nil, ClientReference(&reader) != nil else { return false }
        if value.count < 16 { return value.isEmpty || value.count == 8 }
        return value.count == 16 && value.integer(at: 0, as: UInt64.self) < value.integer(at: 8, as: UInt64.self)
    }

    static func index(_ execution: Execution) {
        execution.pubSub.clearSubscriptions()
        execution.forEachSystemKey(kind) { key, _, _ in
            var reader = ByteReader(key)
            guard let code = reader.integer(UInt8.self), let kind = TopicKind(rawValue: code),
                let client = ClientReference(&reader),
                let name = reader.bytes(reader.remaining)
            else { unreachable("a stored subscription can be decoded") }
            _ = execution.pubSub.subscriptions.add(kind, name, client)
        }
    }

    /// Ends the client's subscriptions, stores its position and forgets its name.
    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {
        execution.indexes.namedSubscribers.clientDisconnected(client, after: sequence, execution)
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        execution.indexes.namedSubscribers.clientsDisconnected(of: owner, before: incarnation, execution)
    }

    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool {
        execution.pubSub.subscriptions.subscribers.hasClients(of: owner, before: incarnation)
    }
}

/// The single system key that holds the patterns of volatile channels, whose messages bypass the log.
struct VolatileChannelSystemTable: SystemTable {
    static let kind = SystemKeyKind.volatileChannels

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && Execution.accepts(volatileChannels: value)
    }

    static func index(_ execution: Execution) {
        execution.configuration.setVolatilePatterns(execution.systemValue(kind, .empty).map(Execution.patterns) ?? [])
    }
}
