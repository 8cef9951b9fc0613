import Base

/// Generates JSON text, CBOR and paths. They use the same few names, so that paths match and names repeat.
struct JSONSource {
    var random: RandomGenerator
    /// The number of values that the current document may still get.
    private var values: Int = 0

    init(_ random: inout RandomGenerator) { self.random = RandomGenerator(seed: random.next()) }

    mutating func pick(_ words: String) -> String {
        let choices: [ArraySlice<UInt8>] = Array(words.utf8).split(separator: 0x20)
        return String(decoding: choices[random.index(below: choices.count)], as: UTF8.self)
    }

    /// A count that is usually small, and sometimes beyond the thresholds of the encodings.
    private mutating func count() -> Int { random.index(below: random.chance(1, in: 12) ? values + 1 : 5) }

    private mutating func begin() { values = random.chance(1, in: 64) ? 6000 : random.chance(1, in: 4) ? 300 : 20 }

    mutating func corrupt(_ bytes: inout [UInt8], tokens: String) {
        repeat {
            if bytes.isEmpty { return }
            let at: Int = random.index(below: bytes.count)
            let end: Int = min(bytes.count, at + 1 + random.index(below: 8))
            switch random.index(below: 5) {
            case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
            case 1: bytes[at] ^= 1 << UInt8(random.index(below: 8))
            case 2: bytes.removeSubrange(at..<end)
            case 3: bytes.insert(contentsOf: pick(tokens).utf8, at: at)
            default: for _ in 0..<(random.chance(1, in: 8) ? 140 : 1) { bytes.insert(contentsOf: bytes[at..<end], at: at) }
            }
        } while random.chance(1, in: 3)
    }

    // MARK: Text

    mutating func text() -> [UInt8] {
        begin()
        return Array(value(depth: 0).utf8)
    }

    private mutating func value(depth: Int) -> String {
        values = max(0, values - 1)
        switch random.index(below: values == 0 || depth > 6 ? 4 : depth == 0 ? 24 : 8) {
        case 0: return pick("null true false 0 1 -1 63 64 2.5 -0 0.1 1e-400 1E+22 9223372036854775807 18446744073709551615")
        case 1: return String(Int64(bitPattern: random.next()) >> random.index(below: 64))
        case 2:
            let number: Double = Double(bitPattern: random.next())
            return number.isFinite && random.chance(1, in: 2) ? "\(number)" : "\(Double(random.index(below: 99999)) / 1000)"
        case 3: return string()
        case let choice where choice % 2 == 0:
            return "[" + (0..<count()).map { _ in value(depth: depth + 1) }.joined(separator: ", ") + "]"
        default:
            let count: Int = count()
            let members: [String] = (0..<count).map { index in
                let name: String = count > 4 ? "k\(random.chance(1, in: 200) ? 0 : index)" : pick("a b c")
                return (random.chance(1, in: 32) ? string() : "\"\(name)\"") + ":" + value(depth: depth + 1)
            }
            return "{" + members.joined(separator: ",\n") + "}"
        }
    }

    private mutating func string() -> String {
        let count: Int = random.chance(1, in: 16) ? random.index(below: values > 300 ? 6000 : 600) : random.index(below: 4)
        return "\"" + String(repeating: pick(#"a ab é 😀 \n \u0001 \ud83d\ude00 \" (a|b)+"#), count: count) + "\""
    }

    // MARK: CBOR

    mutating func cbor() -> [UInt8] {
        var bytes: [UInt8] = []
        begin()
        item(depth: 0, &bytes)
        return bytes
    }

    private mutating func head(_ major: UInt8, _ argument: UInt64, _ bytes: inout [UInt8]) {
        if argument < 24 { return bytes.append(major << 5 | UInt8(argument)) }
        let width: Int = argument < 1 << 8 ? 0 : argument < 1 << 16 ? 1 : argument < 1 << 32 ? 2 : 3
        bytes.append(major << 5 | UInt8(24 + width))
        for index in (0..<1 << width).reversed() { bytes.append(UInt8(truncatingIfNeeded: argument >> (8 * index))) }
    }

    private mutating func item(depth: Int, _ bytes: inout [UInt8]) {
        values = max(0, values - 1)
        switch random.index(below: values == 0 || depth > 6 ? 4 : 8) {
        case 0: head(UInt8(random.index(below: 2)), random.next() >> random.index(below: 64), &bytes)
        case 1: head(7, random.chance(1, in: 2) ? 20 + random.next(below: 3) : random.next() >> 2 | 1 << 40, &bytes)
        case 2: bytes += [0x7F, 0x61, 0x61, 0x62, 0xC3, 0xA9, 0xFF]
        case 3:
            let count: Int = 8 * count()
            head(6, random.chance(1, in: 8) ? 65536 : UInt64(pick("64 65 68 70 71 72 73 77 78 79 80 84 85 86")) ?? 0, &bytes)
            head(2, UInt64(count), &bytes)
            // Without the second bit, no float is infinite.
            for _ in 0..<count { bytes.append(UInt8(truncatingIfNeeded: random.next()) & 0xBF) }
            values = max(0, values - count)
        case let choice:
            let major: UInt8 = choice < 6 ? 4 : 5
            let count: Int = count()
            let isIndefinite: Bool = random.chance(1, in: 4)
            if isIndefinite { bytes.append(major << 5 | 31) } else { head(major, UInt64(count), &bytes) }
            for index in 0..<count {
                if major == 5 { bytes += [0x62, 0x30 + UInt8(index % 64), 0x30 + UInt8(index / 64 % 64)] }
                item(depth: depth + 1, &bytes)
            }
            if isIndefinite { bytes.append(0xFF) }
        }
    }

    // MARK: Paths

    mutating func path() -> [UInt8] { Array((pick("$ $ $ a") + segments(depth: 0)).utf8) }

    private mutating func segments(depth: Int) -> String {
        var text: String = ""
        for _ in 0..<random.index(below: 3) + (depth == 0 ? 1 : 0) {
            if depth < 2 && random.chance(1, in: 5) {
                text += pick("[ ..[") + "?(" + filter(depth: depth + 1) + ")]"
            } else {
                text += pick(
                    ".a .b .k1 .new .* .* [*] ..a ..* ..[0] [0] [-1] [40] [0,0,1] ['a',\"b\"] [1:] [:-1] [::2] [-70:90:3]")
            }
        }
        return text
    }

    private mutating func filter(depth: Int) -> String {
        let left: String = pick("@ @ @ $") + segments(depth: depth)
        switch random.index(below: 8) {
        case 0: return left
        case 1: return "(" + filter(depth: depth) + pick("&& ||") + filter(depth: depth) + ")"
        case 2, 3: return left + "=~" + (random.chance(1, in: 4) ? pick("@ @.a $.b") : "'" + pattern(depth: 0) + "'")
        default: return left + pick("== != < <= > >=") + pick("0 1 2.5 'a' \"ab\" null true [] {} @.a $.b @")
        }
    }

    private mutating func pattern(depth: Int) -> String {
        var text: String = ""
        for _ in 0...random.index(below: 4) {
            if depth < 3 && random.chance(1, in: 4) {
                text += pick("( (?: (?i: (?<n>") + pattern(depth: depth + 1) + ")"
            } else {
                text += pick(#"a b é . ^ $ \b \w \D [a-c] [^\s\]] [[:alpha:]-] \x{1F600} \u00e9 a|b (?ms)a"#)
            }
            if random.chance(1, in: 3) { text += pick("* + ? *? {2} {0,3} {2,} {90}") }
        }
        return text
    }
}
