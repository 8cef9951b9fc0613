import Base
import RESP

/// What a node remembers about the keys that its clients and scripts use together, for `kvctl shard check`
/// (docs/internals/workload.md). It is not replicated, and no command's result depends on it.
package final class Workload {
    package static let groupsMax: Int = 512
    private static let refusalMilliseconds: Int64 = 3_600_000

    package struct Entry {
        package fileprivate(set) var group: KeyGroup
        package fileprivate(set) var seenAt: WallTime
        fileprivate let source: Source
        /// Counts the inspections, to break ties in the order of their arrival.
        fileprivate let number: Int
        fileprivate let priority: Int
    }

    /// Each has a sampler of its own, so that a flood of one can't hide the others.
    fileprivate enum Source { case batches, commands, transactions, calls }

    private var batches: WorkloadSampler = WorkloadSampler()
    private var commands: WorkloadSampler = WorkloadSampler()
    private var transactions: WorkloadSampler = WorkloadSampler()
    private var calls: WorkloadSampler = WorkloadSampler()
    /// By `KeyGroup.identity`.
    private var entries: [[UInt8]: Entry] = [:]
    private var inspections: Int = 0
    /// The scripts that this node's clients have run outside of transactions.
    package private(set) var scriptCount: Int = 0
    /// About how many reads this node's clients have pipelined together with writes.
    package var mixedReadCount: Int = 0
    /// How often a group of a script or pattern was dropped for lack of space.
    package private(set) var droppedCount: Int = 0
    /// The last script or SORT that was refused for its keys, and the command of `kvctl` that its error has suggested.
    private var refusal: (command: String, at: WallTime, rules: PlacementRules)?
    /// The node's uptime and its count of commands when it began to remember.
    package let start: (seconds: Int, commands: Int)

    package init(start: (seconds: Int, commands: Int) = (0, 0)) { self.start = start }

    package var transactionCount: Int { transactions.requests }

    /// The oldest comes first.
    package var all: [Entry] {
        entries.values.ordered { $0.number < $1.number }.map { entry in
            var scaled: Entry = entry
            let sampler: WorkloadSampler =
                entry.source == .batches ? batches : entry.source == .commands ? commands : transactions
            scaled.group.calls = Int(Double(entry.group.calls) * Double(sampler.requests) / Double(max(1, sampler.weighed)))
            return scaled
        }
    }

    // MARK: refusals

    func noteRefusal(suggesting command: String, _ execution: Execution) {
        refusal = (command, execution.observedTime, execution.rules)
    }

    /// The command that was suggested within the last hour, unless the rules have changed since.
    package func suggestedRule(at time: WallTime, _ execution: Execution) -> String? {
        guard let refusal, time.milliseconds - refusal.at.milliseconds < Workload.refusalMilliseconds else { return nil }
        return refusal.rules == execution.rules ? refusal.command : nil
    }

    // MARK: requests

    /// Call for a client's command, unless its only key is its first argument.
    package func note(_ command: Command, _ arguments: Arguments, at time: WallTime, _ execution: Execution) {
        if arguments.count < 3 || command.placement != .keys && command.placement != .wrapped { return }
        var signature: UInt64 = UInt64(truncatingIfNeeded: command.index) << 48
        if command.isDivisible {
            let weight: Int = batches.weight(of: signature ^ WorkloadSampler.stem(of: arguments[1]), at: time)
            if weight > 0 { inspect(command, arguments, weight: weight, from: .batches, at: time, execution) }
            return
        }
        if command.runsScript {
            scriptCount &+= 1
            if arguments.count < 5 || arguments[2].count == 1 && arguments[2][0] <= UInt8(ascii: "1") { return }
            signature ^= WorkloadSampler.head(of: arguments[1]) &+ UInt64(arguments[1].count)
            signature ^= WorkloadSampler.stem(of: arguments[3]) &* 3
        } else {
            // The second word of KV.ONCE is an id.
            let first: Int = command.kind == .once && arguments.count > 3 ? 3 : 1
            signature ^= WorkloadSampler.stem(of: arguments[first]) &+ UInt64(min(arguments.count, 16))
            signature ^= WorkloadSampler.stem(of: arguments[2]) &* 3
        }
        let weight: Int = commands.weight(of: signature, at: time)
        if weight > 0 { inspect(command, arguments, weight: weight, from: .commands, at: time, execution) }
    }

    /// - Parameter arguments: those of a `TransactionItem`.
    package func note(transaction arguments: Arguments, at time: WallTime, _ execution: Execution) {
        if arguments.count < 3 { return }
        let signature: UInt64 =
            (WorkloadSampler.head(of: arguments[0]) &+ UInt64(min(arguments.count, 32))) ^ WorkloadSampler.stem(of: arguments[1])
            &* 3
        let weight: Int = transactions.weight(of: signature, at: time)
        if weight > 0 {
            add(request: KeyGroup(transaction: arguments, execution), weight: weight, from: .transactions, at: time, execution)
        }
    }

    /// Call when the running script calls a command that may use more than its declared keys.
    ///
    /// - Parameters:
    ///   - declared: the places of those keys among the script's arguments.
    ///   - firstKey: the first key that the script has used, if it declares none.
    package func note(
        call command: Command, _ arguments: Arguments, declared: Range<Int>, firstKey: ByteView?, _ execution: Execution
    ) {
        var signature: UInt64 = WorkloadSampler.head(of: execution.arguments[1]) &+ UInt64(execution.arguments[1].count)
        signature ^= UInt64(truncatingIfNeeded: command.index) << 48
        if arguments.count > 1 { signature ^= WorkloadSampler.stem(of: arguments[1]) &* 3 }
        if calls.weight(of: signature, at: execution.observedTime) == 0 { return }
        guard let group = KeyGroup(call: command, arguments, declared: declared, firstKey: firstKey, execution) else { return }
        add(group, from: .calls, at: execution.observedTime, execution)
    }

    @inline(never)
    private func inspect(
        _ command: Command, _ arguments: Arguments, weight: Int, from source: Source, at time: WallTime, _ execution: Execution
    ) {
        add(request: KeyGroup(command, arguments, execution), weight: weight, from: source, at: time, execution)
    }

    // MARK: the table

    private func add(request: KeyGroup?, weight: Int, from source: Source, at time: WallTime, _ execution: Execution) {
        guard var group = request,
            group.keys.count + group.prefixes.count + (group.publishes ? 1 : 0) > 1 || group.kind == .wrappedKeyless
        else { return }
        group.calls = weight
        add(group, from: source, at: time, execution)
    }

    private func add(_ group: KeyGroup, from source: Source, at time: WallTime, _ execution: Execution) {
        let isTogether: Bool = group.isTogether(under: execution.rules)
        let identity: [UInt8] = group.identity(under: execution.rules)
        inspections += 1
        let priority: Int = isTogether && group.kind != .keyspace && group.kind != .wrappedKeyless ? 0 : 1 + group.kind.rank
        var entry: Entry = Entry(group: group, seenAt: time, source: source, number: inspections, priority: priority)
        if let known = entries[identity] { entry.group.absorb(known.group) }
        entries[identity] = entry
        if entries.count > Workload.groupsMax { dropLeastImportant() }
    }

    /// Drops an eighth at once, so that a workload with ever new names doesn't search the table for each.
    private func dropLeastImportant() {
        let order = entries.ordered { ($0.value.priority, $0.value.number) < ($1.value.priority, $1.value.number) }
        for (identity, entry) in order.prefix(Workload.groupsMax / 8) {
            entries[identity] = nil
            if entry.priority > KeyGroup.Kind.script.rank { droppedCount += 1 }
        }
    }
}
