import Base

/// The system keys of the message history (`Execution.keep`).
struct HistorySystemTable: SystemTable {
    static let kind = SystemKeyKind.history

    private typealias Place = (sequence: UInt64, offset: UInt64, hasNoMessages: Bool)
    private var channels: [[UInt8]: [Place]] = [:]

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard let sequence = state.sequence(key) else { return false }
        if sequence == 0 { return value.count == 8 && value.integer(at: 0, as: UInt64.self) <= state.changes }
        guard let stored = Execution.HistoryMessage(value), stored.time >= 0, stored.kind != .pattern,
            1...sequence ~= stored.offset,
            stored.form != .emptyChannel || stored.message.isEmpty
        else { return false }
        channels[[stored.kind.rawValue] + stored.name.array, default: []].append(
            (sequence, stored.offset, stored.form == .emptyChannel))
        return true
    }

    var fits: Bool {
        channels.values.allSatisfy { places in
            // Offsets must be consecutive in sequence order, and the placeholder of an empty channel must be its channel's only
            // message.
            let places = places.ordered { $0.sequence < $1.sequence }
            if places.contains(where: \.hasNoMessages) { return places.count == 1 }
            return places.indices.allSatisfy { $0 == 0 || places[$0].offset == places[$0 - 1].offset + 1 }
        }
    }

    static func index(_ execution: Execution) {
        execution.pubSub.clearHistory()
        var sequences: [UInt64] = []
        execution.forEachSystemKey(kind) { key, value, _ in
            let sequence = key.integer(at: 0, as: UInt64.self).bigEndian
            if sequence == 0 {
                execution.pubSub.history.evictedThrough = value.integer(at: 0, as: UInt64.self)
            } else {
                sequences.append(sequence)
            }
        }
        for sequence in sequences.ordered() {
            guard let stored = execution.historyMessage(sequence) else { return }
            let channel = execution.pubSub.history.channel(stored.kind, stored.name)
            if stored.form == .emptyChannel {
                channel.setLast(sequence: sequence, offset: stored.offset)
                execution.pubSub.history.rest(channel)
            } else {
                let bytes = execution.systemValue(kind, execution.sequenceKey(sequence))?.count ?? 0
                execution.pubSub.history.append(
                    .init(sequence: sequence, time: stored.time, channel: channel), offset: stored.offset, bytes: bytes)
            }
        }
    }
}

/// The system keys that hold the names of subscribers that can resume.
struct SubscriberNameSystemTable: SystemTable {
    static let kind = SystemKeyKind.subscriberName

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count == ClientReference.byteCount && !value.isEmpty && value.count <= HistoryLimits.nameBytesMax
    }

    static func index(_ execution: Execution) { execution.indexes.namedSubscribers.loadNames(execution) }
}

/// The system keys that hold the positions of departed subscribers.
struct DepartureSystemTable: SystemTable {
    static let kind = SystemKeyKind.departure
    static let expiryRule = SystemTables.ExpiryRule.all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        var reader = ByteReader(key)
        guard reader.integer(UInt8.self).flatMap(TopicKind.init) != nil, let count = reader.integer(UInt16.self),
            reader.bytes(Int(count)) != nil
        else { return false }
        return value.count == 8
    }

    static func index(_ execution: Execution) { execution.indexes.namedSubscribers.loadDepartures(execution) }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {
        execution.indexes.namedSubscribers.departureExpired()
    }
}

/// The system keys that hold the delivery progress of nodes with named subscribers, keyed by node id.
struct DeliveryProgressSystemTable: SystemTable {
    static let kind = SystemKeyKind.deliveryProgress

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.isNode(key) && value.count == 24 && value.integer(at: 16, as: Int64.self) >= 0
    }

    static func index(_ execution: Execution) { execution.indexes.namedSubscribers.loadProgress(execution) }
}
