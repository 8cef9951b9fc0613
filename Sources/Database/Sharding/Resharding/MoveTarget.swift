import Base

/// The target's part of a move. It stores the keys in its databases at once, where they are hidden until it owns their slots.
final class MoveTarget {
    private let store: MoveStore
    private let large: LargeKeyReceiver
    /// A database was flushed or swapped in the middle of a command. False between entries.
    var isVoid: Bool = false

    init(_ store: MoveStore, _ large: LargeKeyReceiver) {
        self.store = store
        self.large = large
    }

    func receive(_ message: ShardMessage, from source: ShardID, _ execution: Execution) {
        failIfVoid(execution)
        if message.kind == .begin { return message.payload.withView { begin(message.number, from: source, $0, execution) } }
        guard store.expects(message, from: source, asSource: false) else { return }
        switch (message.kind, store.move.phase) {
        case (.keys, .receiving), (.edits, .receiving): take(copies: message, from: source, execution)
        case (.seal, .receiving):
            large.seal(execution)
            check(large.isEmpty(execution), "all copies have their expiry times at the seal")
            execution.indexes.placement.receive(sealPayload: message.payload, execution)
            store.move.phase = .ready
            store.send(.ready, payload: ByteBuffer.bytes { $0.append(integer: execution.now.microseconds) }, execution)
            store.save(execution)
        case (.take, .ready): message.payload.withView { take($0, execution) }
        case (.abort, .receiving), (.abort, .ready):
            abort(String(decoding: message.payload, as: UTF8.self), execution)
        default: return
        }
    }

    private func begin(_ id: UInt64, from source: ShardID, _ payload: ByteView, _ execution: Execution) {
        var reader: ByteReader = ByteReader(payload)
        guard id < StateLoader.counterLimit, let slots = SlotSet(&reader), !slots.isEmpty,
            let map = SlotMap(payload.dropFirst(reader.offset))
        else { return }
        execution.learn(map)
        if let reason = refusal(of: slots, execution) {
            return execution.send(ShardMessage(kind: .failed, number: id, payload: Array(reason.utf8)), to: source)
        }
        check(store.move.phase == .finished || store.move.isForRules, "a shard is in one move at a time")
        store.begin(SlotMove(phase: .receiving, peer: source, id: id, slots: slots), execution)
    }

    private func refusal(of slots: SlotSet, _ execution: Execution) -> String? {
        let record: ShardRecord = execution.shardState.record
        if record.status == .leaving || record.status == .left { return "shard \(record.shard) is being removed" }
        if !record.acceptsSlots { return "shard \(record.shard) is new, and not all other shards have confirmed it yet" }
        if record.slots.slots(of: record.shard).overlaps(slots) {
            return "shard \(record.shard) owns some of the slots already"
        }
        return store.obstacle(execution)
    }

    /// Takes a message `keys` or `edits`.
    func take(copies message: ShardMessage, from source: ShardID, _ execution: Execution) {
        check(message.kind == .keys || message.kind == .edits, "copies arrive as keys or edits")
        check(store.move.phase == .receiving || store.move.isForRules, "the target of a slot move takes no copy after the seal")
        if execution.takesRareBranch("moveTargetIsFull") { return fail(outOfMemory: execution.budget.refusal, execution) }
        message.payload.withView { message.kind == .keys ? storeKeys($0, execution) : applyEdits($0, from: source, execution) }
    }

    private func storeKeys(_ payload: ByteView, _ execution: Execution) {
        // Each use of the unowned property would retain and release it.
        let arriving: KeySelection = store.arriving
        if execution.budget.isExhausted { return fail(outOfMemory: execution.budget.refusal, execution) }
        var count: UInt64 = 0
        var ids: ArrivingIDs = ArrivingIDs(execution)
        let last: Int = execution.clusterVersion >= .onceWindow ? MovingIDs.database : Execution.databases
        let isValid: Bool = ShippedValues.forEachRecord(
            in: payload, seed: execution.seed, version: execution.clusterVersion, databases: last + 1
        ) {
            record in
            if record.database == MovingIDs.database {
                execution.charge(bytes: record.byteCount)
                return ids.adoptIDs(record)
            }
            count += 1
            if record.database == Execution.databases {
                ids.adoptReply(record)
            } else if arriving.contains(record.key) {
                execution.replaceHidden(record.key, in: record.database, with: record.value)
                large.setExpiry(nil, of: record.key, in: record.database, execution)
            }
            // Not the allocated bytes, which differ between replicas.
            execution.charge(bytes: record.byteCount + MemoryBudget.overheadBytes)
        }
        if let reason = ids.finish() { return fail(reason, execution) }
        if !isValid { return fail("shard \(execution.shardState.record.shard) can't read the keys", execution) }
        noteReceived(keys: count, bytes: payload.count, execution)
    }

    private func applyEdits(_ payload: ByteView, from source: ShardID, _ execution: Execution) {
        // A source sends none before it has seen version 6 here, but a restored snapshot may hold an earlier state of this shard.
        if execution.clusterVersion < .largeKeyMoves {
            return fail("shard \(execution.shardState.record.shard) has not reached cluster version 6", execution)
        }
        if execution.budget.isExhausted { return fail(outOfMemory: execution.budget.refusal, execution) }
        do throws(LargeKeyReceiver.Failure) {
            let count: UInt64 = try large.apply(
                payload, to: store.arriving, from: store.move.isForRules ? source : nil, execution)
            noteReceived(keys: count, bytes: payload.count, execution)
        } catch {
            switch error {
            case .malformed: fail("shard \(execution.shardState.record.shard) can't read the keys", execution)
            case .differs(let key):
                fail(
                    "shard \(execution.shardState.record.shard)'s copy of the key '\(key)' \(SlotMove.wrongCopyEnding)", execution
                )
            case .outOfMemory(let needed):
                fail(outOfMemory: "a value needs \(MemoryBudget.text(needed)), which it does not have", execution)
            }
        }
    }

    private func noteReceived(keys: UInt64, bytes: Int, _ execution: Execution) {
        // There the counts are those of the source, which its pacer needs.
        if store.move.isForRules { return }
        store.move.keyCount += keys
        store.move.byteCount += UInt64(bytes)
        store.save(execution)
    }

    private func fail(outOfMemory detail: String, _ execution: Execution) {
        fail("shard \(execution.shardState.record.shard) is out of memory: \(detail)", execution)
    }

    private func take(_ payload: ByteView, _ execution: Execution) {
        check(store.move.phase == .ready, "only a ready target gets the slots")
        guard payload.count >= 16, let subscribers = MovedSubscribers(payload.dropFirst(16)) else { return }
        let (time, epoch): (UInt64, UInt64) = (payload.integer(at: 0, as: UInt64.self), payload.integer(at: 8, as: UInt64.self))
        if max(time, epoch) >= StateLoader.counterLimit { return }
        (store.move.phase, store.move.time, store.move.epoch) = (.taking, Int64(time), epoch)
        // As if the source's clock were further ahead.
        if execution.takesRareBranch("moveTargetWaitsForClock") { store.move.time += 20_000 }
        store.save(execution)
        subscribers.arrive(execution, store.arriving.contains)
        SlotArrivals.add(store.move.slots, epoch: epoch, to: execution)
        advance(execution)
    }

    /// Takes the slots of a source that was lost after it had sent everything.
    func take(epoch: UInt64, _ execution: Execution) {
        check(store.move.phase == .ready && epoch > 0, "only a ready target gets the slots, with a new epoch")
        (store.move.phase, store.move.time, store.move.epoch) = (.taking, execution.now.microseconds, epoch)
        store.save(execution)
    }

    /// Does nothing unless the source could still abort the move.
    func abort(_ reason: String, _ execution: Execution) {
        guard store.move.phase == .receiving || store.move.phase == .ready, !store.move.isForRules else { return }
        store.beginCleaning(failure: reason, execution)
        execution.shardState.transactions.deferred.retry(execution)
    }

    /// When it may take the slots, in µs. Before that, a key that the source has found expired could be read here.
    var deadline: Int64? { store.move.phase == .taking ? store.move.time : nil }

    /// Call after an entry's last item.
    func advance(_ execution: Execution) {
        failIfVoid(execution)
        guard let deadline, deadline <= execution.now.microseconds else { return }
        check(store.move.phase == .taking, "the target takes only slots that the source has given up")
        var record: ShardRecord = execution.shardState.record
        record.slots = record.slots.assigning(store.move.slots, to: record.shard, epoch: store.move.epoch)
        execution.setShardRecord(record)
        store.move.phase = .finished
        store.save(execution)
        execution.local.statistics.slotsMovedIn += UInt64(store.move.slots.count)
        for other in record.slots.shards where other != record.shard {
            execution.send(ShardMessage(kind: .slots, payload: record.slots.encoded), to: other)
        }
        execution.shardState.transactions.deferred.retry(execution)
    }

    private func failIfVoid(_ execution: Execution) {
        if exchange(&isVoid, with: false) { fail("a database was flushed or swapped", execution) }
    }

    /// Does nothing unless the target is still receiving.
    func fail(_ reason: String, _ execution: Execution) {
        if store.move.isForRules && store.move.isOpenForRules { return RuleChanger(execution).refuse(reason) }
        if store.move.phase != .receiving { return }
        store.send(.failed, payload: Array(reason.utf8), execution)
        store.beginCleaning(failure: reason, execution)
    }
}

extension MoveTarget {
    func checkInvariants(_ execution: Execution) {
        let move: SlotMove = store.move
        check(!isVoid, "a flush ends the move in its own entry")
        if move.phase != .cleaning && move.phase != .receiving && !(move.isForRules && move.isOutgoing) {
            check(large.isEmpty(execution), "only a target before the seal has incomplete copies")
        }
        guard move.phase == .receiving || move.isPromised, !move.isForRules else { return }
        let record: ShardRecord = execution.shardState.record
        check(!move.isSource && move.failure.isEmpty, "a target that takes keys has not failed")
        check(!record.slots.slots(of: record.shard).overlaps(move.slots), "the target owns none of the slots before the switch")
        check((move.epoch > 0) == (move.phase == .taking), "the epoch arrives with the slots")
    }
}

extension Execution {
    /// Sets or removes a key that no client can see.
    func replaceHidden(_ key: ByteView, in database: Int, with value: DetachedValue?) {
        changeTracker.audit?.changed(key, database)
        replace(key, in: keyspaces[database], with: value)
    }

    /// Takes what another shard knows about the slots of third shards.
    func learn(_ map: SlotMap) {
        guard var record = shard?.record else { return }
        record.slots = record.slots.merging(map, keeping: record.shard)
        if record != shard?.record { setShardRecord(record) }
    }
}
