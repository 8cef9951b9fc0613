import Base
import Database

@testable import Simulator

/// The bounded steps in which keys expire and are freed.
final class KeyLifetimeDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("expiryOrder", expiryOrder), exercise("fieldExpiry", fieldExpiry), exercise("passiveExpiry", passiveExpiry),
            exercise("freeing", freeing), exercise("usage", usage), exercise("lockedKeys", lockedKeys) { $0.shardCount = 2 },
            exercise("loadedWatches", loadedWatches), exercise("idleFreeing", idleFreeing),
        ]
    }

    private let replay: EntryReplay = EntryReplay()

    /// When the leader would propose an entry, in milliseconds from the start.
    private var nextExpiry: Int? { replay.state.nextExpiryTime.map { Int($0.milliseconds) - Stored.milliseconds } }

    private func applyEntry(at milliseconds: Int) {
        replay.milliseconds = Stored.milliseconds + milliseconds
        replay.apply([])
    }

    /// An entry removes 128 expired keys in the order of time, database, hash and name, and the others are already hidden.
    func expiryOrder() throws(Violation) {
        var keys: [(time: Int, hash: UInt64, name: String)] = (0..<385).map {
            ($0 < 127 ? 1 : 3 + random.index(below: 3), Stored.hash("\($0)"), "\($0)")
        }
        keys += Stored.twins.map { (2, Stored.hash($0), $0) }
        random.permute(&keys)
        replay.run(
            keys.map { "PSETEX \($0.name) \(1 + random.index(below: 9)) 1" }
                + keys.map { "PEXPIRE \($0.name) \($0.time * 1_000)" })
        replay.run(["SET other 1 EX 2", "MOVE other 1", "SET lasting 1"])
        keys.sort { $0 < $1 }
        for (time, removed, pages) in [(999, 0, 4), (4_000, 128, 4), (5_000, 127, 3), (5_000, 128, 2), (5_000, 4, 1)] {
            applyEntry(at: time)
            keys.removeFirst(removed)
            let (names, ttls): ([String], [Int]) = (keys.map { $0.name }, keys.map { $0.time * 1_000 - time })
            try require(names.allSatisfy { Array($0.utf8).withView(replay.keyspace.find) != nil }, "a key expires out of order")
            try require(replay.state.expiringKeyCount(0), equals: keys.count, "the keys with a TTL")
            try require(replay.read("DBSIZE").plain, equals: "\(1 + ttls.count { $0 > 0 })", "the live keys")
            try require(
                Int(replay.state.averageTTL(0)), equals: max(0, ttls.reduce(0, +) / max(1, ttls.count)), "the average TTL")
            try require(
                nextExpiry == ttls.first.map { $0 + time } && replay.state.hasExpiredKeys == ttls.contains { $0 <= 0 },
                "wrong next expiry")
            try require(
                replay.keyspace.memoryBytes, equals: 4_648 + 48 + keys.count * 64 + pages * 128 * 24, "the memory at \(time)")
        }
        replay.run(["SET a 1 EX 7", "SET b 1 EX 9", "PERSIST b"])
        try require(replay.state.averageTTL(0), equals: 7_000, "the average TTL")
        replay.run(["PEXPIREAT a \(Int.max)"])
        try require(replay.state.nextExpiryTime?.microseconds, equals: .max, "the latest expiry")
    }

    /// An entry removes 1,024 expired fields, and a hash's TTLs follow it when it is renamed, replaced or loaded.
    func fieldExpiry() throws(Violation) {
        let fields: [String] = (0..<1_030).map { "\($0)" }
        replay.run(["HSETEX a PX 10 FIELDS 1030 \(fields.joined(separator: " v ")) v", "RENAME a b", "SET s v PX 30"])
        replay.run(["HSETEX c PX 10 FIELDS 1 f v", "COPY c d", "COPY c e", "SET e v", "HSETEX f PX 40 FIELDS 1 f v"])
        try require(try replay.reloaded().state.expiringHashCount(0), equals: 4, "the hashes with TTLs")
        for (time, expected) in [(9, [0, 6, 10]), (10, [1_024, 3, 10]), (10, [1_032, 3, 30]), (30, [1_032, 2, 40])] {
            applyEntry(at: time)
            let found: [Int?] = [
                Int(replay.state.execution.statistics.expiredFields), Int(replay.read("DBSIZE").plain), nextExpiry,
            ]
            try require(found, equals: expected, "the expired fields, the live keys and the next expiry")
        }
        replay.run(["FLUSHDB"])
        try require([replay.state.expiringHashCount(0), replay.keyspace.memoryBytes], equals: [0, 4_648], "an empty database")
    }

    /// Without active expiry, the log's time still passes each expiry time, or advances by 100 ms if the next one is hidden.
    func passiveExpiry() throws(Violation) {
        let times: [Int] = (1...1_025).map { $0 } + [5_000]
        replay.run(["DEBUG SET-ACTIVE-EXPIRE 0"] + times.map { "PSETEX \($0) \($0) v" })
        for time in Array(0...30) + [1_024, 1_025] {
            applyEntry(at: time)
            try require(nextExpiry, equals: time + (time <= 1_024 ? 1 : 100), "the next expiry")
            try require(
                replay.read("DBSIZE").plain == "\(1_026 - time)" && replay.keyspace.count == 1_026, "wrong key counts at \(time)")
        }
        replay.run(["SET 1 w PX 5", "SET 2 w", "SET 5000 w"])
        try require(replay.state.execution.statistics.expiredKeys, equals: 2, "the expired keys that were overwritten")
        replay.run(["FLUSHDB", "SET k v PX 5", "MOVE k 1", "HSETEX h PX 10 FIELDS 1 f v"])
        for (time, next) in [(1_029, 1_030), (1_030, 1_035), (1_035, 1_135)] {
            applyEntry(at: time)
            try require(nextExpiry, equals: next, "the next expiry")
        }
        replay.run(["FLUSHDB"])
        try require(nextExpiry == nil && !replay.state.hasExpiredKeys, "an expired key asks for entries")
    }

    /// Collections of 256 elements and flushed tables are freed in steps, and a table counts as used until its last one.
    func freeing() throws(Violation) {
        let state: StateMachine = replay.state
        let idle: Int = state.usedMemory
        for count in [255, 256] {
            let fill: String = "SADD k" + (0..<count).map { " m\($0)" }.joined()
            for change in ["DEL k", "SET k v", "FLUSHDB"] {
                var isPending: Bool = false
                replay.run(["DEL k", fill])
                weak var value: CollectionValue?
                state.forEachEntry(0) { value = $0.collection }
                replay.run([change]) {
                    state.freePending(budget: change == "FLUSHDB" ? 1 : 0)
                    isPending = state.hasPendingFrees
                }
                state.freePending()
                try require(isPending == (count == 256) && value == nil, "\(change) frees \(count) members wrongly")
            }
        }
        // 8 subtables cost one unit each. The last one is begun only if some budget is left.
        let before: Int = 7 + (0..<2_500).count { Stored.hash("key:\($0)") >> 61 < 7 }
        for (budget, isLeft) in [(before, true), (before + 1, false), (0, true)] {
            replay.run(["DEBUG POPULATE 2500"])
            let full: Int = state.usedMemory
            if budget == 0 { replay.run(["FLUSHDB"]) } else if isLeft { state.abandonKeys() } else { state.abandon() }
            state.freePending(budget: budget)
            try require(state.usedMemory, equals: isLeft ? full + 4_648 : idle, "the memory after a budget of \(budget)")
            state.freePending(budget: 1)
            try require(state.usedMemory == idle && !state.hasPendingFrees, "the last subtable is not freed")
        }
    }

    /// An idle node frees flushed keys without further entries, and a state that is dropped frees its values.
    func idleFreeing() throws(Violation) {
        let (terminal, idle): (Terminal, Int?) = (try open(leader), leader.node?.machine.usedMemory)
        try terminal.pipeline(["DEBUG POPULATE 10000": "+OK", "FLUSHALL": "+OK"])
        try expect("the memory of flushed keys to be freed", within: promptly) { leader.node?.machine.usedMemory == idle }
        replay.run(["XADD s 1 f v"])
        var copy: EntryReplay? = try replay.reloaded()
        weak var value: CollectionValue?
        copy?.state.forEachEntry(0) { value = $0.collection }
        try require(withExtendedLifetime(copy) { value != nil }, "a loaded state has no value")
        copy = nil
        try require(value == nil, "a value outlives its state")
    }

    /// A watch from a state file breaks exactly if its key changes, or if the key or one of its fields expires.
    func loadedWatches() throws(Violation) {
        let cases: [(life: String, change: String, holds: Bool)] = [
            ("PERSIST h", "SET other v", true), ("PERSIST h", "HSET h a 3", false), ("DEL h", "DEL h", true),
            ("DEL h", "SET h v", false), ("PEXPIRE h 11", "EXISTS other", true), ("PEXPIRE h 9", "EXISTS other", false),
            ("HPEXPIRE h 11 FIELDS 1 a", "EXISTS other", true), ("HPEXPIRE h 9 FIELDS 1 a", "EXISTS other", false),
        ]
        replay.database = 3
        for (life, change, holds) in cases {
            replay.run(["DEBUG SET-ACTIVE-EXPIRE 0", "DEL h", "HSET h a 1 b 2", life, "WATCH h"])
            for copy in [try replay.reloaded(), replay] {
                (copy.database, copy.milliseconds) = (3, replay.milliseconds + 10)
                copy.run([change])
                let exec: [UInt8] = EntryReplay.item([[1, 0]], code: CommandBatch.ItemKind.transaction.rawValue << 4)
                try require(copy.apply(copy.next([exec])), equals: holds ? "[]" : "*nil", "EXEC after \(life) and \(change)")
            }
        }
    }

    /// Every write and a reload count as a use of a key, and its counter survives a new allocation.
    func usage() throws(Violation) {
        let writes: [String] = ["SET k a", "SET k b", "SET k 1", "SET k 2", "APPEND k a", "EXPIRE k 900", "SET k c"]
        for write in writes {
            replay.run([write])
            replay.milliseconds += 7_000
            try replay.check(["OBJECT IDLETIME k": ":7"])
        }
        try replay.reloaded().check(["OBJECT IDLETIME k": ":0"])
        replay.run(["DEL k", "KV.SET-PARAMETER maxmemory-policy allkeys-lfu lfu-log-factor 0"])
        for (count, write) in writes.enumerated() { try replay.check([write: "…", "OBJECT FREQ k": ":\(5 + count)"]) }
        try replay.reloaded().check(["OBJECT FREQ k": ":5"])
    }

    /// Expiry passes up to 64 keys that a command across shards has locked, and later keys are hidden on time in any case.
    func lockedKeys() throws(Violation) {
        let (terminal, holder): (Terminal, Terminal) = (try open(leader), try open(leader))
        let (locked, free): (String, String) = (key("k", in: 0), key("k", in: 0, slot: 1))
        func stored() -> Int? { leader.node?.machine.keyCount(0) }
        for count in [1, 6, 64, 65] {
            var commands: [String] = (0..<count).map { "SET \(locked)\($0) v PX \(20 + random.index(below: 5))" }
            commands += (0..<20).map { "SET \(free)\($0) v PX 40" } + ["HSETEX \(free) PX 30 FIELDS 1 f v"]
            random.permute(&commands)
            terminal.send(commands)
            for _ in commands { try terminal.expect("…") }
            leader(of: 1).pausedUntil = world.time + .milliseconds(60)
            holder.send("DEL \(locked) \(key("k", in: 1))")
            try wait(.milliseconds(35))
            try require(stored(), equals: count + 20, "the keys after a field has expired")
            try wait(.milliseconds(10))
            let index: LogIndex = leader.seen.appliedIndex
            try terminal.check(["GET \(free)0": "nil"])
            try require(stored(), equals: count <= 64 ? count : count + 20, "the keys while \(count) are locked")
            try wait(promptly)
            try require(leader.seen.appliedIndex.rawValue <= index.rawValue + 2, "locked keys cause entries")
            try holder.expect(":0", within: .milliseconds(15) + promptly)
            try expect("the expiry of unlocked keys", within: promptly) { stored() == 0 }
        }
    }
}
