import Database

/// Generates arguments from the syntax in a command's definition, using each argument's kind and name.
extension CommandGenerator {
    mutating func fill(_ arguments: [ArgumentSyntax], _ family: String, _ words: inout [[UInt8]]) {
        // The position of a count for the repeated argument after it (`numkeys key [key ...]`).
        var counter: Int?
        for argument in arguments {
            if argument.isOptional && random.chance(1, in: 2) { continue }
            if argument.kind == .integer && argument.name.hasPrefix("num") { counter = words.count }
            let times = argument.isMultiple ? 1 + random.index(below: 3) : 1
            for time in 0..<times {
                if let token = argument.token, argument.kind != .pureToken, time == 0 || argument.repeatsToken {
                    words.append(Array(token.utf8))
                }
                fill(one: argument, family, &words)
            }
            if let place = counter, argument.isMultiple {
                words[place] = Array(String(times).utf8)
                counter = nil
            }
        }
    }

    private mutating func fill(one argument: ArgumentSyntax, _ family: String, _ words: inout [[UInt8]]) {
        switch argument.kind {
        case .block: fill(argument.arguments, family, &words)
        case .oneof:
            var choice = random.choice(of: argument.arguments)
            choice.isOptional = false
            fill([choice], family, &words)
        case .pureToken: words.append(Array((argument.token ?? argument.name).utf8))
        case .key: words.append(key(family))
        case .pattern: words.append(Array(random.choice(of: ["*", "*:1", "[a-d]*"]).utf8))
        case .double: words.append(score())
        case .integer: words.append(integer(argument.name))
        // Either long past or far in the future.
        case .unixTime:
            let seconds = random.choice(of: ["1000", "4102444800", "4102444800"])
            words.append(Array((argument.name.hasSuffix("milliseconds") ? seconds + "000" : seconds).utf8))
        case .string: words.append(["value", "element"].contains(argument.name) ? value() : member())
        }
    }

    private mutating func integer(_ name: String) -> [UInt8] {
        switch name {
        case "cursor": return [UInt8(ascii: "0")]
        case "seconds": return upTo([2, 2, 10_000])
        case "milliseconds": return upTo([50, 2_000, 1_000_000])
        case "count", "limit", "num-matches", "len": return random.chance(1, in: 8) ? number() : upTo([5])
        default: return number()
        }
    }

    /// A number from 1 up to a randomly chosen limit.
    mutating func upTo(_ limits: [Int]) -> [UInt8] { Array(String(1 + random.index(below: random.choice(of: limits))).utf8) }
}
