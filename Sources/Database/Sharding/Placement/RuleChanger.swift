import Base
import RESP

/// Changes the placement rules in all shards, unless a key that exists would get another tag (docs/internals/placement.md).
///
/// Shard 0 decides after two rounds of votes. The long walk over the keys belongs to the first, in which no client waits.
struct RuleChanger {
    private let execution: Execution
    private var store: PlacementStore { execution.indexes.placement }
    private var own: ShardID { execution.shardState.record.shard }

    init(_ execution: Execution) { self.execution = execution }

    // MARK: deciding, in shard 0

    /// Returns the reason if the change can't begin.
    func begin(setting new: PlacementRules, removing removed: [[UInt8]]) -> String? {
        if execution.clusterVersion < .placementRules { return "placement rules need cluster version 6; upgrade all nodes first" }
        if execution.isSharded && own != .first { return "only a node of shard 0 can change the placement rules" }
        if store.change.phase != .finished { return "another change of the placement rules is under way" }
        if let obstacle = execution.importObstacle { return obstacle }
        let old: [PlacementRule] = execution.rules.all
        if let unknown = removed.first(where: { pattern in !old.contains { $0.pattern == pattern } }) {
            return "there is no rule for \(PlacementRule.shellWord(unknown))"
        }
        let proposed: PlacementRules = PlacementRules(old.filter { !removed.contains($0.pattern) } + new.all)
        if proposed.all.count > PlacementRules.countMax {
            return "a cluster has at most \(PlacementRules.countMax) placement rules"
        }
        store.change = RuleChange(id: execution.changes + 1, proposed: proposed)
        if execution.isSharded && proposed != execution.rules {
            announce(.rulesProposed, payload: ByteBuffer.bytes(proposed.append))
        } else {
            if !execution.isSharded { store.commit(execution) }
            finish()
        }
        return nil
    }

    /// Does nothing unless this is shard 0 and a change is under way.
    func abort(_ reason: String) {
        if store.change.phase != .finished && own == .first { announce(.rulesDecided, payload: Array(reason.utf8)) }
    }

    /// Ends this shard's part in a change that shard 0 will never decide.
    func abandon(_ reason: String) { if store.change.phase != .finished { finish(failure: reason) } }

    private func countVote(failure: [UInt8]) {
        if !failure.isEmpty { return announce(.rulesDecided, payload: failure) }
        store.change.missingVotes = max(0, store.change.missingVotes - 1)
        if store.change.missingVotes > 0 { return store.save(execution) }
        announce(store.change.phase == .holding ? .rulesDecided : .rulesHeld, payload: [])
    }

    /// Sends a message to all shards. This one comes last, because its answer may lead to the next message.
    private func announce(_ kind: ShardMessage.Kind, payload: [UInt8]) {
        let message: ShardMessage = ShardMessage(kind: kind, number: store.change.id, payload: payload)
        let shards: [ShardID] = execution.shardState.record.slots.shards
        store.change.missingVotes = shards.count
        for other in shards.dropFirst() { execution.send(message, to: other) }
        receive(message, from: .first)
    }

    // MARK: voting, in every shard

    func receive(_ message: ShardMessage, from sender: ShardID) {
        if execution.clusterVersion < .placementRules { return }
        if message.kind == .rulesProposed && sender == .first { return check(message) }
        guard message.number == store.change.id, store.change.phase != .finished else { return }
        switch (message.kind, store.change.phase) {
        case (.rulesVote, _) where own == .first: countVote(failure: message.payload)
        case (.rulesHeld, .checked) where sender == .first: hold()
        case (.rulesDecided, _) where sender == .first:
            if message.payload.isEmpty && store.change.phase == .holding {
                store.commit(execution)
                invalidateCaches()
            }
            finish(failure: String(decoding: message.payload, as: UTF8.self))
        default: return
        }
    }

    private func check(_ message: ShardMessage) {
        let proposed: PlacementRules? = message.payload.withView { payload in
            var reader: ByteReader = ByteReader(payload)
            return PlacementRules(&reader)
        }
        guard let proposed, message.number < StateLoader.counterLimit else { return }
        store.change = RuleChange(
            id: message.number, phase: .checking, missingVotes: store.change.missingVotes, proposed: proposed)
        // A key on its way could be missed by the walks of both shards.
        if !execution.shardState.moves.isIdle { return refuse("shard \(own) is in a move") }
        if execution.shardState.ownsAllSlots { vote(.checked) } else { store.save(execution) }
    }

    /// Executes `InternalCommand.ruleStep`: looks at the next keys.
    func step(of id: UInt64, visits: Int) {
        guard id == store.change.id, store.change.phase == .checking else { return }
        let proposed: PlacementRules = store.change.proposed
        var (cursor, left, found, foundIn): (KeyCursor, Int, [UInt8]?, Int) = (store.change.cursor, visits, nil, 0)
        cursor.advance(in: execution) { entry, database in
            if database == Execution.databases { return false }
            if found == nil && proposed.differs(from: execution.rules, for: entry.key) {
                (found, foundIn) = (entry.key.array, database)
            }
            left -= 1
            return left > 0 && found == nil
        }
        if let found {
            return found.withView { refuse("the key", $0, foundIn == 0 ? "exists" : "of database \(foundIn) exists") }
        }
        if cursor.database >= Execution.databases { return vote(.checked) }
        store.change.cursor = cursor
        store.save(execution)
    }

    /// The walk may have passed the key's place. A running command can't send messages, so `advance` does that.
    func noteChange(_ key: ByteView) {
        guard store.change.failure.isEmpty, store.change.proposed.differs(from: execution.rules, for: key) else { return }
        store.change.failure = reason("the key", key, "was written meanwhile")
    }

    /// SWAPDB may take keys past the cursor.
    func noteChangeOfAllKeys() {
        if store.change.phase == .checking { store.change.failure = "a database was flushed or swapped meanwhile" }
    }

    private func hold() {
        if !store.change.failure.isEmpty { return }
        store.change.phase = .draining
        store.change.heldSince = execution.changes
        store.save(execution)
        if execution.heldRules == nil { return }
        let channels: [[UInt8]] = execution.pubSub.subscriptions.names(.shard, matching: nil).filter {
            $0.withView(execution.isHeld)
        }
        if let first = channels.min(by: { $0.lexicographicallyPrecedes($1) }) {
            return first.withView { refuse("the shard channel", $0, "has subscribers") }
        }
        execution.indexes.watches.changedAny { $0.name.withView(execution.isHeld) }
        execution.shardState.bounces.bounceWaiters(execution) { $0.hasHeldKey }
        invalidateCaches()
    }

    /// A client may have cached that an affected key is absent.
    private func invalidateCaches() {
        if !execution.shardState.ownsAllSlots && execution.changeTracker.observers.contains(.caches) {
            execution.deliveries.changedAll()
        }
    }

    /// Call after an entry's last item.
    func advance() {
        if store.change.phase == .finished { return }
        if !store.change.failure.isEmpty { return refuse(store.change.failure) }
        // Their plans and locks were made by the current rules.
        if store.change.phase == .draining
            && !execution.shardState.transactions.hasAny(begunBy: store.change.heldSince, execution)
        {
            vote(.holding)
        }
    }

    /// Call at the very end of an entry, because expiry also changes keys.
    func saveFailure() { if !store.change.failure.isEmpty { store.save(execution) } }

    private func vote(_ phase: RuleChange.Phase) {
        if !store.change.failure.isEmpty { return }
        store.change.phase = phase
        store.save(execution)
        send(vote: "")
    }

    private func reason(_ kind: String, _ name: ByteView, _ fact: String) -> String {
        "\(kind) \(PlacementRule.shellWord(name.slice(0, min(name.count, 128)).array)) \(fact) in shard \(own), and would get "
            + "another hash tag; that is possible only while one shard owns all slots"
    }

    private func refuse(_ kind: String, _ name: ByteView, _ fact: String) { refuse(reason(kind, name, fact)) }

    /// Shard 0 can't commit without this shard's second vote, so this shard need not wait for the decision.
    private func refuse(_ reason: String) {
        send(vote: reason)
        if own != .first { finish(failure: reason) }
    }

    private func send(vote failure: String) {
        let message: ShardMessage = ShardMessage(kind: .rulesVote, number: store.change.id, payload: Array(failure.utf8))
        if own == .first { receive(message, from: own) } else { execution.send(message, to: .first) }
    }

    private func finish(failure: String = "") {
        store.change = RuleChange(id: store.change.id, failure: failure)
        store.save(execution)
        execution.shard?.transactions.deferred.retry(execution)
    }
}
