import Base
import Database
import Node

/// Pipelines of appends and reads on two lists in each shard (`ListHistory`). An append is a plain command, a transaction, a script,
/// or a KV.ONCE that is retried until it has a reply. One client uses the cluster port and follows redirections.
final class ListApplication: Application {
    override class var name: String { "lists" }

    private typealias Append = (number: Int, list: Int, token: String)

    private lazy var history: ListHistory = ListHistory { [unowned self] in time + world.skippedTime }
    /// By client: its KV.ONCE that has no reply yet.
    private var retries: [Int: Append] = [:]
    /// The connections on which EVAL has succeeded.
    private var evaluated: Set<Int> = []
    private lazy var keys: [String] = tags.flatMap { ["list:a\($0)", "list:b\($0)"] }

    override func addClients() { addClients(4)[3].listener = .cluster }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if let retry = retries[client.index] { return sendOnce(retry, from: client, to: buffer) }
        if client.listener == .cluster { return sendToClusterPort(client, link, to: buffer) }
        for _ in 0...client.random.index(below: min(options.pipelineMax + 1, 6)) {
            let list: Int = client.random.index(below: keys.count)
            switch client.random.index(below: 12) {
            case 0...3: append(to: list, from: client, to: buffer) { ["RPUSH", $0, $1] }
            case 4...7: read(list, from: client, to: buffer)
            case 8: appendToBoth(list, from: client, to: buffer)
            case 9...10: appendInScript(to: list, from: client, link, to: buffer)
            default:
                let token: String = drawToken(client)
                let append: Append = (history.invoke([.append(list: list, token: token)], connection: nil), list, token)
                retries[client.index] = append
                sendOnce(append, from: client, to: buffer)
                // Leave while the command is in flight, and retry it on another node.
                if phase == .safety && client.random.chance(1, in: 3) { client.leavesEarly = true }
                return
            }
        }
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
        let number: Int = history.invoke([.append(list: list, token: token)], connection: client.connection)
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
        let number: Int = history.invoke([], connection: client.connection)
        let readsLength: Bool = client.random.chance(1, in: 2)
        send(readsLength ? ["LLEN", keys[list]] : ["LINDEX", keys[list], "-1"], from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if !readsLength && reply != .null && reply.text == nil { throw unexpected(reply, to: "LINDEX") }
            history.complete(number, [readsLength ? .length(list: list, try length(reply)) : .last(list: list, reply.text)])
        }
    }

    /// Appends to both lists of a shard in one transaction.
    private func appendToBoth(_ list: Int, from client: Client, to buffer: ByteBuffer) {
        let appends: [(list: Int, token: String)] = [(list, drawToken(client)), (list ^ 1, drawToken(client))]
        let number: Int = history.invoke(appends.map { .append(list: $0.list, token: $0.token) }, connection: client.connection)
        sendTransaction(appends.map { ["RPUSH", keys[$0.list], $0.token] }, from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            guard let replies = reply.elements, replies.count == 2 else { throw unexpected(reply, to: "EXEC") }
            let lengths: [Int] = [try length(replies[0]), try length(replies[1])]
            history.complete(number, zip(appends, lengths).map { .append(list: $0.list, token: $0.token, length: $1) })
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
                || origin.node?.stateFilesInstalled != 0
            guard reply.isError("NOSCRIPT") && mayForget else { throw unexpected(reply, to: "EVALSHA after EVAL") }
            evaluated.remove(connection)
        }
        append(to: list, from: client, to: buffer, onError: onError) { ["EVALSHA", scriptHash(source), "1", $0, $1] }
    }

    private func sendOnce(_ append: Append, from client: Client, to buffer: ByteBuffer) {
        let (number, list, token): Append = append
        history.noteAttempt(number)
        send(["KV.ONCE", "id\(number)", "RPUSH", keys[list], token], from: client, to: buffer) {
            [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return history.refuseAttempt(number) }
            retries[client.index] = nil
            history.complete(number, [.append(list: list, token: token, length: try length(reply))])
        }
    }

    /// Mostly uses the keys of the node's own shard, as a cluster client does.
    private func sendToClusterPort(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let own: ShardID = machines[link.machines[1] ?? 0].shard
        let list: Int = client.random.chance(1, in: 6) ? client.random.index(below: keys.count) : 2 * own.rawValue
        let (key, owner): (String, ShardID) = (keys[list], world.owner(of: keys[list]))
        if owner == own { return append(to: list, from: client, to: buffer) { ["RPUSH", $0, $1] } }
        let follow: (Reply) throws(Violation) -> Void = { [unowned self, unowned client] reply throws(Violation) in
            let slot: Int = World.slot(of: Array(key.utf8))
            guard
                let target = world.group(owner).first(where: { reply == .error(Array("MOVED \(slot) machine\($0.id):7400".utf8)) }
                )
            else { throw Violation(.placement, "\(key) is in slot \(slot) of shard \(owner), but shard \(own) answers \(reply)") }
            client.nextMachine = target.index
            connections.disconnect(client)
        }
        let token: String = client.nextToken()
        history.refuse(history.invoke([.append(list: list, token: token)], connection: client.connection))
        send(["RPUSH", key, token], from: client, to: buffer) { reply throws(Violation) in if let reply { try follow(reply) } }
    }

    override func checkFinalState() throws(Violation) {
        // Each clock drifts by up to 5%.
        let slack: Nanoseconds = .microseconds(options.wallOffsetMax + world.jumpedMicroseconds + time.nanoseconds / 10_000)
        try history.check(final: keys.map(world.finalList), slack: slack)
    }
}

/// The name of a script for EVALSHA.
func scriptHash(_ source: String) -> String {
    Array(source.utf8).withView { SHA1.hash($0) }.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
}
