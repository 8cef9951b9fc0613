import Base
import RESP

/// Changes that no log item asks for, and that must wait while their keys are locked: serving blocked clients, and requeueing the
/// elements of pending deliveries. Each unlock retries them.
final class DeferredWork {
    private let locks: LockTable
    /// A pending delivery that waits to be undone belongs to this client, which does not exist.
    let requeuer: ClientReference
    /// The names of the system keys of kind `skippedKey`: a database (UInt8) and a key whose blocked clients were skipped.
    private var skipped: Set<[UInt8]> = []
    private let arguments: Arguments = Arguments()

    init(shard: ShardID, _ locks: LockTable) {
        self.locks = locks
        requeuer = ClientReference(owner: shard.sender, incarnation: Incarnation(1), connection: 0)
    }

    func isEmpty(_ execution: Execution) -> Bool { skipped.isEmpty && !execution.indexes.pendingDeliveries.has(requeuer) }

    /// Whether the clients that are blocked on a key must be skipped, because the key is locked.
    func skips(_ line: KeyWaitList, _ execution: Execution) -> Bool {
        guard line.key.withView({ locks.isHeld(LockSet.tag(of: $0, execution)) }) else { return false }
        noteSkipped(line, execution)
        return true
    }

    /// Whether a blocked client must be skipped, because another key of its command is locked.
    func skips(_ waiter: Waiter, in line: KeyWaitList, _ execution: Execution) -> Bool {
        var reader: ByteReader = ByteReader(execution.systemValue(.waiter, execution.sequenceKey(waiter.sequence)) ?? .empty)
        guard WaiterHeader(&reader) != nil, isLocked(&reader, execution) else { return false }
        noteSkipped(line, execution)
        return true
    }

    /// Whether the `StoredArguments` at the reader's position name a locked key.
    func isLocked(_ reader: inout ByteReader, _ execution: Execution) -> Bool {
        guard StoredArguments.read(&reader, into: arguments), let command = execution.table.command(for: arguments.views) else {
            return false
        }
        var wanted: LockSet = LockSet()
        wanted.add(command.takeUnretainedValue(), arguments, execution)
        return locks.excludes(wanted, at: execution.now)
    }

    private func noteSkipped(_ line: KeyWaitList, _ execution: Execution) {
        let name: [UInt8] = [UInt8(line.database)] + line.key
        if skipped.insert(name).inserted { name.withView { execution.setSystemKey(.skippedKey, $0, .empty) } }
    }

    func retry(_ execution: Execution) {
        if execution.indexes.pendingDeliveries.has(requeuer) {
            execution.undoDeliveries(execution.indexes.pendingDeliveries.newestFirst(of: requeuer))
        }
        if skipped.isEmpty { return }
        for name in exchange(&skipped, with: []).ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            name.withView {
                execution.removeSystemKey(.skippedKey, $0)
                execution.waiters.changed($0.dropFirst(1), Int($0[0]), at: execution.clusterVersion)
            }
        }
    }

    func load(_ execution: Execution) { execution.forEachSystemKey(.skippedKey) { key, _, _ in skipped.insert(key.array) } }

    func checkInvariants(_ stored: SystemKeyListing) {
        check(skipped == Set(stored.names(.skippedKey).map(\.array)), "the index has the skipped keys, and no others")
        check(skipped.isEmpty || locks.hasHolders, "blocked clients stay skipped only until the last unlock")
    }
}

struct SkippedKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .skippedKey

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && !key.isEmpty && key[0] < Execution.databases && value.isEmpty
    }

    static func index(_ execution: Execution) { execution.shard?.transactions.deferred.load(execution) }
}
