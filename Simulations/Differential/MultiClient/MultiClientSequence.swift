import Base

/// One command of one of several connections.
package struct MultiClientStep: Equatable, Sendable {
    package var connection: Int
    /// A word `%3` stands for the id that the server gave connection 3.
    package var words: [Word]
    /// Whether it blocks with a short timeout.
    package var hasShortTimeout = false

    package init(_ connection: Int, _ text: String, hasShortTimeout: Bool = false) {
        self.connection = connection
        words = Step(text).words
        self.hasShortTimeout = hasShortTimeout
    }

    /// The step as shown in reports.
    package var line: String { "[\(connection)] " + Step(words).line }
}

/// A sequence of commands on several connections, with transactions, blocking commands and pub/sub. Each command is
/// sent once the previous one has taken full effect.
package struct MultiClientSequence: Equatable, Sendable {
    package var number: Int
    package var isRESP3: Bool
    package var connections: Int
    package var steps: [MultiClientStep]

    package init(_ steps: [MultiClientStep], connections: Int, isRESP3: Bool = false) {
        number = 0
        self.isRESP3 = isRESP3
        self.connections = connections
        self.steps = steps
    }

    /// Generates sequence `number` of a seed.
    package init(seed: UInt64, number: Int, length: Int, isSharded: Bool = false) {
        var generator = MultiClientGenerator(
            seed: seed &* 0x9E37_79B9_7F4A_7C15 ^ UInt64(number) &* 0xD6E8_FEB8_6659_FD93, isSharded: isSharded)
        self.number = number
        isRESP3 = generator.isRESP3
        connections = generator.connections
        steps = (0..<length).map { _ in generator.draw() }
    }

    /// The commands that compare the final state.
    package static let finalChecks: [Step] =
        ["l0", "l1", "l2"].map { Step("lrange \($0) 0 -1") } + ["z0", "z1"].map { Step("zrange \($0) 0 -1 withscores") }
        + [Step("xrange s0 - +"), pending, Step("mget c0 c1"), Step("dbsize")]

    /// What XPENDING shows, without the time since the delivery.
    private static let pending = Step([
        Word("eval".utf8),
        Word(
            "local all = redis.pcall('xpending', 's0', 'g', '-', '+', 100) for _, one in ipairs(all) do one[3] = 0 end return all"
                .utf8),
        Word("1".utf8), Word("s0".utf8),
    ])
}

/// Generates the commands of a multi-connection sequence.
private struct MultiClientGenerator {
    var random: RandomGenerator
    let isRESP3: Bool
    let connections: Int
    /// In a sharded cluster, a blocking command has one hash tag, and a transaction has only commands on keys. There are no
    /// subscribers, because a message may arrive after the reply to its transaction.
    private let isSharded: Bool
    /// Which connections are inside MULTI, as far as the generator can know.
    private var isInTransaction: [Bool]
    /// Which have sent SUBSCRIBE or PSUBSCRIBE.
    private var maySubscribe: [Bool]
    private var entries = 0

    init(seed: UInt64, isSharded: Bool) {
        self.isSharded = isSharded
        random = RandomGenerator(seed: seed)
        isRESP3 = random.chance(1, in: 2)
        connections = 2 + random.index(below: 5)
        isInTransaction = [Bool](repeating: false, count: connections)
        maySubscribe = isInTransaction
    }

    private mutating func pick(_ texts: String...) -> String { texts[random.index(below: texts.count)] }
    private mutating func list() -> String { "l\(random.index(below: 3))" }
    private mutating func sortedSet() -> String { "z\(random.index(below: 2))" }
    private mutating func text() -> String { "c\(random.index(below: 2))" }
    private mutating func value() -> String { "v\(random.index(below: 100))" }
    private mutating func key() -> String { pick(list(), list(), sortedSet(), text(), "s0") }
    private mutating func number() -> Int { 1 + random.index(below: 3) }

    mutating func draw() -> MultiClientStep {
        let connection = random.index(below: connections)
        switch random.index(below: 20) {
        case 16 where isSharded: return MultiClientStep(connection, transaction(connection))
        case 17 where isSharded && isInTransaction[connection]: return MultiClientStep(connection, write())
        case 0...5: return MultiClientStep(connection, write())
        case 6...11:
            // Connection 0 never blocks, so the sequence can always continue.
            if connection == 0 { return MultiClientStep(connection, write()) }
            // A command in a transaction does not block. One with a short timeout ends before the next step.
            let hasShortTimeout = random.chance(1, in: 8)
            return MultiClientStep(
                connection, blockingCommand(hasShortTimeout ? "0.01" : "0", hasShortTimeout ? 10 : 0),
                hasShortTimeout: hasShortTimeout)
        case 12...15: return MultiClientStep(connection, transaction(connection))
        case 16: return MultiClientStep(connection, channel(connection))
        case 17:
            // Choose a connection that is on the same node in a three-node cluster.
            let others = (0..<connections).filter { $0 % 3 == connection % 3 }
            let other = others[random.index(below: others.count)]
            return MultiClientStep(connection, "client unblock %\(other) " + pick("", "timeout", "error"))
        case 18: return script(connection)
        default: return MultiClientStep(connection, other(connection))
        }
    }

    /// A script or function command, which may be inside a transaction.
    private mutating func script(_ connection: Int) -> MultiClientStep {
        switch random.index(below: 10) {
        case 0...1:
            if isSharded && isInTransaction[connection] { return MultiClientStep(connection, "ping") }
            var step = MultiClientStep(connection, "function load replace")
            step.words.append(MultiClientGenerator.library)
            return step
        case 2...3: return MultiClientStep(connection, "fcall update 2 \(text()) l0 \(value())")
        case 4: return MultiClientStep(connection, "fcall_ro update 2 \(text()) l0 \(value())")
        case 5: return MultiClientStep(connection, "eval redis.call('set',KEYS[1],'5')error('middle') 1 \(text())")
        case 6:
            return MultiClientStep(
                connection, "eval_ro return{redis.pcall('get',KEYS[1]),redis.pcall('incr',KEYS[1])} 1 \(text())")
        case 7:
            return MultiClientStep(
                connection, "eval return{redis.pcall('blmpop',0,1,KEYS[1],'left'),false,{err='MINE'}} 1 \(list())")
        case 8: return MultiClientStep(connection, "eval redis.setresp(3)return{redis.call('hgetall',KEYS[1]),true} 1 none")
        default:
            if getsOwnMessageWithinReply(connection) { return MultiClientStep(connection, "ping") }
            return MultiClientStep(connection, "eval return(redis.call('publish',KEYS[1],'x')) 1 n2")
        }
    }

    private static let library = Word(
        "#!lua name=kvdiff\nredis.register_function('update',function(k,a)return{redis.call('getset',k[1],a[1]),redis.call('rpush','l0',a[1])}end)"
            .utf8)

    /// A write that may unblock a client.
    private mutating func write() -> String {
        switch random.index(below: 14) {
        case 0...3: return pick("rpush", "lpush") + " \(list()) \(value())"
        case 4: return "rpush \(list()) \(value()) \(value()) \(value())"
        case 5...6: return "zadd \(sortedSet()) \(random.index(below: 9)) \(value())"
        case 7: return "zadd \(sortedSet()) 1 \(value()) 2 \(value())"
        case 8...9:
            entries += 1
            return "xadd s0 5-\(entries) f \(value())"
        case 10: return "lmove \(list()) \(list()) " + pick("left", "right") + " " + pick("left", "right")
        case 11: return pick("rename", "copy", "renamenx") + " \(key()) \(key())"
        case 12: return "eval return{redis.call('rpush',KEYS[1],'a','b'),redis.call('lpop',KEYS[1])} 1 \(list())"
        default:
            // Delete the target first: if SORT replaces another value with a list, Redis does not serve the clients blocked on
            // it.
            let sort = "redis.call('sort',KEYS[1],'alpha','store',KEYS[2])"
            return "eval redis.call('del',KEYS[2])return(\(sort)) 2 \(list()) \(list())"
        }
    }

    private mutating func blockingCommand(_ seconds: String, _ milliseconds: Int) -> String {
        // If several keys are non-empty, Redis 7.0 pops from the one that changed first, and 7.2 from the first in the command.
        // So only one of the keys is ever filled.
        let (source, set): (String, String) = (list(), sortedSet())
        let keys = (random.chance(1, in: 3) ? "{\(source)}empty " : "") + source
        let sets = (random.chance(1, in: 3) ? "{\(set)}empty " : "") + set
        let target: String = isSharded ? source : list()
        switch random.index(below: 14) {
        case 0...3: return "blpop \(keys) \(seconds)"
        case 4: return "brpop \(keys) \(seconds)"
        case 5...6:
            return "blmove \(source) \(target) " + pick("left", "right") + " " + pick("left", "right") + " \(seconds)"
        case 7: return "brpoplpush \(source) \(target) \(seconds)"
        case 8: return "blmpop \(seconds) 2 {\(source)}empty \(source) " + pick("left", "right") + " count \(number())"
        case 9...10: return pick("bzpopmin", "bzpopmax") + " \(sets) \(seconds)"
        case 11: return "bzmpop \(seconds) 1 \(sortedSet()) " + pick("min", "max") + " count \(number())"
        case 12: return "xread count \(number()) block \(milliseconds) streams s0 " + pick("$", "5-3")
        default: return "xreadgroup group g " + pick("a", "b") + " count \(number()) block \(milliseconds) streams s0 >"
        }
    }

    private mutating func transaction(_ connection: Int) -> String {
        if isInTransaction[connection] {
            switch random.index(below: 8) {
            case 0...2:
                isInTransaction[connection] = false
                return "exec"
            case 3:
                isInTransaction[connection] = false
                return "discard"
            case 4: return "incr \(text())"
            case 5: return pick("nonsense", "get", "multi", "watch c0", "select 1", "unwatch")
            default: return write()
            }
        }
        switch random.index(below: 5) {
        case 0...1: return "watch \(key())" + (random.chance(1, in: 3) ? " \(key())" : "")
        case 2: return pick("unwatch", "exec", "discard", "reset")
        default:
            isInTransaction[connection] = true
            return "multi"
        }
    }

    /// Before Redis 7.2, a client's own message appears in the middle of the reply to its EXEC.
    private func getsOwnMessageWithinReply(_ connection: Int) -> Bool { isInTransaction[connection] && maySubscribe[connection] }

    private mutating func channel(_ connection: Int) -> String {
        switch random.index(below: 6) {
        case 0...1:
            maySubscribe[connection] = true
            return pick("subscribe n0", "subscribe n1", "subscribe n0 n1", "psubscribe n*", "psubscribe n*")
        // Name the channels, because UNSUBSCRIBE without arguments replies in an unspecified order.
        case 2: return pick("unsubscribe n1 n0", "punsubscribe", "unsubscribe n0")
        default:
            if getsOwnMessageWithinReply(connection) { return "ping" }
            return "publish " + pick("n0", "n1") + " \(value())"
        }
    }

    private mutating func other(_ connection: Int) -> String {
        switch random.index(below: 12) {
        case 0 where isSharded: return pick("del", "exists", "mget") + " \(key()) \(key()) \(key())"
        case 6 where isSharded: return "mset \(text()) \(number()) \(key()) \(number())"
        case 8 where isSharded && isInTransaction[connection]: return "ping"
        case 0...2: return "del \(key())"
        case 3: return "set \(key()) 7"
        case 4...5: return pick("incr", "get") + " \(text())"
        case 6: return "set \(text()) \(number())"
        case 7: return "xgroup create s0 g 0 mkstream"
        case 8: return pick("xgroup destroy s0 g", "ping", "flushdb")
        case 9: return "lrange \(list()) 0 -1"
        case 10: return pick("lpop", "rpop") + " \(list())"
        default: return "move \(key()) 1"
        }
    }
}
