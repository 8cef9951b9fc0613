import Base
import Structures

/// The commands that create a value which takes several steps of a move. It has the members, ids and names that `CommandGenerator`
/// draws, so that generated commands change its parts on both sides of the move's cursor.
struct LargeValueDraw {
    private let key: String
    private let count: Int
    /// One such element gives a hash, set or sorted set its large encoding.
    private let long: String
    private let options: RunOptions

    init(key: String, _ options: RunOptions, _ random: inout RandomGenerator) {
        self.key = key
        self.options = options
        // Each step takes a commit.
        let bytes: Int = options.node.moveStep.bytes
        count = bytes < 100 ? 5 : bytes < 1_000 ? 10 : random.choice(of: [12, 40])
        long = filler("m", count: bytes < 1_000 ? random.choice(of: [65, 130]) : random.choice(of: [65, 1_100, 2_500]))
    }

    private var members: [String] { (0..<count).map { $0 < 8 ? String(UnicodeScalar(UInt8(97 + $0))) : "\($0)" } }

    func commands(for type: ValueType, _ random: inout RandomGenerator) -> [[String]] {
        // A compact encoding travels in fragments too, but starts again at each change.
        var elements: [String] = members + (random.chance(7, in: 8) ? [long] : [])
        random.permute(&elements)
        var commands: [[String]] = [["DEL", key]]
        switch type {
        case .string: commands.append(["SET", key, filler("s", count: 30 * count) + long])
        case .list:
            let hasRoom: Bool = options.node.moveStep.bytes >= 1_000 && !options.hasSmallNodes
            commands.append(["RPUSH", key] + elements + (hasRoom ? [filler("m", count: 8_200), "a"] : []))
        case .set: commands.append(["SADD", key] + elements)
        case .sortedSet: commands.append(["ZADD", key] + elements.flatMap { ["\(random.index(below: 12))", $0] })
        case .hash: commands += hash(elements, &random)
        case .stream: commands += stream(&random)
        case .filter:
            // It is either nearly full, so that it grows while it moves, or has several pages.
            let capacity: Int = count > 10 && random.chance(1, in: 2) ? 400 : count + 2
            commands.append(["BF.INSERT", key, "ERROR", "1e-30", "CAPACITY", "\(capacity)", "ITEMS"] + elements)
        case .json: commands.append(["JSON.SET", key, "$", document(&random)])
        }
        if random.chance(1, in: 3) { commands.append(["PEXPIRE", key, random.choice(of: ["400", "1000000", "1000000"])]) }
        return commands
    }

    /// Its array, object or string usually takes it above 1 KiB, from where it is stored in pages and its changes travel as edits.
    private func document(_ random: inout RandomGenerator) -> String {
        let large: Int = random.index(below: 7) / 2
        let array: String = (0..<(large == 0 ? 400 : count)).map { "\($0 * 7)" }.joined(separator: ",")
        let extra: String = (0..<(large == 1 ? 110 : 2)).map { #","member\#($0)":1"# }.joined()
        let text: String = filler("s", count: large == 2 ? 1_100 : 3)
        return #"{"a":[\#(array)],"n":1,"o":{"a":[1,{"n":2}],"n":3,"s":"x","f":false\#(extra)},"s":"\#(text)","f":true}"#
    }

    /// Some fields expire during a move, and some outlive the margin of its verification.
    private func hash(_ fields: [String], _ random: inout RandomGenerator) -> [[String]] {
        var commands: [[String]] = [["HSET", key] + fields.flatMap { [$0, "\(random.index(below: 100))"] }]
        for lifetime in [random.index(below: 600), 9_000, 1_000_000] where random.chance(1, in: 2) {
            commands.append(["HPEXPIRE", key, "\(lifetime)", "FIELDS", "2", random.choice(of: fields), random.choice(of: fields)])
        }
        return commands
    }

    /// Two groups with consumers and pending entries, and idempotent ids.
    private func stream(_ random: inout RandomGenerator) -> [[String]] {
        var commands: [[String]] = (1...min(count, 10)).map { ["XADD", key, "5-\($0)", "a", $0 == 2 ? long : "\($0)"] }
        for group in ["g", "h"] where group == "g" || random.chance(1, in: 2) {
            commands.append(["XGROUP", "CREATE", key, group, "0"])
            for consumer in ["c1", "c2"] {
                commands.append([
                    "XREADGROUP", "GROUP", group, consumer, "COUNT", "\(1 + random.index(below: 3))", "STREAMS", key, ">",
                ])
            }
        }
        if random.chance(1, in: 2) { commands.append(["XNACK", key, "g", "FAIL", "IDS", "1", "5-1"]) }
        for name in members.prefix(random.index(below: 4)) {
            let producer: String = random.choice(of: ["p", "q"])
            // An id expires by the time in its entry's ID. After an entry with the current time, the generator's small IDs are refused.
            commands.append(
                random.chance(1, in: 3)
                    ? ["XADD", key, "IDMP", producer, name, "*", "a", "b"] : ["XIDMPRECORD", key, producer, name, "5-1"])
        }
        return commands
    }
}

extension RunOptions {
    /// Whether lists and streams have nodes of a few elements, so that a short one has the structure of a long one.
    var hasSmallNodes: Bool { seed % 4 != 0 }
}
