import Base
import Database
import Node
import DistributedSnapshot

/// Checks that the restored states of a cluster's shards fit together (docs/internals/snapshot-restoring.md, "Several shards").
///
/// It keeps none of a state's data, so the caller can load one shard at a time.
package struct CrossShardVerification {
    private var summaries: [ShardOutline] = []
    private var failures: [String] = []
    /// The shards whose outlines may be older than what the others have seen of them.
    private var failingOver: [ShardID] = []

    package init() {}

    /// Takes a restored state. That of an unsharded cluster is ignored.
    package mutating func add(_ machine: StateMachine) {
        if let outline = ShardOutline(machine) { summaries.append(outline) }
    }

    /// Takes a shard's most advanced recorded state in place of the restored one, which only the whole database can give.
    package mutating func add(_ state: StateOutline, at index: LogIndex, of plan: Restoration.Plan) {
        do throws(RestorationError) {
            try plan.require(shard: state.shard?.shard, of: state.shard?.peers.count)
        } catch { return add(error) }
        if plan.mayChangeShardCount(after: index) {
            return failures.append("the snapshot was taken while a shard was added or removed")
        }
        guard let outline = state.shard else { return }
        summaries.append(outline)
        if plan.mayHaveApplied(after: index) { failingOver.append(outline.shard) }
    }

    /// Leaves out the shards whose outlines lag behind another shard because of a failover, and returns them. Only their restored
    /// states can be compared.
    package mutating func removeLaggingShards() -> [ShardID] {
        var lagging: [ShardID] = []
        for (from, to) in pairs {
            if Self.mismatch(from, to) != nil { return [] }
            let box: ShardOutline.Peer = from.peers[to.shard.rawValue]
            let received: UInt64 = to.transactions.received[from.shard.rawValue]
            if received > box.last { lagging.append(from.shard) }
            if received < box.acknowledged { lagging.append(to.shard) }
        }
        guard lagging.allSatisfy(failingOver.contains) else { return [] }
        summaries.removeAll { lagging.contains($0.shard) }
        return failingOver.filter(lagging.contains)
    }

    /// Notes a shard that can't be restored.
    package mutating func add(_ error: RestorationError) { failures.append("\(error)") }

    /// Empty for an unsharded cluster.
    package var checks: [CutVerification.Check] {
        if summaries.isEmpty && failures.isEmpty { return [] }
        let restorable: String = "every shard can be restored"
        let related: String = "the shards belong to one cluster"
        let delivered: String = "no message between shards is lost, or received without being sent"
        let agreed: String = "the shards agree on every open transaction"
        let owned: String = "every slot has one owner, or a target that is about to take it"
        let transactions: [TransactionVerification] = transactions
        return [
            CutVerification.Check(restorable, items: "shards", count: summaries.count, problems: failures),
            CutVerification.Check(related, items: "pairs", count: pairs.count, problems: pairs.compactMap(Self.mismatch)),
            CutVerification.Check(
                delivered, items: "messages",
                count: pairs.reduce(0) { $0 + Int(clamping: $1.from.peers[$1.to.shard.rawValue].last) },
                problems: pairs.compactMap(Self.messageProblem)),
            CutVerification.Check(
                agreed, items: "shares", count: transactions.reduce(0) { $0 + $1.count },
                problems: transactions.flatMap(\.problems)),
            CutVerification.Check(owned, items: "slots", count: KeySlot.count, problems: slotProblems),
        ]
    }

    /// - Throws: the first problem.
    package func require() throws(RestorationError) {
        if let problem = checks.flatMap(\.problems).first { throw .inconsistentCut(problem) }
    }

    /// Empty unless all shards were added.
    private var slotProblems: [String] {
        guard summaries.count == summaries.first?.peers.count else { return [] }
        var (seen, problems): (SlotSet, [String]) = (SlotSet(), [])
        for summary in summaries {
            let own: SlotSet = summary.slots
            let all: SlotSet = SlotSet(seen.ranges + own.ranges)
            if all.count < seen.count + own.count {
                problems.append("shard \(summary.shard) has slots of an earlier shard")
            }
            seen = all
        }
        let covered: SlotSet = SlotSet(seen.ranges + summaries.flatMap(\.promisedSlots.ranges))
        return problems + (covered == .all ? [] : ["\(KeySlot.count - covered.count) slots have no owner"])
    }

    private var pairs: [(from: ShardOutline, to: ShardOutline)] {
        summaries.flatMap { from in summaries.filter { $0.shard != from.shard }.map { (from, $0) } }
    }

    /// Leaves out two shards whose messages don't fit, which would only repeat that problem for each transaction.
    private var transactions: [TransactionVerification] {
        let fitting: [(from: ShardOutline, to: ShardOutline)] = pairs.filter {
            Self.messageProblem($0, $1) == nil && Self.messageProblem($1, $0) == nil
        }
        return (summaries.map { ($0, $0) } + fitting).map {
            TransactionVerification(home: $0.transactions, participant: $1.transactions)
        }
    }

    private static func mismatch(_ from: ShardOutline, _ to: ShardOutline) -> String? {
        let (one, other): (ShardID, ShardID) = (from.shard, to.shard)
        if case let known = from.peers[other.rawValue].identity, known != 0, known != to.identity {
            return "shard \(other) is not the one that shard \(one) knows: it had lost its data and started again empty"
        }
        return from.seed == to.seed ? nil : "shards \(one) and \(other) have different hash seeds"
    }

    private static func messageProblem(_ from: ShardOutline, _ to: ShardOutline) -> String? {
        let (sender, receiver): (ShardID, ShardID) = (from.shard, to.shard)
        let (box, received): (ShardOutline.Peer, UInt64) = (
            from.peers[receiver.rawValue], to.transactions.received[sender.rawValue]
        )
        if box.acknowledged <= received && received <= box.last { return nil }
        let consequence: String =
            received > box.last
            ? "\(messages(box.last + 1, received)) never sent" : "\(messages(received + 1, box.acknowledged)) lost"
        return "shard \(sender) has sent \(box.last) messages to shard \(receiver) and removed \(box.acknowledged) of them, "
            + "but shard \(receiver) has received \(received), so \(consequence)"
    }

    private static func messages(_ first: UInt64, _ last: UInt64) -> String {
        first == last ? "message \(first) was" : "messages \(first) to \(last) were"
    }
}

extension SnapshotManifest {
    /// An unsharded cluster has one shard, whatever its node ids are.
    package var shards: [ShardID] { (0..<shardCount).map(ShardID.init) }

    package func shard(of node: NodeID) -> ShardID { shardCount > 1 ? node.shard : .first }

    /// The nodes of a shard whose parts are listed, but are not among `nodes`.
    package func parts(of shard: ShardID, notIn nodes: [NodeID]) -> [NodeID] {
        parts.map(\.nodeIncarnation.node).filter { self.shard(of: $0) == shard && !nodes.contains($0) }
    }
}
