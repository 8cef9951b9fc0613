import Base

/// Checks the system keys of a state that is being loaded. The numerous ones are checked and indexed as they arrive, so that the
/// last step of loading does not grow with them.
final class SystemKeyValidator {
    private let execution: Execution
    private var state: SystemTables.LoadedState
    private var tables: [any SystemTable] = SystemTables.all.map { $0.init() }
    private let kinds: [SystemKeyKind] = SystemTables.all.map { $0.kind }
    private var counts: [Int] = SystemTables.all.map { _ in 0 }
    private var isSound: Bool = true

    /// The state's header must have been loaded.
    init(_ execution: Execution) {
        self.execution = execution
        state = SystemTables.LoadedState(changes: execution.changes, table: execution.table)
    }

    /// Call after the key was inserted.
    func take(_ entry: StoredKey) {
        if isSound && !entry.key.isEmpty && entry.key[0] == SystemKeyKind.stagedValue.rawValue {
            isSound = StagedValues.isWellFormed(entry)
            return execution.indexes.directory.added(.stagedValue, entry.key, execution)
        }
        guard isSound, entry.isString, entry.integer == nil, !entry.key.isEmpty, let kind = SystemKeyKind(rawValue: entry.key[0]),
            let position = kinds.firstIndex(of: kind), SystemTables.all[position].expiryRule.allows(entry.expiryTime)
        else {
            isSound = false
            return
        }
        counts[position] += 1
        execution.indexes.sizes.added(kind, bytes: entry.key.count + entry.bytes.count, replaced: 0)
        execution.indexes.directory.added(kind, entry.key, execution)
        if !kind.isNumerous { return }
        isSound =
            tables[position].accepts(entry.key.dropFirst(1), entry.bytes, state)
            && execution.indexes.onceReplies.loaded(entry, execution)
    }

    /// Whether all system keys are well-formed and consistent.
    func finish() -> Bool {
        if !isSound { return false }
        if execution.system.count == 0 { return true }
        state.shard = execution.systemValue(.shard, .empty).flatMap(ShardRecord.init)
        state.rules = execution.systemValue(.placement, .empty).flatMap(PlacementStore.rules) ?? PlacementRules()
        for (position, kind) in kinds.enumerated() where counts[position] > 0 && !kind.isNumerous {
            execution.forEachSystemKey(kind) { key, value, _ in isSound = isSound && tables[position].accepts(key, value, state) }
        }
        return isSound && tables.allSatisfy(\.fits)
    }
}
