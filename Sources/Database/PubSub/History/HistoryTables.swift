import Base

/// The system keys of the message history (`Execution.keep`).
struct HistoryRecords: SystemTable {
    static let kind = SystemKeyKind.history

    private typealias Place = (sequence: UInt64, offset: UInt64, rests: Bool)
    private var channels: [[UInt8]: [Place]] = [:]

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard let sequence = state.sequence(key) else { return false }
        if sequence == 0 { return value.count == 8 && value.integer(at: 0, as: UInt64.self) <= state.changes }
        guard let kept = Execution.KeptMessage(value), kept.time >= 0, kept.kind != .pattern, 1...sequence ~= kept.offset,
            kept.form != .resting || kept.message.isEmpty
        else { return false }
        channels[[kept.kind.rawValue] + kept.name.array, default: []].append((sequence, kept.offset, kept.form == .resting))
        return true
    }

    var fits: Bool {
        channels.values.allSatisfy { places in
            // Offsets must be consecutive in sequence order, and the placeholder of an empty channel must be its channel's only
            // message.
            let places = places.ordered { $0.sequence < $1.sequence }
            if places.contains(where: \.rests) { return places.count == 1 }
            return places.indices.allSatisfy { $0 == 0 || places[$0].offset == places[$0 - 1].offset + 1 }
        }
    }

    static func index(_ execution: Execution) {
        execution.pubSub.clearHistory()
        var sequences: [UInt64] = []
        execution.forEachRecord(kind) { key, value, _ in
            let sequence = key.integer(at: 0, as: UInt64.self).bigEndian
            if sequence == 0 {
                execution.pubSub.history.forgottenThrough = value.integer(at: 0, as: UInt64.self)
            } else {
                sequences.append(sequence)
            }
        }
        for sequence in sequences.ordered() {
            guard let kept = execution.keptMessage(sequence) else { return }
            let channel = execution.pubSub.history.channel(kept.kind, kept.name)
            if kept.form == .resting {
                channel.lastSequence = sequence
                channel.lastOffset = kept.offset
                execution.pubSub.history.rest(channel)
            } else {
                let bytes = execution.record(kind, execution.sequenceKey(sequence))?.count ?? 0
                execution.pubSub.history.append(
                    .init(sequence: sequence, time: kept.time, channel: channel), offset: kept.offset, bytes: bytes)
            }
        }
    }
}

/// The system keys that hold the names of subscribers that can resume.
struct ListenerNameRecords: SystemTable {
    static let kind = SystemKeyKind.listenerName

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count == ClientReference.byteCount && !value.isEmpty && value.count <= HistoryLimits.nameBytesMax
    }

    static func index(_ execution: Execution) { execution.indexes.namedSubscribers.loadNames(execution) }
}

/// The system keys that hold the positions of departed subscribers.
struct DepartureRecords: SystemTable {
    static let kind = SystemKeyKind.departure
    static let deadlines = SystemTables.Deadlines.all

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
struct ListeningRunRecords: SystemTable {
    static let kind = SystemKeyKind.listeningRun

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.isNode(key) && value.count == 24 && value.integer(at: 16, as: Int64.self) >= 0
    }

    static func index(_ execution: Execution) { execution.indexes.namedSubscribers.loadProgress(execution) }
}
