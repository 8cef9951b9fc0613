import Base
import Structures

/// Checks the values and their indexes for `StateMachine.checkInvariants`. A broken structure or a wrong sum stays so, and reading
/// them all is slow. So it runs after every few entries, and reads only the values that have changed since.
struct DataAudit {
    private static let entriesPerRun: UInt64 = 4
    private static let runsPerRecount: Int = 8

    private var runs: Int = 0
    private var nextIndex: UInt64 = 0
    /// `Execution.changes` at the last run.
    private var changes: UInt64 = 0

    mutating func run(_ machine: StateMachine) {
        if machine.appliedIndex.rawValue < nextIndex { return }
        let execution: Execution = machine.execution
        if runs % DataAudit.runsPerRecount == 0 { machine.checkTables() }
        DataAudit.checkValues(of: execution, changedAfter: changes)
        execution.checkWatches()
        runs += 1
        nextIndex = machine.appliedIndex.rawValue + DataAudit.entriesPerRun
        changes = execution.changes
    }

    static func checkValues(of execution: Execution, changedAfter changes: UInt64) {
        for keyspace in execution.databases where keyspace.count > 0 {
            keyspace.forEachEntry { (entry: StoredKey) in
                check(entry.version <= execution.changes, "a key's version is a change that has happened")
                if !entry.isString && entry.hasChanged(since: changes) { checkCollection(of: entry, execution) }
            }
        }
    }

    private static func checkCollection(of entry: StoredKey, _ execution: Execution) {
        let value: CollectionValue = entry.collection
        value.checkStructure(seed: execution.seed)
        check(value.valueType == entry.type, "a key has the type of its value")
        check(value.storedElementCount > 0 || value.staysEmpty, "an empty collection is not in the keyspace")
        if entry.object == nil { return }
        check(value.holder == entry.pointer && !value.isOpen, "between commands a collection is closed, and knows its key")
        check(value.accountedBytes == value.memoryBytes, "the accounted size of a collection is its current one")
    }
}

extension StateMachine {
    func checkDataInvariants() {
        check(
            !execution.savepoint.isOpen && revocable == nil && execution.scripting.undo == nil, "no rollback outlasts its entry")
        check(execution.keyspaces.allSatisfy { $0.savepoint == nil }, "only an open savepoint covers a keyspace")
        check(execution.indexes.replyAllowances.transaction == nil, "no transaction's reply allowance outlasts its entry")
        check(
            execution.memory.limit > 0 || execution.budget.maxmemoryCeiling == MemoryBudget.unlimited,
            "without maxmemory the budget has no ceiling for it")
        execution.checkBlockedClients()
        var audit: DataAudit = dataAudit
        audit.run(self)
        dataAudit = audit
    }
}

extension Execution {
    /// The index of the watches against their system keys.
    fileprivate func checkWatches() {
        var stored: Int = 0
        forEachSystemKey(.watch) { (key: ByteView, _, _) in
            var reader: ByteReader = ByteReader(key)
            guard let watcher = ClientReference(&reader).flatMap(indexes.watches.watcher) else {
                unreachable("a stored watch is in the index")
            }
            check(watcher.isBroken == (reader.remaining == 0), "a watch is stored as broken once its item has ended")
            if !watcher.isBroken { stored += 1 }
        }
        check(stored == indexes.watches.linkCount, "every watched key has a system key")
        check(
            indexes.watches.isEmpty && indexes.localWatches.isEmpty || changeTracker.observers.contains(.watches),
            "changes are reported while a client watches keys")
    }
}
