import Base
import Database

/// Changes the documents of two indexes in every way, which `IndexAudit` compares with the keys on each node. A third index has
/// documents that are never removed, so a search must find every one that was acknowledged before, once.
final class SearchApplication: Application {
    override class var name: String { "search" }

    /// The beginnings of the errors that a change of the definitions may get while shards start or change.
    private static let delays: [String] = [
        "ERR search needs cluster version", "ERR the shards or", "ERR the change is committed", "ERR unknown command",
    ]
    private static let definitions: [String] =
        IndexAudit.definitions + ["kept PREFIX 1 kept: SCHEMA t TEXT"]
    private static let spareChanges: [String] = [
        "FT.CREATE spare PREFIX 1 doc:1 SCHEMA g TEXT", "FT.CREATE spare PREFIX 1 doc:1 SCHEMA n NUMERIC",
        "FT.ALTER spare SCHEMA ADD t TAG",
        "FT.DROPINDEX spare", "FT.DROPINDEX alias DD", "FT.ALIASADD alias spare", "FT.ALIASUPDATE alias spare",
        "FT.ALIASDEL alias",
    ]

    private lazy var keys: [String] = (tags + otherTags).flatMap { ["doc:0" + $0, "doc:1" + $0] }
    private lazy var audit: IndexAudit = IndexAudit(world, keys: keys)
    private var createdCount: Int = 0
    /// Whether the last definition or a later change was acknowledged. Its own reply may have been lost.
    private var isInAllShards: Bool = false
    private var sentCount: Int = 0
    private var acknowledged: [String] = []
    private var evictsAnyKey: Bool { options.evictionPolicies.contains { $0.candidates == .allKeys } }

    override func addClients() { addClients(3) }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(40) }

    func observe(_ machine: Machine) throws(Violation) { try audit.observe(machine) }

    override func checkFinalState() throws(Violation) {
        for state in world.finalStates { try audit.compare(state, named: "the final state") }
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if createdCount < Self.definitions.count { return create(createdCount, from: client, to: buffer) }
        switch client.random.index(below: 12) {
        case 0, 1: if !evictsAnyKey { keep(from: client, to: buffer) }
        case 2, 3: search(from: client, to: buffer)
        case 4:
            // The other indexes must stay as they are.
            let words: String = client.random.choice(of: Self.spareChanges)
            send(Self.words(words), from: client, to: buffer) { [unowned self] in if $0 == .ok { isInAllShards = true } }
        case 5 where options.wrapsGenerated && options.memoryLimit == nil && options.availabilityCheck == nil:
            let key: String = client.random.choice(of: keys)
            let calls: [String] = (0..<3).map { _ in write(key, other: key, client) }.flatMap { ["\($0.count)"] + $0 }
            send(["EVAL", RollbackWorkload.script, "1", key, "stop"] + calls, from: client, to: buffer) { _ in }
        default: break
        }
        // The audit checks the effects, whatever the replies say.
        for _ in 0..<client.random.choice(of: [1, 1, 4]) {
            let words: [String] = write(client.random.choice(of: keys), other: client.random.choice(of: keys), client)
            send(words, from: client, to: buffer) { _ in }
        }
    }

    private static func words(_ text: String) -> [String] { text.split(separator: " ").map(String.init) }

    private func create(_ number: Int, from client: Client, to buffer: ByteBuffer) {
        send(["FT.CREATE"] + Self.words(Self.definitions[number]), from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            guard let reply, !Self.delays.contains(where: reply.isError) else { return }
            if reply.isError && !reply.isError("ERR Index already exists") { throw unexpected(reply, to: "FT.CREATE") }
            createdCount = max(createdCount, number + 1)
            if reply == .ok && number == Self.definitions.count - 1 { isInAllShards = true }
        }
    }

    private func write(_ key: String, other: String, _ client: Client) -> [String] {
        let (tag, ttl): (String, Int) = (client.random.choice(of: ["a", "b"]), 1 + client.random.index(below: 150))
        let (number, word): (Int, String) = (client.random.index(below: 4), client.random.choice(of: ["x", "y"]))
        let forms: [String] = [
            "HSET K g \(tag) n \(number) t \(word)", "HSET K g \(tag) t \(word)", "HSET K n \(number)", "HSET K n bad",
            "HINCRBY K n 1", "HDEL K g n", "HSETEX K PX \(ttl) FIELDS 1 g \(tag)", "HPEXPIRE K \(ttl) FIELDS 2 n t",
            "HPERSIST K FIELDS 2 g n", "JSON.SET K $ {\"g\":\"\(tag)\",\"n\":\(number)}", "JSON.SET K $.t \"\(word)\"",
            "JSON.NUMINCRBY K $.n 1", "JSON.DEL K $.g", "DEL K O", "SET K 1 PX \(ttl)", "PEXPIRE K \(ttl)", "PEXPIRE K 1000",
            "PERSIST K", "RENAME K O", "COPY K O REPLACE",
        ]
        return Self.words(client.random.choice(of: forms)).map { $0 == "K" ? key : $0 == "O" ? other : $0 }
    }

    // MARK: what clients find

    private func keep(from client: Client, to buffer: ByteBuffer) {
        sentCount += 1
        let key: String = "kept:\(sentCount)"
        send(["HSET", key, "t", "word"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if reply != .integer(1) { throw unexpected(reply, to: "HSET") }
            acknowledged.append(key)
        }
    }

    private func search(from client: Client, to buffer: ByteBuffer) {
        if !isInAllShards { return }
        let known: Int = acknowledged.count
        // A word needs the counts of all shards, and so two rounds.
        let searches: [[String]] = ["*", "word"].map { Self.words("FT.SEARCH kept \($0) NOCONTENT LIMIT 0 10000") }
        if client.random.chance(2, in: 3) {
            return send(client.random.choice(of: searches), from: client, to: buffer) { [unowned self] reply throws(Violation) in
                if let reply { try check(reply, known: known) }
            }
        }
        sendTransaction(searches, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply, !Self.delays.contains(where: reply.description.contains) else { return }
            guard let replies = reply.elements, replies.count == 2, replies[0] == replies[1] else {
                throw unexpected(reply, to: "EXEC")
            }
            try check(replies[0], known: known)
        }
    }

    private func check(_ reply: Reply, known: Int) throws(Violation) {
        if world.isRefusal(reply) || reply.isError(Self.delays[0]) { return }
        var elements: [Reply] = reply.elements ?? []
        // The map of RESP3 has the total and the results as its second and fourth values.
        if elements.count == 10 && elements[0] == .simple(Array("attributes".utf8)) {
            elements = [elements[3]] + (elements[7].elements ?? []).compactMap { $0.elements?.dropFirst().first }
        }
        let found: [String] = elements.dropFirst().compactMap(\.text)
        guard elements.first == .integer(Int64(found.count)), found == Set(found).sorted() else {
            throw unexpected(reply, to: "FT.SEARCH")
        }
        if let key = Set(acknowledged.prefix(known)).subtracting(found).min() { throw Violation(.scan, "FT.SEARCH lacks \(key)") }
    }
}
