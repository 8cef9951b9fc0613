import Base

/// Holds the placement rules and their current or last change, and keeps their system key and what follows from them up to date.
///
///     UInt8 format | `PlacementRules` | Int64 `staleRepliesExpiry` | `RuleChange`
final class PlacementStore {
    fileprivate struct Record {
        static let format: UInt8 = 1

        let rules: PlacementRules
        let staleRepliesExpiry: Int64
        let change: RuleChange

        init?(_ value: ByteView) {
            var reader: ByteReader = ByteReader(value)
            guard reader.integer(UInt8.self) == Record.format, let rules = PlacementRules(&reader),
                let expiry = reader.integer(Int64.self), let change = RuleChange(&reader), reader.remaining == 0
            else { return nil }
            self.rules = rules
            staleRepliesExpiry = expiry
            self.change = change
        }
    }

    /// Call `save` after changing it.
    var change: RuleChange = RuleChange()
    /// A reply of KV.ONCE that expires by this time, in ms, may name the slot that its key had under earlier rules.
    private(set) var staleRepliesExpiry: Int64 = 0

    static func rules(in value: ByteView) -> PlacementRules? { Record(value)?.rules }

    /// Makes the proposed rules the current ones.
    func commit(_ execution: Execution) {
        execution.configuration.setRules(change.proposed)
        staleRepliesExpiry = execution.nowMilliseconds + Int64(execution.indexes.onceReplies.limits.seconds) * 1000
    }

    /// Each shard commits new rules at its own log time. So the target of a move needs the source's `staleRepliesExpiry`, or it
    /// would trust the slots of the source's last replies before the change.
    func sealPayload(_ execution: Execution) -> [UInt8] {
        guard execution.clusterVersion >= .staleRepliesInSeal, staleRepliesExpiry > 0 else { return [] }
        return ByteBuffer.bytes { $0.append(integer: staleRepliesExpiry) }
    }

    func receive(sealPayload payload: [UInt8], _ execution: Execution) {
        guard execution.clusterVersion >= .staleRepliesInSeal, payload.count == 8 else { return }
        let expiry: Int64 = payload.withView { $0.integer(at: 0, as: Int64.self) }
        if expiry <= staleRepliesExpiry { return }
        staleRepliesExpiry = expiry
        save(execution)
    }

    /// Gives a new shard the rules of shard 0.
    func copy(_ value: ByteView, _ execution: Execution) {
        guard execution.clusterVersion >= .placementRules, let record = Record(value), record.change.phase == .finished else {
            return
        }
        take(record, execution)
        save(execution)
    }

    /// Gives a replacement the rules of another shard, without the change that may be under way there.
    func adopt(_ value: ByteView, _ execution: Execution) {
        guard let record = Record(value) else { return }
        execution.configuration.setRules(record.rules)
        staleRepliesExpiry = max(staleRepliesExpiry, record.staleRepliesExpiry)
        change = RuleChange(id: record.change.id)
        save(execution)
    }

    func save(_ execution: Execution) {
        let value: [UInt8] = ByteBuffer.bytes { value in
            value.append(byte: Record.format)
            execution.rules.append(to: value)
            value.append(integer: staleRepliesExpiry)
            change.append(to: value)
        }
        value.withView { execution.setSystemKey(.placement, .empty, $0) }
        follow(execution)
    }

    fileprivate func load(_ execution: Execution) {
        guard let record = execution.systemValue(.placement, .empty).flatMap(Record.init) else { return }
        take(record, execution)
        follow(execution)
    }

    private func take(_ record: Record, _ execution: Execution) {
        execution.configuration.setRules(record.rules)
        staleRepliesExpiry = record.staleRepliesExpiry
        change = record.change
    }

    private func follow(_ execution: Execution) {
        let watchesKeys: Bool = change.phase != .finished && change.phase != .holding && execution.shard?.ownsAllSlots == false
        execution.changeTracker.set(.ruleChange, isActive: watchesKeys)
        execution.shard?.follow(change)
    }
}

extension Execution {
    /// The current or last change of the placement rules.
    package var ruleChange: RuleChange { indexes.placement.change }

    /// The proposed rules, while commands in one shard must not use the keys whose tag they change. The owner of all slots serves
    /// a key under either rules.
    var heldRules: PlacementRules? { shard.flatMap { $0.ownsAllSlots ? nil : $0.proposedRules } }

    func isHeld(_ key: ByteView) -> Bool { heldRules?.differs(from: rules, for: key) ?? false }

    /// Whether commands in the log may use the key.
    func serves(_ key: ByteView) -> Bool { shardState.serves(rules.slot(of: key)) && !isHeld(key) }

    /// Whether the shard has the key's current data.
    func owns(_ key: ByteView) -> Bool { shardState.owns(rules.slot(of: key)) && !isHeld(key) }
}

struct PlacementSystemTable: SystemTable {
    static let kind: SystemKeyKind = .placement

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard key.isEmpty, let record = PlacementStore.Record(value) else { return false }
        return state.shard != nil || record.change.phase == .finished
    }

    static func index(_ execution: Execution) { execution.indexes.placement.load(execution) }
}
