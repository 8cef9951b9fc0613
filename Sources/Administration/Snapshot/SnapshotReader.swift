import Base
import Client
import Database
import Restoring

/// Restores the shards of a snapshot for reading their keys, so that they show all or nothing of each transaction.
///
/// It has one shard in memory at a time, and reads other shards only if they have transactions under way in the wanted one.
struct SnapshotReader {
    let snapshot: SnapshotDirectory
    let isQuiet: Bool
    private var completion: TransactionCompletion = TransactionCompletion()
    /// The newest owners that the shards read so far know.
    private var owners: SlotMap?
    /// Of the last state that was read. Nothing is written yet.
    private(set) var account: KeyAccount = KeyAccount()

    init(_ snapshot: SnapshotDirectory, isQuiet: Bool) { (self.snapshot, self.isQuiet) = (snapshot, isQuiet) }

    /// - Parameters:
    ///   - restore: returns the shard's restored state, or nil to leave it as it is, and the result. It may be called twice.
    ///   - unreadable: called if another shard is needed and can't be restored. If it returns, that shard's transactions stay open.
    mutating func read<Value>(
        _ restore: () throws(Failure) -> (machine: StateMachine?, value: Value), unreadable: (Failure) throws(Failure) -> Void
    ) throws(Failure) -> Value {
        let homes: [ShardID]
        do {
            let (machine, value): (StateMachine?, Value) = try restore()
            guard let machine else { return value }
            add(machine)
            homes = completion.missingHomes(of: machine)
            if homes.isEmpty {
                account = completion.completeAndCount(machine)
                return value
            }
        }
        for home in homes {
            do throws(Failure) {
                let parts: SnapshotParts = try snapshot.parts(of: home, isQuiet: isQuiet, toleratesDamage: true)
                add(try parts.restore(allowsMissing: true).machine)
            } catch {
                try unreadable(Failure("only shard \(home) knows whether its open transactions are committed: \(error.message)"))
            }
        }
        let (machine, value): (StateMachine?, Value) = try restore()
        if let machine { account = completion.completeAndCount(machine) }
        return value
    }

    /// The slots whose keys a state has after `read`.
    func slots(of machine: StateMachine) -> SlotSet {
        guard let record = machine.shard?.record else { return .all }
        return record.slots.merging(owners ?? record.slots).slots(of: record.shard)
    }

    private mutating func add(_ machine: StateMachine) {
        completion.add(machine)
        if let known = machine.shard?.record.slots { owners = owners?.merging(known) ?? known }
    }
}
