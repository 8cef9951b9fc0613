import Base

/// Tells a script whether its KEYS or SCAN would miss keys of other shards (docs/internals/placement.md#stray-keys). Since cluster
/// version 7.
///
/// A *stray* key begins with a pinned prefix, but has another tag because of its braces, as `bull:{x}` has under `bull:*`. Each shard
/// counts its own, and reports to the others which prefixes have some. A report is a list of prefixes, stored under its sender's number.
/// The system key with the empty name has the counts:
///
///     UInt64 digest of the rules | the last report | for each database: varint extent, varint count, for each prefix: varint number, keys
final class StrayKeys {
    /// The stray keys of one database.
    final class Counter {
        fileprivate let rules: PlacementRules
        /// Only the keys before this position are counted.
        fileprivate var extent: UInt64 = 0
        /// By `PlacementRules.prefixNumber(ofStray:)`. It has no zeros.
        fileprivate var counts: [Int: Int] = [:]
        /// The database's number when it was saved, which SWAPDB changes; nil after any other change.
        fileprivate var savedAs: Int?

        fileprivate init(_ rules: PlacementRules) { self.rules = rules }

        func note(_ key: ByteView, hash: UInt64, change: Int) { if Keyspace.position(hash) < extent { add(key, change) } }

        func removeAll() {
            counts = [:]
            savedAs = nil
        }

        fileprivate func add(_ key: ByteView, _ change: Int) {
            guard let number = rules.prefixNumber(ofStray: key) else { return }
            let count: Int = counts[number, default: 0] + change
            counts[number] = count > 0 ? count : nil
            savedAs = nil
        }
    }

    fileprivate struct Record {
        let digest: UInt64
        let reported: [[UInt8]]
        var databases: [(extent: UInt64, counts: [Int: Int])] = []

        init?(_ value: ByteView) {
            var reader: ByteReader = ByteReader(value)
            guard let digest = reader.integer(UInt64.self), let reported = reader.words() else { return nil }
            self.digest = digest
            self.reported = reported
            for _ in 0..<Execution.databases {
                guard let extent = reader.variable(), extent <= Keyspace.positionEnd, let count = reader.variable() else {
                    return nil
                }
                var counts: [Int: Int] = [:]
                for _ in 0..<count {
                    guard let number = reader.variable(), number < PlacementRules.countMax, let keys = reader.variable(),
                        keys > 0, keys < StateLoader.counterLimit
                    else { return nil }
                    counts[Int(number)] = Int(keys)
                }
                databases.append((extent, counts))
            }
        }
    }

    /// How many keys an entry looks at after a change of the rules.
    static var visitsMax: Int { 2048 }
    /// With more unacknowledged messages, no prefix is withdrawn. So a key that comes and goes can't fill the outbox of a failed shard.
    private static var backlogMax: Int { 1024 }

    /// The rules of the counters; nil without counters.
    private var rules: PlacementRules?
    /// What the other shards were told last; nil if this shard doesn't take part yet.
    private var reported: [[UInt8]]?
    private var mayWithdraw: Bool = false
    /// Whether the walk over the keys needs further entries.
    private(set) var isWalking: Bool = false
    /// Set during the entry that pins the first prefix. No shard has a report yet that this one could have missed.
    var hasFirstPrefix: Bool = false

    // MARK: counting

    /// Call at the very end of an entry, because expiry also removes keys.
    @inline(never)
    func endEntry(_ shard: ShardState, _ execution: Execution) {
        let isFirst: Bool = exchange(&hasFirstPrefix, with: false)
        if execution.clusterVersion < .strayKeyReports || shard.record.status == .left { return }
        let joins: Bool = reported == nil
        // Until then, other shards may not know this one.
        if joins && !(execution.rules.hasPinnedPrefix && shard.knowsAllShards && shard.record.acceptsSlots) { return }
        if rules != execution.rules { restart(execution) }
        if isWalking { walk(execution) }
        let hasChanged: Bool = (0..<Execution.databases).contains { execution.keyspaces[$0].strays?.savedAs != $0 }
        let hasRoom: Bool = shard.outboxes.messageCount < StrayKeys.backlogMax
        if !hasChanged && !(mayWithdraw && hasRoom) { return }
        let found: [[UInt8]] = prefixes(execution)
        let kept: [[UInt8]] = isWalking || !hasRoom ? reported ?? [] : []
        let report: [[UInt8]] = Set(found + kept).ordered { $0.lexicographicallyPrecedes($1) }
        let asks: Bool = joins && !isFirst
        let isNews: Bool = report != reported ?? []
        if !hasChanged && !isNews { return }
        reported = report
        mayWithdraw = report.count > found.count
        for other in shard.record.slots.shards where (asks || isNews) && other != shard.record.shard {
            send(to: other, asks: asks, execution)
        }
        save(execution)
    }

    private func restart(_ execution: Execution) {
        rules = execution.rules
        isWalking = execution.rules.hasPinnedPrefix
        for keyspace in execution.databases {
            keyspace.strays = Counter(execution.rules)
            if !isWalking { keyspace.strays?.extent = Keyspace.positionEnd }
        }
    }

    private func walk(_ execution: Execution) {
        check(isWalking && rules != nil, "the walk continues until all keys are counted")
        var visits: Int = execution.takesRareBranch("strayWalkIsShort") ? 4 : StrayKeys.visitsMax
        for keyspace in execution.databases {
            guard let counter = keyspace.strays, counter.extent < Keyspace.positionEnd, visits > 0 else { continue }
            let next: UInt64 = keyspace.scan(from: counter.extent) { (entry: StoredKey) -> Bool in
                counter.add(entry.key, 1)
                visits -= 1
                return visits > 0
            }
            counter.extent = next == 0 ? Keyspace.positionEnd : next
            counter.savedAs = nil
        }
        isWalking = execution.databases.contains { $0.strays?.extent != Keyspace.positionEnd }
    }

    private func prefixes(_ execution: Execution) -> [[UInt8]] {
        var numbers: Set<Int> = []
        for keyspace in execution.databases { if let counter = keyspace.strays { numbers.formUnion(counter.counts.keys) } }
        return numbers.ordered().compactMap(execution.rules.prefix(numbered:))
    }

    // MARK: reports

    private func send(to other: ShardID, asks: Bool, _ execution: Execution) {
        let payload: [UInt8] = ByteBuffer.bytes { $0.append(words: reported ?? []) }
        execution.send(ShardMessage(kind: .strayKeys, number: asks ? 1 : 0, payload: payload), to: other)
    }

    func receive(_ message: ShardMessage, from sender: ShardID, _ execution: Execution) {
        guard execution.clusterVersion >= .strayKeyReports, let report = message.payload.withView(StrayKeys.report) else {
            return
        }
        [UInt8(sender.rawValue)].withView { key in
            if report.isEmpty {
                execution.removeSystemKey(.strayKeys, key)
            } else {
                message.payload.withView { execution.setSystemKey(.strayKeys, key, $0) }
            }
        }
        if message.number == 1 { send(to: sender, asks: false, execution) }
    }

    fileprivate static func report(in value: ByteView) -> [[UInt8]]? {
        var reader: ByteReader = ByteReader(value)
        return reader.words()
    }

    /// Another shard that has stray keys under a rule for the keys that begin with these bytes.
    func shard(withStraysUnder start: ByteView, _ execution: Execution) -> ShardID? {
        if KeySlot.tag(of: start).count < start.count { return nil }
        let prefixes: [[UInt8]] = execution.rules.prefixes(deciding: start)
        return execution.shardState.record.slots.shards.first { other in
            let stored: [[UInt8]]? = [UInt8(other.rawValue)].withView {
                execution.systemValue(.strayKeys, $0).flatMap(StrayKeys.report)
            }
            return stored?.contains(where: prefixes.contains) == true
        }
    }

    /// For a shard that replaces a lost one. It counts again, and exchanges reports with the others once it has joined them.
    func reset(_ execution: Execution) {
        execution.removeSystemKey(.strayKeys, .empty)
        for keyspace in execution.databases { keyspace.strays = nil }
        rules = nil
        reported = nil
        isWalking = false
    }

    // MARK: storage

    private static func digest(_ execution: Execution) -> UInt64 {
        ByteBuffer.bytes(execution.rules.append).withView { hash($0, seed: 0) }
    }

    private func save(_ execution: Execution) {
        let value: [UInt8] = ByteBuffer.bytes { value in
            value.append(integer: StrayKeys.digest(execution))
            value.append(words: reported ?? [])
            for (database, keyspace) in execution.databases.enumerated() {
                guard let counter = keyspace.strays else { unreachable("every database has a counter of stray keys") }
                counter.savedAs = database
                value.append(variable: counter.extent)
                value.append(variable: UInt64(counter.counts.count))
                for (number, count) in counter.counts.ordered(by: { $0.key < $1.key }) {
                    value.append(variable: UInt64(number))
                    value.append(variable: UInt64(count))
                }
            }
        }
        // A key may have been removed and put back on this replica alone.
        if execution.systemValue(.strayKeys, .empty)?.array == value { return }
        value.withView { execution.setSystemKey(.strayKeys, .empty, $0) }
    }

    fileprivate func load(_ execution: Execution) {
        guard let record = execution.systemValue(.strayKeys, .empty).flatMap(Record.init) else { return }
        reported = record.reported
        // A restore may have settled a change of the rules. The next entry then counts again.
        if record.digest != StrayKeys.digest(execution) { return }
        rules = execution.rules
        for (database, saved) in record.databases.enumerated() {
            let counter: Counter = Counter(execution.rules)
            counter.extent = saved.extent
            counter.counts = saved.counts
            counter.savedAs = database
            execution.keyspaces[database].strays = counter
        }
        isWalking = record.databases.contains { $0.extent < Keyspace.positionEnd }
        mayWithdraw = record.reported.count > prefixes(execution).count
    }
}

extension StrayKeys {
    func checkInvariants(_ shard: ShardState, _ execution: Execution) {
        // After a restore has settled a change of the rules, the next entry counts again.
        guard let rules, rules == execution.rules, shard.record.status != .left else { return }
        for keyspace in execution.databases {
            guard let counter = keyspace.strays else { unreachable("every database has a counter of stray keys") }
            let fresh: Counter = Counter(rules)
            fresh.extent = counter.extent
            keyspace.forEachEntry { fresh.note($0.key, hash: keyspace.hashOf($0.key), change: 1) }
            check(fresh.counts == counter.counts, "the counts of the stray keys are exact")
        }
        let isComplete: Bool = execution.databases.allSatisfy { $0.strays?.extent == Keyspace.positionEnd }
        check(isWalking != isComplete, "the walk continues until all keys are counted")
        check(prefixes(execution).allSatisfy { reported?.contains($0) == true }, "each prefix with stray keys is reported")
        check(execution.systemValue(.strayKeys, .empty).flatMap(Record.init)?.reported == reported, "the report is saved")
    }
}

struct StrayKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .strayKeys

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        if state.shard == nil { return false }
        return key.isEmpty ? StrayKeys.Record(value) != nil : key.count == 1 && StrayKeys.report(in: value) != nil
    }

    static func index(_ execution: Execution) { execution.shard?.strayKeys.load(execution) }
}
