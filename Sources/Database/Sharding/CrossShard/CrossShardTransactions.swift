import Base
import RESP

/// A shard's part in commands across shards (docs/internals/cross-shard-commands.md). It owns the components, and decides what runs
/// between the items of the log.
package final class CrossShardTransactions {
    private unowned let execution: Execution
    let locks: LockTable = LockTable()
    let parked: ParkedCommands
    let deferred: DeferredWork
    let participant: Participant
    let coordinator: Coordinator
    private let mail: TransactionMail

    init(_ execution: Execution, _ record: ShardRecord) {
        self.execution = execution
        mail = TransactionMail(execution, shard: record.shard)
        parked = ParkedCommands(execution, locks)
        deferred = DeferredWork(execution, shard: record.shard, locks)
        participant = Participant(execution, shard: record.shard, locks, mail, deferred)
        coordinator = Coordinator(execution, record, locks, mail, participant)
    }

    /// The transactions whose home is this shard.
    package var openCount: Int { coordinator.store.count }
    package var lockCount: Int { locks.tagCount }
    package var parkedCount: Int { parked.count }
    package var parkedClients: [ClientReference] { parked.clients }

    /// Whether no transaction is under way here, and nothing waits for one.
    package var isIdle: Bool { openCount == 0 && participant.count == 0 && parked.count == 0 && deferred.isEmpty }

    /// False if no item can have to wait.
    @inline(__always) var mayPark: Bool { locks.hasHolders || locks.idCount > 0 || parked.count > 0 }
    @inline(__always) var hasWork: Bool { locks.hasCandidates || mail.hasLocal }

    /// The next item that must run before the log's next one. Waiters go first, so that later requests can't pass them.
    func nextResumedItem() -> ResumedItem? {
        while let sequence = locks.takeCandidate() {
            if parked.contains(sequence) {
                if let item = parked.resume(sequence) { return item }
            } else {
                participant.resume(sequence)
                execution.endCommand()
                if execution.isObserved { execution.settle() }
            }
        }
        return mail.takeLocal()
    }

    /// The same after an entry's last item, when timeouts take effect too.
    func nextItemAtEnd() -> ResumedItem? {
        while true {
            if let item = nextResumedItem() { return item }
            let cutoff: Int64 = execution.now.microseconds - timeoutMicroseconds
            if coordinator.store.oldest?.time ?? .max > cutoff {
                return parked.oldestTime ?? .max <= cutoff ? parked.timeOutOldest() : nil
            }
            coordinator.timeOutOldest()
        }
    }

    private var timeoutMicroseconds: Int64 { Int64(execution.crossShard.timeoutMilliseconds) * 1000 }

    /// The time of the next timeout, in milliseconds since 1970.
    var nextTimeout: Int64? {
        let oldest: Int64 = min(coordinator.store.oldest?.time ?? .max, parked.oldestTime ?? .max)
        return oldest == .max ? nil : (oldest + timeoutMicroseconds + 999) / 1000
    }

    /// Executes `InternalCommand.transactionMessage`.
    func receive(_ arguments: Arguments, from owner: NodeID) {
        guard owner == owner.shard.sender, owner.shard.rawValue < execution.shard?.record.slots.shardCount ?? 0,
            let message = TransactionMessage(arguments)
        else { return }
        if message.kind.isFromHome {
            participant.receive(message, from: owner.shard)
        } else {
            coordinator.receive(message, from: owner.shard)
        }
        if !execution.isSuspended { execution.endCommand() }
    }

    /// Call when a node's earlier incarnations are certainly gone.
    func forgetClients(of owner: NodeID, before incarnation: Incarnation) {
        parked.drop(of: owner, before: incarnation)
        coordinator.forgetOrigin(owner, before: incarnation)
    }
}
