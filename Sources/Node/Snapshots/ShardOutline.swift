import Base
import Database

/// What one shard's state says about itself and the others: all that `CrossShardVerification` compares.
///
/// It is stored as varints in the order of `encode`, each list after its length.
package struct ShardOutline {
    package struct Peer {
        /// 0 if it is not known.
        package let identity: UInt64
        /// The outbox for that shard.
        package let acknowledged: UInt64
        package let last: UInt64
    }

    package typealias Coordinated = (id: UInt64, isCommitted: Bool, locked: [ShardID], asked: [ShardID])
    package typealias Share = (home: ShardID, id: UInt64, isLocked: Bool)
    package typealias Sent = (to: ShardID, number: UInt64, id: UInt64, kind: TransactionMessage.Kind)

    /// A shard's `TransactionSummary` without the payloads of its messages.
    package struct Transactions {
        package let id: ShardID
        package let coordinated: [Coordinated]
        package let shares: [Share]
        package let sent: [Sent]
        /// By sender: the number of the last message that it has applied.
        package let received: [UInt64]
    }

    package let identity: UInt64
    package let seed: UInt64
    package let slots: SlotSet
    /// The slots that it is about to take in a move.
    package let promisedSlots: SlotSet
    /// One for each shard of the cluster.
    package let peers: [Peer]
    package let transactions: Transactions

    package var shard: ShardID { transactions.id }

    /// Nil for an unsharded state.
    package init?(_ machine: StateMachine) {
        guard let state = machine.shard, let summary = TransactionSummary(machine) else { return nil }
        let shards: [ShardID] = state.record.slots.shards
        identity = state.record.identity
        seed = machine.seed
        slots = state.record.slots.slots(of: state.record.shard)
        promisedSlots = state.moves.move.isPromised ? state.moves.move.slots : SlotSet()
        peers = shards.map {
            Peer(
                identity: state.members(of: $0)?.identity ?? 0, acknowledged: state.outboxes[$0].acknowledged,
                last: state.outboxes[$0].last)
        }
        transactions = Transactions(
            id: summary.shard, coordinated: summary.coordinated.map { ($0.id, $0.isCommitted, $0.locked, $0.asked) },
            shares: summary.shares, sent: summary.sent.map { ($0.to, $0.number, $0.message.id, $0.message.kind) },
            received: shards.map { machine.lastApplied(of: $0.sender)?.number ?? 0 })
    }

    func encode(into buffer: ByteBuffer) {
        func numbers(_ values: UInt64...) { for value in values { buffer.append(variable: value) } }
        func list<Element>(_ elements: [Element], _ each: (Element) -> Void) {
            numbers(UInt64(elements.count))
            elements.forEach(each)
        }
        numbers(UInt64(shard.rawValue), identity, seed)
        slots.append(to: buffer)
        promisedSlots.append(to: buffer)
        list(peers) { numbers($0.identity, $0.acknowledged, $0.last) }
        list(transactions.received) { numbers($0) }
        list(transactions.coordinated) { transaction in
            numbers(transaction.id, transaction.isCommitted ? 1 : 0)
            for shards in [transaction.locked, transaction.asked] { list(shards) { numbers(UInt64($0.rawValue)) } }
        }
        list(transactions.shares) { numbers(UInt64($0.home.rawValue), $0.id, $0.isLocked ? 1 : 0) }
        list(transactions.sent) { numbers(UInt64($0.to.rawValue), $0.number, $0.id, UInt64($0.kind.rawValue)) }
    }

    init?(_ reader: inout ByteReader) {
        guard let shard = reader.shard(), let identity = reader.variable(), let seed = reader.variable(),
            let slots = SlotSet(&reader), let promisedSlots = SlotSet(&reader), let peers = reader.list({ $0.peer() }),
            let received = reader.list({ $0.messageNumber() }), let coordinated = reader.list({ $0.coordinated() }),
            let shares = reader.list({ $0.share() }), let sent = reader.list({ $0.sent() }),
            shard.rawValue < peers.count, received.count == peers.count
        else { return nil }
        self.identity = identity
        self.seed = seed
        self.slots = slots
        self.promisedSlots = promisedSlots
        self.peers = peers
        transactions = .init(id: shard, coordinated: coordinated, shares: shares, sent: sent, received: received)
    }
}

extension ByteReader {
    fileprivate mutating func shard() -> ShardID? { variable().flatMap { $0 < ShardID.countMax ? ShardID(Int($0)) : nil } }

    /// The limit keeps the sum over all pairs of shards from overflowing.
    fileprivate mutating func messageNumber() -> UInt64? { variable().flatMap { $0 < 1 << 50 ? $0 : nil } }

    fileprivate mutating func peer() -> ShardOutline.Peer? {
        guard let identity = variable(), let acknowledged = messageNumber(), let last = messageNumber() else { return nil }
        return ShardOutline.Peer(identity: identity, acknowledged: acknowledged, last: last)
    }

    fileprivate mutating func coordinated() -> ShardOutline.Coordinated? {
        guard let id = variable(), let isCommitted = flag(), let locked = list({ $0.shard() }), let asked = list({ $0.shard() })
        else { return nil }
        return (id, isCommitted, locked, asked)
    }

    fileprivate mutating func share() -> ShardOutline.Share? {
        guard let home = shard(), let id = variable(), let isLocked = flag() else { return nil }
        return (home, id, isLocked)
    }

    fileprivate mutating func sent() -> ShardOutline.Sent? {
        guard let to = shard(), let number = messageNumber(), let id = variable(),
            let kind = variable().flatMap({ UInt8(exactly: $0) }).flatMap(TransactionMessage.Kind.init)
        else { return nil }
        return (to, number, id, kind)
    }
}
