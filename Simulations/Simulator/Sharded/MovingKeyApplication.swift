import Base
import Database
import Structures

/// Keeps large values of every type in each shard, and edits them while a move or a change of the rules sends them: with generated
/// commands, in transactions and scripts, by renaming them, and through blocked clients. `MoveChecker` compares the copies.
final class MovingKeyApplication: Application {
    override class var name: String { "movingKeys" }

    /// It shares the generators' database, so their keys are targets too.
    private static let database: Int = CommandGenerator.databases[0]
    private static let prefix: String = "moving:"
    private static let batchesPerMoveMax: Int = 40
    private static let batchesPerStageMax: Int = 4
    /// Across shards, its first run finds the undeclared key missing, and is rolled back.
    private static let repeatedScript: String = "redis.pcall(unpack(ARGV)) return redis.call('EXISTS',KEYS[2]..':absent')"

    private struct Target {
        let key: [UInt8]
        let type: ValueType
        let hasExpiry: Bool
        /// A key of the shard that receives it.
        let neighbour: String?
        /// Whether the blocker waits for an element, which the writer adds.
        var hasWaiter: Bool = false

        func command(_ before: String, _ after: String = "") -> [[UInt8]] { words(before) + [key] + words(after) }
        func words(_ text: String) -> [[UInt8]] { text.utf8.split(separator: UInt8(ascii: " ")).map(Array.init) }
        /// Another key with the same hash tag, if the key has one.
        func sibling(_ suffix: String) -> [UInt8] { key + suffix.utf8 }
    }

    /// A move in one of its phases, at one large key or between them.
    private struct Stage: Equatable {
        let phase: SlotMove.Phase
        let key: [UInt8]?
    }

    /// How many batches have been aimed at a move.
    private struct Progress {
        let move: UInt64
        var stage: Stage
        var batches: Int = 0
        var batchesInStage: Int = 0
    }

    private var writers: [Client] = []
    private var blocker: Client?
    /// By client: what its next batch aims at.
    private var targets: [Int: Target] = [:]
    /// By source.
    private var progress: [ShardID: Progress] = [:]
    private var values: [(key: String, type: ValueType)] = []
    private var filledCount: Int = 0

    override func addClients() {
        if !options.movesSlots { return }
        writers = addClients(3)
        blocker = addClient(waitsForever: false)
        for writer in writers { writer.generator.bytesMax = 300 }
        for tag in tags {
            var types: [ValueType] = ValueType.allCases
            writers[0].random.permute(&types)
            // With tiny steps, more values would leave time for too few moves.
            values += types.prefix(options.node.moveStep.bytes < 100 ? 3 : 5).map { ("\(Self.prefix)\($0)" + tag, $0) }
        }
    }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(filledCount < values.count ? 5 : 300) }

    /// The blocker's commands have timeouts, so it keeps its connection.
    override func releaseBlockedClients() { endPauses(of: writers + [blocker].compactMap { $0 }) }

    // MARK: aiming

    override func observeLeader(_ machine: Machine, _ state: StateMachine) {
        guard let move = state.sendingTransfer, let writer = writers.first(where: isIdle) else { return }
        // Other clients keep their own keys busy.
        let large: [LargeKeyInMove] = state.largeKeysInMove.filter {
            $0.database == Self.database && $0.key.starts(with: Self.prefix.utf8)
        }
        let stage: Stage = Stage(phase: move.phase, key: large.first { !$0.isComplete }?.key)
        var known: Progress =
            progress[machine.shard].flatMap { $0.move == move.id ? $0 : nil } ?? Progress(move: move.id, stage: stage)
        if known.stage != stage { known = Progress(move: move.id, stage: stage, batches: known.batches) }
        // The later phases are short, and always get their share.
        if known.batchesInStage == Self.batchesPerStageMax || known.batches >= Self.batchesPerMoveMax && move.phase == .copying {
            return
        }
        known.batches += 1
        known.batchesInStage += 1
        progress[machine.shard] = known
        var keys: [[UInt8]] = writer.random.chance(3, in: 4) ? stage.key.map { [$0] } ?? large.map(\.key) : []
        if keys.isEmpty {
            state.forEachEntry(Self.database) { if state.destination(of: $0.key) != nil { keys.append($0.key.array) } }
        }
        guard !keys.isEmpty, var target = target(writer.random.choice(of: keys), in: state) else { return }
        if let blocker, isIdle(blocker), [.list, .stream, .sortedSet].contains(target.type), writer.random.chance(1, in: 3) {
            target.hasWaiter = true
            targets[blocker.index] = target
            wake(oneOf: [blocker])
        }
        targets[writer.index] = target
        wake(oneOf: [writer], within: commits(target.hasWaiter ? 2 : writer.random.choice(of: [0, 0, 3])))
    }

    private func isIdle(_ client: Client) -> Bool { client.link != nil && client.waiting.isEmpty && targets[client.index] == nil }

    private func target(_ key: [UInt8], in state: StateMachine) -> Target? {
        guard let entry = key.withView({ state.entry(of: $0, Self.database) }) else { return nil }
        let destination: ShardID? = state.destination(of: entry.key)
        let neighbour: String? = (0..<8).lazy.map { "{neighbour\($0)}" }.first { (name: String) in
            Array(name.utf8).withView { state.shard?.record.slots.owner(of: $0, state.internals.rules) } == destination
        }
        return Target(key: key, type: entry.type, hasExpiry: entry.expiryTime != nil, neighbour: neighbour)
    }

    // MARK: commands

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let target: Target? = targets.removeValue(forKey: client.index)
        if link.pipes[0].isUnused { return client.send("SELECT \(Self.database)", .setup, to: buffer) }
        if phase != .safety || client === blocker && target == nil { return client.send("PING", .any, to: buffer) }
        guard let target else { return fill(from: client, to: buffer) }
        if client === blocker { return block(on: target, client, link, to: buffer) }
        let commands: [[[UInt8]]] = draw(for: target, client)
        let isTransaction: Bool = client.random.chance(1, in: 3)
        if isTransaction { client.send("MULTI", .queued, to: buffer) }
        for words in commands { client.send(words, isTransaction ? .any : .generated(words), to: buffer) }
        if isTransaction { client.send("EXEC", .generatedTransaction(commands.count), to: buffer) }
    }

    private func draw(for target: Target, _ client: Client) -> [[[UInt8]]] {
        var commands: [[[UInt8]]] = (0...client.random.index(below: 3)).map { _ in wrap(edit(target, client), target, client) }
        if client.random.chance(1, in: target.type == .string ? 2 : 4) {
            let lifetime: String = client.random.chance(1, in: 6) ? client.random.choice(of: ["3", "100"]) : "1000000"
            let persists: Bool = target.hasExpiry && client.random.chance(2, in: 3)
            commands.append(persists ? target.command("PERSIST") : target.command("PEXPIRE", lifetime))
        }
        if target.hasWaiter && target.type == .list { commands.append(target.words("RPUSH") + [target.sibling(":feed"), [98]]) }
        if target.hasWaiter && target.type == .stream { commands.append(target.command("XADD", "* a b")) }
        client.random.permute(&commands)
        if !client.random.chance(1, in: 12) { return commands }
        // The value changes under another name, where its journal must not follow it.
        let other: [UInt8] = target.sibling(":renamed")
        return [target.command("RENAME") + [other], client.generator.drawWrite(to: other, of: target.type)]
            + [target.words("RENAME") + [other, target.key]] + commands
    }

    private func edit(_ target: Target, _ client: Client) -> [[UInt8]] {
        // Few generated writes make a string outgrow its allocation, or reach beyond its first bytes.
        guard target.type == .string, client.random.chance(1, in: 2) else {
            return client.generator.drawWrite(to: target.key, of: target.type)
        }
        let text: String = filler("a", count: 1 + client.random.index(below: 80))
        return client.random.chance(1, in: 2)
            ? target.command("APPEND", text) : target.command("SETRANGE", "\(client.random.index(below: 500)) \(text)")
    }

    private func wrap(_ words: [[UInt8]], _ target: Target, _ client: Client) -> [[UInt8]] {
        func script(_ text: String, _ keys: [[UInt8]]) -> [[UInt8]] {
            ["EVAL", text, "\(keys.count)"].map { Array($0.utf8) } + keys + words
        }
        switch (client.random.index(below: 12), target.neighbour.map { Array($0.utf8) }) {
        case (0...1, _): return script("return redis.call(unpack(ARGV))", [target.key])
        case (2, let neighbour?): return script(Self.repeatedScript, [target.key, neighbour])
        // The receiving shard gathers a key of which it has a hidden copy.
        case (3, let neighbour?): return script("return redis.call(unpack(ARGV))", [neighbour, target.key])
        default: return words
        }
    }

    /// The key changes when the client is served, or when the element that it has popped goes back.
    private func block(on target: Target, _ client: Client, _ link: Link, to buffer: ByteBuffer) {
        link.awaitsPushes = true
        var commands: [[[UInt8]]] = [target.command(target.type == .list ? "BLPOP" : "BZPOPMIN", "0.1")]
        if target.type == .stream {
            commands = ["c1", "c3 BLOCK 100"].map { target.command("XREADGROUP GROUP g \($0) STREAMS", ">") }
        } else if target.type == .list && client.random.chance(2, in: 3) {
            let ends: String = client.random.choice(of: ["LEFT LEFT", "LEFT RIGHT"])
            commands = [target.words("BLMOVE") + [target.sibling(":feed"), target.key] + target.words(ends + " 0.1")]
        } else {
            client.leavesEarly = true
        }
        for words in commands { client.send(words, .generated(words), to: buffer) }
    }

    /// Creates each value once, and later replaces those that the edits may have worn down.
    private func fill(from client: Client, to buffer: ByteBuffer) {
        if filledCount < writers.count && options.hasSmallNodes {
            client.send("CONFIG SET list-max-listpack-size 2 stream-node-max-entries 3", .any, to: buffer)
        }
        let (key, type): (String, ValueType) = filledCount < values.count ? values[filledCount] : client.random.choice(of: values)
        filledCount += 1
        for words in LargeValueDraw(key: key, options, &client.random).commands(for: type, &client.random) {
            client.send(words, .any, to: buffer)
        }
    }
}
