import Base
import RESP

/// A shard's part in moving slots (docs/internals/resharding.md). It owns the components.
package final class SlotMoves {
    let store: MoveStore
    let changed: ChangedKeys
    let sender: LargeKeySender
    let receiver: LargeKeyReceiver
    let source: MoveSource
    let target: MoveTarget
    /// `RuleChange.nextTimeout`.
    var ruleTimeout: Int64?

    init() {
        store = MoveStore()
        changed = ChangedKeys()
        sender = LargeKeySender(store, changed)
        receiver = LargeKeyReceiver()
        source = MoveSource(store, changed, sender)
        target = MoveTarget(store, receiver)
    }

    /// The move of slots that is under way, or else the last one.
    package var move: SlotMove { store.move.isForRules ? .none : store.move }
    /// The same, but it may belong to a change of the rules.
    package var transfer: SlotMove { store.move }
    /// The shards that get the keys of `transfer`.
    package var peers: [ShardID] { store.peers }
    package var isMovingForRules: Bool { !isIdle && store.move.isForRules }
    package var changedKeyCount: Int { changed.count }
    @inline(__always) package var isIdle: Bool { store.move.phase == .finished }

    /// How much of the copy is done, in thousandths. Each database counts by its number of keys.
    func progress(_ execution: Execution) -> Int {
        if store.move.phase != .copying { return store.move.phase == .receiving ? 0 : 1000 }
        let done: Int = execution.keyspaces.enumerated().reduce(0) {
            $0 + $1.element.count * Int(store.move.cursor.extent(in: $1.offset) * 1000 / Keyspace.positionEnd)
        }
        return done / max(1, execution.keyspaces.reduce(0) { $0 + $1.count })
    }

    /// Whether it is about to be decided who owns the slot.
    func isSwitching(_ slot: Int) -> Bool { (store.move.isFrozen || store.move.isPromised) && store.move.slots.contains(slot) }

    // MARK: changes

    func noteChange(_ key: ByteView, in database: Int, _ execution: Execution) {
        if store.move.isSource && store.leaving.contains(key) {
            source.noteChange(key, in: database, execution)
        }
    }

    /// Call just before the one change that writes `range` of a string, or that sets a key's TTL.
    @inline(never)
    func willEdit(_ key: ByteView, in database: Int, writing range: Range<Int>, _ execution: Execution) {
        guard let journal = sender.journal(of: key, in: database), !journal.cursor.isAttached,
            journal.version == execution.keyspaces[database].find(key)?.version
        else { return }
        journal.version = execution.changes + 1
        journal.noteChange()
        journal.willWrite(range)
    }

    /// Call at the end of every entry.
    func saveChanges(_ execution: Execution) {
        sender.sendEdits(execution)
        changed.save(execution)
    }

    /// Call when a database is flushed or swapped.
    func noteChangeOfAllKeys() { if store.move.isSource { source.isVoid = true } else { target.isVoid = true } }

    /// Call after storing the reply of a KV.ONCE.
    func noteStoredReply(_ entry: StoredKey, _ execution: Execution) {
        if store.move.isOutgoing && !peers.isEmpty && OnceReplyStore.travels(entry, with: store.onceSlots(execution), execution) {
            source.noteChange(entry.key, in: Execution.databases, execution)
        }
    }

    // MARK: progress

    func wantsStep(_ execution: Execution) -> Bool {
        switch store.move.phase {
        case .catchingUp where store.move.isForRules && execution.ruleChange.phase != .checking:
            !changed.isEmpty || sender.hasWork
        case .copying, .catchingUp: true
        case .cleaning: !changed.isEmpty || !sender.isEmpty || !receiver.isEmpty(execution) || hasHiddenKeys(execution)
        case .frozen: !changed.isEmpty || sender.hasWork
        default: false
        }
    }

    func step(of id: UInt64, _ budget: MoveBudget, _ execution: Execution) {
        guard id == store.move.id, wantsStep(execution) else { return }
        check(budget.visits > 0, "every step makes progress")
        if sender.hasWork && store.move.isOutgoing && execution.takesRareBranch("moveWaitsInLargeKey") { return }
        var budget: MoveBudget = budget
        if execution.takesRareBranch("moveStepIsTiny") {
            budget.visits = min(budget.visits, 2)
            budget.bytes = min(budget.bytes, 100)
            budget.checkBytes = budget.checkBytes.map { min($0, 100) }
        }
        if store.move.phase == .cleaning { clean(budget, execution) } else { source.step(budget, execution) }
    }

    /// Removes the names of changed and large keys, and the keys that another shard owns.
    private func clean(_ budget: MoveBudget, _ execution: Execution) {
        check(store.move.phase == .cleaning, "keys are removed only after the move is decided")
        var visits: Int = budget.visits
        while visits > 0,
            changed.take(after: [], execution) != nil || sender.removeFirst(execution) || receiver.removeFirst(execution)
        { visits -= 1 }
        var found: [(key: [UInt8], database: Int)] = []
        if hasHiddenKeys(execution) {
            var cursor: KeyCursor = store.move.cursor
            cursor.advance(in: execution) { entry, database in
                if execution.keyspaces[database].hides(entry.key) { found.append((entry.key.array, database)) }
                visits -= 1
                return visits > 0
            }
            // SWAPDB may have taken keys past the cursor.
            store.move.cursor = cursor == .end ? KeyCursor() : cursor
        }
        for (key, database) in found { key.withView { execution.replaceHidden($0, in: database, with: nil) } }
        store.save(execution)
    }

    /// Ends the move without the other shard. The caller removes the keys that this shard doesn't own.
    func discard(_ execution: Execution) {
        if isIdle { return }
        while changed.take(after: [], execution) != nil || sender.removeFirst(execution) || receiver.removeFirst(execution) {}
        store.move.phase = .finished
        store.save(execution)
    }

    private func hasHiddenKeys(_ execution: Execution) -> Bool { execution.databases.contains { $0.hiddenCount > 0 } }

    /// Call after an entry's last item.
    func advance(_ execution: Execution) {
        source.advance(execution)
        target.advance(execution)
        if store.move.phase != .cleaning || wantsStep(execution) || store.move.isSource && store.move.epoch != 0 { return }
        check(changed.isEmpty && sender.isEmpty && !hasHiddenKeys(execution), "a finished move leaves nothing behind")
        store.move.phase = .finished
        store.save(execution)
    }

    /// When an entry is needed although nothing is proposed, in milliseconds since 1970.
    var nextTimeout: Int64? { (ruleTimeout ?? source.deadline ?? target.deadline).map { ($0 + 999) / 1000 } }

    // MARK: elements that go back

    /// Sends the end of a pending delivery to the owner of its key. Returns false if that is this shard.
    func forwardRequeue(_ requeue: ByteView, slot: Int, _ execution: Execution) -> Bool {
        if execution.shardState.owns(slot) { return false }
        let owner: ShardID = execution.shardState.record.slots.owner(ofSlot: slot)
        execution.send(ShardMessage(kind: .requeue, payload: requeue.array), to: owner)
        return true
    }
}

extension StateMachine {
    /// How much of a move's copy is done, in thousandths; 1000 if there is no move.
    package var moveProgress: Int { shard?.moves.progress(execution) ?? 1000 }

    /// Whether the leader should propose `InternalCommand.moveStep`.
    package var wantsMoveStep: Bool { shard?.moves.wantsStep(execution) ?? false }

    /// How close the names of a move's changed keys are to their limit, from 0 to 1.
    package var moveDebt: Double {
        guard let moves = shard?.moves else { return 0 }
        return Double(moves.changed.byteCount) / Double(moves.source.changedBytesMax(execution))
    }

    package var keyInTransit: KeyInTransit? { shard?.moves.sender.keyInTransit(execution) }

    /// The keys that the shard is sending in fragments, or whose changes it sends.
    package var largeKeysInMove: [LargeKeyInMove] { shard?.moves.sender.keys ?? [] }

    /// Prepares a stored state for reading its keys: removes those that it does not own. The state can't be restored afterwards.
    ///
    /// - Parameter slots: the newest owners that any shard of the cut knows. A target has all keys before the source gives them up.
    package func removeKeys(notOwnedIn slots: SlotMap) {
        guard let shard, !shard.moves.isIdle else { return }
        execution.origin.beginEntry(appliedIndex, format: CommandBatch.version, time: time)
        for (database, keyspace) in execution.databases.enumerated() {
            keyspace.moving = nil
            var foreign: [[UInt8]] = []
            forEachEntry(database) {
                if slots.owner(of: $0.key, execution.rules) != shard.record.shard { foreign.append($0.key.array) }
            }
            for key in foreign { key.withView { execution.replaceHidden($0, in: database, with: nil) } }
        }
    }

    /// Passes the next `count` keys that this shard owns to `body`, with the bytes of memory that each takes.
    package func measureKeys(from cursor: inout KeyCursor, count: Int, _ body: (ByteView, _ database: Int, _ bytes: Int) -> Void)
    {
        var left: Int = count
        cursor.advance(in: execution) { entry, database in
            if database < Execution.databases && !execution.keyspaces[database].hides(entry.key) {
                body(entry.key, database, entry.memoryBytes)
            }
            left -= 1
            return left > 0
        }
    }
}
