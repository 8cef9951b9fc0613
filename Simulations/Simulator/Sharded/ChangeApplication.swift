import Base
import Database

/// Writes keys of all shards once KV.CHANGES CREATE has been acknowledged. Replaying the stream must give those keys, and each counter
/// must pass through every number once. A second rule comes and goes meanwhile.
final class ChangeApplication: Application {
    override class var name: String { "changes" }

    /// No other client uses it.
    private static let database: Int = 12
    /// The beginnings of the errors that CREATE and DELETE may get while shards start or change.
    private static let delays: [String] = [
        "ERR KV.CHANGES needs cluster version", "ERR the shards or", "ERR the change is committed",
    ]

    private var isCreated: Bool = false
    private var stream: String { "changes" + tags[Int(options.seed / 10) % tags.count] }

    override func addClients() { addClients(3) }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(40) }

    private func keys(_ kind: String) -> [String] { (tags + otherTags).map { "c:\(kind)\($0)" } }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.pipes[0].isUnused { return client.send("SELECT \(Self.database)", .setup, to: buffer) }
        if !isCreated { return change(["CREATE", stream, "PREFIX", "c:", "VALUES"], from: client, to: buffer) }
        if client.random.chance(1, in: 30) {
            let (second, creates): (String, Bool) = ("c:second" + otherTags[0], client.random.chance(1, in: 2))
            return change(
                creates ? ["CREATE", second, "PREFIX", "c:", "MAXLEN", "5"] : ["DELETE", second], from: client, to: buffer)
        }
        for _ in 0..<client.random.choice(of: [1, 1, 4]) { write(from: client, to: buffer) }
    }

    private func change(_ words: [String], from client: Client, to buffer: ByteBuffer) {
        send(["KV.CHANGES"] + words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply, !Self.delays.contains(where: reply.isError) else { return }
            if reply.isError { throw unexpected(reply, to: "KV.CHANGES") }
            isCreated = true
        }
    }

    private func write(from client: Client, to buffer: ByteBuffer) {
        func key(_ kind: String) -> String { client.random.choice(of: keys(kind)) }
        let (token, ttl): (String, String) = ("\(client.nextToken())", "\(1 + client.random.index(below: 150))")
        let field: String = "f\(client.random.index(below: 3))"
        let script: String = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
        let words: [String] =
            switch client.random.index(below: 11) {
            case 0, 1: ["INCR", key("n")]
            case 2: ["EVAL", script, "2", key("n"), key("n")]
            case 3, 4: ["SET", key("s"), token, "PX", ttl]
            case 5: ["MSET", key("s"), token, key("s"), token]
            case 6: ["RENAME", key("s"), key("s")]
            case 7: ["DEL", key("s"), key("h")]
            case 8: ["HSETEX", key("h"), "PX", ttl, "FIELDS", "1", field, token]
            case 9: ["HSET", key("h"), field, token]
            default: ["XLEN", stream]
            }
        // The replay checks the effects, whatever the replies say.
        send(words, from: client, to: buffer) { _ in }
    }

    override var missing: String? {
        world.finalStates.contains { $0.execution.storedBytes(of: .changes) > 0 } ? "entries wait for their change stream" : nil
    }

    override func checkFinalState() throws(Violation) {
        guard isCreated else { return }
        let replayed: ReplayedKeys = try replay()
        for name in keys("n") + keys("s") + keys("h") {
            guard let copy = replayed[name]?.content else { continue }
            let reader: StateReader = world.reader(of: name, in: world.finalStates)
            let words: [String] =
                name.hasPrefix("c:h")
                ? reader.ask("HGETALL \(name)", in: Self.database).texts ?? []
                : reader.ask("GET \(name)", in: Self.database).text.map { ["", $0] } ?? []
            let real: [String: String] = Self.pairs(words)
            if real != copy {
                throw Violation(.exactlyOnce, "\(name) has \(Self.text(real)), but its changes give \(Self.text(copy))")
            }
        }
    }

    private func replay() throws(Violation) -> ReplayedKeys {
        var (replay, position): (ReplayedKeys, String) = (ReplayedKeys(), "0-0")
        let hasMemoryLimit: Bool = options.memoryLimit != nil || !options.evictionPolicies.isEmpty
        let evictsStream: Bool = options.evictionPolicies.contains { $0.candidates == .allKeys }
        if world.tolerates(.evictedChanges, if: evictsStream) { replay.forgetAll() }
        let reader: StateReader = world.reader(of: stream, in: world.finalStates)
        for entry in reader.ask("XRANGE \(stream) - +", in: Self.database).elements ?? [] {
            let fields: [String: String] = Self.pairs(entry.elements?.last?.texts ?? [])
            let isLoss: Bool = fields["event"] == "lost" || fields["omitted"] == "memory"
            let old: ReplayedKeys.Key? = replay[fields["key"] ?? ""]
            let isExpected: Bool =
                isLoss ? world.tolerates(.lostChanges, if: hasMemoryLimit) : fields["previous"] == position
            guard isExpected, replay.apply(fields) else {
                throw Violation(.exactlyOnce, "the change \(entry) follows \(position) and \(Self.text(old?.content ?? [:]))")
            }
            position = entry.elements?.first?.text ?? ""
        }
        return replay
    }

    private static func pairs(_ words: [String]) -> [String: String] {
        Dictionary(stride(from: 1, to: words.count, by: 2).map { (words[$0 - 1], words[$0]) }) { $1 }
    }

    private static func text(_ content: [String: String]) -> String { "\(content.map { "\($0)=\($1)" }.sorted())" }
}
