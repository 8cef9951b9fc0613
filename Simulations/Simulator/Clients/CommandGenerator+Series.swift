import Base
import Database

/// Several commands one behind the other on one key, for values in forms that single commands hardly ever reach.
extension CommandGenerator {
    /// A command that is to come, and its words.
    struct Planned {
        let command: Command
        let words: [[UInt8]]
    }

    /// Draws a series. Each begins with a key that is new.
    mutating func drawSeries() -> [Planned] {
        let series: [[String]]
        switch random.index(below: 4) {
        case 0: series = stream()
        case 1: series = hashWithDeadlines()
        case 2: series = integers()
        default: return list()
        }
        return series.compactMap { words in planned(words.map { Array($0.utf8) }) }
    }

    private func planned(_ words: [[UInt8]]) -> Planned? {
        let name = String(decoding: words[0], as: UTF8.self)
        let full = "\(name)|\(words.count > 1 ? String(decoding: words[1], as: UTF8.self) : "")"
        guard let command = commands.first(where: { $0.fullName == name || $0.fullName == full }) else {
            unreachable("a series is of commands that are drawn: \(name)")
        }
        return Planned(command: command, words: words)
    }

    /// As many entries as fit into nodes, or into a node of nodes, and more; some are delivered, some deleted.
    private mutating func stream() -> [[String]] {
        let key = "stream:\(random.index(below: 3))"
        let count = count(of: .stream, most: random.chance(1, in: 4) ? 150 : 12)
        var series = [["del", key], ["xgroup", "create", key, "g", "0", "mkstream"]]
        series += (1...count).map { ["xadd", key, "5-\($0)", "f", "\($0)"] }
        series.append(["xreadgroup", "group", "g", "c1", "count", "3", "streams", key, ">"])
        if count > 2 { series.append(["xdel", key, "5-2"]) }
        return series
    }

    /// Fields with deadlines that are far off, up to so many that these leave their small form.
    private mutating func hashWithDeadlines() -> [[String]] {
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

    /// A list that begins with an element of a size at a border.
    private mutating func list() -> [Planned] {
        let key = Array("list:\(random.index(below: 3))".utf8)
        let element = [UInt8](repeating: UInt8(ascii: "b"), count: bytes(of: .list))
        let words = [[Array("del".utf8), key], [Array("rpush".utf8), key, element, Array("1".utf8)]]
        return words.compactMap { planned($0) }
    }
}
