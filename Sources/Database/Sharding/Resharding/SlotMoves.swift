import Base
import RESP

/// A shard's part in moving slots (docs/internals/resharding.md). It owns the components, and knows which slots the shard serves.
package final class SlotMoves {
    private unowned let execution: Execution
    let store: MoveStore
    let changed: ChangedKeys
    let sender: LargeKeySender
    let receiver: LargeKeyReceiver
    let source: MoveSource
    let target: MoveTarget

    init(_ execution: Execution) {
        self.execution = execution
        store = MoveStore(execution)
        changed = ChangedKeys(execution)
        sender = LargeKeySender(execution, store, changed)
        receiver = LargeKeyReceiver(execution)
        source = MoveSource(execution, store, changed, sender)
        target = MoveTarget(execution, store, receiver)
    }

    /// The move that is under way, or else the last one.
    package var move: SlotMove { store.move }
    package var changedKeyCount: Int { changed.count }
    @inline(__always) package var isIdle: Bool { store.move.phase == .finished }

    /// How much of the copy is done, in thousandths. Each database counts by its number of keys.
    package var progress: Int {
        if store.move.phase != .copying { return store.move.phase == .receiving ? 0 : 1000 }
        let done: Int = execution.keyspaces.enumerated().reduce(0) {
            $0 + $1.element.count * Int(store.move.cursor.extent(in: $1.offset) * 1000 / Keyspace.positionEnd)
        }
        return done / max(1, execution.keyspaces.reduce(0) { $0 + $1.count })
    }

    // MARK: slots

    /// Whether the shard has the slot's current data.
    @inline(__always)
    func owns(_ slot: Int) -> Bool { execution.shard.map { $0.record.slots.owner(ofSlot: slot) == $0.record.shard } ?? true }

    /// Whether commands in the log may use the slot.
    @inline(__always)
    func serves(_ slot: Int) -> Bool { owns(slot) && !(store.move.isFrozen && store.move.slots.contains(slot)) }

    /// Whether it is about to be decided who owns the slot.
    func isSwitching(_ slot: Int) -> Bool { (store.move.isFrozen || store.move.isPromised) && store.move.slots.contains(slot) }

    // MARK: changes

    func noteChange(_ key: ByteView, in database: Int) {
        if store.move.isSource && store.move.slots.contains(key: key) { source.noteChange(key, in: database) }
    }

    /// Call just before the one change that writes `range` of a string, or that sets a key's TTL.
    @inline(never)
    func willEdit(_ key: ByteView, in database: Int, writing range: Range<Int>) {
        guard let journal = sender.journal(of: key, in: database), !journal.cursor.isAttached,
            journal.version == execution.keyspaces[database].find(key)?.version
        else { return }
        journal.version = execution.changes + 1
        journal.noteChange()
        journal.willWrite(range)
    }

    /// Call at the end of every entry.
    func saveChanges() {
        sender.sendEdits()
        changed.save()
    }

    /// Call when a database is flushed or swapped.
    func noteChangeOfAllKeys() { if store.move.isSource { source.isVoid = true } else { target.isVoid = true } }

    /// Call after storing the reply of a KV.ONCE.
    func noteStoredReply(_ entry: StoredKey) {
        if store.move.isOutgoing && OnceReplyStore.travels(entry, with: store.move.slots) {
            source.noteChange(entry.key, in: Execution.databases)
        }
    }

    // MARK: progress

    /// Whether the leader should propose `InternalCommand.moveStep`.
    package var wantsStep: Bool {
        switch store.move.phase {
        case .copying, .catchingUp: true
        case .cleaning: !changed.isEmpty || !sender.isEmpty || !receiver.isEmpty || hasHiddenKeys
        case .frozen: !changed.isEmpty || sender.hasUnfinished
        default: false
        }
    }

    func step(of id: UInt64, _ budget: MoveBudget) {
        guard id == store.move.id, wantsStep else { return }
        if store.move.phase == .cleaning { clean(budget) } else { source.step(budget) }
    }

    /// Removes the names of changed and large keys, and the keys that another shard owns.
    private func clean(_ budget: MoveBudget) {
        var visits: Int = budget.visits
        while visits > 0, changed.take(after: []) != nil || sender.removeFirst() || receiver.removeFirst() { visits -= 1 }
        var found: [(key: [UInt8], database: Int)] = []
        if hasHiddenKeys {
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
        store.save()
    }

    private var hasHiddenKeys: Bool { execution.databases.contains { $0.hiddenCount > 0 } }

    /// Call after an entry's last item.
    func advance() {
        source.advance()
        target.advance()
        if store.move.phase != .cleaning || wantsStep || store.move.isSource && store.move.epoch != 0 { return }
        store.move.phase = .finished
        store.save()
    }

    /// When an entry is needed although nothing is proposed, in milliseconds since 1970.
    var nextTimeout: Int64? { (source.deadline ?? target.deadline).map { ($0 + 999) / 1000 } }

    // MARK: elements that go back

    /// Sends the end of a pending delivery to the owner of its key. Returns false if that is this shard.
    func forwardRequeue(_ requeue: ByteView, slot: Int) -> Bool {
        guard !owns(slot), let owner = execution.shard?.record.slots.owner(ofSlot: slot) else { return false }
        execution.send(ShardMessage(kind: .requeue, payload: requeue.array), to: owner)
        return true
    }
}

extension StateMachine {
    /// Prepares a stored state for reading its keys: removes those that it does not own. The state can't be restored afterwards.
    ///
    /// - Parameter slots: the newest owners that any shard of the cut knows. A target has all keys before the source gives them up.
    package func removeKeys(notOwnedIn slots: SlotMap) {
        guard let shard, !shard.moves.isIdle else { return }
        execution.origin.beginEntry(appliedIndex, format: CommandBatch.version, time: time)
        for (database, keyspace) in execution.databases.enumerated() {
            keyspace.moving = nil
            var foreign: [[UInt8]] = []
            forEachEntry(database) { if slots.owner(of: $0.key) != shard.record.shard { foreign.append($0.key.array) } }
            for key in foreign { key.withView { execution.replaceHidden($0, in: database, with: nil) } }
        }
    }

    /// Passes the next `count` keys that this shard owns to `body`, with the bytes of memory that each takes.
    package func measureKeys(from cursor: inout KeyCursor, count: Int, _ body: (ByteView, _ database: Int, _ bytes: Int) -> Void)
    {
        var left: Int = count
        cursor.advance(in: execution) { entry, database in
            if database < Execution.databases && !execution.keyspaces[database].hides(entry.key) {
                body(
                    entry.key, database, StoredKey.allocatedBytes(entry.byteCount) + (entry.isString ? 0 : entry.collectionBytes))
            }
            left -= 1
            return left > 0
        }
    }
}
