import Base
import Consensus
import Database

/// Lets a tool read a restored shard's keys without seeing half of a transaction, or a key in both shards of a move.
///
/// A home executes its share when it commits, and the other shards later. A cut in between has the commit in the home's outbox.
/// This type keeps those commits, so the caller can load one shard at a time.
package struct TransactionCompletion {
    /// By home.
    private var commits: [ShardID: [TransactionSummary.Sent]] = [:]

    /// The newest owners that the added shards know.
    private var slots: SlotMap?
    private var rulesGenerations: [UInt64] = []

    package init() {}

    /// Takes a restored state before `complete` changes it. That of an unsharded cluster is ignored.
    package mutating func add(_ machine: StateMachine) {
        guard let summary = TransactionSummary(machine) else { return }
        commits[summary.shard] = summary.sent.filter { $0.message.kind == .commit }
        if let known = machine.shard?.record.slots { slots = slots?.merging(known) ?? known }
        rulesGenerations.append(machine.sharding.rulesGeneration)
    }

    /// The shards that must be added before `complete` can finish all of this state's committed transactions, and knows
    /// who owns the keys of its move or change of the rules.
    package func missingHomes(of machine: StateMachine) -> [ShardID] {
        let homes: [ShardID] = TransactionSummary(machine)?.shares.filter(\.isLocked).map(\.home) ?? []
        // Only the source knows whether it has given up the slots.
        let source: [ShardID] = machine.shard.flatMap { $0.moves.move.isPromised ? [$0.moves.move.peer] : nil } ?? []
        let decider: [ShardID] = machine.awaitedRuleChange == nil ? [] : [.first]
        return Set(homes + source + decider).filter { commits[$0] == nil }.ordered()
    }

    /// Executes this state's shares of the committed transactions, and removes the keys that another shard owns. Afterwards the
    /// state can be read, but not restored.
    package func complete(_ machine: StateMachine) { _ = completeAndCount(machine) }

    /// Also returns the keys that the state had, and those that its move counts as another shard's.
    package func completeAndCount(_ machine: StateMachine) -> KeyAccount {
        machine.settleRuleChange(among: rulesGenerations)
        executeShares(in: machine)
        var account: KeyAccount = KeyAccount(read: machine.storedKeyCount)
        guard let shard = machine.shard else { return account }
        let owners: SlotMap = slots.map { shard.record.slots.merging($0) } ?? shard.record.slots
        if shard.moves.isMovingForRules || !owners.owns(shard.moves.move.slots, shard.record.shard) {
            account.leaveOut(machine.hiddenKeyCount, as: .otherShard)
        }
        machine.removeKeys(notOwnedIn: owners)
        return account
    }

    private func executeShares(in machine: StateMachine) {
        guard let summary = TransactionSummary(machine), summary.shares.contains(where: \.isLocked) else { return }
        let sent: [TransactionSummary.Sent] = commits.ordered { $0.key < $1.key }.flatMap(\.value)
        let payload: [UInt8] = machine.payloadCompletingTransactions(sent)
        machine.apply([Entry(term: machine.appliedTerm, index: machine.appliedIndex.next, kind: .command, payload: payload)])
    }
}
