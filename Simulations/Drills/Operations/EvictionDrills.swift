import Base
import Database
import Node

@testable import Simulator

/// The usage data of keys, and the keys that each policy evicts.
final class EvictionDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("parameters", parameters), exercise("usage", usage), exercise("victims", victims),
            exercise("capacity", capacity), exercise("lookups", lookups),
            exercise("readReports", readReports) { $0.nodeCount = 3 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    private var used: Int { leader.node?.machine.keyBytes ?? 0 }
    private var now: Int { Int(leader.clock.now(at: world.time).wall.microseconds) }

    /// Skips to the start of a later minute, so that the next commands share a second.
    private func skip(minutes: Int) {
        world.skip(.microseconds(UInt64(minutes * 60_000_000 - now % 60_000_000)), suspends: false)
    }

    /// The memory parameters have Redis's defaults, ranges and units.
    func parameters() throws(Violation) {
        let terminal: Terminal = try open(leader)
        for (name, usual) in [("maxmemory", 0), ("maxmemory-samples", 5), ("lfu-log-factor", 10), ("lfu-decay-time", 1)] {
            try terminal.check([
                "CONFIG GET \(name)": "[\(name) \(usual)]", "KV.SET-PARAMETER \(name) 0": "+OK",
                "KV.SET-PARAMETER \(name) -1": "-ERR…",
            ])
        }
        for (unit, bytes) in [
            ("b", 1), ("k", 1_000), ("KB", 1 << 10), ("m", 1_000_000), ("mb", 1 << 20), ("g", 1_000_000_000), ("gb", 1 << 30),
        ] {
            try terminal.check(["CONFIG SET maxmemory 3\(unit)": "+OK", "CONFIG GET maxmemory": "[maxmemory \(3 * bytes)]"])
        }
        try terminal.check(["CONFIG SET maxmemory 17179869184gb": "-ERR…", "CONFIG SET maxmemory \(Int64.max)": "+OK"])
    }

    /// Idle times count seconds. Frequencies start at 5, grow ever more slowly up to 255, and decay with time.
    func usage() throws(Violation) {
        let terminal: Terminal = try open(leader)
        let restore: String =
            "EVAL 'return redis.call([[restore]],[[b]],0,redis.call([[dump]],[[a]]),[[replace]],unpack(ARGV))' 0"
        for policy in ["noeviction", "allkeys-lru"] {
            skip(minutes: 1)
            try terminal.check([
                "CONFIG SET maxmemory-policy \(policy)": "+OK", "MSET a x b x c x": "+OK", "CLIENT NO-TOUCH ON": "+OK",
            ])
            skip(minutes: 2)
            try terminal.check([
                "GET a": "x", "TOUCH b": ":1", "OBJECT IDLETIME b": ":0", "CLIENT NO-TOUCH OFF": "+OK", "EXISTS a": ":1",
                "OBJECT IDLETIME a": ":120", "GET c": "x", "OBJECT IDLETIME c": ":0", "\(restore) IDLETIME 77": "+OK",
                "OBJECT IDLETIME b": ":77", "\(restore) IDLETIME 99999999": "+OK", "OBJECT IDLETIME b": ":16776959",
            ])
        }
        try terminal.check([
            "CONFIG SET maxmemory-policy volatile-lfu lfu-log-factor 0": "+OK", "FLUSHALL": "+OK", "MSET a x c x": "+OK",
            "\(restore) FREQ 254": "+OK", "OBJECT FREQ b": ":254", "TOUCH b b c": ":3", "OBJECT FREQ b": ":255", "SET c y": "+OK",
            "OBJECT FREQ c": ":7", "KV.ONCE id OBJECT FREQ c": "-ERR each node…",
            "EVAL 'return redis.call([[object]],[[freq]],[[c]])' 0": "-ERR each node…",
            "EVAL_RO 'return redis.call([[object]],[[freq]],[[c]])' 0": ":7", "MULTI": "+OK", "INCR d": "+QUEUED",
            "OBJECT FREQ d": "+QUEUED", "EXEC": "[:1 :5]",
        ])
        skip(minutes: 9)
        try terminal.check([
            "OBJECT FREQ b": ":246", "OBJECT FREQ c": ":0", "CONFIG SET lfu-decay-time 0": "+OK", "OBJECT FREQ c": ":7",
            "CONFIG SET lfu-decay-time 2 lfu-log-factor 2147483647": "+OK", "OBJECT FREQ c": ":3", "SET c z": "+OK",
            "OBJECT FREQ c": ":4", "TOUCH c c c c": ":4", "OBJECT FREQ c": ":6", "CONFIG SET lfu-log-factor 1": "+OK",
            "TOUCH" + String(repeating: " c", count: 800): ":800",
        ])
        // With this factor, n steps take about n² / 2 reads.
        try require((25...70).contains(try terminal.ask("OBJECT FREQ c").wholeNumber ?? 0), "the counter is not logarithmic")
    }

    /// Eviction frees 1/256 more than needed, and takes the keys that were not read, in the order of their writes, or that expire first.
    func victims() throws(Violation) {
        let terminal: Terminal = try open(leader)
        for policy in ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu", "volatile-ttl"] {
            skip(minutes: 1)
            let database: Int = random.choice(of: [0, 1, 15])
            try terminal.pipeline([
                "FLUSHALL": "+OK", "CONFIG SET maxmemory-policy \(policy) maxmemory-samples 64 lfu-decay-time 0": "+OK",
                "SELECT \(database)": "+OK", "CONFIG RESETSTAT": "+OK",
                "EVAL 'for i=10,49 do redis.call([[setex]],i,1000-i,([[v]]):rep(900)) end' 0": "nil",
            ])
            var (cold, kept): ([Int], [Int]) = (Array(10...49), Array(10...49))
            for round in 1...2 {
                // The second round reads keys that have become candidates in the first.
                if policy != "volatile-ttl" { skip(minutes: 1) }
                try terminal.check(["TOUCH \(cold.prefix(4).map { "\($0)" }.joined(separator: " "))": ":4"])
                cold.removeFirst(4)
                let (before, limit): (Int, Int) = (used, used - 2_000 * round + 1_999)
                try terminal.check(["CONFIG SET maxmemory \(before)": "+OK", "DEL none": ":0", "DBSIZE": ":\(kept.count)"])
                try terminal.check(["CONFIG SET maxmemory \(limit)": "+OK", "DEL none": ":0", "CONFIG SET maxmemory 0": "+OK"])
                let left: [Int] = try terminal.ask("KEYS *").items.compactMap { Int($0.plain) }
                let gone: [Int] = kept.filter { !left.contains($0) }
                // The volatile policies sample with repetition, so they may miss the best keys.
                let best: ArraySlice<Int> =
                    policy == "volatile-ttl" ? cold.suffix(16) : cold.prefix(policy.hasPrefix("all") ? gone.count : 16)
                let surplus: Int = limit - limit / 256 - used
                try require(gone.allSatisfy(best.contains), "\(policy) evicts \(gone) of \(cold)")
                try require(surplus >= 0 && surplus * gone.count < before - used, "\(policy) frees \(surplus) bytes too many")
                (cold, kept) = (cold.filter(left.contains), kept.filter(left.contains))
            }
            try require(try info(leader, "stats"), ["evicted_keys": 40 - kept.count])
        }
    }

    /// The budget counts evictable keys as free. Eviction begins at 90 % of a node's capacity, ignores a pause, and is announced.
    func capacity() throws(Violation) {
        let (terminal, watcher): (Terminal, Terminal) = (try open(leader), try open(leader))
        let fill: String =
            "EVAL 'for i=100,100+ARGV[1] do redis.call([[rpush]],i,([[v]]):rep(9000)) redis.call([[expire]],i,99) end' 0"
        try terminal.check(["SETRANGE fixed 400000 x": ":400001", "\(fill) -1": "nil"])
        let fixed: Int = used
        try terminal.check([
            "\(fill) 39": "nil", "CONFIG SET maxmemory \(fixed + 800_000) maxmemory-policy volatile-random": "+OK",
        ])
        try wait(promptly)
        let remaining: Int = leader.node?.machine.execution.budget.maxmemoryRemaining ?? 0
        try require((796_000...800_000).contains(remaining), "\(remaining) bytes remain below maxmemory")
        let (size, full): (Int, Int) = ((used - fixed) / 40, used)
        for (resident, limit, target) in [(0, full * 5 / 4, full * 9 / 10), (full * 3, full * 3, full * 3 / 4)] {
            // Buffers lower the capacity, but never below a quarter of the limit.
            if resident > 0 {
                watcher.send(bytes: Array("*2\r\n$3\r\nGET\r\n$1000000\r\n".utf8) + [UInt8](repeating: 65, count: 999_999))
            }
            try wait(promptly)
            let buffers: Int = resident > 0 ? 0 : try info(leader, "memory").number("used_memory_lua")
            var sample: MemorySample = MemorySample()
            (sample.residentBytes, sample.privateFreeBytes) = (resident, limit - resident + buffers * 5 / 4)
            world.post(.event(.memory(sample)), to: leader)
            try wait(promptly)
            try require((target - 2 * size...target).contains(used), "eviction ends at \(used) bytes, not at \(target)")
        }
        watcher.close()
        world.post(.event(.memory(MemorySample())), to: leader)
        let subscriber: Terminal = try open(leader)
        try subscriber.check(["SUBSCRIBE __keyevent@0__:evicted": "[subscribe…"])
        try terminal.check(["FLUSHALL": "+OK", "SETEX k 99 v": "+OK", "WATCH k": "+OK"])
        let charged: Int = leader.node?.machine.execution.budget.charged ?? 0
        try terminal.check(["CLIENT PAUSE 20 WRITE": "+OK", "CONFIG SET maxmemory 1 notify-keyspace-events Ee": "+OK"])
        try subscriber.expect("[message __keyevent@0__:evicted k]")
        try terminal.check(["CLIENT UNPAUSE": "+OK"])
        try terminal.check(["CONFIG SET maxmemory 0": "+OK", "MULTI": "+OK", "EXEC": "*nil"])
        try require(leader.node?.machine.execution.budget.charged == charged - 66, "an evicted string is not credited")
    }

    /// Commands count their hits, misses, expired keys and changes, and each TIME outside a script gets its own microsecond.
    func lookups() throws(Violation) {
        let terminal: Terminal = try open(leader)
        try terminal.check([
            "DEBUG SET-ACTIVE-EXPIRE 0": "+OK", "PSETEX a 9 x": "+OK", "PSETEX b 9 x": "+OK", "PSETEX c 9 x": "+OK",
            "MOVE c 1": ":1",
            "HSETEX g PX 9 FIELDS 1 f v": ":1", "HSETEX h PX 9 FIELDS 1 f v": ":1", "PEXPIRE h 9": ":1", "RPUSH c 1": ":1",
            "SWAPDB 0 2147483648": "-ERR invalid second…", "SWAPDB -2147483648 2147483647": "-ERR DB index…",
            "MOVE c 16": "-ERR DB index…",
            "MOVE c x": "-ERR value is not an…", "MOVE c -2147483649": "-ERR value is out of range…",
            "EVAL 'return redis.call([[time]])[2] - redis.call([[time]])[2]' 0": ":0",
        ])
        skip(minutes: 2)
        let names: [String] = ["keyspace_hits", "keyspace_misses", "expired_keys", "rdb_changes_since_last_save"]
        var counts: [Int] = names.map(try info(leader, "stats persistence").number)
        for (command, reply, growth) in [
            ("DEL none", ":0", [0, 0, 0, 0]), ("DBSIZE", ":1", [0, 0, 0, 0]), ("EXISTS a g c", ":1", [1, 2, 0, 0]),
            ("MGET a b c", "[nil nil nil]", [1, 2, 0, 0]), ("SET a 1", "+OK", [0, 0, 1, 1]), ("APPEND b x", ":1", [0, 0, 1, 2]),
            ("APPEND a x", ":2", [0, 0, 0, 1]), ("COPY c c DB 1", ":1", [1, 0, 1, 2]), ("LPOP c", "1", [0, 0, 0, 1]),
            ("DEL a g", ":1", [0, 0, 1, 2]), ("SWAPDB 1 2", "+OK", [0, 0, 0, 1]), ("FLUSHALL", "+OK", [0, 0, 0, 2]),
        ] {
            try terminal.check([command: reply])
            let before: [Int] = exchange(&counts, with: names.map(try info(leader, "stats persistence").number))
            try require(zip(counts, before).map(-) == growth, "\(command) takes \(names) from \(before) to \(counts)")
        }
        for other in ["GET a", "DEL a"] {
            try terminal.pipeline(["MULTI": "+OK", other: "+QUEUED", "TIME": "+QUEUED", "TIME": "+QUEUED"])
            let times: [Int64] = try terminal.ask("EXEC").items.dropFirst().compactMap { $0.items.last?.wholeNumber }
            try require(times.count == 2 && times[1] == times[0] + 1, "two TIME commands return \(times)")
        }
    }

    /// A read that changes a key's usage is reported to each peer once, at most every 5 ms. A peer keeps the hotter usage.
    func readReports() throws(Violation) {
        let (head, reader): (Terminal, Terminal) = (try open(leader), try open(anyFollower()))
        var reports: [[UInt8]] { wire.frames.filter { $0.type == .keyUsage }.map(\.payload) }
        func report(_ payload: [UInt8]) throws(Violation) {
            let (link, buffer): (Link, ByteBuffer) = (links(reader.machine, head.machine)[0], ByteBuffer())
            payload.withView { PeerFrame.encode(.keyUsage, payload: $0, into: buffer) }
            try expect("an idle link", within: promptly) { link.pipes.allSatisfy { $0.inFlight == 0 } }
            simulation.network.transmit(buffer.view.array, on: link, from: link.machines[0] == head.machine.index ? 1 : 0)
            try wait(.milliseconds(1))
        }
        for terminal in [head, reader] { try terminal.check(["SELECT 3": "+OK"]) }
        for policy in ["allkeys-random", "volatile-lru", "allkeys-lfu"] {
            let (query, isLFU): (String, Bool) = policy == "allkeys-lfu" ? ("OBJECT FREQ", true) : ("OBJECT IDLETIME", false)
            try reader.check([
                "CONFIG SET maxmemory-policy \(policy) lfu-log-factor 2147483647 lfu-decay-time 99": "+OK", "FLUSHDB": "+OK",
                "MSET a x b x c x d x": "+OK",
            ])
            try wait(.microseconds(UInt64(1_010_000 - now % 1_000_000)))
            wire.frames = []
            try reader.check(["TOUCH a a b": ":3", "GET c": "x", "EVAL 'return redis.call([[get]],[[d]])' 0": "x"])
            try require(reports.map(\.count) == (policy == "allkeys-random" ? [] : [26, 26]), "\(policy) reports \(reports)")
            guard let key = reports.first?.prefix(9) else { continue }
            try wait(promptly)
            try reader.check(["GET a": "x"])
            try require(reports.map(\.count) == [26, 26, 13, 13], "\(policy) then reports \(reports)")
            try head.check(["\(query) b": isLFU ? ":6" : ":0"])
            // The second report is from a peer whose clock is ahead.
            let stamp: Int = isLFU ? (now / 60_000_000) << 8 : now / 1_000_000
            for (offset, shown) in isLFU ? [(5, 6), (16 << 8 + 9, 9)] : [(-3, 0), (256, 0)] {
                try report(key + ByteLayout("3:\(stamp + offset) 1:0").bytes)
                try head.check(["\(query) a": ":\(shown)"])
            }
        }
        head.machine.harness.getsBadFrames = true
        try undisturbed { () throws(Violation) in try report([UInt8](repeating: 0, count: 8_192 * 13)) }
        for payload in ByteLayout("1:15!16 8:0 4:0!16777216").invalidCopies + [[UInt8](repeating: 0, count: 8_193 * 13)] {
            try report(payload)
            try expectLog(head.machine, .warning, "closed the link with node …: a key usage frame is malformed")
            try wait(keepaliveInterval * 4)
        }
    }
}
