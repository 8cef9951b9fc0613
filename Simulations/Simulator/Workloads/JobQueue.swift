import Base
import Database
import Node

/// A list of large, numbered jobs on nearly full nodes. Consumers take them with transactions and scripts, each of which must be refused
/// as a whole or return all that it has removed.
final class JobQueue {
    private static let jobBytes: Int = 100_000
    private static let lengthMax: Int = 48
    /// These many jobs fit into the smallest Lua heap, and into the growth that a script is guaranteed.
    private static let scriptJobsMax: Int = 8

    /// It deletes first, so a full store admits it.
    private static let producer: String = """
        if redis.call('LLEN', KEYS[1]) > \(lengthMax - scriptJobsMax) then return {} end
        redis.call('DEL', unpack(KEYS, 3))
        for i = 1, \(scriptJobsMax) do
            redis.call('RPUSH', KEYS[1], string.format('%08d', redis.call('INCR', KEYS[2])) .. string.rep('j', \(jobBytes - 8)))
        end
        return {}
        """
    private static let consumer: String =
        "local jobs = {} for i = 1, ARGV[1] do jobs[i] = redis.call('LPOP', KEYS[1]) or nil end return jobs"
    /// It moves the jobs that it takes, and then asks for more memory than any node has. If it is delayed until the faults have
    /// healed, the nodes have that much, and Lua's limit for a string stops it instead.
    private static let wasteful: String = """
        for i = 1, ARGV[1] do redis.call('LPUSH', KEYS[1], redis.call('RPOP', KEYS[1]) or 'none') end
        redis.call('LTRIM', KEYS[1], 2, -1)
        if type(redis.pcall('SETRANGE', KEYS[2], 500000000, 'x')) == 'number' then string.rep('x', 2 ^ 30) end
        return {}
        """

    private unowned let world: World
    private let tag: String
    private var key: String { "ballast:jobs" + tag }
    private var received: Set<Int> = []
    /// The most jobs that the requests without a reply may have taken.
    private var unanswered: Int = 0
    private var requestCount: Int = 0
    /// Whether a client has asked for an allkeys policy.
    var mayBeEvicted: Bool = false

    init(_ world: World, tag: String) {
        self.world = world
        self.tag = tag
    }

    /// Whether all shards admit replies as a whole.
    var isGuaranteed: Bool {
        world.shards.allSatisfy { shard in
            let states: [StateMachine] = world.group(shard).compactMap { $0.node?.machine }
            return !states.isEmpty
                && states.allSatisfy {
                    $0.internals.budget.workBytes != MemoryBudget.unlimited
                }
        }
    }

    /// A view counts the whole list, although it shares the pages of the jobs that are still there. This is a bound for those.
    func bytesCountedTwice(in state: StateMachine) -> Int {
        let bytes: Int = Array(key.utf8).withView { state.internals.keyspaces[0].find($0)?.memoryBytes } ?? 0
        return min(bytes, state.bytesHeldForViews - state.bytesChargedForViews)
    }

    /// - Parameter others: keys that a producer deletes to make room.
    func sendBatch(_ client: Client, freeing others: [String], to buffer: ByteBuffer) {
        let keys: [String] = [key, "ballast:last" + tag] + others
        for _ in 0..<client.random.index(below: 4) {
            client.send(["EVAL", Self.producer, "\(keys.count)"] + keys, expectation(jobsMax: 0, at: nil), to: buffer)
        }
        for _ in 0..<client.random.choice(of: [1, 1, 4]) { consume(client, to: buffer) }
    }

    private func consume(_ client: Client, to buffer: ByteBuffer) {
        requestCount += 1
        let once: [String] = client.random.chance(1, in: 5) ? ["KV.ONCE", "jobs\(requestCount)"] : []
        let count: Int = client.random.choice(of: [2, 2, 8, 20])
        let script: [String] = ["EVAL", Self.consumer, "1", key, "\(min(count, Self.scriptJobsMax))"]
        func transact(_ commands: [[String]], jobsMax: Int, at position: Int = 0) {
            // In a sharded run this key usually belongs to another shard.
            let other: [[String]] = client.random.chance(1, in: 3) ? [["DEL", "absent:\(client.random.index(below: 16))"]] : []
            for words in [["MULTI"]] + commands + other { client.send(words, .any, to: buffer) }
            client.send(once + ["EXEC"], expectation(jobsMax: jobsMax, at: position), to: buffer)
        }
        if client.random.chance(1, in: 4) && isGuaranteed {
            let large: [String] =
                client.random.chance(1, in: 2)
                ? ["EVAL", Self.consumer, "1", key, "\(Self.lengthMax)"]
                : ["EVAL", Self.wasteful, "2", key, "ballast:waste" + tag, "\(count)"]
            if client.random.chance(1, in: 2) {
                return client.send(once + large, expectation(jobsMax: Self.lengthMax, at: nil), to: buffer)
            }
            for words in [["MULTI"], large, ["LREM", key, "1", "none"]] { client.send(words, .any, to: buffer) }
            return client.send(once + ["EXEC"], expectation(jobsMax: Self.lengthMax, at: 0), to: buffer)
        }
        switch client.random.index(below: 8) {
        case 0: transact([["LRANGE", key, "0", "-1"], ["DEL", key]], jobsMax: Self.lengthMax)
        case 1: transact([["LREM", key, "1", "none"], ["LPOP", key, "\(count)"]], jobsMax: count, at: 1)
        case 2: transact([script], jobsMax: count)
        case 3, 4: client.send(once + script, expectation(jobsMax: count, at: nil), to: buffer)
        default: transact([["LRANGE", key, "0", "\(count - 1)"], ["LTRIM", key, "\(count)", "-1"]], jobsMax: count)
        }
    }

    /// - Parameter position: of the jobs among the replies of a transaction; nil for a script.
    private func expectation(jobsMax: Int, at position: Int?) -> Client.Expectation {
        unanswered += jobsMax
        return .checked { [unowned self] reply throws(Violation) in
            unanswered -= jobsMax
            if world.tracer != nil { world.note("job queue: a request for at most \(jobsMax) jobs → \(reply)") }
            world.statistics.applicationReplies += 1
            if isWholeRefusal(reply) { return try checkCount() }
            guard let elements = reply.elements, !elements.contains(where: \.isError) else {
                throw Violation(
                    .memory, "a transaction or script on the job queue is neither refused nor answered in full: \(reply)")
            }
            for job in position.map({ elements[$0].elements ?? [] }) ?? elements {
                guard case .bulk(let bytes) = job, bytes.count == Self.jobBytes,
                    let number = Int(String(decoding: bytes.prefix(8), as: UTF8.self)),
                    received.insert(number).inserted || toleratesEviction()
                else { throw Violation(.memory, "a consumer gets a job that is damaged, or was delivered before: \(job)") }
            }
            try checkCount()
        }
    }

    private func isWholeRefusal(_ reply: Reply) -> Bool {
        world.isRefusal(reply)
            && !["command was executed", "was stopped", "writes stay"].contains { reply.description.contains($0) }
    }

    private func toleratesEviction() -> Bool { world.tolerates(.evictedJobs, if: mayBeEvicted) }

    /// Jobs leave the list in order, so each one before the latest was taken by a request.
    private func checkCount() throws(Violation) {
        let missing: Int = (received.max() ?? 0) - received.count
        if missing == 0 || world.tolerates(.unansweredJobs, if: missing <= unanswered) || toleratesEviction() { return }
        throw Violation(
            .memory, "\(missing) jobs have left the queue without reaching a consumer; unanswered requests explain \(unanswered)")
    }
}
