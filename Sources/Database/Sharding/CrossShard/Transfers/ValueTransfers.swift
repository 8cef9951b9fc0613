import Base

/// Carries the values of a transaction that don't fit into its votes and commits (docs/internals/cross-shard-commands.md#large-values).
///
/// They travel in fragments while all keys are locked, and before the home decides. So any failure aborts the transaction, and a
/// commit only names values that its shard has already.
///
///     a fragment   UInt8 1 if it is the last | for each value, an `EditedKey` and its `ValueEdit`s
final class ValueTransfers {
    /// The fragments that may be in flight between the home and one shard.
    static let window: Int = 4

    let staged: StagedValues = StagedValues()
    let outgoing: OutgoingValues = OutgoingValues()
    /// The fragments that this replica has received since it loaded its state. Not replicated.
    private(set) var receivedCount: UInt64 = 0

    var isEmpty: Bool { staged.isEmpty && outgoing.isEmpty }

    /// Whether the payload of a fragment, or of its acknowledgement, ends a transfer.
    static func isLast(_ payload: [UInt8]) -> Bool { payload.first == 1 }

    /// Stages the values of a fragment. Returns the error for the client if that fails.
    func receive(_ fragment: [UInt8], of transaction: Participant.Name, _ execution: Execution) -> String? {
        receivedCount += 1
        if let error = memoryRefusal(execution) { return error }
        do throws(LargeKeyReceiver.Failure) {
            try withExtendedLifetime(fragment) { () throws(LargeKeyReceiver.Failure) in
                if fragment.isEmpty { throw .malformed }
                try staged.apply(fragment.withView { $0.dropFirst(1) }, of: transaction, execution)
            }
            return nil
        } catch {
            guard case .outOfMemory(let needed) = error else { return ValueTransfers.unreadable(execution) }
            execution.local.statistics.memoryRefusals += 1
            return ErrorText.nodeMemory(execution.budget, needed: needed)
        }
    }

    /// The error if this shard's nodes have no memory for the staged values.
    func memoryRefusal(_ execution: Execution) -> String? {
        if execution.budget.nodeRemaining > 0 { return nil }
        execution.local.statistics.memoryRefusals += 1
        return ErrorText.nodeMemory(execution.budget, needed: nil)
    }

    static func unreadable(_ execution: Execution) -> String {
        "ERR shard \(execution.shardState.record.shard) can't read a large value; the command was not executed"
    }

    /// Call when this shard's share of a transaction ends.
    func discard(_ transaction: Participant.Name, _ execution: Execution) {
        if isEmpty { return }
        outgoing.discard(transaction, execution)
        staged.discard(transaction, execution)
    }

    func checkInvariants(_ stored: SystemKeyListing, lockedShares: Set<Participant.Name>) {
        outgoing.checkInvariants(stored, lockedShares: lockedShares)
        staged.checkInvariants(stored, lockedShares: lockedShares)
    }
}

/// Encodes the keys of a vote or commit, and leaves out the values that must travel in fragments.
struct ValuePacker {
    /// Names, integers and removals are never split. They may take this much more than the values.
    static let namesBytesMax: Int = 8 << 20

    /// What further values may take.
    private var room: Int

    init(wholeBytesMax: Int) { room = wholeBytesMax }

    /// Returns false after appending a placeholder, which names a staged value.
    ///
    /// - Parameter entry: nil for a removed key.
    mutating func append(_ key: ByteView, _ entry: StoredKey?, database: Int, to buffer: ByteBuffer, seed: UInt64) -> Bool {
        guard let entry, entry.integer == nil else {
            return ShippedValues.append(key, entry, database: database, to: buffer, limit: .max, seed: seed)
        }
        let start: Int = buffer.count
        if room > 0 && ShippedValues.append(key, entry, database: database, to: buffer, limit: start + room, seed: seed) {
            room -= buffer.count - start
            return true
        }
        // Otherwise each large value would be encoded up to the limit in vain.
        room = 0
        buffer.truncate(to: start)
        ShippedValues.appendStandIn(key, for: entry, database: database, isStaged: true, to: buffer)
        return false
    }
}

extension StateMachine {
    /// The part of `systemBytes` that is values in transit between shards.
    package var stagedBytes: Int { shard?.transactions.transfers.staged.memoryBytes ?? 0 }

    /// Of the transactions that this shard coordinates and whose values travel in fragments: when the oldest took its locks.
    package var oldestTransferStart: WallTime? {
        guard let shard else { return nil }
        return shard.transactions.transfers.staged.transactions.filter { $0.home == shard.record.shard }
            .compactMap { shard.transactions.participant.lockTime(of: $0.id) }.min()
    }

    /// How many fragments of such values this replica has received since it loaded its state.
    package var receivedFragmentCount: UInt64 { shard?.transactions.transfers.receivedCount ?? 0 }
}
