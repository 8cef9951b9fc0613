import Base
import RESP
import Structures

/// What a transaction will return, known before its first write. It depends only on content.
struct ReplyForecast {
    /// The size of the replies with stored data. Measuring stops beyond the caller's limit.
    var bytes: Int = 0
    /// False if a reply may turn out larger, usually because of a script.
    var isExact: Bool = true
    var hasScript: Bool = false
    /// Whether a command deletes data.
    var removesData: Bool = false
    /// The `OOM` error that one of the commands would get.
    var error: String?
}

/// Measures the replies of a transaction without changing the state (docs/internals/memory.md).
///
/// A read runs on the real keys. The writes on which a reply depends run on copies, in a keyspace of their own. Copying a collection
/// takes constant time, because the copy shares its pages.
final class ReplyForecaster {
    struct Step {
        let command: Command
        let database: Int
        /// Where the caller finds its arguments.
        var source: Range<Int> = 0..<0
    }

    /// A longer string is copied only if its content goes to another key.
    private static let copiedStringBytesMax: Int = 64 << 10
    /// Shorter replies count as this. The number from OBJECT IDLETIME differs between replicas, and so may its length.
    private static let replyBytesMin: Int = 32

    /// Those of the current step.
    private let arguments: Arguments = Arguments()
    private let output: ByteBuffer = ByteBuffer()
    /// Holds the copies, and is empty between forecasts.
    private var trial: Execution?
    private var copied: Set<[UInt8]> = []
    /// The keys with long strings that were not copied. Their replies are measured on the originals too.
    private var omitted: Set<[UInt8]> = []
    private var copiedBytes: Int = 0

    /// Whether a transaction with this command needs a forecast.
    static func isMeasured(_ command: Command, _ arguments: Arguments) -> Bool {
        // LLEN and the like only count. SUNIONSTORE and the like may be refused for the size of their result.
        command.repliesWithStoredData(arguments)
            ? command.scope == .write || command.keyFlags.isEmpty || command.keyFlags.contains(.access)
            : command.isConditional || command.growthFactor != 0 && command.keyFlags.isSuperset(of: [.readOnly, .access])
    }

    /// XREAD with BLOCK goes through the log, but only reads.
    static func isRead(_ command: Command, _ arguments: Arguments) -> Bool {
        command.scope(of: arguments) == .read || command.flags.contains(.readonly) && command.flags.contains(.blocking)
    }

    /// - Parameters:
    ///   - limit: measuring stops beyond this size.
    ///   - streamBytesMax: `TransactionReplies.streamBytes` of the real execution.
    ///   - load: provides a step's arguments.
    func forecast(_ steps: [Step], limit: Int, streamBytesMax: Int, _ execution: Execution, load: (Step, Arguments) -> Void)
        -> ReplyForecast
    {
        var forecast: ReplyForecast = ReplyForecast()
        let needed: [Step] = neededSteps(steps, &forecast, execution, load: load)
        let random: RandomGenerator = execution.random
        for step in needed where forecast.bytes <= limit && forecast.error == nil {
            load(step, arguments)
            if execution.checksPermissions && execution.denial(of: step.command, arguments) != nil { continue }
            let isRead: Bool = ReplyForecaster.isRead(step.command, arguments)
            let keys: [[UInt8]] =
                isRead && copied.isEmpty ? [] : step.command.routingKeys(in: arguments).map { arguments[$0].array }
            var usesCopies: Bool = !isRead || keys.contains(where: copied.contains)
            if usesCopies && !hasMemory(toTry: step, on: keys, execution) {
                usesCopies = false
                forecast.isExact = false
            }
            if usesCopies { copy(keys, for: step, streamBytesMax: streamBytesMax, execution) }
            let lacksString: Bool = !omitted.isEmpty && keys.contains(where: omitted.contains)
            if lacksString { forecast.isExact = false }
            // SETRANGE would create the omitted string anew.
            if usesCopies, !(lacksString && step.command.work == .growth), let trial {
                trial.random = execution.random
                run(step, in: trial, limit: limit, &forecast)
                execution.random = trial.random
            }
            if usesCopies && !lacksString { continue }
            if isRead {
                read(step, limit: limit, &forecast, execution)
            } else if let (source, count) = scatteredPop(step, on: keys, execution) {
                forecast.bytes += ReplyForecaster.replyBytes(ofFirst: count, in: source, limit: limit)
            } else if step.command.repliesWithStoredData(arguments) {
                let entry: StoredKey? = keys[0].withView { execution.keyspaces[step.database].find($0) }
                if let entry, entry.isString { forecast.bytes += entry.stringCount }
            }
        }
        execution.random = random
        removeCopies()
        return forecast
    }

    /// The commands whose replies may be large, and the earlier writes to their keys.
    private func neededSteps(
        _ steps: [Step], _ forecast: inout ReplyForecast, _ execution: Execution, load: (Step, Arguments) -> Void
    ) -> [Step] {
        var needed: [Step] = []
        var used: Set<UInt64> = []
        for step in steps.reversed() {
            let command: Command = step.command
            load(step, arguments)
            if command.runsScript || command.kind == .once {
                forecast.hasScript = true
                forecast.isExact = false
                continue
            }
            let isRead: Bool = ReplyForecaster.isRead(command, arguments)
            if command.isNodeSpecific || !isRead && !command.flags.contains(.write) { continue }
            // The result of a STORE command matters only if its sources may be deleted afterwards.
            let isMeasured: Bool =
                ReplyForecaster.isMeasured(command, arguments)
                && (isRead || forecast.removesData || command.repliesWithStoredData(arguments))
            if command.keyFlags.contains(.delete) { forecast.removesData = true }
            if !isMeasured && (isRead || needed.isEmpty) { continue }
            let keys: [UInt64] = command.routingKeys(in: arguments).map { Digest(arguments[$0], seed: execution.seed).low }
            // SWAPDB, KEYS and SORT use keys that they don't name.
            if keys.isEmpty || command.work == .sort { forecast.isExact = false }
            if !isRead && keys.isEmpty || !isMeasured && !keys.contains(where: used.contains) { continue }
            used.formUnion(keys)
            needed.append(step)
        }
        return needed.reversed()
    }

    // MARK: running

    /// Measures a read that is about to run.
    func forecast(read step: Step, _ source: Arguments, limit: Int, _ execution: Execution) -> ReplyForecast {
        arguments.take(source.views, from: 0, count: source.count)
        var forecast: ReplyForecast = ReplyForecast()
        let random: RandomGenerator = execution.random
        read(step, limit: limit, &forecast, execution)
        execution.random = random
        return forecast
    }

    /// Runs a read on the real keys, without its statistics and keyspace events.
    private func read(_ step: Step, limit: Int, _ forecast: inout ReplyForecast, _ execution: Execution) {
        let origin: CommandOrigin = execution.origin
        let statistics: DatabaseStatistics = execution.local.statistics
        let database: Int = execution.database
        let notified: KeyspaceEventKinds = execution.notified
        execution.configuration.setNotified([])
        execution.origin.beginRead(
            logTime: origin.now, readTime: origin.now, user: origin.item.user, connection: 0, tracksAccess: false)
        execution.origin.isForecast = true
        run(step, in: execution, limit: limit, &forecast)
        execution.configuration.setNotified(notified)
        execution.select(database)
        execution.local.statistics = statistics
        execution.origin = origin
    }

    private func run(_ step: Step, in execution: Execution, limit: Int, _ forecast: inout ReplyForecast) {
        defer { output.removeAll() }
        output.limitGrowth(to: max(ReplyForecaster.replyBytesMin, limit - forecast.bytes))
        execution.select(step.database)
        execution.call(step.command, arguments.views, reply: ReplyWriter(versionNeutralIn: output))
        if output.endLimit() {
            forecast.bytes = limit + 1
        } else if ErrorCode(ofReply: output.view) == .outOfMemory {
            forecast.error = output.view.slice(1, output.count - 3).text
        } else {
            forecast.bytes += max(ReplyForecaster.replyBytesMin, output.count)
        }
    }

    // MARK: copies

    /// Whether the pages that a step may copy fit into the working memory.
    private func hasMemory(toTry step: Step, on keys: [[UInt8]], _ execution: Execution) -> Bool {
        copiedBytes += arguments.count * PageCopies.pageBytes
        if let (source, count) = scatteredPop(step, on: keys, execution) {
            let bytes: Int = min(count * PageCopies.pageBytes, source.count * PageCopies.elementBytes)
            if copiedBytes + bytes > execution.budget.workBytes { return false }
            copiedBytes += bytes
        }
        if step.command.definition.group == .bloom,
            let entry = keys[0].withView({ execution.keyspaces[step.database].find($0) }), entry.holds(.filter)
        {
            copiedBytes += PageCopies.bytes(ofWriteTo: unsafeDowncast(entry.collection, to: FilterValue.self), arguments.views)
        }
        var elements: Int = 0
        // LREM and ZREMRANGEBYSCORE may change every page.
        if step.command.keyFlags == [.readWrite, .delete] && !step.command.flags.contains(.fast),
            let entry = keys[0].withView({ execution.keyspaces[step.database].find($0) }), !entry.isString
        {
            elements = execution.storedElementCount(of: entry)
        }
        return copiedBytes + elements * PageCopies.elementBytes <= execution.budget.workBytes
    }

    /// The set or sorted set from which a step pops with a count, and how many members it gets.
    private func scatteredPop(_ step: Step, on keys: [[UInt8]], _ execution: Execution) -> (CollectionValue, Int)? {
        let count: Int = PageCopies.scatteredPops(of: step.command, arguments)
        for name in keys where count > 0 {
            let holder: Execution = copied.contains(name) ? trial ?? execution : execution
            guard let entry = name.withView({ holder.keyspaces[step.database].find($0) }),
                entry.holds(step.command.definition.group == .set ? .set : .sortedSet), execution.isAlive(entry)
            else { continue }
            return (entry.collection, min(count, entry.elementCount))
        }
        return nil
    }

    /// Estimates the reply of a pop that is too large to try. The first members stand for those that it will take.
    private static func replyBytes(ofFirst count: Int, in source: CollectionValue, limit: Int) -> Int {
        var (bytes, left): (Int, Int) = (0, count)
        func add(_ member: PackedElement) -> Bool {
            bytes += member.replyBytes
            left -= 1
            return left > 0 && bytes <= limit
        }
        if let set = source as? SetValue { set.forEach { add($0) } }
        if let sortedSet = source as? SortedSetValue { sortedSet.forEach { member, _ in add(member) } }
        return bytes
    }

    private func prepareTrial(streamBytesMax: Int, _ execution: Execution) {
        if trial?.seed != execution.seed { trial = Execution(seed: execution.seed, table: execution.table) }
        guard let trial else { return }
        trial.configuration = execution.configuration
        trial.configuration.setNotified([])
        trial.configuration.setMemory(execution.memory, usage: trial.usage)
        trial.origin = execution.origin
        trial.budget = execution.budget
        trial.indexes.replyAllowances.transaction = TransactionReplies(role: .trial, streamBytes: streamBytesMax)
    }

    /// Copies the keys in all databases, because MOVE and COPY may use any of them.
    private func copy(_ keys: [[UInt8]], for step: Step, streamBytesMax: Int, _ execution: Execution) {
        if copied.isEmpty { prepareTrial(streamBytesMax: streamBytesMax, execution) }
        guard let trial else { return }
        let movesContent: Bool = keys.count > 1 && step.command.addsData && step.command.keyFlags.contains(.access)
        for name in keys where copied.insert(name).inserted {
            name.withView { key in
                for database in 0..<Execution.databases where execution.keyspaces[database].count > 0 {
                    guard let entry = execution.keyspaces[database].find(key) else { continue }
                    let bytes: Int = entry.isString ? entry.stringCount : 0
                    if bytes > ReplyForecaster.copiedStringBytesMax && !movesContent
                        || copiedBytes + bytes > execution.budget.workBytes
                    {
                        omitted.insert(name)
                        continue
                    }
                    copiedBytes += bytes
                    trial.replace(key, in: trial.keyspaces[database], with: DetachedValue(entry))
                    execution.services.endCommand()
                }
            }
        }
    }

    private func removeCopies() {
        copiedBytes = 0
        guard let trial, !copied.isEmpty else { return }
        for keyspace in trial.databases where keyspace.count > 0 {
            for name in copied { name.withView { _ = keyspace.remove($0) } }
            // No key may reach the next forecast, which a restarted replica begins without it.
            if keyspace.count > 0 { keyspace.removeAll() }
        }
        trial.endCommand()
        var budget: Int = .max
        trial.lazyFreeQueue.free(budget: &budget)
        copied = []
        omitted = []
    }
}
