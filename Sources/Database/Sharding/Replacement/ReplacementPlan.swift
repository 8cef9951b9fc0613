import Base
import RESP

/// Builds the state that replaces a lost shard, and the orders for the others (docs/internals/shard-replacement.md). Tools use it.
package struct ReplacementPlan {
    package struct Refusal: Error, Equatable, Sendable { package let reason: String }

    package let shard: ShardID
    /// The owners after the replacement.
    package private(set) var slots: SlotMap
    /// The shard's slots whose keys the source has.
    package private(set) var restoredSlots: SlotSet = SlotSet()
    /// Whether a change of the rules may have given the shard keys that other shards had at the time of the source.
    package private(set) var mayLackPlacedKeys: Bool = false
    /// Ordered by home and id.
    package private(set) var unfinished: [UnfinishedTransaction] = []

    /// In order of their numbers.
    private let healthy: [ShardDescription]
    private let source: StateMachine?
    /// The slots of which the source has all keys, by its own rules.
    private let sourceSlots: SlotSet
    /// It has the newest settings.
    private let sponsor: ShardDescription
    private let generation: UInt64
    /// By target: the epoch of the slots that it takes from the lost shard.
    private var epochs: [ShardID: UInt64] = [:]

    /// - Parameters:
    ///   - healthy: the description of each other shard that is not lost too.
    ///   - source: an earlier state of the shard, without sessions of nodes; nil to start empty. `build` changes it.
    package init(replacing shard: ShardID, healthy: [ShardDescription], source: StateMachine?) throws(Refusal) {
        self.shard = shard
        self.healthy = healthy.ordered { $0.record.shard < $1.record.shard }
        self.source = source
        sourceSlots = Self.completeSlots(of: shard, in: source)
        guard let first = self.healthy.first else { throw Refusal(reason: "no other shard is left; restore the whole cluster") }
        let newest: ShardDescription? = healthy.max { $0.record.settingsVersion < $1.record.settingsVersion }
        // Shard 0 orders the copy with the later changes.
        sponsor = first.record.shard == .first ? first : newest ?? first
        generation = healthy.reduce(0) { max($0, $1.generation, $1.record.settingsVersion + 1) } + 1
        slots = healthy.reduce(first.record.slots) { $0.merging($1.record.slots) }
        try requireAgreement()
        if let known = source?.shard?.record.slots {
            // A healthy shard keeps its slots. If it is a replacement too, it may not remember that it gave them away.
            let kept: SlotSet = SlotSet(healthy.flatMap { [slots] in slots.slots(of: $0.record.shard).ranges })
            slots = slots.merging(known.assigning(kept, to: .first, epoch: 0))
        }
        // An earlier move of the same slots has been aborted, although its target may not know that.
        for target in self.healthy.ordered(by: { $0.move.id > $1.move.id })
        where target.move.isPromised && target.move.peer == shard { settleMove(to: target) }
        let owned: SlotSet = slots.slots(of: shard)
        restoredSlots = SlotSet(
            sourceSlots.ranges.flatMap { had in owned.ranges.filter(had.overlaps).map { $0.clamped(to: had) } })
        if let source, let earlier = source.shard?.record.slots, earlier.ownerOfAllKeys(source.execution.rules) != shard {
            // Unless a change moves keys, they change their slots only while one shard owns all.
            let keysHaveMoved: Bool = ![source.execution.rulesGeneration, source.awaitedRuleChange].contains(
                sponsor.rulesGeneration)
            let reached: SlotSet = sponsor.rules.slots(reachedFrom: source.execution.rules)
            mayLackPlacedKeys = owned.overlaps(reached) && (keysHaveMoved || slots.mayHaveHadOneOwner(since: earlier))
        }
        let all: [UnfinishedTransaction] =
            healthy.flatMap(\.unfinished) + (source.map { UnfinishedTransaction.all(in: $0, with: nil) } ?? [])
        // Both sides may report a transaction. The report with more keys comes first.
        for one in all.ordered(by: { ($0.home, $0.id, $0.shard, $1.keys.count) < ($1.home, $1.id, $1.shard, $0.keys.count) })
        where unfinished.last.map({ ($0.home, $0.id, $0.shard) != (one.home, one.id, one.shard) }) ?? true {
            unfinished.append(one)
        }
    }

    private func requireAgreement() throws(Refusal) {
        let own: ShardID = sponsor.record.shard
        if shard.rawValue >= slots.shardCount { throw Refusal(reason: "the cluster has no shard \(shard)") }
        if own == .first && sponsor.isChangingRules {
            throw Refusal(reason: "the placement rules are being changed; run 'kvctl shard abort' first")
        }
        for other in healthy {
            if other.version > .newest {
                throw Refusal(reason: "shard \(other.record.shard) has cluster version \(other.version); use a newer kvctl")
            }
            if other.record.slots.shardCount == sponsor.record.slots.shardCount && other.rules == sponsor.rules { continue }
            throw Refusal(
                reason:
                    "shards \(own) and \(other.record.shard) differ in their placement rules or number of shards. Try again; if "
                    + "shard 0 was lost in the middle of such a change, restore the whole cluster")
        }
        guard let source else { return }
        if source.shard?.record.shard ?? .first != shard || source.seed != sponsor.seed {
            throw Refusal(reason: "the source does not hold shard \(shard) of this cluster")
        }
    }

    private static func completeSlots(of shard: ShardID, in source: StateMachine?) -> SlotSet {
        guard let source else { return SlotSet() }
        guard let state = source.shard else { return .all }
        let promised: SlotSet = state.moves.move.isPromised ? state.moves.move.slots : SlotSet()
        return SlotSet(state.record.slots.slots(of: shard).ranges + promised.ranges)
    }

    /// The target has all keys of the move, and only the lost shard knew the outcome. The target's copy is the newest one, unless
    /// the source shows that the move was aborted.
    private mutating func settleMove(to target: ShardDescription) {
        let move: SlotMove = target.move
        guard slots.owns(move.slots, shard) || slots.owns(move.slots, target.record.shard) else { return }
        if move.phase == .ready, let source, let state = source.shard, source.changes >= move.id,
            state.record.slots.owns(move.slots, shard), !(state.moves.move.isOutgoing && state.moves.move.id == move.id)
        {
            return
        }
        let epoch: UInt64 = move.phase == .taking ? move.epoch : slots.epoch + 1
        epochs[target.record.shard] = epoch
        slots = slots.assigning(move.slots, to: target.record.shard, epoch: epoch)
    }

    /// The newest members that a healthy shard has stored for another one.
    package func storedMembers(of other: ShardID) -> ShardMembers? {
        healthy.flatMap(\.directory).filter { $0.shard == other }.max { $0.index < $1.index }
    }

    /// The order for each healthy shard. The sponsor's comes first, so that shard 0 adds or removes no shard unnoticed.
    package func orders(for members: ShardMembers) -> [(shard: ShardID, order: ReplacementOrder)] {
        healthy.map(\.record.shard).map { other in
            let order: ReplacementOrder = ReplacementOrder(
                members: members, generation: generation, shardCount: slots.shardCount,
                sendsSettings: other == sponsor.record.shard, epoch: epochs[other] ?? 0)
            return (other, order)
        }
    }

    // MARK: the new state

    /// Returns the new shard's state, which is the source's own object if there is one, and the account of its keys.
    /// Call it once.
    ///
    /// - Parameters:
    ///   - identity: a random number other than 0.
    ///   - term: higher than any that the lost shard can have reached, so that none of its nodes can win an election in the new one.
    ///   - members: the current members of a healthy shard.
    package func build(
        identity: UInt64, term: Term, commands: CommandTable, members: (ShardID) -> [ShardMembers.Member]
    ) -> (machine: StateMachine, account: KeyAccount) {
        let machine: StateMachine = source ?? StateMachine(seed: sponsor.seed, table: commands, version: .first)
        let execution: Execution = machine.execution
        execution.origin.beginEntry(machine.appliedIndex, format: CommandBatch.version, time: machine.time)
        machine.raiseVersion(to: UInt64(healthy.reduce(ClusterVersion.newest) { min($0, $1.version) }.rawValue))
        if execution.isImporting && !sponsor.isImporting { execution.endImport(execution.importState, isCancelled: false) }
        var account: KeyAccount = KeyAccount(read: machine.storedKeyCount)
        if let old = machine.shard { countEffects(on: machine, in: &account) { detach(old, of: machine) } }
        countForeignKeys(of: machine, in: &account)
        machine.sessions.removeAll { _ in true }
        let oldRules: PlacementRules = execution.rules
        execution.setShardRecord(record(identity: identity, lastUserID: machine.shard?.record.lastUserID ?? machine.changes))
        machine.startFeeds()
        sponsor.placement.withView { execution.indexes.placement.adopt($0, execution) }
        execution.shard?.strayKeys.reset(execution)
        removeForeignKeys(from: machine, oldRules: oldRules)
        for other in slots.shards where other != shard {
            let own: UInt64? = healthy.first { $0.record.shard == other }?.record.identity
            let current: [ShardMembers.Member] = own == nil ? [] : members(other)
            guard let identity = own ?? storedMembers(of: other)?.identity else { continue }
            let known: [ShardMembers.Member] =
                current.isEmpty ? storedMembers(of: other)?.members ?? [.init(id: other.node(1), address: "")] : current
            execution.setShardMembers(ShardMembers(shard: other, identity: identity, index: .zero, members: known))
        }
        execution.set(.awaited, true, for: healthy.map(\.record.shard))
        let lagging: [ShardRecord] = healthy.map(\.record).filter { $0.settingsVersion < sponsor.record.settingsVersion }
        execution.set(.lagging, true, for: shard == .first ? lagging.map(\.shard) : [])
        countEffects(on: machine, in: &account) {
            applyEmptyEntry(to: machine, term: max(term, Term(machine.appliedTerm.rawValue + 1)))
        }
        account.written = (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }
        return (machine, account)
    }

    /// Ends all that the old state had under way with other shards.
    private func detach(_ old: ShardState, of machine: StateMachine) {
        let execution: Execution = machine.execution
        execution.setFault(nil, witness: .first)
        execution.set(.awaited, false, for: old.repair.awaited)
        execution.set(.lagging, false, for: old.repair.lagging)
        // The rules come back with the settings, and then tell their streams of the loss.
        for active in execution.changeCapture.rules { execution.changeCapture.remove(active, announcing: nil, execution) }
        execution.changeQueues.removeAll(execution)
        let reason: String = "shard \(shard) was replaced"
        machine.settleRuleChange(among: [sponsor.rulesGeneration])
        RuleChanger(execution).abandon(reason)
        old.moves.discard(execution)
        let others: [ShardID] = old.record.slots.shards.filter { $0 != shard }
        for other in others { ShardReplacer(machine).sever(other, reason: reason) }
        // This executes the messages that the aborted transactions have sent to their own shard.
        applyEmptyEntry(to: machine, term: machine.appliedTerm)
        execution.origin.beginEntry(machine.appliedIndex, format: CommandBatch.version, time: machine.time)
        for other in others {
            execution.removeOutbox(for: other)
            execution.removeShardMembers(of: other)
        }
    }

    private func record(identity: UInt64, lastUserID: UInt64) -> ShardRecord {
        let founders: Int = healthy.reduce(1) { max($0, $1.record.initialCount) }
        let count: Int = shard.rawValue < founders ? founders : 0
        guard var record = ShardRecord(shard: UInt64(shard.rawValue), count: UInt64(count), identity: identity) else {
            unreachable("a replacement has an identity, and the number of a shard")
        }
        record.slots = slots
        record.status = .member
        record.generation = generation
        record.greetings = shard.rawValue
        record.lastUserID = lastUserID
        return record
    }

    /// Whether the source has a key's value follows from its own rules, and whether the key stays from the current ones.
    private func removeForeignKeys(from machine: StateMachine, oldRules: PlacementRules) {
        let execution: Execution = machine.execution
        let owned: SlotSet = slots.slots(of: shard)
        for database in 0..<Execution.databases {
            var foreign: [[UInt8]] = []
            machine.forEachEntry(database) { entry in
                if sourceSlots.contains(entry.key, oldRules) && owned.contains(entry.key, execution.rules) { return }
                foreign.append(entry.key.array)
            }
            for key in foreign { key.withView { execution.replaceHidden($0, in: database, with: nil) } }
        }
    }

    /// Counts the keys that the shard need not have, by the route that a healthy shard gives them.
    private func countForeignKeys(of machine: StateMachine, in account: inout KeyAccount) {
        let rules: PlacementRules = sponsor.rules
        for database in 0..<Execution.databases {
            machine.forEachEntry(database) { entry in
                if slots.owner(of: entry.key, rules) != shard {
                    account.leaveOut(as: .otherShard)
                } else if !sourceSlots.contains(entry.key, machine.execution.rules) {
                    account.leaveOut(as: .unfinishedMove)
                }
            }
        }
    }

    /// An entry expires keys, and executes the commands that had waited for a lock.
    private func countEffects(on machine: StateMachine, in account: inout KeyAccount, of entries: () -> Void) {
        let before: Int = machine.storedKeyCount
        entries()
        account.read += max(0, machine.storedKeyCount - before)
        account.leaveOut(max(0, before - machine.storedKeyCount), as: .deleted)
    }

    private func applyEmptyEntry(to machine: StateMachine, term: Term) {
        let payload: [UInt8] = ByteBuffer.bytes { CommandBatch.beginPayload(time: machine.time, seed: machine.seed, to: $0) }
        let discarding: ReplyWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
        payload.withView { payload in
            machine.begin(payload: payload, index: machine.appliedIndex.next, term: term)
            while machine.nextItem() { machine.execution.inOneSlice { machine.execute(reply: discarding) } }
            machine.end()
        }
    }
}
