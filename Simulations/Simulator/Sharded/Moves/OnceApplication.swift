import Base
import Database

/// Sends KV.ONCE requests, most of them while their keys move, and repeats them after the switch, at random times and at the end.
/// Each must execute once, whichever shard gets the retry, and whether or not its reply is still stored.
final class OnceApplication: Application {
    override class var name: String { "onceIDs" }

    /// Together with those of other applications, they fit the share of `onceShareIsSmall` as compact ids.
    private static let requestsMax: Int = 160
    private static let burstsPerPhaseMax: Int = 2
    private static let retriesPerBatchMax: Int = 24
    private static let clock: String = "local t=redis.call('TIME') return t[1]..'.'..t[2]"

    private struct Request {
        let id: String
        /// The hashes in which it increments the field `id`. Only a script may have none.
        let keys: [String]
        /// If set, it is a script that returns the time instead, so that no key shows where its id belongs.
        let isScript: Bool
        let isTransaction: Bool
        var reply: Reply?
    }

    private var members: [Client] = []
    private var requests: [Request] = []
    /// By client: the key of its next burst of new requests.
    private var aims: [Int: String] = [:]
    /// By source.
    private var progress: [ShardID: (move: UInt64, phase: SlotMove.Phase, bursts: Int)] = [:]
    /// The requests that were sent during a move, and have not been repeated since.
    private var unrepeated: [Int] = []
    private var repeatedAtEnd: Int = 0
    private lazy var keys: [String] = (tags + otherTags).map { "once" + $0 } + (0..<3).map { "key:once\($0)" }

    private var database: Int { options.seed / 2 % 2 == 0 ? 0 : 13 }

    override func addClients() { if options.movesSlots { members = addClients(3) } }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(phase == .safety ? 150 : 5) }

    override func observeLeader(_ machine: Machine, _ state: StateMachine) {
        guard let move = state.sendingTransfer, requests.count < Self.requestsMax else { return }
        let bursts: Int = progress[machine.shard].flatMap { $0.move == move.id && $0.phase == move.phase ? $0.bursts : nil } ?? 0
        // In the walk, the replies come last.
        guard bursts < Self.burstsPerPhaseMax, bursts == 0 || move.phase != .copying || state.moveProgress > 700,
            let client = members.first(where: { $0.link != nil && $0.waiting.isEmpty && aims[$0.index] == nil })
        else { return }
        progress[machine.shard] = (move.id, move.phase, bursts + 1)
        let leaving: [String] = keys.filter { Array($0.utf8).withView(state.destination) != nil }
        if leaving.isEmpty { return }
        aims[client.index] = client.random.choice(of: leaving)
        wake(oneOf: [client])
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.pipes[0].isUnused && database != 0 { return client.send("SELECT \(database)", .setup, to: buffer) }
        var numbers: [Int] = []
        if phase != .safety {
            numbers = Array(requests.indices.dropFirst(repeatedAtEnd).prefix(Self.retriesPerBatchMax))
            repeatedAtEnd += numbers.count
        } else if let key = aims.removeValue(forKey: client.index) {
            numbers = (0...client.random.index(below: 5)).map { _ in addRequest(on: key, client) }
            unrepeated += numbers
        } else {
            if !machines.contains(where: { $0.node?.machine.sendingTransfer != nil }) {
                numbers = exchange(&unrepeated, with: []).suffix(Self.retriesPerBatchMax)
            }
            if requests.count < Self.requestsMax { numbers.append(addRequest(on: client.random.choice(of: keys), client)) }
            numbers.append(client.random.index(below: requests.count))
        }
        if numbers.isEmpty { client.send("PING", .any, to: buffer) }
        for number in numbers { send(number, from: client, to: buffer) }
    }

    private func addRequest(on key: String, _ client: Client) -> Int {
        let kind: Int = client.random.index(below: 7)
        let isScript: Bool = kind < 2
        let other: [String] = kind == 2 ? [client.random.choice(of: keys.filter { $0 != key })] : []
        requests.append(
            Request(
                id: "once" + client.nextToken(), keys: isScript && kind == 1 ? [] : [key] + other, isScript: isScript,
                isTransaction: !other.isEmpty || client.random.chance(1, in: 4)))
        return requests.count - 1
    }

    private func send(_ number: Int, from client: Client, to buffer: ByteBuffer) {
        let request: Request = requests[number]
        let once: [String] = ["KV.ONCE", request.id]
        let commands: [[String]] =
            request.isScript
            ? [["EVAL", Self.clock, "\(request.keys.count)"] + request.keys.map { $0 + ":absent" }]
            : request.keys.map { ["HINCRBY", $0, request.id, "1"] }
        let check: (Reply?) throws(Violation) -> Void = { [unowned self] reply throws(Violation) in
            if let reply { try take(reply, to: number) }
        }
        if !request.isTransaction { return send(once + commands[0], from: client, to: buffer, check) }
        sendTransaction(commands, exec: once + ["EXEC"], from: client, to: buffer, check)
    }

    private func take(_ reply: Reply, to number: Int) throws(Violation) {
        if world.tolerates(.droppedOnceReply, if: options.isDroppedOnceReply(reply)) { return }
        if reply.isError { throw unexpected(reply, to: "KV.ONCE") }
        let request: Request = requests[number]
        let ones: Reply = request.isTransaction ? .array(request.keys.map { _ in .integer(1) }) : .integer(1)
        requests[number].reply = request.reply ?? reply
        if reply == (request.isScript ? request.reply ?? reply : ones) || mayHaveForgottenOnceID() { return }
        throw Violation(.exactlyOnce, "KV.ONCE \(request.id) on \(request.keys) has been executed again, with the reply \(reply)")
    }

    override func checkFinalState() throws(Violation) {
        for request in requests where !request.isScript {
            let counts: [Int64] = request.keys.map {
                world.reader(of: $0, in: world.finalStates).ask("HGET \($0) \(request.id)", in: database).wholeNumber ?? 0
            }
            if counts.allSatisfy({ $0 == 1 }) || request.reply == nil && counts.allSatisfy({ $0 == 0 }) { continue }
            if counts.allSatisfy({ $0 > 1 }) && mayHaveForgottenOnceID() { continue }
            throw Violation(.exactlyOnce, "KV.ONCE \(request.id) has incremented \(request.keys) \(counts) times")
        }
    }
}
