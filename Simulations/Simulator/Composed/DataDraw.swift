import ReferenceModel

/// Draws commands for one key, aimed at what the key holds.
struct DataDraw {
    static let types: [String] = ["string", "string", "list", "hash", "set", "zset", "stream"]

    let draw: any Drawing
    let key: String
    let stored: Databases.Stored?

    init(_ draw: any Drawing, key: String) {
        (self.draw, self.key, stored) = (draw, key, draw.model.data.live(key, in: draw.database))
    }

    static func key(of type: String, _ draw: any Drawing) -> String {
        (draw.oneIn(40) ? draw.choice(types) : type) + "\(draw.number(0...(type == "string" ? 2 : 1)))"
    }

    // MARK: arguments

    private var other: String { DataDraw.key(of: String(key.dropLast()), draw) }
    private var database: String { "\(draw.choice(Model.databases))" }
    private var end: String { draw.choice(["LEFT", "RIGHT"]) }
    private var lifetime: Int { draw.number(1...draw.choice([3, 30, 300, 300, 3_000, 100_000])) }
    private var expiryTime: String { "\(draw.model.data.now + (draw.oneIn(4) ? -1 : lifetime))" }
    private var condition: Words { draw.oneIn(2) ? [] : [draw.choice(["NX", "XX", "GT", "LT"])] }
    private var range: Words { draw.oneIn(2) ? ["0", "-1"] : [number(-4...2), number(-3...6)] }
    private var count: Words { draw.oneIn(2) ? [] : ["COUNT", number(1...3)] }
    private var score: String { draw.oneIn(8) ? draw.choice(["inf", "-inf", "1.5", "-0.25", "4294967296"]) : number(-3...9) }

    /// Mostly a unique token. Integers and values above 64 bytes have other encodings.
    static func text(_ draw: any Drawing) -> String {
        if draw.oneIn(8) { return "\(draw.number(draw.choice([-2...9, -2...9, 30_000...40_000, Int.max - 3...Int.max - 3])))" }
        return draw.client.nextToken() + filler("x", count: draw.oneIn(16) ? draw.number(50...300) : 0)
    }

    private var text: String { DataDraw.text(draw) }

    /// Usually an element that the key has.
    private var name: String {
        guard let names = stored?.value.names, !names.isEmpty, !draw.oneIn(4) else { return text }
        return draw.choice(names)
    }

    private var anyName: String { draw.oneIn(3) ? name : text }

    private func number(_ bounds: ClosedRange<Int>) -> String { "\(draw.number(bounds))" }

    private func several(_ part: () -> Words) -> Words { (0..<draw.number(1...3)).flatMap { _ in part() } }

    private func counted(_ words: Words) -> Words { ["\(words.count)"] + words }

    // MARK: commands

    /// Any command, usually on a key of this type. JSON and filters are not among `types`, because older cluster versions
    /// lack them.
    static func command(of usual: String, _ draw: any Drawing) -> Words {
        let type: String = draw.oneIn(8) ? "json" : draw.oneIn(10) ? "filter" : usual
        let data: DataDraw = DataDraw(draw, key: DataDraw.key(of: type, draw))
        if draw.oneIn(3) { return draw.oneIn(5) ? data.databaseCommand() : data.keyCommand() }
        // RENAME and wrong types can leave any value under a name. Most commands should still succeed.
        switch draw.oneIn(8) ? type : data.stored?.value.type ?? type {
        case "string": return data.stringCommand()
        case "list": return data.listCommand()
        case "hash": return data.hashCommand()
        case "set": return data.setCommand()
        case "zset": return data.sortedSetCommand()
        case "json", "ReJSON-RL": return DocumentDraw(draw, key: data.key).command()
        case "filter", "MBbloom--": return FilterFeature.command(on: data.key, draw)
        default: return StreamDraw(draw, key: data.key).command()
        }
    }

    func keyCommand() -> Words {
        switch draw.number(0...15) {
        case 0: [draw.choice(["DEL", "UNLINK"]), key] + (draw.oneIn(3) ? [other] : [])
        case 1: draw.oneIn(2) ? ["EXISTS", key, other] : ["TYPE", key]
        case 2: ["RENAME", key, other]
        case 3...4: ["COPY", key, other] + (draw.oneIn(2) ? ["DB", database] : []) + (draw.oneIn(2) ? ["REPLACE"] : [])
        case 5: ["MOVE", key, database]
        case 6...8: ["PEXPIRE", key, "\(lifetime)"] + condition
        case 9: ["PEXPIREAT", key, expiryTime] + condition
        case 10...11: ["PERSIST", key]
        default: [draw.choice(["PTTL", "PEXPIRETIME"]), key]
        }
    }

    func databaseCommand() -> Words {
        // Each character of the key is kept, or replaced with something that matches it or almost does.
        let pattern: String = key.map {
            draw.oneIn(2) ? "\($0)" : draw.choice(["*", "*", "**", "*\($0)", "?", "\\\($0)", "[\($0)1]", "[^0l]", "[t-a]", ""])
        }.joined()
        let type: Words = draw.oneIn(2) ? [] : ["TYPE", draw.choice(DataDraw.types)]
        return switch draw.number(0...15) {
        case 0: ["FLUSHDB"] + draw.choice([[], ["SYNC"], ["ASYNC"]])
        case 1...3: ["SWAPDB", database, database]
        case 4...7: ["DBSIZE"]
        case 8...9: ["RANDOMKEY"]
        case 10...12: ["KEYS", pattern]
        default: ["SCAN", "0", "COUNT", "100000"] + (draw.oneIn(2) ? [] : ["MATCH", pattern]) + type
        }
    }

    func stringCommand() -> Words {
        switch draw.number(0...15) {
        case 0...1: return ["SET", key, text]
        case 2...5:
            let expiry: Words = draw.choice([
                [], ["KEEPTTL"], ["PX", "\(lifetime)"], ["PX", "\(lifetime)"], ["PXAT", expiryTime],
            ])
            return ["SET", key, text] + draw.choice([[], [], ["NX"], ["XX"]]) + (draw.oneIn(3) ? ["GET"] : []) + expiry
        case 6: return ["MSET"] + several { [other, text] }
        case 7: return draw.oneIn(2) ? ["GETDEL", key] : ["STRLEN", key]
        case 8: return ["GETEX", key] + draw.choice([["PERSIST"], ["PX", "\(lifetime)"], ["PXAT", expiryTime]])
        case 9: return ["INCRBY", draw.oneIn(2) ? key : "counter0", number(-9...9)]
        case 10: return ["APPEND", key, text]
        case 11: return ["SETRANGE", key, number(0...draw.choice([4, 80])), text]
        case 12: return ["MGET"] + several { [other] }
        default: return ["GET", key]
        }
    }

    func listCommand() -> Words {
        switch draw.number(0...13) {
        case 0...4: [draw.choice(["LPUSH", "RPUSH"]), key] + several { [anyName] }
        case 5: [draw.choice(["LPOP", "RPOP"]), key] + (draw.oneIn(2) ? [] : [number(0...3)])
        case 6: ["LMPOP"] + counted([key, other]) + [end] + count
        case 7: ["LMOVE", key, other, end, end]
        case 8: ["LREM", key, number(-1...1), name]
        case 9: draw.oneIn(2) ? ["LTRIM", key] + range : ["LSET", key, number(-3...3), text]
        case 10: ["LLEN", key]
        default: ["LRANGE", key] + range
        }
    }

    func hashCommand() -> Words {
        let fields: Words = ["FIELDS"] + counted(several { [name] })
        return switch draw.number(0...13) {
        case 0...3: ["HSET", key] + several { [anyName, text] }
        case 4: ["HDEL", key] + several { [name] }
        case 5...7: ["HPEXPIRE", key, draw.oneIn(10) ? "0" : "\(lifetime)"] + condition + fields
        case 8: ["HPERSIST", key] + fields
        case 9...10: ["HPEXPIRETIME", key] + fields
        case 11: draw.oneIn(2) ? ["HLEN", key] : ["HGET", key, name]
        default: ["HGETALL", key]
        }
    }

    func setCommand() -> Words {
        switch draw.number(0...8) {
        case 0...3: ["SADD", key] + several { [key == "set0" && !draw.oneIn(10) ? number(-9...40_000) : anyName] }
        case 4: ["SREM", key] + several { [name] }
        case 5: ["SUNIONSTORE", other, key, other]
        case 6: draw.oneIn(2) ? ["SCARD", key] : ["SISMEMBER", key, name]
        default: ["SMEMBERS", key]
        }
    }

    func sortedSetCommand() -> Words {
        switch draw.number(0...11) {
        case 0...4: ["ZADD", key] + draw.choice([[], [], ["NX"], ["XX"]]) + several { [score, anyName] }
        case 5: ["ZREM", key] + several { [name] }
        case 6: [draw.choice(["ZPOPMIN", "ZPOPMAX"]), key] + (draw.oneIn(2) ? [] : [number(1...3)])
        case 7: ["ZMPOP"] + counted([key, other]) + [draw.choice(["MIN", "MAX"])] + count
        case 8: ["ZRANGESTORE", other, key] + range
        case 9: draw.oneIn(2) ? ["ZCARD", key] : ["ZSCORE", key, name]
        default: ["ZRANGE", key] + range + ["WITHSCORES"]
        }
    }

    // MARK: steps

    /// Many TTLs that are set and moved in any order, or commands on a key or hash that has expired but is not yet removed.
    func expiryStep() -> [Words] {
        func timed() -> String { "timed" + number(0...11) }
        switch draw.number(0...2) {
        case 0:
            return (0..<6).map { _ in
                draw.oneIn(2) ? ["SET", timed(), text, "PX", "\(lifetime)"] : ["PEXPIRE", timed(), "\(lifetime)"]
            }
        case 1: return [["MULTI"], ["SET", key, text, "PXAT", "1"], draw.oneIn(2) ? databaseCommand() : keyCommand(), ["EXEC"]]
        default:
            let hashes: [Words] = [timed(), timed()].flatMap {
                [["DEL", $0], ["HSET", $0, "field", text], ["HPEXPIRE", $0, number(1...4), "FIELDS", "1", "field"]]
            }
            return [["MULTI"]] + hashes + [["DBSIZE"], ["EXEC"]]
        }
    }

    /// Enough keys to split the keyspace's table twice, often unevenly. Removing them merges it again.
    func resizingStep() -> [Words] {
        let keys: Words = (0..<draw.number(780...860)).map { "k\($0)" }
        let kept: Int = draw.number(100...300)
        return [["MSET"] + keys.flatMap { [$0, "1"] }, ["DEL"] + keys[kept...], ["DBSIZE"], ["UNLINK"] + keys]
    }

    /// A long value, many keys, or enough elements to leave a compact encoding.
    func bulkCommand(_ type: String) -> Words {
        let many: Words = (0..<draw.choice([20, 126, 140])).map { "many\($0)" }
        switch type {
        case "list": return ["RPUSH", key] + many.map { $0 + filler("x", count: 60) }
        case "hash": return ["HSET", key] + many.flatMap { [$0, text] }
        case "set": return ["SADD", key] + (draw.oneIn(3) ? (0..<510).map { "\($0)" } : many)
        case "zset": return ["ZADD", key] + many.flatMap { [score, $0] }
        case "stream": return ["XADD", key, "*"] + many.flatMap { [$0, text] }
        default:
            if draw.model.data.keys[draw.database]?["many0"] != nil { return ["UNLINK"] + many }
            if draw.oneIn(2) { return ["MSET"] + many.flatMap { [$0, text] } }
            return ["SET", key, String(repeating: draw.client.nextToken(), count: draw.choice([200, 1_000, 4_000]))]
        }
    }
}
