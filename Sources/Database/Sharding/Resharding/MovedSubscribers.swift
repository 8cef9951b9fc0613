import Base

/// The named subscribers of the shard channels in moving slots. They resume at the target, from the switch on.
///
/// The history does not move, so a subscriber that may lack a message of the source gets a gap message first.
///
/// Each subscriber is encoded as that flag (UInt8), and then the channel and the client's name (`StoredArguments`).
struct MovedSubscribers {
    /// The limit for the encoding, which is sent while writes are paused. Subscribers beyond it don't resume.
    static let bytesMax: Int = 4 << 20

    private var positions: [NamedSubscribers.Position] = []

    /// Call on the source, before it ends the subscriptions.
    ///
    /// - Parameter keepingDepartures: true while the move can still be aborted.
    init(keepingDepartures: Bool, _ execution: Execution, _ isLeaving: (ByteView) -> Bool) {
        positions = execution.indexes.namedSubscribers.takePositions(
            execution, keepingDepartures: keepingDepartures, ofShardChannels: isLeaving)
    }

    init?(_ encoded: ByteView) {
        var reader: ByteReader = ByteReader(encoded)
        while reader.remaining > 0 {
            guard let flag = reader.integer(UInt8.self), let channel = reader.word(),
                let name = reader.word(), channel.count <= Execution.topicBytesMax,
                name.count <= HistoryLimits.nameBytesMax
            else { return nil }
            positions.append(NamedSubscribers.Position(channel: channel.array, name: name.array, hasGap: flag != 0))
        }
    }

    func append(to buffer: ByteBuffer) {
        let limit: Int = buffer.count + MovedSubscribers.bytesMax
        for position in positions where buffer.count < limit {
            buffer.append(byte: position.hasGap ? 1 : 0)
            for field in [position.channel, position.name] { buffer.append(word: field) }
        }
    }

    /// Call on the target, before it serves the slots.
    func arrive(_ execution: Execution, _ isArriving: (ByteView) -> Bool) {
        if execution.historyLimits.isOff { return }
        let subscribers: NamedSubscribers = execution.indexes.namedSubscribers
        let before: UInt64 = execution.changes
        // If this shard has owned a slot before, its old messages must not seem to lead up to the new ones.
        let stale: [ChannelHistory] = execution.pubSub.history.channels(.shard) { isArriving($0) }
        let interrupted: Set<[UInt8]> = Set(stale.map(\.name) + positions.filter(\.hasGap).map(\.channel))
        for channel in Array(interrupted).ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            channel.withView { execution.appendToHistory(.shard, $0, nil) }
        }
        if !execution.historyLimits.resumes { return }
        for position in positions {
            position.channel.withView {
                subscribers.setDeparture(
                    .shard, $0, position.name, after: position.hasGap ? before : execution.changes, execution)
            }
        }
    }
}
