import Base

/// Holds the shard's `SlotMove`, and keeps what follows from it up to date: its system key, the observer of changes, and each
/// database's `MovingKeys`.
final class MoveStore {
    private unowned let execution: Execution
    /// Call `save` after changing it.
    var move: SlotMove = SlotMove()

    init(_ execution: Execution) { self.execution = execution }

    /// Whether another shard owns the slots of the move.
    var hidesKeys: Bool {
        guard let record = execution.shard?.record, let slot = move.slots.ranges.first?.lowerBound else { return false }
        return record.slots.owner(ofSlot: slot) != record.shard
    }

    /// The error if no move can begin now; otherwise nil.
    var obstacle: String? {
        guard let shard = execution.shard else { unreachable("only a shard moves slots") }
        if move.phase != .finished { return "shard \(shard.record.shard) is in another move" }
        if shard.transactions.locks.isWholeShardHeld { return "FLUSHALL, FLUSHDB or SWAPDB is running" }
        return nil
    }

    func begin(_ move: SlotMove) {
        self.move = move
        for keyspace in execution.databases { keyspace.moving = MovingKeys(move.slots, extent: 0) }
        save()
    }

    func save() {
        move.encoded.withView { execution.setSystemKey(.slotMove, .empty, $0) }
        follow()
    }

    func send(_ kind: ShardMessage.Kind, _ payload: [UInt8] = []) {
        execution.send(ShardMessage(kind: kind, number: move.id, payload: payload), to: move.peer)
        move.lastMessage = execution.shard?.outboxes[move.peer].last ?? 0
    }

    /// Whether a message belongs to the move.
    func expects(_ message: ShardMessage, from sender: ShardID, asSource: Bool) -> Bool {
        move.id == message.number && move.peer == sender && move.isSource == asSource
    }

    func beginCleaning(failure: String = "") {
        (move.phase, move.failure, move.cursor, move.lastChangedKey) = (.cleaning, failure, KeyCursor(), [])
        save()
    }

    private func follow() {
        execution.changeTracker.set(.moves, isActive: move.isOutgoing || move.phase == .receiving)
        let areHidden: Bool = hidesKeys
        for (database, keyspace) in execution.databases.enumerated() {
            if move.phase == .finished || move.phase == .cleaning && !areHidden { keyspace.moving = nil }
            keyspace.moving?.extent = move.phase == .copying ? move.cursor.extent(in: database) : Keyspace.positionEnd
            keyspace.moving?.areHidden = areHidden
            keyspace.moving?.areMuted = areHidden && !move.isPromised
        }
    }

    func load() {
        guard let stored = execution.systemValue(.slotMove, .empty).flatMap(SlotMove.init) else { return }
        move = stored
        for keyspace in execution.databases { keyspace.moving = MovingKeys(move.slots, extent: 0) }
        follow()
        for keyspace in execution.databases {
            guard let moving = keyspace.moving else { continue }
            keyspace.forEachSubtable { $0.forEachEntry { moving.note($0.key, hash: keyspace.hashOf($0.key), change: 1) } }
        }
    }
}
