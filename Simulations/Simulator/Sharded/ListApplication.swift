import Base
import Database
import Node

/// Pipelines of appends and reads on two lists and a string in each shard (`ListHistory`). An append is a plain command, a script, a
/// KV.ONCE that is retried until it has a reply, or part of a transaction on any shards. The strings are lists of tokens of one length,
/// which MGET reads. One client uses the cluster port and follows redirections, and one asks for per-slot order.
final class ListApplication: Application {
    override class var name: String { "lists" }

    private typealias Append = (number: Int, list: Int, token: String, alsoReads: Int?)

    private lazy var history: ListHistory = ListHistory { [unowned self] in time + world.skippedTime }
    /// By client: its KV.ONCE that has no reply yet.
    private var retries: [Int: Append] = [:]
    /// The connections on which EVAL has succeeded.
    private var evaluated: Set<Int> = []
    private lazy var keys: [String] = zip(tags, otherTags).flatMap { ["list:a\($0)", "list:b\($1)"] }
    /// In the history they follow the lists.
    private lazy var strings: [String] = options.shards.map { "string" + world.tag(in: $0, number: 6) }
    private static let stringTokenBytes: Int = 8
    private var stringTokenCount: Int = 0

    private var perSlotClient: Int?
    private var strictClients: [Client] = []
    /// By client: the lists of another client's run, which it was woken to write or read.
    private var contested: [Int: (lists: [Int], writes: Bool)] = [:]

    override func addClients() {
        let added: [Client] = addClients(5)
        added[3].listener = .cluster
        perSlotClient = added[4].index
        strictClients = Array(added.prefix(3))
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if let retry = retries[client.index] { return sendOnce(retry, from: client, to: buffer) }
        if client.listener == .cluster { return sendToClusterPort(client, link, to: buffer) }
        if let (lists, writes) = contested.removeValue(forKey: client.index) {
            return sendRun(lists, writes: writes, from: client, to: buffer)
        }
        if client.index != perSlotClient && client.random.chance(1, in: 6) { return sendContestedRun(from: client, to: buffer) }
        let isPerSlot: Bool = client.index == perSlotClient
        if isPerSlot { client.send("KV.PIPELINE PER-SLOT", .any, to: buffer) }
        // Only plain reads and appends make a run in strict order. Per-slot order says nothing about commands on several lists.
        let kinds: [Int] =
            isPerSlot
            ? client.random.choice(of: [[3], [0, 0, 0, 3, 3, 3, 3, 9, 9, 15]])
            : client.random.choice(of: [[3], [0, 10], [0, 3, 3, 10], Array(0..<16), Array(0..<16), Array(0..<16)])
        for _ in 0...client.random.index(below: kinds.count < 16 ? 10 : min(options.pipelineMax + 1, 6)) {
            let list: Int = client.random.index(below: keys.count)
            switch client.random.choice(of: kinds) {
            case 0...2: append(to: list, from: client, to: buffer) { ["RPUSH", $0, $1] }
            case 3...6: read(list, from: client, to: buffer)
            case 7...8: sendTransaction(from: client, to: buffer)
            case 9: appendInScript(to: list, from: client, link, to: buffer)
            case 10...12: appendToString(from: client, to: buffer)
            case 13...14: readStrings(from: client, to: buffer)
            default:
                let token: String = drawToken(client)
                let other: Int? = client.random.chance(1, in: 2) ? (list + 2) % keys.count : nil
                let append: Append = (history.invoke([.append(list: list, token: token)], connection: nil), list, token, other)
                retries[client.index] = append
                sendOnce(append, from: client, to: buffer)
                // Leave while the command is in flight, and retry it on another node.
                if phase == .safety && client.random.chance(1, in: 3) { client.leavesEarly = true }
                return
            }
        }
    }

    /// Sends a run whose first shard gets it late. Meanwhile another client uses the same lists in the opposite order.
    private func sendContestedRun(from client: Client, to buffer: ByteBuffer) {
        var lists: [Int] = Array(keys.indices)
        client.random.permute(&lists)
        let writes: Bool = client.random.chance(1, in: 3)
        sendRun(Array(lists.prefix(4)), writes: writes, from: client, to: buffer)
        guard let rival = wake(oneOf: strictClients, within: commits(writes ? 12 : 1)) else { return }
        contested[rival.index] = ([lists[1], lists[0]], !writes || client.random.chance(1, in: 3))
        delay(from: origin(of: client), to: leader(ofKey: keys[lists[0]]), by: commits(8))
    }

    private func sendRun(_ lists: [Int], writes: Bool, from client: Client, to buffer: ByteBuffer) {
        for list in lists {
            if writes {
                append(to: list, from: client, to: buffer) { ["RPUSH", $0, $1] }
            } else {
                read(list, from: client, to: buffer)
            }
        }
    }

    /// The history's connection for a command on one list. In per-slot order each list counts as a connection of its own.
    private func lane(of client: Client, for list: Int) -> Int {
        client.index == perSlotClient ? -1 - (client.connection * keys.count + list) : client.connection
    }

    /// A few tokens are long enough to be sent in fragments, and to fill feeds and windows when they are read.
    private func drawToken(_ client: Client) -> String {
        client.nextToken() + (client.random.chance(1, in: 16) ? filler("x", count: client.random.index(below: 2_000)) : "")
    }

    private func append(
        to list: Int, from client: Client, to buffer: ByteBuffer, onError: ((Reply) throws(Violation) -> Void)? = nil,
        onSuccess: (() -> Void)? = nil, _ words: (_ key: String, _ token: String) -> [String]
    ) {
        let token: String = drawToken(client)
        let number: Int = history.invoke([.append(list: list, token: token)], connection: lane(of: client, for: list))
        send(words(keys[list], token), from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            if reply.isError, let onError {
                history.refuse(number)
                return try onError(reply)
            }
            history.complete(number, [.append(list: list, token: token, length: try length(reply))])
            onSuccess?()
        }
    }

    private func length(_ reply: Reply) throws(Violation) -> Int {
        guard case .integer(let length) = reply else { throw unexpected(reply, to: "an append or LLEN") }
        return Int(length)
    }

    private func read(_ list: Int, from client: Client, to buffer: ByteBuffer) {
        let number: Int = history.invoke([], connection: lane(of: client, for: list))
        let readsLength: Bool = client.random.chance(1, in: 2)
        send(readsLength ? ["LLEN", keys[list]] : ["LINDEX", keys[list], "-1"], from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if !readsLength && reply != .null && reply.text == nil { throw unexpected(reply, to: "LINDEX") }
            history.complete(number, [readsLength ? .length(list: list, try length(reply)) : .last(list: list, reply.text)])
        }
    }

    /// Appends to and reads a few different lists atomically: in a MULTI block, in a script, or in a block with a script.
    private func sendTransaction(from client: Client, to buffer: ByteBuffer) {
        var lists: [Int] = Array(keys.indices)
        client.random.permute(&lists)
        let mayWrite: Bool = client.random.chance(3, in: 4)
        let steps: [(list: Int, token: String?)] = lists.prefix(2 + client.random.index(below: 3)).map {
            ($0, mayWrite && client.random.chance(2, in: 3) ? drawToken(client) : nil)
        }
        let appends: [ListHistory.Step] = steps.compactMap { step in step.token.map { .append(list: step.list, token: $0) } }
        let number: Int = history.invoke(appends, connection: client.connection)
        let scripted: [(list: Int, token: String?)] = Array(steps.prefix(client.random.choice(of: [0, 0, 2, steps.count])))
        let onlyScriptWrites: Bool = steps.dropFirst(scripted.count).allSatisfy { $0.token == nil }
        let check: (Reply?) throws(Violation) -> Void = { [unowned self] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            // As in Redis, the memory limit admits such a block within one shard, and then refuses the script's first write.
            if onlyScriptWrites, let first = reply.elements?.first, first.isError("OOM "), world.isRefusal(first) {
                return history.refuse(number)
            }
            let lengths: [Int64] = (reply.elements ?? []).flatMap { $0.elements ?? [$0] }.compactMap(\.wholeNumber)
            guard lengths.count == steps.count else { throw unexpected(reply, to: "a transaction") }
            history.complete(
                number,
                zip(steps, lengths).map { step, length in
                    step.token.map { .append(list: step.list, token: $0, length: Int(length)) }
                        ?? .length(list: step.list, Int(length))
                })
        }
        let script: [String] =
            ["EVAL", Self.script, "\(scripted.count)"] + scripted.map { keys[$0.list] } + scripted.map { $0.token ?? "" }
        if scripted.count == steps.count { return send(script, from: client, to: buffer, check) }
        let plain: [[String]] = steps.dropFirst(scripted.count).map { step in
            step.token.map { ["RPUSH", keys[step.list], $0] } ?? ["LLEN", keys[step.list]]
        }
        sendTransaction((scripted.isEmpty ? [] : [script]) + plain, from: client, to: buffer, check)
    }

    private static let script: String =
        "local r={} for i,k in ipairs(KEYS) do r[i]=ARGV[i]=='' and redis.call('LLEN',k) or redis.call('RPUSH',k,ARGV[i]) end return r"

    private func appendToString(from client: Client, to buffer: ByteBuffer) {
        stringTokenCount += 1
        let (position, token): (Int, String) = (client.random.index(below: strings.count), "s\(1_000_000 + stringTokenCount)")
        let number: Int = history.invoke([.append(list: keys.count + position, token: token)], connection: client.connection)
        send(["APPEND", strings[position], token], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            history.complete(
                number, [.append(list: keys.count + position, token: token, length: try length(reply) / Self.stringTokenBytes)])
        }
    }

    private func readStrings(from client: Client, to buffer: ByteBuffer) {
        let number: Int = history.invoke([], connection: client.connection)
        send(["MGET"] + strings, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            guard let values = reply.elements, values.count == strings.count else { throw unexpected(reply, to: "MGET") }
            history.complete(
                number,
                values.enumerated().map { .length(list: keys.count + $0, ($1.text?.utf8.count ?? 0) / Self.stringTokenBytes) })
        }
    }

    private func tokens(ofString key: String, in states: [StateMachine]) -> [String] {
        let bytes: [UInt8] = Array((world.reader(of: key, in: states).ask("GET \(key)", in: 0).text ?? "").utf8)
        return stride(from: 0, to: bytes.count, by: Self.stringTokenBytes).map {
            String(decoding: bytes[$0...].prefix(Self.stringTokenBytes), as: UTF8.self)
        }
    }

    /// Sends EVAL until it has succeeded on the connection, and then EVALSHA to any shard. Few connections share a script.
    private func appendInScript(to list: Int, from client: Client, _ link: Link, to buffer: ByteBuffer) {
        let connection: Int = client.connection
        let source: String = "return redis.call('RPUSH',KEYS[1],ARGV[1])--\(connection % 200)"
        if !evaluated.contains(connection) {
            return append(to: list, from: client, to: buffer, onSuccess: { [unowned self] in evaluated.insert(connection) }) {
                ["EVAL", source, "1", $0, $1]
            }
        }
        let origin: Machine = machines[link.machines[1] ?? 0]
        let generation: UInt64 = origin.generation
        let onError: (Reply) throws(Violation) -> Void = { [unowned self] reply throws(Violation) in
            // The origin remembers only sources that need no fragments, and forgets them when it installs a state file.
            let mayForget: Bool =
                source.utf8.count > options.limits.unfragmentedBytesMax || origin.generation != generation
                || origin.node?.stateReplacements != 0
            guard world.tolerates(.forgottenScript, if: reply.isError("NOSCRIPT") && mayForget) else {
                throw unexpected(reply, to: "EVALSHA after EVAL")
            }
            evaluated.remove(connection)
        }
        append(to: list, from: client, to: buffer, onError: onError) { ["EVALSHA", scriptHash(source), "1", $0, $1] }
    }

    private func sendOnce(_ append: Append, from client: Client, to buffer: ByteBuffer) {
        let (number, list, token, other): Append = append
        history.noteAttempt(number)
        let check: (Reply?) throws(Violation) -> Void = { [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return history.refuseAttempt(number) }
            retries[client.index] = nil
            if world.tolerates(.droppedOnceReply, if: options.isDroppedOnceReply(reply)) {
                return history.complete(number, [.append(list: list, token: token)])
            }
            let lengths: [Reply] = reply.elements ?? [reply]
            var steps: [ListHistory.Step] = [.append(list: list, token: token, length: try length(lengths[0]))]
            if let other { steps.append(.length(list: other, try length(lengths[lengths.count - 1]))) }
            history.complete(number, steps)
        }
        let (once, push): ([String], [String]) = (["KV.ONCE", "id\(number)"], ["RPUSH", keys[list], token])
        guard let other else { return send(once + push, from: client, to: buffer, check) }
        sendTransaction([push, ["LLEN", keys[other]]], exec: once + ["EXEC"], from: client, to: buffer, check)
    }

    /// Mostly uses the keys of the node's own shard, as a cluster client does.
    private func sendToClusterPort(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let own: ShardID = machines[link.machines[1] ?? 0].shard
        let list: Int = client.random.chance(1, in: 6) ? client.random.index(below: keys.count) : 2 * own.rawValue
        let (key, owner): (String, ShardID) = (keys[list], world.owner(of: keys[list]))
        if World.pinnedTag(of: Array(key.utf8), world.rules) != nil {
            return append(to: list, from: client, to: buffer, onError: refuseRedirection(of: key, on: link)) {
                ["RPUSH", $0, $1]
            }
        }
        if owner == own && !options.movesSlots { return append(to: list, from: client, to: buffer) { ["RPUSH", $0, $1] } }
        let follow: (Reply) throws(Violation) -> Void = { [unowned self, unowned client] reply throws(Violation) in
            let slot: Int = World.slot(of: Array(key.utf8))
            guard
                let target = machines.first(where: { reply == .error(Array("MOVED \(slot) machine\($0.id):7400".utf8)) }),
                options.movesSlots ? target.shard != own : target.shard == owner
            else { throw Violation(.placement, "\(key) is in slot \(slot) of shard \(owner), but shard \(own) answers \(reply)") }
            client.nextMachine = target.index
            connections.disconnect(client)
        }
        if options.movesSlots { return append(to: list, from: client, to: buffer, onError: follow) { ["RPUSH", $0, $1] } }
        let token: String = client.nextToken()
        history.refuse(history.invoke([.append(list: list, token: token)], connection: client.connection))
        send(["RPUSH", key, token], from: client, to: buffer) { reply throws(Violation) in if let reply { try follow(reply) } }
    }

    override func checkFinalState() throws(Violation) {
        // Each clock drifts by up to 5%.
        let slack: Nanoseconds = .microseconds(options.wallOffsetMax + world.jumpedMicroseconds + time.nanoseconds / 10_000)
        let states: [StateMachine] = world.finalStates
        let lists: [[String]] = keys.map(world.finalList) + strings.map { tokens(ofString: $0, in: states) }
        try history.check(final: lists, slack: slack)
        world.tolerates(.forgottenOnceID, if: lists.contains { Set($0).count < $0.count })
    }

    func checkConnectionOrder(in states: [StateMachine]) throws(Violation) {
        let listed: [String] = keys.flatMap { world.reader(of: $0, in: states).ask("LRANGE \($0) 0 -1", in: 0).texts ?? [] }
        try history.checkConnectionOrder(inCut: Set(listed + strings.flatMap { tokens(ofString: $0, in: states) }))
    }
}

/// The name of a script for EVALSHA.
func scriptHash(_ source: String) -> String {
    Array(source.utf8).withView { SHA1.hash($0) }.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
}
