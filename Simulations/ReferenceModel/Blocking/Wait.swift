/// What a blocking command waits for.
package struct Wait: Sendable {
    package var keys: [String]
    /// As TYPE names it.
    package var type: String
    /// In milliseconds; 0 for none.
    package var timeout: Int
    /// The consumer group of XREADGROUP.
    package var group: String?
    /// Its option CLAIM.
    package var idleMin: Int?

    /// Nil if the command never blocks.
    package init?(_ words: Words) {
        var seconds: String = words[words.count - 1]
        type = words[0].hasPrefix("BZ") ? "zset" : "list"
        switch words[0] {
        case "BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX": keys = words.dropFirst().dropLast()
        case "BLMOVE", "BRPOPLPUSH": keys = [words[1]]
        case "BLMPOP", "BZMPOP": (keys, seconds) = (Array(words.dropFirst(3).prefix(Int(words[2]) ?? 0)), words[1])
        case "XREAD", "XREADGROUP":
            guard let block = words.firstIndex(of: "BLOCK"), let streams = words.firstIndex(of: "STREAMS") else { return nil }
            keys = Array(words.dropFirst(streams + 1).prefix((words.count - streams) / 2))
            (type, timeout, group) = ("stream", Int(words[block + 1]) ?? 0, words[0] == "XREADGROUP" ? words[2] : nil)
            idleMin = words.number(after: "CLAIM")
            return
        default: return nil
        }
        timeout = Int(((Double(seconds) ?? 0) * 1000).rounded(.up))
    }
}

extension DataCommand {
    /// The blocking pops and moves as they behave in a transaction, where they never block.
    static let blocking: [String: DataCommand] = [
        "BLPOP": popOne("LMPOP", "LEFT"), "BRPOP": popOne("LMPOP", "RIGHT"),
        "BZPOPMIN": popOne("ZMPOP", "MIN"), "BZPOPMAX": popOne("ZMPOP", "MAX"),
        "BLMPOP": popMany("LMPOP"), "BZMPOP": popMany("ZMPOP"), "BLMOVE": move("LMOVE"), "BRPOPLPUSH": move("RPOPLPUSH"),
    ]

    private static func popOne(_ name: String, _ end: String) -> DataCommand {
        DataCommand(isWrite: true, keys: { Wait($0)?.keys ?? [] }) { data, database, words in
            let answer: Answer = data.execute([name, "\(words.count - 2)"] + words.dropFirst().dropLast() + [end], in: database)
            return answer.leaves.count > 1 ? .array(answer.leaves) : answer
        }
    }

    private static func popMany(_ name: String) -> DataCommand {
        DataCommand(isWrite: true, keys: { Wait($0)?.keys ?? [] }) { $0.execute([name] + $2.dropFirst(2), in: $1) }
    }

    private static func move(_ name: String) -> DataCommand {
        DataCommand(isWrite: true, keys: { [$0[1], $0[2]] }) { $0.execute([name] + $2.dropFirst().dropLast(), in: $1) }
    }
}

extension Answer {
    /// The parts that are not arrays, depth first.
    var leaves: [Answer] {
        switch self {
        case .array(let parts): parts.flatMap(\.leaves)
        default: [self]
        }
    }
}
