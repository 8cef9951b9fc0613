import Base
import Database
import RESP

/// One value moves between keys of all shards with RENAME. Exactly one of the keys exists at any time.
final class TokenApplication: Application {
    override class var name: String { "token" }

    private static let creations: [String] = [
        "'SET',KEYS[1],'token'", "'RPUSH',KEYS[1],'a',2", "'HSET',KEYS[1],'a',1", "'SADD',KEYS[1],1,2", "'ZADD',KEYS[1],1.5,'a'",
        "'XADD',KEYS[1],'1-1','a',1",
    ]
    /// These run `largeCount` times, so the token exceeds the low limits of `LimitsApplication` and travels in fragments.
    private static let largeCreations: [String] = [
        "'APPEND',KEYS[1],v", "'RPUSH',KEYS[1],v", "'HSET',KEYS[1],i,v", "'SADD',KEYS[1],v..i", "'ZADD',KEYS[1],i,v..i",
        "'XADD',KEYS[1],i,'a',v", "'RPUSH',KEYS[1],i==9 and string.rep(v,12) or i",
    ]
    private static let largeCount: Int = 40
    private static let elementBytes: Int = 80
    private static let sizeCommands: [String] = ["STRLEN", "LLEN", "HLEN", "SCARD", "ZCARD", "XLEN"]

    private lazy var keys: [String] = Self.keys(world)
    private var isCreated: Bool = false
    /// Where the token was last seen.
    private var place: Int = 0

    /// Two in each shard, with different tags.
    private static func keys(_ world: World) -> [String] {
        world.options.shards.flatMap { shard in (2...3).map { "token" + world.tag(in: shard, number: $0) } }
    }

    override func addClients() { addClients(4) }

    override func pause(of client: Client) -> Nanoseconds { Nanoseconds(options.thinkTime.rawValue / 2) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if !isCreated { return create(from: client, to: buffer) }
        if client.index % 2 == 0 { return move(from: client, to: buffer) }
        send(["EXISTS"] + keys, from: client, to: buffer) { reply throws(Violation) in
            guard let reply, reply != .integer(1) else { return }
            throw Violation(.serializability, "EXISTS finds the token \(reply) times")
        }
    }

    private func create(from client: Client, to buffer: ByteBuffer) {
        let isLarge: Bool = client.random.chance(1, in: 2)
        let call: String = client.random.choice(of: isLarge ? Self.largeCreations : Self.creations)
        let script: String =
            "if redis.call('EXISTS',unpack(KEYS))==0 then local v=string.rep('x',\(Self.elementBytes)) "
            + "for i=1,\(isLarge ? Self.largeCount : 1) do redis.call(\(call)) end end"
        send(["EVAL", script, "\(keys.count)"] + keys, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if reply != .null { throw unexpected(reply, to: "EVAL") }
            isCreated = true
        }
    }

    /// Sends a few moves at once, so that the token can enter and leave a shard during one read.
    private func move(from client: Client, to buffer: ByteBuffer) {
        var from: Int = place
        for _ in 0...client.random.index(below: 3) {
            let (source, target): (Int, Int) = (from, client.random.index(below: keys.count))
            from = target
            let rename: [String] = ["RENAME", keys[source], keys[target]]
            if client.random.chance(2, in: 3) {
                send(rename, from: client, to: buffer) { [unowned self] reply throws(Violation) in
                    if let reply { try noteRenamed(reply, source, target) }
                }
                continue
            }
            // The first key chooses the home, which may then have neither the source nor the target.
            let commands: [[String]] = [["TYPE", client.random.choice(of: keys)], rename, ["EXISTS", keys[target]]]
            sendTransaction(commands, from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply else { return }
                guard let replies = reply.elements, replies.count == 3, replies[1] != .ok || replies[2] == .integer(1) else {
                    throw unexpected(reply, to: "EXEC")
                }
                try noteRenamed(replies[1], source, target)
            }
        }
    }

    private func noteRenamed(_ reply: Reply, _ source: Int, _ target: Int) throws(Violation) {
        if reply != .ok && !reply.isError("ERR no such key") { throw unexpected(reply, to: "RENAME") }
        if reply == .ok { place = target } else if place == source { place = (place + 1) % keys.count }
    }

    private static func count(in states: [StateMachine], _ world: World) -> Int {
        keys(world).count { world.reader(of: $0, in: states).ask("EXISTS \($0)", in: 0) == .integer(1) }
    }

    /// No key may have only some fragments of a large token.
    private static func checkSize(in states: [StateMachine], _ world: World) throws(Violation) {
        // The small tokens have up to two elements, or five bytes.
        let sizes: [Int] = [0, 1, 2, 5, largeCount, largeCount * elementBytes]
        for key in keys(world) {
            for command in sizeCommands {
                guard case .integer(let size) = world.reader(of: key, in: states).ask("\(command) \(key)", in: 0) else {
                    continue
                }
                if !sizes.contains(Int(size)) { throw Violation(.transaction, "\(command) of the token is \(size)") }
            }
        }
    }

    override class func checkCut(_ states: [StateMachine], _ world: World) throws(Violation) {
        try checkSize(in: states, world)
        if count(in: states, world) > 1 { throw Violation(.restoration, "the cut has the token twice") }
    }

    override func checkFinalState() throws(Violation) {
        try Self.checkSize(in: world.finalStates, world)
        let count: Int = Self.count(in: world.finalStates, world)
        if count > 1 || isCreated && count == 0 { throw Violation(.transaction, "the token exists \(count) times") }
    }
}
