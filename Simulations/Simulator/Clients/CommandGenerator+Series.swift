import Base
import Database

/// Command sequences on one key that build encodings which single commands rarely reach.
extension CommandGenerator {
    /// A planned command and its arguments.
    struct Planned {
        let command: Command
        let words: [[UInt8]]
    }

    /// Draws a sequence. Each starts by deleting its key.
    mutating func drawSeries() -> [Planned] {
        let series: [[String]]
        switch random.index(below: 4) {
        case 0: series = stream()
        case 1: series = hashWithExpiries()
        case 2: series = integers()
        default: return list()
        }
        return series.compactMap { words in planned(words.map { Array($0.utf8) }) }
    }

    private func planned(_ words: [[UInt8]]) -> Planned? {
        let name = String(decoding: words[0], as: UTF8.self)
        let full = "\(name)|\(words.count > 1 ? String(decoding: words[1], as: UTF8.self) : "")"
        guard let command = families.joined().first(where: { $0.fullName == name || $0.fullName == full }) else {
            unreachable("a series uses only generated commands: \(name)")
        }
        return Planned(command: command, words: words)
    }

    /// A stream with a length near the capacity of a node, or of a node of nodes. Some entries are delivered and some deleted.
    private mutating func stream() -> [[String]] {
        let key = "stream:\(random.index(below: 3))"
        let count = count(of: .stream, most: random.chance(1, in: 4) ? 150 : 12)
        var series = [["del", key], ["xgroup", "create", key, "g", "0", "mkstream"]]
        series += (1...count).map { ["xadd", key, "5-\($0)", "f", "\($0)"] }
        series.append(["xreadgroup", "group", "g", "c1", "count", "3", "streams", key, ">"])
        if count > 2 { series.append(["xdel", key, "5-2"]) }
        return series
    }

    /// A hash whose fields have long TTLs, sometimes with too many for the compact encoding.
    private mutating func hashWithExpiries() -> [[String]] {
        let key = "hash:\(random.index(below: 3))"
        let names = (0..<count(of: .hash, most: random.chance(1, in: 2) ? 200 : 10)).map { "e\($0)" }
        return [
            ["del", key], ["hset", key] + names.flatMap { [$0, "1"] },
            ["hpexpire", key, "1000000000", "fields", "\(names.count)"] + names,
        ]
    }

    /// A set of integers of one width.
    private mutating func integers() -> [[String]] {
        let key = "set:\(random.index(below: 3))"
        let widest = random.choice(of: [1 << 14, 1 << 30, 1 << 62])
        return [["del", key], ["sadd", key, "1", "2", "\(widest)"]]
    }

    /// A list whose first element has a size at an encoding threshold.
    private mutating func list() -> [Planned] {
        let key = Array("list:\(random.index(below: 3))".utf8)
        let element = [UInt8](repeating: UInt8(ascii: "b"), count: bytes(of: .list))
        let words = [[Array("del".utf8), key], [Array("rpush".utf8), key, element, Array("1".utf8)]]
        return words.compactMap { planned($0) }
    }
}
