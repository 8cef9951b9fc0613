import Base
import RESP

/// A shard's part in commands across shards (docs/internals/cross-shard-commands.md). It owns the components, and decides what runs
/// between the items of the log.
package final class CrossShardTransactions {
    let locks: LockTable = LockTable()
    let parked: ParkedCommands
    let deferred: DeferredWork
    let transfers: ValueTransfers = ValueTransfers()
    let participant: Participant
    let coordinator: Coordinator
    private let mail: TransactionMail
    /// Only `checkInvariants` creates it.
    private(set) lazy var audit: TransactionAudit = TransactionAudit()

    init(_ record: ShardRecord) {
        mail = TransactionMail(shard: record.shard)
        parked = ParkedCommands(locks)
        deferred = DeferredWork(shard: record.shard, locks)
        participant = Participant(shard: record.shard, locks, mail, deferred, transfers)
        coordinator = Coordinator(record, locks, mail, participant, transfers)
    }

    /// The transactions whose home is this shard.
    package var openCount: Int { coordinator.store.count }
    package var lockCount: Int { locks.tagCount }
    package var parkedCount: Int { parked.count }
    package var parkedClients: [ClientReference] { parked.clients }

    func isIdle(_ execution: Execution) -> Bool {
        openCount == 0 && participant.count == 0 && parked.count == 0 && deferred.isEmpty(execution) && transfers.isEmpty
    }

    /// Whether a transaction or a share is left that began by this value of `Execution.changes`.
    func hasAny(begunBy changes: UInt64, _ execution: Execution) -> Bool {
        participant.hasShares(addedBy: changes) || coordinator.store.hasAny(begunBy: changes, execution)
    }

    /// False if no item can have to wait.
    @inline(__always) var mayPark: Bool { locks.hasHolders || locks.idCount > 0 || parked.count > 0 }
    @inline(__always) var hasWork: Bool { locks.hasCandidates || mail.hasLocal }

    /// The next item that must run before the log's next one. Waiters go first, so that later requests can't pass them.
    func nextResumedItem(_ execution: Execution) -> ResumedItem? {
        while let sequence = locks.takeCandidate() {
            if parked.contains(sequence) {
                if let item = parked.resume(sequence, execution) { return item }
            } else {
                participant.resume(sequence, execution)
                execution.endCommand()
                if execution.isObserved { execution.settle() }
            }
        }
        return mail.takeLocal()
    }

    /// The same after an entry's last item, when timeouts take effect too.
    func nextItemAtEnd(_ execution: Execution) -> ResumedItem? {
        while true {
            if let item = nextResumedItem(execution) { return item }
            let cutoff: Int64 = execution.now.microseconds - timeoutMicroseconds(execution)
            if coordinator.store.oldest?.time ?? .max > cutoff {
                return parked.oldestTime ?? .max <= cutoff ? parked.timeOutOldest(execution) : nil
            }
            coordinator.timeOutOldest(execution)
        }
    }

    private func timeoutMicroseconds(_ execution: Execution) -> Int64 { Int64(execution.crossShard.timeoutMilliseconds) * 1000 }

    /// The time of the next timeout, in milliseconds since 1970.
    func nextTimeout(_ execution: Execution) -> Int64? {
        let oldest: Int64 = min(coordinator.store.oldest?.time ?? .max, parked.oldestTime ?? .max)
        return oldest == .max ? nil : (oldest + timeoutMicroseconds(execution) + 999) / 1000
    }

    /// Executes `InternalCommand.transactionMessage`.
    func receive(_ arguments: Arguments, from owner: NodeID, _ execution: Execution) {
        guard owner == owner.shard.sender, owner.shard.rawValue < execution.shard?.record.slots.shardCount ?? 0,
            let message = TransactionMessage(arguments).flatMap({ MessageParts.join($0, from: owner.shard, execution) })
        else { return }
        if message.kind.isFromHome {
            participant.receive(message, from: owner.shard, execution)
        } else {
            coordinator.receive(message, from: owner.shard, execution)
        }
        if !execution.isSuspended { execution.endCommand() }
    }

    /// Executes `InternalCommand.transfersRefused`.
    @inline(never)
    func refuseTransfers(_ execution: Execution) {
        let error: String = ErrorText.disksFull(
            shortage: "shard \(execution.shardState.record.shard) is low on disk space", usage: "it can't receive a large value")
        coordinator.abortFetching(error, execution)
        participant.failTransfers(error, execution)
    }

    /// Call when a node's earlier incarnations are certainly gone.
    func forgetClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        parked.drop(of: owner, before: incarnation, execution)
        coordinator.forgetOrigin(owner, before: incarnation, execution)
    }

    // MARK: invariants

    func checkInvariants(_ stored: SystemKeyListing, _ machine: StateMachine) {
        let execution: Execution = machine.execution
        check(!mail.hasLocal, "a shard's messages to itself are executed in their entry")
        let shares: [Participant.Status] = participant.statuses
        var waiters: [UInt64: LockSet] = parked.wantedLocks(execution)
        for share in shares where !share.isLocked {
            check(waiters.updateValue(share.locks, forKey: share.sequence) == nil, "waiters have distinct sequence numbers")
        }
        locks.checkInvariants(
            holders: shares.filter(\.isLocked).map(\.locks), ids: coordinator.store.lockedIDs(execution), waiters: waiters)
        participant.checkInvariants(stored, machine)
        parked.checkInvariants(stored, machine)
        deferred.checkInvariants(stored)
        coordinator.store.checkInvariants(stored, execution)
        MessageParts.checkInvariants(stored)
        transfers.checkInvariants(stored, lockedShares: Set(shares.filter(\.isLocked).map(\.name)))
        checkOwnShares(shares.filter { $0.name.home == execution.shardState.record.shard })
        let cutoff: Int64 = machine.time.microseconds - timeoutMicroseconds(execution)
        check(
            coordinator.store.oldest?.time ?? .max > cutoff && parked.oldestTime ?? .max > cutoff,
            "a timeout takes effect in the first entry after it")
    }

    /// No message is in flight between the home and its own participant, so the two agree.
    private func checkOwnShares(_ shares: [Participant.Status]) {
        for share in shares { check(coordinator.store[share.name.id] != nil, "the home's share ends with its transaction") }
        for transaction in coordinator.store.all {
            guard let position = transaction.plan.shards.firstIndex(of: transaction.plan.home) else { continue }
            let step: OpenTransaction.Step = transaction.steps[position]
            let isLocked: Bool? = shares.first { $0.name.id == transaction.id }?.isLocked
            check(!transaction.isCommitted || step == .done, "the home executes its share in the entry of the commit")
            check(isLocked == (step == .locked ? true : step == .asked ? false : nil), "the home knows how far its own share is")
            check(
                step != .asked || transaction.steps[(position + 1)...].allSatisfy { $0 == .unasked },
                "a transaction that waits for a lock holds none in a higher shard")
        }
    }
}

extension StateMachine {
    /// Whether no transaction across shards is under way here, and nothing waits for one.
    package var areTransactionsIdle: Bool { shard?.transactions.isIdle(execution) ?? true }
}
