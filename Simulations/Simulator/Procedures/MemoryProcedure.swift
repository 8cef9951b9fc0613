import Base
import Database
import Node

/// Asks more of nodes with 32 MiB than they can hold (docs/internals/memory.md). They must stay within their limit, and what they
/// refuse must have no effect. Short commands multiply one large value, so the log stays small.
final class MemoryProcedure: Procedure {
    override class var name: String { "memory" }

    private static let memoryLimit: Int = 32 << 20
    private static let valueBytes: Int = 900_000

    private var shard: ShardID = .first
    private var large: String { key("large", in: shard) }
    private var jobs: String { key("jobs", in: shard) }

    override class func configure(_ options: inout RunOptions) {
        options.memoryLimit = memoryLimit
        options.node.scaleBuffers(toMemoryLimit: memoryLimit)
        // Large strings count as many instructions.
        options.node.scriptQuota = NodeOptions.template.scriptQuota
        options.node.scriptSlice = NodeOptions.template.scriptSlice
    }

    override func perform() throws(Violation) {
        shard = random.choice(of: options.shards)
        try expect("SETRANGE \(large) \(Self.valueBytes - 1) x", "\(Self.valueBytes)")
        try expect("KV.ONCE first RPUSH \(jobs) a", "1")
        try wait(for: "the memory budgets") {
            members.allSatisfy { $0.node?.machine.internals.budget.nodeLimitBytes == Self.memoryLimit }
        }
        try performSome(of: [sendLargeCommand, stopTransactions, holdReply, runScriptsAtMaxmemory, exceedShares, evictChannels])
        // Each of these costs as much as all the others.
        try performSome(of: [random.choice(of: [floodSubscriber, stallReaders, fillOnceShare])])
        try expect("LRANGE \(jobs) 0 -1", "[a]")
    }

    private func read(copies: Int, of key: String) -> String { "MGET" + String(repeating: " " + key, count: copies) }

    private func isWhole(_ reply: Reply?) -> Bool {
        if case .bulk(let bytes) = reply { bytes.count == Self.valueBytes && bytes.last == UInt8(ascii: "x") } else { false }
    }

    private func sendLargeCommand() throws(Violation) {
        try expect(words("RPUSH \(jobs)") + [[UInt8](repeating: 0x61, count: 3 << 20)], "-OOM the command")
    }

    /// Asks for too much temporary memory, too many watches, and too much growth in a script that has already written.
    private func exceedShares() throws(Violation) {
        let text: String = key("text", in: shard)
        try expect("SETRANGE \(text) 10999 x", "11000")
        try expect("LCS \(text) \(text)", "-OOM the command needs about")
        try expect(words("WATCH") + Words(repeating: [0x6B], count: 33_000), "-OOM the watches are limited")
        try expect(
            "EVAL \"redis.call('SET', KEYS[1], 'a') redis.call('SETRANGE', KEYS[1], 99000000, 'b')\" 1 \(text)",
            "-OOM the script ran out of memory and was rolled back")
        try expect("STRLEN \(text)", "11000")
        try expect("DEL \(text)", "1")
        noteReached("sharesExceeded")
    }

    /// Idle channels with long names push out an older one. Its offsets must not start again, and its subscriber must get a gap.
    private func evictChannels() throws(Violation) {
        let client: Client = try connect(to: random.choice(of: world.group(.first)))
        try converse(client, ["CONFIG SET pubsub-history-seconds 1": "OK", "PUBLISH news a": "0"])
        write((0..<130).map { "PUBLISH \($0)\(filler("c", count: 4_000)) a" }, to: client)
        for _ in 0..<130 { try receive("0", by: client, after: "PUBLISH") }
        try wait(2_100)
        try expect("CONFIG SET pubsub-history-seconds 300", "OK")
        write(["KV.SUBSCRIBE news FROM 1"], to: client)
        let next: Int64 = try read(client)?.items.last?.wholeNumber ?? 0
        try require(next > 2, "a channel that must have been evicted continues at offset \(next)")
        try receive("[message __kv__:gap \(next) news]", by: client, after: "resuming an evicted channel")
        noteReached("channelEvicted")
    }

    /// No forecast can know these replies. Once one does not fit, the whole transaction must be undone.
    private func stopTransactions() throws(Violation) {
        let copy: String = key("copy", in: shard)
        let starts: [[String]] = [
            ["EVAL \"local t = {} for i = 1, 99 do t[i] = redis.call('GET', KEYS[1]) .. i end return t\" 1 \(large)"],
            ["EVAL \"return redis.call('COPY', KEYS[1], KEYS[2])\" 2 \(large) \(copy)", read(copies: 30, of: copy)],
        ]
        for start in starts {
            let commands: [String] = ["MULTI", "RPUSH \(jobs) b"] + start + ["DEL \(jobs)", "EXEC"]
            let reply: Reply = try replies(of: send(commands.map(words), to: random.choice(of: members))).last ?? .null
            try require(reply.isError(TransactionItem.abortPrefix + "OOM"), "\(commands) gives \(reply)")
        }
        try expect("EXISTS \(copy)", "0")
    }

    /// The record of an unconfirmed reply must survive in a state file, and the reply must arrive whole.
    private func holdReply() throws(Violation) {
        let client: Client = try connect(to: random.choice(of: world.group(shard)))
        stopReading(client)
        write(["GETEX \(large) PERSIST"], to: client)
        let saver: Machine = random.choice(of: world.group(shard))
        try wait(for: "DEBUG RELOAD") { () throws(Violation) in
            let reply: Reply = try ask("DEBUG RELOAD", at: [saver])
            try require(
                reply == .ok || ["ERR a state file ", "ERR another "].contains(where: reply.isError),
                "DEBUG RELOAD is answered with \(reply)")
            return reply == .ok
        }
        resumeReading(client)
        try require(isWhole(read(client)), "a slow reader has lost the reply of its write")
    }

    /// The default output limit of subscribers is more than the node can spare.
    private func floodSubscriber() throws(Violation) {
        let client: Client = try connect(to: random.choice(of: world.group(shard)))
        try converse(client, ["SSUBSCRIBE \(large)": "[ssubscribe \(large) 1]"])
        stopReading(client)
        for _ in 0..<20 where !isDropped(client) {
            try expect("EVAL \"redis.call('SPUBLISH', KEYS[1], redis.call('GET', KEYS[1]))\" 1 \(large)", "null")
        }
        try require(isDropped(client), "a subscriber may hold half of its node's memory")
    }

    /// Clients that hold scarce memory are closed after 10 s without progress.
    private func stallReaders() throws(Violation) {
        let (machine, began): (Machine, Instant) = (random.choice(of: world.group(shard)), time)
        var readers: [Client] = []
        for copies in [6, 3, 2, 1] {
            let client: Client = try connect(to: machine)
            stopReading(client)
            write([read(copies: copies, of: large)], to: client)
            readers.append(client)
        }
        try wait(for: "the close of a stalled client") { readers.contains(where: isDropped) }
        try require(time - began >= .milliseconds(10_000), "a stalled client is closed early")
    }

    /// A full cluster refuses a script that adds data, and runs one that removes data, also across shards.
    private func runScriptsAtMaxmemory() throws(Violation) {
        let (spare, other): (String, String) = (
            key("spare", in: shard), key("other", in: options.shards.first { $0 != shard } ?? shard)
        )
        try expect("MSET \(spare) a \(other) b", "OK")
        try expect("CONFIG SET maxmemory 100000", "OK")
        try wait(for: "a full shard") { world.finalState(of: shard).internals.budget.isExhausted }
        try expect("EVAL \"return redis.call('RPUSH', KEYS[2], 'b')\" 2 \(other) \(jobs)", "-OOM")
        try expect("EVAL \"return redis.call('DEL', KEYS[1], KEYS[2])\" 2 \(other) \(spare)", "2")
        try expect("CONFIG SET maxmemory 0", "OK")
        try wait(for: "free memory") { world.finalStates.allSatisfy { !$0.internals.budget.isExhausted } }
    }

    /// When the replies of KV.ONCE exceed their share, the oldest are dropped. No id is refused, and none executes twice.
    private func fillOnceShare() throws(Violation) {
        let (counter, count): (String, Int) = (key("counter", in: shard), 14)
        func command(_ id: Int) -> String {
            "KV.ONCE \(id) EVAL \"redis.call('INCR', KEYS[2]) return redis.call('GET', KEYS[1])\" 2 \(large) \(counter)"
        }
        for id in Array(1...count) + [count] {
            let reply: Reply = try ask(command(id), at: world.group(shard))
            try require(isWhole(reply), "KV.ONCE \(id) is answered with \(reply)")
        }
        hasFaults = true
        try expect(command(1), "-ERR the command with this id was executed")
        try expect("GET \(counter)", "\(count)")
    }
}
