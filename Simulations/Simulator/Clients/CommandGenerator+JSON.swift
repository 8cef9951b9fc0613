import Base

/// JSON documents and paths. A member's name tells its usual type, so that most paths find a value that suits their command.
extension CommandGenerator {
    /// An array, a number, an object, a string and a flag.
    private static let jsonNames: [Character] = ["a", "n", "o", "s", "f"]

    mutating func jsonDocument() -> String {
        let (array, number, inner): (String, String, String) = (jsonValue(for: "a"), jsonValue(for: "n"), jsonValue(for: "o"))
        return #"{"a":\#(array),"n":\#(number),"o":\#(inner),"s":\#(jsonValue(for: "s")),"f":true}"#
    }

    /// Some values are above 1 KiB, and so are stored in pages.
    mutating func jsonValue(for name: Character? = nil) -> String {
        let isLarge: Bool = bytesMax >= 2_000 && random.chance(1, in: 12)
        switch name ?? random.choice(of: CommandGenerator.jsonNames) {
        case "a":
            let count: Int = isLarge ? 300 + random.index(below: 300) : random.index(below: 5)
            return "[" + (0..<count).map { "\($0 * 7)" }.joined(separator: ",") + "]"
        case "n": return random.choice(of: ["0", "3", "-70000", "2.5", "1e300", "9223372036854775807", "18446744073709551615"])
        case "o":
            let extra: String = (0..<(isLarge ? 150 : 0)).map { #","member\#($0)":\#($0)"# }.joined()
            return #"{"a":[1,{"n":2}],"n":\#(random.index(below: 9)),"s":"é\n","f":false\#(extra)}"#
        case "s": return "\"" + String(repeating: "s", count: isLarge ? 1_020 + random.index(below: 10) : 3) + "\""
        default: return random.choice(of: ["true", "false", "null", "{broken"])
        }
    }

    mutating func jsonPath(to name: Character?) -> String {
        let member: Character = name ?? random.choice(of: CommandGenerator.jsonNames)
        if random.chance(3, in: 4) { return random.choice(of: ["$.", "$.", ".", "$..", "..", "$.o.", "$.*."]) + String(member) }
        return random.choice(of: [
            "$.*", "$..*", "$.a[0]", "$.a[-1,0,0]", "$.a[1::2]", "$.a[?(@>7)]", "$.o.member40", "$[?(@.s=~\"^é\")]", "$.new",
            "$.x.y",
            "$[",
        ])
    }
}
