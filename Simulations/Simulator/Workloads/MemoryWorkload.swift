import Base
import Database
import Node

/// Checks eviction and OOM errors against docs/guides/memory.md. It runs after the cluster has settled, when no other client
/// changes the data, so every step has an exact expectation. All its keys are in one shard.
final class MemoryWorkload: Component {
    private struct Step {
        /// The time since the previous step. What must not happen gets this long to happen.
        var pause: Nanoseconds = .milliseconds(1)
        var commands: () -> [String]
        /// What the step shows, for the violation.
        var claim: String
        /// Whether the step is repeated until it holds, because the leader decides through the log.
        var isEventual: Bool = false
        var holds: ([Reply]) -> Bool
    }

    /// The number of keys with a TTL, and of keys without one.
    private static let count: Int = 30
    private static let valueBytes: Int = 1_000
    private static let maxmemoryError: String = "OOM command not allowed when used memory > 'maxmemory'."

    private var shard: ShardID = .first
    /// The hash tag of all keys.
    private var tag: String = ""
    private var kept: [String] { (0..<Self.count).map { "kept:\($0)" + tag } }
    /// In the order of their expiry.
    private var expiring: [String] { (0..<Self.count).map { "expiring:\($0)" + tag } }

    /// Steps refer to this object, so a slice, which retains the finished ones, would leak the whole run.
    private var steps: [Step] = []
    private var hasStarted: Bool = false
    private var stepBegan: Instant = Instant(nanoseconds: 0)
    private var connection: Int?
    private var elections: Int = 0
    /// The machines that report too little memory.
    private(set) var shortMachines: [Int] = []
    private(set) var replyCount: Int = 0

    var pause: Nanoseconds { steps.first?.pause ?? .milliseconds(1) }
    var isDone: Bool { steps.isEmpty }

    /// The bytes that count towards `maxmemory`. The number differs between nodes, and the leader's decides.
    private var dataBytes: Int { world.leader(of: shard)?.node?.machine.keyBytes ?? 0 }

    /// Returns the client that runs the steps; nil if the run has none or they have started.
    func start() -> Client? {
        guard !hasStarted, !options.evictionPolicies.isEmpty else { return nil }
        (hasStarted, stepBegan, elections) = (true, time, Int(world.statistics.elections))
        let client: Client = world.addClient(.memory, waitsForever: true)
        if options.isSharded {
            tag = client.random.choice(of: options.shards.map { world.tag(in: $0) })
            shard = world.owner(of: Array(kept[0].utf8), in: world.finalStates)
        }
        // The leader may still have reports of little memory from before the healing.
        add("the nodes report their memory", after: 1_000, eventually: true, ["PING"]) { [self] _ in
            world.leader(of: shard)?.node?.machine.internals.budget.nodeRemaining ?? 0 > 1 << 20
        }
        var policies: [CachePolicy] = CachePolicy.all
        client.random.permute(&policies)
        for policy in policies.prefix(4) { addSteps(policy) }
        addNodeLimitSteps(&client.random)
        return client
    }

    func sendBatch(_ client: Client, to buffer: ByteBuffer) {
        // The steps assume one leader, and that no command of an earlier connection is still on its way.
        if connection ?? client.connection != client.connection || elections != world.statistics.elections { giveUp() }
        connection = client.connection
        guard let step = steps.first else { return client.send("CONFIG SET maxmemory 0", .any, to: buffer) }
        var replies: [Reply] = []
        let commands: [String] = step.commands()
        let check: Client.Expectation = .checked { [self] reply throws(Violation) in
            replies.append(reply)
            replyCount += 1
            if replies.count < commands.count { return }
            note("memory: \(step.claim), with \(dataBytes) bytes: \(commands.suffix(3)) → \(replies)")
            if elections != world.statistics.elections { return giveUp() }
            // Late packets continue after healing, and can make the client's node lose the leader without an election.
            if replies.contains(where: { $0.isError("CLUSTERDOWN ") }) { return giveUp() }
            // They can also delay a shard's confirmation of CONFIG SET beyond a short grace period.
            let isUnconfirmed: Bool = replies.contains { $0.isError("ERR the change is committed") }
            if isUnconfirmed && options.noLeaderGrace < .milliseconds(1_000) { return giveUp() }
            if step.holds(replies) {
                (steps, stepBegan) = (Array(steps.dropFirst()), time)
            } else if !step.isEventual || time - stepBegan > options.stallBound {
                throw Violation(.memory, "it does not hold that \(step.claim): \(commands.suffix(3)) gives \(replies)")
            }
        }
        for command in commands { client.send(command, check, to: buffer) }
    }

    private func giveUp() {
        world.tolerates(.memoryStepsInterrupted, if: !steps.isEmpty)
        steps = []
        shortMachines = []
    }

    private func add(
        _ claim: String, after milliseconds: UInt64 = 1, eventually: Bool = false,
        _ commands: @escaping @autoclosure () -> [String],
        holds: @escaping ([Reply]) -> Bool = { !$0.contains(where: \.isError) }
    ) {
        steps.append(
            Step(pause: .milliseconds(milliseconds), commands: commands, claim: claim, isEventual: eventually, holds: holds))
    }

    /// Passes `dataBytes` to `holds` once the leader is up to date. A follower can answer a command before the leader applies it.
    private func addMeasurement(_ claim: String, holds: @escaping (Int) -> Bool) {
        add(claim, eventually: true, ["PING"]) { [self] _ in
            guard let leader = world.leader(of: shard) else { return false }
            return world.group(shard).allSatisfy { !$0.isUp || $0.seen.appliedIndex <= leader.seen.appliedIndex }
                && holds(dataBytes)
        }
    }

    private func addSteps(_ policy: CachePolicy) {
        let (a, kept, expiring): (String, [String], [String]) = ("a" + tag, kept, expiring)
        let keys: [String] = kept + expiring
        let hot: [String] = keys.enumerated().filter { $0.offset % 2 == 0 }.map(\.element)
        let name: String = policy.name
        var (empty, full, limit): (Int, Int, Int) = (0, 0, 0)
        var keyBytes: Int { (full - empty) / keys.count }
        func setLimit(_ bytes: Int) -> [String] {
            limit = bytes
            return ["CONFIG SET maxmemory \(bytes)"]
        }
        let settings: String = "maxmemory 0 maxmemory-policy \(name) maxmemory-samples 64 lfu-log-factor 0 lfu-decay-time 1"
        add(
            "writes resume without a limit", after: 50, eventually: true,
            ["SELECT 1", "CONFIG SET \(settings)", "SET \(a) b", "FLUSHALL SYNC"])
        addMeasurement("the leader applies FLUSHALL") {
            empty = $0
            return true
        }
        let expiries: [String] = expiring.enumerated().map { "EXPIRE \($1) \(1_000 + 100 * $0)" }
        add("keys can be written", keys.map { "SETRANGE \($0) \(Self.valueBytes - 1) x" } + expiries)
        addMeasurement("values count as used memory") {
            full = $0
            return (Self.valueBytes...2 * Self.valueBytes).contains(keyBytes)
        }
        // The LRU clock counts seconds.
        if policy.countsReads {
            add(
                "keys can be read", after: policy.order == .lastUse ? 2_100 : 1,
                (0..<4).flatMap { _ in hot.map { "STRLEN \($0)" } })
        }
        add("a limit can be set", after: 20, setLimit(full + 3 * keyBytes))
        // Only keys count, so the history of these messages must not cause an eviction.
        let message: String = "PUBLISH memory " + filler("m", count: Self.valueBytes)
        add("messages can be published", Array(repeating: message, count: 5))
        add("nothing is evicted or refused below the limit", after: 50, ["SET \(a) b", "DEL \(a)", "DBSIZE"]) {
            $0 == [.ok, .integer(1), .integer(Int64(keys.count))]
        }
        add("a limit can be lowered", setLimit(full - 6 * keyBytes))
        if policy.candidates == .noKeys { return addRefusalSteps(remaining: keys.count) }
        add("\(name) evicts down to the limit", after: 20, eventually: true, ["DBSIZE"]) { _ in self.dataBytes <= limit }
        // A node does not report its reads while its link has more output than the proposal window.
        let knowsReads: Bool = policy.countsReads && options.limits.proposalWindowBytes >= 1 << 20
        // The leader compares 64 samples, so the chance that it misses every better candidate is negligible.
        let spared: [String] =
            (policy.candidates == .keysWithTTL ? kept : [])
            + (policy.order == .expiryTime ? expiring.suffix(12) : knowsReads ? hot : [])
        add("\(name) evicts the right keys, and no more than needed", after: 50, keys.map { "EXISTS \($0)" }) { replies in
            let evicted: [String] = zip(keys, replies).filter { $1 != .integer(1) }.map(\.0)
            return (5...8).contains(evicted.count) && !evicted.contains(where: spared.contains)
        }
        add("writes are accepted while keys can be evicted", ["SET \(a) b", "DEL \(a)"])
        guard policy.candidates == .keysWithTTL else { return }
        add("a limit can be lowered", setLimit(empty + (Self.count - 6) * keyBytes))
        addRefusalSteps(remaining: Self.count)
    }

    /// The data is about six keys over the limit, and nothing more can be evicted.
    private func addRefusalSteps(remaining: Int) {
        let (a, b, kept): (String, String, [String]) = ("a" + tag, "b" + tag, kept)
        add("writes are refused above the limit", after: 20, eventually: true, ["DBSIZE", "SET \(a) b", "DEL \(a)"]) {
            $0[0] == .integer(Int64(remaining)) && $0[1].isError(Self.maxmemoryError)
        }
        let writes: [String] = [
            "RPUSH \(b) c", "EVAL return(redis.call('SET',KEYS[1],'c')) 1 \(b)", "KV.ONCE memory\(steps.count) INCR \(b)",
        ]
        add("only reads work above the limit", writes + ["EXISTS \(b)", "STRLEN \(kept[0])"]) {
            $0.prefix(3).allSatisfy { $0.isError(Self.maxmemoryError) } && $0.suffix(2) == [.integer(0), .integer(1_000)]
        }
        add("a transaction is refused as a whole", ["MULTI", "DEL \(kept[0])", "SET \(b) c", "EXEC", "EXISTS \(kept[0]) \(b)"]) {
            $0[3].isError && $0[4] == .integer(1)
        }
        add("keys can be deleted above the limit", ["DEL " + kept.prefix(12).joined(separator: " ")]) {
            $0 == [.integer(12)]
        }
        add("writes resume after a delete", after: 20, eventually: true, ["SET \(a) b"])
    }

    /// Writes are refused when, and only when, the nodes with enough memory are no quorum.
    private func addNodeLimitSteps(_ random: inout RandomGenerator) {
        guard !options.changesMembers, machines.allSatisfy(\.isUp) else { return }
        let a: String = "a" + tag
        var order: [Int] = world.group(shard).map(\.index)
        random.permute(&order)
        let minority: Int = (order.count - 1) / 2
        func starve(_ count: Int) -> [String] {
            shortMachines = Array(order.prefix(count))
            return ["CONFIG SET maxmemory 0"]
        }
        add("the limit can be removed", starve(minority))
        add("a minority without memory does not stop writes", after: 900, ["SET \(a) b"])
        add("the limit can be removed", starve(minority + 1))
        add(
            "writes are refused when no quorum has memory", after: 100, eventually: true,
            ["SET \(a) b", "DEL \(a)", "EXISTS \(a)"]
        ) {
            $0[0].isError("OOM node ") && !$0[1].isError && $0[2] == .integer(0)
        }
        add("the limit can be removed", starve(0))
        add("writes resume when memory is available", after: 100, eventually: true, ["SET \(a) b"])
    }
}
