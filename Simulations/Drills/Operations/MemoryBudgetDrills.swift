import Base
import Consensus
import Database
import Node

@testable import Simulator

/// How nodes measure memory, and what the budget admits (docs/internals/memory.md).
final class MemoryBudgetDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("gauge", gauge), exercise("warnings", warnings), exercise("quorum", quorum) { $0.nodeCount = 3 },
            exercise("shardsOnOneMachine", shardsOnOneMachine) { $0.shardCount = 2 },
            exercise("charges", charges),
            exercise("peerOutput", peerOutput) { ($0.nodeCount, $0.limits.sharedPayloadBytesMin) = (3, 8 << 10) },
            exercise("exhausted", exhausted), exercise("growth", growth),
            exercise("workingMemory", workingMemory), exercise("oldValues", oldValues) { $0.stateFiles.idleTurnBytes = 16 << 10 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.limits.sharedPayloadBytesMin) = (1, 1 << 30)
    }

    private let overMaxmemory: String = "OOM command not allowed when used memory > 'maxmemory'."
    private var budget: MemoryBudget { leader.node?.machine.execution.budget ?? MemoryBudget() }

    /// They don't count towards the 80 % mark, up to an eighth of the limit.
    private var systemBytes: Int { leader.node?.machine.systemBytes ?? 0 }

    /// The data, the buffers, the log cache and the script engine.
    private func accounted() throws(Violation) -> Int {
        try wait(promptly)
        // The first reply grows its own buffer.
        _ = try info(leader, "memory")
        let fields: Fields = try info(leader, "memory")
        return ["used_memory", "node_buffer_bytes", "used_memory_lua"].reduce(leader.node?.raft.log.cachedBytes ?? 0) {
            $0 + fields.number($1)
        }
    }

    private func measure(_ machine: Machine? = nil, resident: Int = 0, free: Int?, shared: Int? = nil, pool: UInt64 = 0)
        throws(Violation)
    {
        var sample: MemorySample = MemorySample()
        (sample.residentBytes, sample.privateFreeBytes, sample.sharedFreeBytes, sample.pool) = (resident, free, shared, pool)
        world.post(.event(.memory(sample)), to: machine ?? leader)
        try wait(promptly)
    }

    /// Sets the limit at which half of the memory below the 80 % mark is `bytes`.
    private func offer(_ bytes: Int) throws(Violation) {
        let needed: Int = try accounted() + 2 * bytes
        var limit: Int = (needed - systemBytes) * 5 / 4
        if systemBytes > limit / 8 {
            limit = needed * 40 / 37 - 8
            while limit - limit / 5 + limit / 8 < needed { limit += 1 }
        }
        try measure(free: limit)
    }

    private func grant(_ bytes: Int) throws(Violation) {
        // A failed attempt shows how many blocks the pool of payload buffers holds.
        var pooled: Int = 0
        for _ in 0..<8 {
            try measure(free: nil)
            try offer(bytes + pooled / 2)
            if budget.nodeRemaining == bytes { break }
            pooled = max(0, budget.nodeUsedBytes - (try accounted()) + 2_048) / 4_096 * 4_096
        }
        try require(
            budget.nodeRemaining == bytes, "the leader grants \(budget.nodeRemaining) bytes, not \(bytes)")
    }

    /// Usage is the resident size less half of what was freed since the peak, and the budget follows it within a quarter.
    func gauge() throws(Violation) {
        let terminal: Terminal = try open(leader)
        var peak: (accounted: Int, resident: Int) = (0, 0)
        let steps: [(command: String, residentMiB: Int, limitMiB: Int)] = [
            ("EVAL return 0", 0, 9), ("PING", 30, 40), ("DEBUG POPULATE 1 k 300000", 3, 50), ("DEL k:0", 4, 50), ("PING", 1, 60),
            ("PING", 6, 8),
        ]
        for (command, residentMiB, limitMiB) in steps {
            let (resident, limit): (Int, Int) = (residentMiB << 20, limitMiB << 20)
            try measure(free: nil)
            try require(budget.nodeRemaining > 1 << 50 && budget.workBytes > 1 << 50, "a node without a limit has a budget")
            try terminal.ask(command)
            let known: Int = try accounted()
            try measure(resident: resident, free: limit - resident, shared: limit + 1)
            if known >= peak.accounted { peak = (known, resident) }
            let overhead: Int = min(max(0, peak.resident - peak.accounted), limit / 4)
            let used: Int = max(known, min(resident, limit) - max(0, min(resident, limit) - known - overhead) / 2)
            try require(try info(leader, "memory"), ["node_memory_limit_bytes": limit, "node_memory_used_bytes": used])
            let growth: Int = min(limit - limit / 5 - used + systemBytes, limit - resident - limit / 5 / 2)
            let wanted: [Int] = [growth / 2, max(1 << 20, (limit - max(used, resident)) / 4), used]
            try require([budget.nodeRemaining, budget.workBytes, budget.nodeUsedBytes] == wanted, "\(budget), not \(wanted)")
        }
        try grant(100_000)
        for (offered, granted) in [
            (80_000, 100_000), (133_333, 100_000), (79_999, 79_999), (-5, -10), (0, -10), (1, 1), (0, 0), (-9, 0), (999, 999),
        ] {
            try offer(offered)
            try require(budget.nodeRemaining == granted, "with \(offered) bytes to grant, \(budget.nodeRemaining) remain")
        }
        let sender: Terminal = try open(leader)
        try sender.check(["MULTI": "+OK", "ECHO \(filler("v", count: 4_000))": "+QUEUED"])
        sender.send(bytes: Array(filler("v", count: 2_000).utf8))
        terminal.stopReading()
        terminal.send("ECHO \(filler("v", count: 1_100))")
        let known: Int = try accounted()
        try measure(free: 9 << 20)
        try require(try info(leader, "memory"), ["node_memory_used_bytes": known, "node_buffer_bytes": Between(7_000, 30_000)])
        terminal.close()
    }

    /// Entries that wait to be sent to a slow follower count as used memory.
    func peerOutput() throws(Violation) {
        let slow: Machine = anyFollower()
        for link in links(leader, slow) { link.capacity = 1_000 }
        slow.pausedUntil = world.time + promptly * 5
        try write(at: leader, bytes: 50_000)
        for unsent in [49_000, 0] {
            let known: Int = try accounted() + unsent
            try measure(free: 9 << 20)
            // The payload's buffer has 64 KiB, and the pool counts the rest.
            let most: Int = known + 2_000 + (1 << 16 - 50_000)
            try require(try info(leader, "memory"), ["node_memory_used_bytes": Between(known, most)])
            try settle()
        }
    }

    /// A node warns once above 65 % until it is back at 60 %, and logs when writes stop and resume.
    func warnings() throws(Violation) {
        let low: String = "memory is low: this node uses … KiB of its … KiB limit; writes are refused when a quorum reaches 80 %"
        let refused: String = "writes are refused: node 1 uses … KiB of its … KiB memory limit. Delete data or add memory"
        for (percent, less, warning, line) in [
            (65, 0, "", ""), (65, 1, low, low), (80, 0, refused, refused), (70, 0, low, "writes are accepted again…"),
            (60, 1, low, ""), (60, 0, "", "memory is no longer low"),
        ] {
            leader.harness.log = []
            for _ in 0..<3 {
                if percent == 80 {
                    try offer(0)
                } else {
                    try measure(free: (try accounted() + percent - 1) / percent * 100 - less)
                }
            }
            try require(try info(leader, "memory")["memory_warning"], matches: warning, "the warning at \(percent) %")
            if !line.isEmpty { try expectLog(leader, line == warning ? .warning : .notice, line) }
            try require(leader.harness.log.isEmpty, "at \(percent) % the node logs \(leader.harness.log)")
        }
    }

    /// The smallest node of the quorum with the most memory sets the budget, and nodes divide the memory that they share.
    func quorum() throws(Violation) {
        for (mebibytes, pools, limit) in [
            ([10, 90, 30], [0, 0, 0], 30), ([0, 20, 90], [0, 0, 0], 90), ([0, 0, 10], [0, 0, 0], 0),
            ([60, 20, 90], [1, 1, 2], 30),
            ([30, 90, 15], [2, 2, 2], 10),
        ] {
            for _ in 0..<3 {
                try wait(keepaliveInterval + promptly)
                for (machine, size) in zip(machines, mebibytes) {
                    try measure(machine, free: nil, shared: size == 0 ? nil : size << 20, pool: UInt64(pools[machine.index]))
                }
            }
            try require(budget.nodeLimitBytes == limit << 20, "with \(mebibytes) MiB the budget is \(budget)")
        }
        try open(leader).check(["SETRANGE k 11534336 x": "-OOM node 1 uses … KiB of its 10 MiB memory limit; … about 12 MiB, …"])
        try open(leader).check(["SETRANGE k 10485758 x": "-OOM … about 10240 KiB, …"])
    }

    /// Nodes of different shards divide a machine's memory too.
    func shardsOnOneMachine() throws(Violation) {
        for (pool, limit) in [(UInt64(1), 20 << 20), (2, 40 << 20)] {
            try measure(machines[1], free: nil, shared: 40 << 20, pool: pool)
            // Shards send their status every 1.5 s.
            try wait(keepaliveInterval * 7)
            try measure(free: nil, shared: 40 << 20, pool: 1)
            try require(try info(leader, "memory"), ["node_memory_limit_bytes": limit])
        }
    }

    /// A write is charged a multiple of its arguments with 32 bytes each, plus its result, less the strings that it replaces.
    func charges() throws(Violation) {
        let terminal: Terminal = try open(leader)
        func charge(_ command: String) throws(Violation) -> Int {
            let before: Int = budget.charged
            try require(try !terminal.ask(command).isError, "\(command) fails")
            return budget.charged - before
        }
        let table: [(String, factor: Int, extra: Int)] = [
            ("SET a hello", 1, 0), ("COPY a b", 1, 5), ("SET a 12", 1, -70), ("INCR a", 1, -33), ("DEL a b", 0, -103),
            ("SETRANGE a 9 x", 1, 10), ("SETRANGE a 10 x", 1, 1), ("SETRANGE a 0 x", 1, 0), ("RPUSH l ab 7", 1, 128),
            ("COPY l l2", 1, 26), ("SADD s abc 7", 1, 128), ("COPY s s2", 1, 27), ("HSET h a 7 b cd", 1, 128),
            ("COPY h h2", 1, 44),
            ("ZADD z 1 ab 2 cde", 2, 128), ("COPY z z2", 1, 74), ("DEL l s h z", 0, 0), ("KV.ONCE id SET b x", 0, 66),
            ("EVAL redis.call([[set]],[[c]],1) 0", 0, 66), ("XGROUP CREATE x g 0 MKSTREAM", 1, 128), ("COPY x x2", 1, 64),
            ("XADD x 1 f \(filler("v", count: 500))", 1, 0),
        ]
        for (command, factor, extra) in table {
            let wanted: Int = factor * command.split(separator: " ").dropFirst().reduce(0) { $0 + $1.count + 32 } + extra
            try require("\(try charge(command))", matches: "\(wanted)", "the charge for \(command)")
        }
        let stream: [Int] = [try charge("COPY x x3"), try charge("XREADGROUP GROUP g c STREAMS x >"), try charge("COPY x x4")]
        try require((631...700).contains(stream[0]) && stream[2] == stream[0] + 128, "the charges for a stream are \(stream)")
    }

    /// With no byte left, commands, transactions and scripts that may grow the data are refused and counted. Other writes continue.
    func exhausted() throws(Violation) {
        let terminal: Terminal = try open(leader)
        let limit: Int = try info(leader, "memory").number("used_memory") + 100_000
        let set: String = "return redis.call([[set]],[[k]],1)' 0"
        for error in ["OOM node 1 uses …; writes stop at 80 %. The command was not executed.…", overMaxmemory] {
            try terminal.check(["RPUSH l 1": ":…", "CONFIG RESETSTAT": "+OK"])
            if error == overMaxmemory { try terminal.check(["CONFIG SET maxmemory 1": "+OK"]) } else { try grant(0) }
            try terminal.check([
                "SET k 1": "-\(error)", "SORT l STORE k": "-\(error)", "KV.ONCE \(error.count) SET k 1": "-\(error)",
                "EVAL '\(set)": "-\(error)…", "EVAL '#!lua\nreturn 1' 0": "-\(error)", "INFO stats": "…oom_refusals:5\r…",
                "LMOVE l l LEFT LEFT": "1", "SORT l": "[1…", "EVAL 'return 1' 0": ":1",
                "EVAL '#!lua flags=no-writes\nreturn 1' 0": ":1", "EVAL '#!lua flags=allow-oom\n\(set)": "+OK",
                "SORT l STORE k": "-\(error)", "EVAL '\(set)": "-\(error)…", "MULTI": "+OK", "DEL none": "+QUEUED",
                "SET k 1": "-\(error)", "EXEC": "-EXECABORT…", "INFO memory": "…memory_warning:writes are refused…",
                "EVAL 'redis.call([[del]],[[k]]) redis.call([[sort]],[[l]],[[store]],[[k]]) \(set)": "+OK",
                "EVAL '#!lua flags=allow-oom\nreturn redis.call([[setrange]],[[k]],65535,1)' 0": ":65536",
            ])
            try terminal.pipeline([
                "MULTI": "+OK", "DEL none": "+QUEUED", "EVAL '\(set)": "+QUEUED", "EXEC": "[:0 -\(error)…", "MULTI": "+OK",
                "DEL none": "+QUEUED", "SET k 1": "…", "EXEC": "-EXECABORT…", "CONFIG SET maxmemory 0": "+OK",
            ])
            try measure(free: nil)
            try terminal.check(["KV.ONCE \(error.count) SET k 1": "+OK"])
        }
        // A new limit or a flush sets the ceiling at once, before the leader has measured anything.
        try terminal.check(["CONFIG SET maxmemory \(limit) maxmemory-policy volatile-ttl": "+OK"])
        try wait(promptly)
        let remaining: Int = budget.maxmemoryRemaining
        try require((100_000...101_000).contains(remaining), "\(remaining) bytes remain below maxmemory")
        try terminal.pipeline([
            "CONFIG SET maxmemory-samples 4": "+OK",
            "SETRANGE a \(remaining - 104) x": "-\(overMaxmemory) … about 98 KiB, but only 98 KiB are…",
            "SETRANGE a \(remaining - 209) x": ":\(remaining - 208)", "SET b 1": "-\(overMaxmemory)",
            "EVAL '#!lua\nreturn 1' 0": "-\(overMaxmemory)",
            "MOVE l 1": ":1", "FLUSHDB": "+OK", "SET b 1": "-\(overMaxmemory)", "FLUSHALL": "+OK", "MULTI": "+OK",
            "EVAL 'return redis.call([[setrange]],[[a]],299999,1)' 0": "+QUEUED", "EVAL '#!lua\n\(set)": "+QUEUED",
            "EXEC": "[:300000 +OK]", "EVAL '\(set)": "-\(overMaxmemory)…", "CONFIG SET maxmemory 0": "+OK", "SET b 1": "+OK",
        ])
    }

    /// With `remaining` bytes in the budget, the last command must succeed for `size` and fail for one byte more.
    private func requireLimit(
        _ remaining: Int, _ size: Int, _ error: String, setup: (Int) -> String = { _ in "PING" }, _ commands: (Int) -> [String]
    )
        throws(Violation)
    {
        let terminal: Terminal = try open(leader)
        for (size, wanted) in [(size + 1, error), (size, "")] {
            try terminal.ask(setup(size))
            try grant(remaining)
            let (buffer, sent): (ByteBuffer, [String]) = (ByteBuffer(), commands(size) + ["FLUSHALL"])
            // An argument `*` stands for `size` bytes.
            for command in sent {
                appendRequest(
                    command.split(separator: " ").map { $0 == "*" ? [UInt8](repeating: 65, count: size) : Array($0.utf8) },
                    to: buffer)
            }
            terminal.send(bytes: buffer.view.array)
            var replies: [Reply] = []
            for _ in sent { replies.append(try terminal.next(within: promptly * 5).reply) }
            let reply: Reply = replies[sent.count - 2]
            try require(reply.isError ? reply.plain : "", matches: wanted, "the error for \(sent) with \(size) bytes")
            try measure(free: nil)
        }
    }

    /// A command or transaction may take the budget or 64 KiB, and a script that has written may overdraw it by 1 MiB.
    func growth() throws(Violation) {
        let large: String =
            "-…OOM node 1 uses …; the command needs about 69 KiB, but only 69 KiB are available to it. The command…"
        try requireLimit(70_000, 70_000 - 65, large) { _ in ["SET k *"] }
        try requireLimit(1, 65_536 - 65, "-OOM … about 65 KiB, but only 1 KiB …") { _ in ["SET k *"] }
        try requireLimit(70_000, 35_000 - 131, large) { _ in ["MULTI", "SET a 1", "DEL b", "ZADD z 1 *", "EXEC"] }
        try requireLimit(70_000, 70_000 - 103, large) { ["SETRANGE k \($0 - 1) x"] }
        try requireLimit(103, 65_536, "-OOM … about 65 KiB, but only 0 KiB …") { ["SETRANGE k \($0 - 1) x"] }
        let script: String = "EVAL local\tv=([[v]]):rep(60000);for\ti=10,27\tdo\tredis.call([[set]],i,v)end;"
        let left: Int = 70_000 + 1 << 20 - 18 * 60_066
        try requireLimit(70_000, left - 65, "-OOM …, not counting this script…") { _ in
            [script + "redis.call([[set]],1,ARGV[1])redis.call([[rpoplpush]],2,2) 0 *"]
        }
        try requireLimit(70_000, left - 103, "-OOM … about 37 KiB…") { [script + "redis.call([[setrange]],1,\($0 - 1),1) 0"] }
    }

    /// A script's calls, a reply and the copy of a string must fit into the working memory, which is at least 1 MiB.
    func workingMemory() throws(Violation) {
        let error: String =
            "-OOM the command needs about 1025 KiB of temporary memory, and node 1 can spare 1024 KiB; it was not…"
        for (call, size) in [("[[del]],v,1", 8_192 - 64), ("[[publish]],1,v", 8_192 - 65)] {
            try requireLimit(70_000, size, error) {
                ["EVAL local\tv=([[v]]):rep(\($0));for\ti=1,128\tdo\tredis.call(\(call))end 0"]
            }
        }
        let fill: (Int) -> String = { "SETRANGE k \($0 - 1) x" }
        try requireLimit(2_125_000 - 2 << 20 + 66, 1_700_000, "-OOM … 2076 KiB of temporary…", setup: fill) { _ in ["APPEND k x"]
        }
        try requireLimit(70_000, 1 << 19 - 16, error, setup: { "EVAL 'redis.call([[zadd]],1,0,([[v]]):rep(\($0)))' 0" }) { _ in
            ["ZUNION 1 1"]
        }
        let (terminal, large): (Terminal, String) = (try open(leader), "-OOM the reply is larger than the 102… KiB…; ")
        try terminal.check([fill(1_100_000): ":…", "DEBUG POPULATE 110 \(filler("k", count: 10_000))": "+OK"])
        try grant(70_000)
        try terminal.check([
            "GET k": large + "read the…", "KEYS *": large + "read the…",
            "KV.ONCE id GETDEL k": "-OOM the reply needs…; the command was not executed…",
            "EVAL 'return #([[v]]):rep(1100000)' 0": "-ERR…overflow…", "FLUSHALL": "+OK",
        ])
    }

    /// A state file ignores its rate, and takes 1/64 of the limit in each turn, while old values exceed 1/8 of the available memory.
    func oldValues() throws(Violation) {
        let terminal: Terminal = try open(leader)
        for limit in [16 << 20, 8 << 20] {
            try measure(free: nil)
            try terminal.check(["DEBUG POPULATE 100 k 20000": "+OK"])
            try measure(free: limit)
            var held: [Int] = []
            leader.harness.observe = { [unowned self] _ in held.append(leader.node?.machine.bytesHeldForViews ?? 0) }
            try terminal.pipeline(["BGSAVE": "+…", "DEL " + (0..<100).map { "k:\($0)" }.joined(separator: " "): ":100"])
            try wait(keepaliveInterval)
            let threshold: Int = max(1 << 20, (limit * 4 / 5 - (try accounted())) / 8)
            for (before, after) in zip(held, held.dropFirst()) where after < before {
                let wanted: Int = max(16 << 10, min(before - threshold, limit / 64))
                try require(abs(before - after - wanted) < 30_000, "old values above \(threshold) bytes shrink as \(held)")
            }
            try require(held.contains { $0 > threshold }, "a state file holds no old values")
        }
    }
}
