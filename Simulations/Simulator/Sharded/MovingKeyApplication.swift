import Base
import Database
import Structures

/// Sends generated commands to the keys that a move is sending, in one entry with changes of their TTLs. They have no model: the
/// replicas must agree, and a ready target must have what its source has.
final class MovingKeyApplication: Application {
    override class var name: String { "movingKeys" }

    /// It shares the generators' database, so their keys are targets too.
    private static let database: Int = CommandGenerator.databases[0]
    private static let batchesPerMoveMax: Int = 12

    private struct Target {
        let key: [UInt8]
        let type: ValueType
        let hasExpiry: Bool
        /// A key of the shard that receives it.
        let neighbour: String?
    }

    private var writers: [Client] = []
    /// By client: what its next batch aims at.
    private var targets: [Int: Target] = [:]
    /// By source.
    private var progress: [ShardID: (move: UInt64, phase: SlotMove.Phase, batches: Int)] = [:]
    private lazy var unfilledTags: [String] = tags

    override func addClients() {
        if options.movesSlots { writers = addClients(2) }
        for writer in writers { writer.generator.bytesMax = 300 }
    }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(unfilledTags.isEmpty ? 500 : 10) }
    override func releaseBlockedClients() { endPauses(of: writers) }

    /// Aims at the keys that travel in fragments, and otherwise at one key of the slots in each phase.
    override func observeLeader(_ machine: Machine, _ state: StateMachine) {
        guard let move = state.outgoingMove,
            let client = writers.first(where: { $0.link != nil && $0.waiting.isEmpty && targets[$0.index] == nil })
        else { return }
        let batches: Int = progress[machine.shard].flatMap { $0.move == move.id ? $0.batches : nil } ?? 0
        if batches == Self.batchesPerMoveMax { return }
        var entries: [StoredKey] = []
        state.execution.forEachSystemKey(.largeKey) { name, _, _ in
            if name[0] == Self.database, let entry = state.entry(of: name.dropFirst(1), Self.database) { entries.append(entry) }
        }
        if entries.isEmpty {
            if batches > 0 && progress[machine.shard]?.phase == move.phase { return }
            state.forEachEntry(Self.database) { if move.slots.contains(state.slot(of: $0.key.array)) { entries.append($0) } }
        }
        progress[machine.shard] = (move.id, move.phase, batches + 1)
        if entries.isEmpty { return }
        let entry: StoredKey = client.random.choice(of: entries)
        let neighbour: String? = (0..<8).map { "neighbour\($0)" }.first {
            world.owner(of: Array($0.utf8), in: [state]) == move.peer
        }
        targets[client.index] = Target(
            key: entry.key.array, type: entry.type, hasExpiry: entry.expiryTime != nil, neighbour: neighbour)
        wake(oneOf: [client], within: commits(client.random.choice(of: [0, 0, 4])))
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let target: Target? = targets.removeValue(forKey: client.index)
        if link.pipes[0].isUnused { return client.send("SELECT \(Self.database)", .setup, to: buffer) }
        if phase != .safety { return client.send("PING", .any, to: buffer) }
        guard let target else { return fill(from: client, to: buffer) }
        let commands: [[[UInt8]]] = draw(for: target, client)
        let isTransaction: Bool = client.random.chance(1, in: 2)
        if isTransaction { client.send("MULTI", .queued, to: buffer) }
        for words in commands { client.send(words, isTransaction ? .any : .generated(words), to: buffer) }
        if isTransaction { client.send("EXEC", .generatedTransaction(commands.count), to: buffer) }
    }

    private func draw(for target: Target, _ client: Client) -> [[[UInt8]]] {
        func command(_ before: [String], _ after: String...) -> [[UInt8]] {
            before.map { Array($0.utf8) } + [target.key] + after.map { Array($0.utf8) }
        }
        // The receiving shard gathers a key of which it has a hidden copy.
        if let neighbour = target.neighbour, client.random.chance(1, in: 6) {
            return [command(["EVAL", "return redis.call('TYPE',KEYS[2])", "2", neighbour])]
        }
        var commands: [[[UInt8]]] = (0...client.random.index(below: 2)).map { _ in
            client.generator.drawWrite(to: target.key, of: target.type)
        }
        // Few generated writes make a string outgrow its allocation.
        if target.type == .string && client.random.chance(1, in: 2) {
            commands[0] = command(["APPEND"], filler("a", count: client.random.index(below: 80)))
        }
        if client.random.chance(2, in: 3) {
            let lifetime: String = client.random.chance(1, in: 4) ? client.random.choice(of: ["3", "100"]) : "1000000"
            commands.append(
                target.hasExpiry && client.random.chance(2, in: 3) ? command(["PERSIST"]) : command(["PEXPIRE"], lifetime))
        }
        client.random.permute(&commands)
        return commands
    }

    /// Creates strings and a collection whose changes can travel as edits. One long element gives a collection its large encoding.
    private func fill(from client: Client, to buffer: ByteBuffer) {
        let tag: String = unfilledTags.popLast() ?? client.random.choice(of: tags)
        // Each step of a move takes a commit.
        let hasTinySteps: Bool = options.node.moveStep.bytes < 1_000
        let text: String = filler("m", count: client.random.choice(of: [65, 300, hasTinySteps ? 130 : 1_100]))
        let key: String = "moving:collection" + tag
        let creations: [[String]] = [
            ["HSET", key, "a", "1", "b", text], ["SADD", key, "a", "b", text], ["ZADD", key, "1", "a", "2", "b", "3", text],
            ["RPUSH", key, "a", "b", hasTinySteps ? text : filler("m", count: 8_200), "c"], ["XADD", key, "5-1", "a", text],
            ["JSON.SET", key, "$", #"{"a":[1,2],"n":1,"s":"\#(text)"}"#],
        ]
        let creation: [String] = client.random.choice(of: creations)
        let strings: [[String]] = [tag, client.random.choice(of: otherTags), "\(client.random.index(below: 4))"].map {
            ["SET", "moving:string" + $0, text]
        }
        for words in strings + [["DEL", key], creation] { client.send(words, .any, to: buffer) }
        if creation[0] != "XADD" { return }
        for command in ["XGROUP CREATE \(key) g 0", "XNACK \(key) g FAIL IDS 1 5-1 FORCE", "XADD \(key) IDMP p a * a b"] {
            client.send(command, .any, to: buffer)
        }
    }
}
