import Base
import Commands
import Consensus
import Database
import Forms
import RESP
import Restoring
import Structures

/// Replaces a shard in copies of a cut's states, which have whatever transactions, moves and changes of settings were under way.
/// Then it delivers all messages, and checks that the shards fit together (docs/internals/shard-replacement.md).
final class ReplacementChecker: Component {
    private static let countMax: Int = 4
    private static let roundsMax: Int = 1_000

    private var random: RandomGenerator
    private var count: Int = 0
    /// A shard's state in an earlier cut, as a backup would have it.
    private var backup: StateMachine?
    /// The applied index of each shard in that cut.
    private var backupIndexes: [LogIndex] = []

    override init(_ world: World) {
        random = world.randomness.generator(for: .snapshots, of: 72)
        super.init(world)
    }

    /// - Parameter cut: the restored state of each shard. It is not changed.
    func check(_ cut: [StateMachine], of id: some CustomStringConvertible) throws(Violation) {
        guard count < Self.countMax,
            cut.allSatisfy({ $0.clusterVersion >= .floor && $0.shard?.knowsAllShards == true }),
            random.chance(1, in: 3)
        else { return }
        // Snapshots may complete out of order, but a real backup is never newer than the healthy shards.
        if backup != nil && zip(backupIndexes, cut).contains(where: { $0 > $1.appliedIndex }) { return }
        count += 1
        let lost: ShardID = backup?.shard?.record.shard ?? random.choice(of: options.shards)
        var states: [StateMachine] = []
        for state in cut { states.append(try copy(state)) }
        let isCurrent: Bool = backup == nil && random.chance(2, in: 3)
        let source: StateMachine? = isCurrent ? states[lost.rawValue] : backup.take()
        if random.chance(1, in: 2) { backup = try copy(random.choice(of: cut)) }
        backupIndexes = cut.map(\.appliedIndex)
        let origin: String = isCurrent ? "its own state" : source == nil ? "nothing" : "an earlier snapshot"
        note("shard \(lost) of snapshot \(id) is replaced from \(origin)")
        do throws(Violation) {
            guard let plan = try replace(lost, in: &states, from: source) else { return }
            try deliverMessages(states)
            try checkAgreement(states, old: cut[lost.rawValue])
            // The report names every transaction that a current source leaves partial.
            if isCurrent && !world.tolerates(.partialTransaction, if: !plan.unfinished.isEmpty) { try checkBanks(states) }
        } catch {
            throw Violation(.restoration, "snapshot \(id), with shard \(lost) replaced from \(origin): \(error.message)")
        }
    }

    private func copy(_ state: StateMachine) throws(Violation) -> StateMachine {
        do { return try state.readBack().machine } catch { throw Violation(.restoration, error.text) }
    }

    /// Returns nil if it is rightly refused.
    private func replace(_ lost: ShardID, in states: inout [StateMachine], from source: StateMachine?) throws(Violation)
        -> ReplacementPlan?
    {
        let healthy: [StateMachine] = states.filter { $0.shard?.record.shard != lost }
        let descriptions: [ShardDescription] = healthy.compactMap {
            ShardDescription.encode($0, about: lost).withView(ShardDescription.init)
        }
        let plan: ReplacementPlan
        do { plan = try ReplacementPlan(replacing: lost, healthy: descriptions, source: source) } catch {
            let changing: [StateMachine] = healthy.filter { $0.shard?.isChangingRules == true }
            let newest: UInt64 = healthy.map(\.internals.rulesGeneration).max() ?? 0
            let isChangingRules: Bool = changing.contains { $0 === states[0] || $0.internals.rulesGeneration < newest }
            if world.tolerates(.replacementDuringRuleChange, if: isChangingRules) { return nil }
            throw Violation(.restoration, error.reason)
        }
        let identity: UInt64 = random.next() | 1
        let built = plan.build(identity: identity, term: Term(1 << 30), commands: .standard) { _ in [] }
        if built.account.unaccounted != 0 { throw Violation(.restoration, "shard \(lost) can't account for its source's keys") }
        states[lost.rawValue] = try copy(built.machine)
        let members: ShardMembers = ShardMembers(
            shard: lost, identity: identity, index: .zero, members: [ShardMembers.Member(id: lost.node(1), address: "")])
        for (shard, order) in plan.orders(for: members) {
            let state: StateMachine = states[shard.rawValue]
            // An unlock lets other transactions write.
            let time: WallTime = WallTime(microseconds: state.time.microseconds + 1_000)
            let before: [[UInt8]: Digest] = state.areTransactionsIdle ? lastingKeys(of: state, after: time) : [:]
            let (arguments, item): (Arguments, ByteBuffer) = (Arguments(), ByteBuffer())
            arguments.replace(with: ShardRequest.replace(order).words)
            CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: arguments, to: item)
            apply(item, count: 1, of: shard.node(1), Incarnation(1), first: 1, to: state)
            let after: [[UInt8]: Digest] = lastingKeys(of: state, after: time)
            if before.contains(where: { after[$0.key] != $0.value }) {
                throw Violation(.restoration, "shard \(shard) has lost a write")
            }
        }
        return plan
    }

    /// The keys of database 0, without what is due: the next entry may remove that.
    private func lastingKeys(of state: StateMachine, after time: WallTime) -> [[UInt8]: Digest] {
        var keys: [[UInt8]: Digest] = [:]
        state.forEachEntry(0) { keys[$0.key.array] = state.lastingDigest(of: $0, after: time) }
        return keys
    }

    private func apply(
        _ items: ByteBuffer, count: Int, of owner: NodeID, _ incarnation: Incarnation, first: UInt64, to state: StateMachine
    ) {
        let payload: ByteBuffer = ByteBuffer()
        CommandBatch.beginPayload(time: state.time, seed: random.next(), to: payload)
        CommandBatch.appendBatchHeader(
            owner: owner, incarnation: incarnation, first: first, count: count, byteCount: items.count, to: payload)
        withExtendedLifetime(items) { payload.append(items.view) }
        let bytes: [UInt8] = withExtendedLifetime(payload) { payload.view.array }
        state.apply([Entry(term: state.appliedTerm, index: state.appliedIndex.next, kind: .command, payload: bytes)])
    }

    private func deliverMessages(_ states: [StateMachine]) throws(Violation) {
        for _ in 0..<Self.roundsMax {
            var isQuiet: Bool = true
            for (sender, shard) in states.compactMap({ state in state.shard.map { (state, $0) } }) {
                for (target, receiver) in zip(options.shards, states) where receiver !== sender {
                    let first: UInt64 = (receiver.lastApplied(of: shard.record.shard.sender)?.number ?? 0) + 1
                    let box: Outboxes.Box = shard.outboxes[target]
                    if first > box.last { continue }
                    if first <= box.acknowledged { throw Violation(.restoration, "shard \(target) lacks acknowledged messages") }
                    let items: ByteBuffer = ByteBuffer()
                    for number in first...box.last { items.append(sender.internals.message(number, to: target)) }
                    apply(
                        items, count: Int(box.last - first + 1), of: shard.record.shard.sender,
                        Incarnation(shard.record.generation),
                        first: first, to: receiver)
                    isQuiet = false
                }
            }
            if isQuiet { return }
        }
        throw Violation(.restoration, "the shards keep sending messages")
    }

    private func checkAgreement(_ states: [StateMachine], old: StateMachine) throws(Violation) {
        func settings(_ state: StateMachine) -> String {
            let users: [String] = state.users.all.map { "\($0.id): " + String(decoding: $0.line, as: UTF8.self) }
            return
                "version \(state.shard?.record.settingsVersion ?? 0), \(users), \(StateReader(state).ask("FUNCTION LIST", in: 0))"
        }
        var across: CrossShardVerification = CrossShardVerification()
        for (shard, state) in zip(options.shards, states) {
            across.add(state)
            if state.shard?.knowsAllShards != true { throw Violation(.restoration, "shard \(shard) does not serve") }
            if state.shard?.transactions.lockCount != 0 || state.shard?.transactions.openCount != 0 {
                throw Violation(.restoration, "shard \(shard) keeps a lock or a transaction")
            }
            if settings(state) != settings(states[0]) {
                throw Violation(
                    .restoration, "shard \(shard) has the settings \(settings(state)), but shard 0 has \(settings(states[0]))")
            }
            for (other, witnessed) in zip(options.shards, states) {
                guard let history = state.history(of: other, index: .zero) else { continue }
                if witnessed.fault(shownBy: history) != nil { throw Violation(.restoration, "shard \(other) seems rolled back") }
                if other == old.shard?.record.shard && old.fault(shownBy: history) != .replaced {
                    throw Violation(.restoration, "shard \(shard) does not stop the old shard \(other)")
                }
            }
        }
        do { try across.require() } catch { throw Violation(.restoration, "\(error)") }
    }

    private func checkBanks(_ states: [StateMachine]) throws(Violation) {
        var completion: TransactionCompletion = TransactionCompletion()
        for state in states { completion.add(state) }
        states.forEach(completion.complete)
        try BankApplication.checkCut(states, world)
    }
}
