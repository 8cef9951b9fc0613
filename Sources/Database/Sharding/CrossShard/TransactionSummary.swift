import Base
import RESP

/// The transactions that are under way in a stored state, for tools that look at all shards of a snapshot.
package struct TransactionSummary {
    package static let flushCommands: [String] = ["flushall", "flushdb", "swapdb"]

    /// A transaction whose home is this shard.
    package struct Coordinated {
        package let id: UInt64
        package let isCommitted: Bool
        /// The shards that have voted for it, if it is not committed.
        package let locked: [ShardID]
        /// The shards whose answer to the last message it has not received.
        package let asked: [ShardID]
    }

    /// A message that its receiver has not acknowledged. The receiver may have applied it.
    package struct Sent {
        package let from: ShardID
        package let to: ShardID
        /// Its number in the outbox.
        package let number: UInt64
        package let message: TransactionMessage
    }

    package let shard: ShardID
    package let coordinated: [Coordinated]
    package let shares: [(home: ShardID, id: UInt64, isLocked: Bool)]
    /// Whether this shard is the home of an unfinished FLUSHALL, FLUSHDB or SWAPDB.
    package let hasOpenFlush: Bool
    package private(set) var sent: [Sent] = []

    /// Nil for an unsharded state.
    package init?(_ machine: StateMachine) {
        guard let state = machine.shard else { return nil }
        shard = state.record.shard
        coordinated = state.transactions.coordinator.store.all.map { transaction in
            let pairs: [(ShardID, OpenTransaction.Step)] = Array(zip(transaction.plan.shards, transaction.steps))
            return Coordinated(
                id: transaction.id, isCommitted: transaction.isCommitted, locked: pairs.filter { $1.holdsLocks }.map(\.0),
                asked: pairs.filter { $1 == .asked }.map(\.0))
        }
        hasOpenFlush = state.transactions.coordinator.store.all.contains { transaction in
            let request: TransactionRequest = transaction.request
            return request.commands.contains {
                !$0.isEmpty && TransactionSummary.flushCommands.contains(request.arguments[$0.lowerBound].text.lowercased())
            }
        }
        shares = state.transactions.participant.shares.map { ($0.name.home, $0.name.id, $0.isLocked) }.ordered {
            ($0.0, $0.1) < ($1.0, $1.1)
        }
        let arguments: Arguments = Arguments()
        for target in state.record.slots.shards {
            for number in stride(from: state.outboxes[target].acknowledged + 1, through: state.outboxes[target].last, by: 1) {
                var reader: ByteReader = ByteReader(machine.execution.message(number, to: target))
                guard CommandBatch.item(&reader, end: reader.view.count, arguments: arguments) != nil,
                    let message = TransactionMessage(arguments), message.kind.isStep
                else { continue }
                sent.append(Sent(from: shard, to: target, number: number, message: message))
            }
        }
    }
}

extension StateMachine {
    /// Prepares a stored state for reading its keys: returns the payload of one more entry, which executes this shard's shares of the
    /// committed transactions and no others. The state can't be restored afterwards.
    ///
    /// - Parameter sent: the messages of all other shards.
    package func payloadCompletingTransactions(_ sent: [TransactionSummary.Sent]) -> [UInt8] {
        resetSessions()
        // Otherwise an unlock could let one of them commit here, although the other shards are read without it.
        if let store = shard?.transactions.coordinator.store {
            for transaction in store.all { store.remove(transaction, execution) }
        }
        let commits: [(home: ShardID, message: TransactionMessage)] = sent.filter {
            $0.to == shard?.record.shard && $0.message.kind == .commit
        }.map { ($0.from, $0.message) }
        // An element may wait for one of the other locks to be requeued.
        let releases: [(home: ShardID, message: TransactionMessage)] = (TransactionSummary(self)?.shares ?? []).map {
            ($0.home, TransactionMessage(kind: .release, id: $0.id))
        }
        let arguments: Arguments = Arguments()
        return ByteBuffer.bytes { payload in
            CommandBatch.beginPayload(time: time, seed: seed, to: payload)
            for (position, (home, message)) in (commits + releases).enumerated() {
                arguments.replace(with: message.words)
                let item: [UInt8] = ByteBuffer.bytes {
                    CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: arguments, to: $0)
                }
                // A new incarnation for each, because the messages in between are left out.
                CommandBatch.appendBatchHeader(
                    owner: home.sender, incarnation: Incarnation(1 << 61 + UInt64(position)), first: 1, count: 1,
                    byteCount: item.count,
                    to: payload)
                payload.append(item)
            }
        }
    }
}
