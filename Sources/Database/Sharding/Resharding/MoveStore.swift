import Base

/// Holds the shard's `SlotMove`, and keeps what follows from it up to date: its system key, the observer of changes, and each
/// database's `MovingKeys`.
final class MoveStore {
    /// Call `save` after changing it.
    var move: SlotMove = SlotMove()

    /// The shards that a `RuleMove` sends to.
    var targets: [ShardID] = []
    /// The keys that a source sends, and those that a target takes. They differ only in a `RuleMove`.
    private(set) var leaving: KeySelection = KeySelection()
    private(set) var arriving: KeySelection = KeySelection()
    /// In a `RuleMove`: the slots that keys can leave.
    private var leftSlots: SlotSet = SlotSet()

    /// The slots whose KV.ONCE ids a source sends.
    func onceSlots(_ execution: Execution) -> SlotSet {
        move.isForRules && execution.clusterVersion >= .narrowOnceCopies ? leftSlots : leaving.slots
    }

    /// The shards that get the keys.
    var peers: [ShardID] { move.isForRules ? targets : [move.peer] }

    /// Whether another shard owns the keys that `Keyspace.moving` counts.
    func hidesKeys(_ execution: Execution) -> Bool {
        if move.isForRules { return true }
        guard let record = execution.shard?.record, let slot = move.slots.ranges.first?.lowerBound else { return false }
        return record.slots.owner(ofSlot: slot) != record.shard
    }

    /// The error if no move can begin now; otherwise nil.
    func obstacle(_ execution: Execution) -> String? {
        let shard: ShardState = execution.shardState
        if move.phase != .finished && !move.isForRules { return "shard \(shard.record.shard) is in another move" }
        if shard.isChangingRules { return "the placement rules are being changed" }
        if shard.transactions.locks.isWholeShardHeld { return "FLUSHALL, FLUSHDB or SWAPDB is running" }
        return execution.importObstacle
    }

    func begin(_ move: SlotMove, _ execution: Execution) {
        check(move.phase == .copying || move.phase == .receiving, "a move begins in its first phase")
        self.move = move
        selectKeys(execution)
        save(execution)
    }

    private func selectKeys(_ execution: Execution) {
        if move.isForRules, let record = execution.shard?.record {
            let (own, other): (SlotSet, PlacementRules) = (record.slots.slots(of: record.shard), execution.ruleChange.proposed)
            leaving = KeySelection(slots: own, rules: execution.rules, unless: other)
            arriving = KeySelection(slots: own, rules: other, unless: execution.rules)
            let left: SlotSet = other.slots(leftFrom: execution.rules)
            leftSlots = SlotSet(own.ranges.flatMap { range in left.ranges.map { $0.clamped(to: range) } })
        } else {
            leaving = KeySelection(slots: move.slots, rules: execution.rules)
            arriving = leaving
        }
        targets = move.isForRules && move.isOutgoing ? RuleMove(execution).targets : []
        for keyspace in execution.databases {
            keyspace.moving = MovingKeys(arriving)
            if move.isForRules { keyspace.moving?.leaving = MovingKeys(leaving) }
        }
    }

    func save(_ execution: Execution) {
        move.encoded.withView { execution.setSystemKey(.slotMove, .empty, $0) }
        follow(execution)
    }

    /// - Parameter userKeys: `MoveChunk.userKeys`.
    func send(_ kind: ShardMessage.Kind, payload: [UInt8] = [], userKeys: [Range<Int>] = [], _ execution: Execution) {
        sendUnpaced(kind, payload: payload, userKeys: userKeys, execution)
        move.lastMessage = move.isForRules ? move.lastMessage + 1 : execution.shard?.outboxes[move.peer].last ?? 0
    }

    /// The pacer does not wait for this message.
    func sendUnpaced(_ kind: ShardMessage.Kind, payload: [UInt8], userKeys: [Range<Int>] = [], _ execution: Execution) {
        if move.isForRules { return payload.withView { RuleMove(execution).send(kind, $0, userKeys: userKeys) } }
        execution.send(ShardMessage(kind: kind, number: move.id, payload: payload), to: move.peer)
    }

    /// Whether a message belongs to the move.
    func expects(_ message: ShardMessage, from sender: ShardID, asSource: Bool) -> Bool {
        move.id == message.number && move.peer == sender && move.isSource == asSource
    }

    func beginCleaning(failure: String = "", _ execution: Execution) {
        check(move.phase != .finished && move.phase != .taking, "a move ends once, and a target keeps slots that it was given")
        (move.phase, move.failure, move.cursor, move.lastChangedKey) = (.cleaning, failure, KeyCursor(), [])
        targets = []
        save(execution)
    }

    private func follow(_ execution: Execution) {
        execution.changeTracker.set(.moves, isActive: move.isOutgoing || move.phase == .receiving)
        let areHidden: Bool = hidesKeys(execution)
        for (database, keyspace) in execution.databases.enumerated() {
            if move.phase == .finished || move.phase == .cleaning && !areHidden { keyspace.moving = nil }
            if move.phase == .cleaning { keyspace.moving?.leaving = nil }
            let isWalking: Bool = move.isSource && (move.phase == .copying || move.phase == .receiving)
            keyspace.moving?.extent = Keyspace.positionEnd
            keyspace.outgoing?.extent = isWalking ? move.cursor.extent(in: database) : Keyspace.positionEnd
            keyspace.moving?.areHidden = areHidden
            keyspace.moving?.areMuted = areHidden && !move.isPromised
        }
    }

    func load(_ execution: Execution) {
        guard let stored = execution.systemValue(.slotMove, .empty).flatMap(SlotMove.init) else { return }
        move = stored
        selectKeys(execution)
        follow(execution)
        for keyspace in execution.databases {
            guard let moving = keyspace.moving else { continue }
            keyspace.forEachSubtable { $0.forEachEntry { moving.note($0.key, hash: keyspace.hashOf($0.key), change: 1) } }
        }
    }
}

extension MoveStore {
    func checkInvariants(_ execution: Execution) {
        let stored: [UInt8]? = execution.systemValue(.slotMove, .empty)?.array
        check(stored.map { $0 == move.encoded } ?? (move == .none), "the move is saved after each change")
        check(
            execution.changeTracker.observers.contains(.moves) == (move.isOutgoing || move.phase == .receiving),
            "changes are observed exactly while they can spoil a copy")
        check(targets.isEmpty || move.isForRules, "only a change of the rules has several targets")
        for keyspace in execution.databases {
            check(keyspace.moving == nil || move.phase != .finished, "no key is hidden after a move")
            check(keyspace.moving != nil || move.phase == .finished || move.phase == .cleaning, "a move counts its keys")
            keyspace.moving?.checkInvariants(in: keyspace)
        }
    }

    /// A key is visible exactly if the shard owns its slot.
    func checkOwnership(_ execution: Execution) {
        let (shard, rules): (ShardState, PlacementRules) = (execution.shardState, execution.rules)
        for keyspace in execution.databases where keyspace.count > 0 {
            keyspace.forEachEntry { (entry: StoredKey) in
                let isOwn: Bool = shard.owns(rules.slot(of: entry.key))
                check(isOwn || keyspace.hides(entry.key), "the visible key '\(MoveChunk.shown(entry.key))' belongs to this shard")
                check(!isOwn || !keyspace.hides(entry.key), "the hidden key '\(MoveChunk.shown(entry.key))' is another shard's")
            }
        }
    }
}
