import ReferenceModel

/// Draws a move, pop or stream read on several keys, for which only elements travel between shards. `DataDraw` rarely finds two keys
/// with data in a short connection, so this fills them first.
struct ElementDraw {
    private let draw: any Drawing
    private let type: String
    /// Two or three distinct keys.
    private let keys: Words

    init(_ draw: any Drawing) {
        let type: String = draw.choice(["list", "set", "zset", "stream"])
        let first: Int = draw.number(0...2)
        self.draw = draw
        self.type = type
        keys = (0..<draw.number(2...3)).map { (draw.oneIn(20) ? draw.choice(DataDraw.types) : type) + "\((first + $0) % 3)" }
    }

    /// There are few, so that two sets often share one.
    private var member: String { draw.choice(["7", "x", "y"]) }
    private var end: String { draw.choice(type == "list" ? ["LEFT", "RIGHT"] : ["MIN", "MAX"]) }
    private var count: Words { draw.oneIn(2) ? [] : ["COUNT", "\(draw.number(1...3))"] }
    private var counted: Words { ["\(keys.count)"] + keys + [end] + count }

    /// Commands that add data to most of the keys.
    func filling() -> [Words] { keys.flatMap { draw.oneIn(4) ? [] : filling(of: $0) } }

    private func filling(of key: String) -> [Words] {
        switch type {
        case "list": [["RPUSH", key, draw.client.nextToken(), member]]
        case "set": [["SADD", key, member, member]]
        case "zset": [["ZADD", key, "\(draw.number(0...9))", member]]
        default: [["XADD", key, "*", "field0", member], ["XGROUP", "CREATE", key, "group0", "0"]]
        }
    }

    func command() -> Words {
        switch type {
        case "list": listCommand()
        case "set": ["SMOVE", keys[0], keys[1], member]
        case "zset": sortedSetCommand()
        default: streamCommand()
        }
    }

    private func listCommand() -> Words {
        switch draw.number(0...6) {
        case 0: ["LMOVE", keys[0], keys[1], end, end]
        case 1: ["RPOPLPUSH", keys[0], keys[1]]
        case 2: draw.oneIn(2) ? ["BLMOVE", keys[0], keys[1], end, end, "0"] : ["BRPOPLPUSH", keys[0], keys[1], "0"]
        case 3: [draw.choice(["BLPOP", "BRPOP"])] + keys + ["0"]
        case 4: ["BLMPOP", "0"] + counted
        default: ["LMPOP"] + counted
        }
    }

    private func sortedSetCommand() -> Words {
        switch draw.number(0...3) {
        case 0: [draw.choice(["BZPOPMIN", "BZPOPMAX"])] + keys + ["0"]
        case 1: ["BZMPOP", "0"] + counted
        default: ["ZMPOP"] + counted
        }
    }

    private func streamCommand() -> Words {
        let inGroup: Bool = !draw.oneIn(3)
        let start: Words = inGroup ? ["XREADGROUP", "GROUP", "group0", "consumer0"] : ["XREAD"]
        let ids: Words = keys.map { _ in inGroup && !draw.oneIn(4) ? ">" : "0" }
        return start + count + ["STREAMS"] + keys + ids
    }
}
