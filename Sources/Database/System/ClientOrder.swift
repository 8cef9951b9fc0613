import Base
import RESP

/// CLIENT KILL, PAUSE or UNPAUSE for the clients of all nodes (docs/internals/write-path.md#client-pause-and-client-kill).
///
///     UInt64 id | UInt32 origin | Int64 time | UInt8 action | 1: the filter's words; 2: Int64 milliseconds, UInt8 holds reads
package struct ClientOrder: Equatable {
    package enum Action: Equatable {
        /// The arguments after CLIENT KILL. Only the nodes interpret them.
        case kill(filter: [[UInt8]])
        case pause(milliseconds: Int64, holdsReads: Bool)
        case unpause
    }

    package static let bytesMax: Int = 16 << 10
    package static let pauseMillisecondsMax: Int64 = Int64.max / 1_000_000

    /// A random number by which the nodes confirm the order. It is 0 in a transaction, whose reply doesn't wait.
    package let id: UInt64
    /// The node that has the client.
    package let origin: NodeID
    /// The time of its entry in shard 0.
    package fileprivate(set) var time: WallTime = WallTime(microseconds: 0)
    package let action: Action

    package init(id: UInt64, origin: NodeID, _ action: Action) {
        self.id = id
        self.origin = origin
        self.action = action
    }

    fileprivate init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard bytes.count <= ClientOrder.bytesMax, let id = reader.integer(UInt64.self), let origin = reader.integer(UInt32.self),
            let time = reader.integer(Int64.self), time >= 0, let action = ClientOrder.action(&reader), reader.remaining == 0
        else { return nil }
        self.init(id: id, origin: NodeID(origin), action)
        self.time = WallTime(microseconds: time)
    }

    private static func action(_ reader: inout ByteReader) -> Action? {
        switch reader.integer(UInt8.self) {
        case 1: return reader.words().map { .kill(filter: $0) }
        case 2:
            guard let milliseconds = reader.integer(Int64.self), (0...pauseMillisecondsMax).contains(milliseconds) else {
                return nil
            }
            return reader.flag().map { .pause(milliseconds: milliseconds, holdsReads: $0) }
        case 3: return .unpause
        default: return nil
        }
    }

    package var encoded: [UInt8] {
        ByteBuffer.bytes { output in
            output.append(integer: id)
            output.append(integer: origin.rawValue)
            output.append(integer: time.microseconds)
            switch action {
            case .kill(let filter):
                output.append(byte: 1)
                output.append(words: filter)
            case .pause(let milliseconds, let holdsReads):
                output.append(byte: 2)
                output.append(integer: milliseconds)
                output.append(flag: holdsReads)
            case .unpause: output.append(byte: 3)
            }
        }
    }

    /// The arguments of its internal command.
    package var words: [[UInt8]] { [[InternalCommand.clientOrder.rawValue], encoded] }

    package var isKill: Bool { if case .kill = action { true } else { false } }
}

/// One of the latest orders that a shard has applied. They are stored for a node that skips their entries with a state file.
///
///     UInt64 number | UInt64 kills | the order
package struct AppliedOrder {
    static let countMax: UInt64 = 16

    /// The orders that the shard has applied so far, and the kills among them. Both include this one.
    package let number: UInt64
    package let killCount: UInt64
    package let order: ClientOrder

    fileprivate var key: [UInt8] { [UInt8(number % AppliedOrder.countMax)] }

    fileprivate var encoded: [UInt8] {
        ByteBuffer.bytes { output in
            output.append(integer: number)
            output.append(integer: killCount)
            output.append(order.encoded)
        }
    }
}

extension AppliedOrder {
    fileprivate init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let number = reader.integer(UInt64.self), let killCount = reader.integer(UInt64.self), killCount <= number,
            number < StateLoader.counterLimit, let order = ClientOrder(value.dropFirst(reader.offset))
        else { return nil }
        self.init(number: number, killCount: killCount, order: order)
    }
}

/// A CLIENT PAUSE of the cluster. The nodes hold their clients' commands, and the state machine neither expires nor evicts keys.
package struct OrderedPause: Equatable {
    /// In milliseconds since 1970.
    package let end: Int64
    package let holdsReads: Bool

    /// For `SettingsCopy`.
    var encoded: [UInt8] {
        ByteBuffer.bytes { output in
            output.append(integer: end)
            output.append(flag: holdsReads)
        }
    }
}

/// The `AppliedOrder`s by their number modulo 16, and under the empty key the pause: whether it holds reads. It ends when it expires.
struct ClientOrderSystemTable: SystemTable {
    static let kind: SystemKeyKind = .clientOrder
    static let expiryRule: SystemTables.ExpiryRule = .some

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty ? value.count == 1 && value[0] <= 1 : AppliedOrder(value)?.key == key.array
    }

    static func index(_ execution: Execution) { execution.configuration.setPaused(execution.orderedPause != nil) }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) { execution.clientOrdersChanged() }
}

extension Execution {
    var orderedPause: OrderedPause? {
        systemEntry(.clientOrder, .empty).map { OrderedPause(end: $0.expiryTime ?? .max, holdsReads: $0.bytes[0] == 1) }
    }

    /// Oldest first.
    fileprivate var appliedOrders: [AppliedOrder] {
        var orders: [AppliedOrder] = []
        forEachSystemKey(.clientOrder) { key, value, _ in
            if !key.isEmpty, let order = AppliedOrder(value) { orders.append(order) }
        }
        return orders.ordered { $0.number < $1.number }
    }

    fileprivate func apply(_ order: ClientOrder) {
        let last: AppliedOrder? = appliedOrders.last
        let applied: AppliedOrder = AppliedOrder(
            number: (last?.number ?? 0) + 1, killCount: (last?.killCount ?? 0) + (order.isKill ? 1 : 0), order: order)
        applied.key.withView { key in applied.encoded.withView { setSystemKey(.clientOrder, key, $0) } }
        switch order.action {
        case .kill: break
        case .pause(let milliseconds, let holdsReads):
            begin(OrderedPause(end: order.time.milliseconds + milliseconds, holdsReads: holdsReads))
        case .unpause: removeSystemKey(.clientOrder, .empty)
        }
        clientOrdersChanged()
    }

    /// Of two overlapping pauses, the later end and the stricter mode apply.
    private func begin(_ pause: OrderedPause) {
        let earlier: OrderedPause? = orderedPause.flatMap { $0.end > nowMilliseconds ? $0 : nil }
        let end: Int64 = max(pause.end, earlier?.end ?? 0)
        if end <= nowMilliseconds { return }
        let mode: [UInt8] = [pause.holdsReads || earlier?.holdsReads == true ? 1 : 0]
        mode.withView { setSystemKey(.clientOrder, .empty, $0, expiryTime: end) }
    }

    /// Takes `OrderedPause.encoded` from shard 0.
    func copyPause(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard clusterVersion >= .clientOrders, let end = reader.integer(Int64.self), let holdsReads = reader.flag() else {
            return
        }
        begin(OrderedPause(end: min(end, nowMilliseconds + ClientOrder.pauseMillisecondsMax), holdsReads: holdsReads))
        clientOrdersChanged()
    }

    fileprivate func clientOrdersChanged() {
        ClientOrderSystemTable.index(self)
        deliveries.clientOrdersChanged()
    }
}

extension StateMachine {
    package var orderedPause: OrderedPause? { execution.configuration.isPaused ? execution.orderedPause : nil }
    package var appliedOrders: [AppliedOrder] { execution.appliedOrders }

    /// For a state that becomes a new cluster. The pause was meant for the clients of the old one.
    package func dropPause() {
        guard orderedPause != nil else { return }
        execution.removeSystemKey(.clientOrder, .empty)
        ClientOrderSystemTable.index(execution)
    }

    /// Applies `InternalCommand.clientOrder`. Shard 0 passes it on, in order with the settings.
    func applyClientOrder(_ reply: ReplyWriter) {
        guard clusterVersion >= .clientOrders, arguments.count == 2, var order = ClientOrder(arguments[1]) else {
            return reply.error(text: ErrorText.upgradeNeeded)
        }
        if let shard, shard.record.shard != .first {
            if current.owner == ShardID.first.sender { execution.apply(order) }
            return
        }
        let others: [ShardID] = shard?.record.slots.shards.filter { $0 != .first } ?? []
        // A pause can always be ended.
        if order.action != .unpause || orderedPause == nil, let error = refusal(ofOrderFor: others) {
            return reply.error(text: error)
        }
        order.time = time
        innerArguments.replace(with: order.words)
        for target in others { execution.send(innerArguments, to: target) }
        execution.apply(order)
        reply.ok()
    }

    private func refusal(ofOrderFor others: [ShardID]) -> String? {
        if shard?.isRejoining == true { return ErrorText.newShardNotConnected }
        for target in others {
            if let excess = execution.outboxExcess(ofBytes: arguments.byteCount, to: target) {
                return ErrorText.outboxFull(excess)
            }
        }
        return nil
    }
}
