import Base

@testable import Lua

/// Generates library calls from a seed, with arguments near each function's edge cases.
struct SampleGenerator {
    var random: RandomGenerator

    init(_ seed: UInt64) { random = RandomGenerator(seed: seed) }

    mutating func pick<Element>(_ elements: [Element]) -> Element { elements[random.index(below: elements.count)] }

    mutating func bytes(_ alphabet: String, most: Int) -> [UInt8] {
        let letters = Array(alphabet.utf8)
        return (0..<random.index(below: most + 1)).map { _ in pick(letters) }
    }

    mutating func integer() -> Sample {
        .number(Double(random.index(below: random.chance(1, in: 4) ? 300 : 12) - random.index(below: 8)))
    }

    /// An index inside a string, or far outside it.
    mutating func place() -> Sample {
        if !random.chance(1, in: 12) { return spoiled(integer()) }
        return .number(
            pick([1e308, -1e308, 0x1p31, -0x1p31, 0x1p32 + 1, 0x1p53, -0x1p63, 0x1p63, .nan, .infinity, 0.5, -0.5, 1.9, -1.9]))
    }

    mutating func number() -> Sample {
        random.chance(1, in: 2) ? integer() : .number(NumberTextTests.value(&random))
    }

    /// Sometimes replaces the sample with a different value.
    mutating func spoiled(_ sample: Sample) -> Sample {
        if !random.chance(1, in: 25) { return sample }
        return pick([.nil, .boolean(true), .text("x"), .text(" 12 "), .number(3.7), .table([])])
    }

    // MARK: string

    mutating func subject() -> Sample { .string(bytes(pick(["ab", "abc12 ()[]%-", "a\0b \n\"\\", "xyzXYZ09_. ,"]), most: 14)) }

    mutating func pattern() -> Sample {
        var text = random.chance(1, in: 6) ? "^" : ""
        for _ in 0..<random.index(below: 5) {
            text += pick([
                "a", "b", ".", "%a", "%d", "%s", "%w", "%W", "[ab]", "[^a]", "[a-c1-2]", "[%d_]", "[^%s,]", "(", ")", "()", "(a)",
                "(.-)", "%1", "%b()",
                "%f[%w]", "x", "[]a]", "%%", "[%]]", "%p", "%l", "%u", "%c", "%x", "%z", "[a-]", " ", "-",
            ])
            if random.chance(1, in: 2) { text += pick(["*", "+", "-", "?"]) }
        }
        if random.chance(1, in: 8) { text += pick(["$", "%", "[", "[^", "%b", "%f", "(", "\0x", "[a"]) }
        return .text(text)
    }

    mutating func directive() -> (text: String, argument: Sample) {
        var text = "%"
        // Omits "#", which glibc sometimes gets wrong.
        for _ in 0..<random.index(below: 3) { text += pick(["-", "+", " ", "0"]) }
        if random.chance(1, in: 2) { text += "\(random.index(below: 30))" }
        if random.chance(1, in: 3) { text += ".\(random.index(below: 25))" }
        let letter = pick(Array("cdiouxXeEfgGqs"))
        text += random.chance(1, in: 40) ? pick(["y", "%", "F", ""]) : String(letter)
        let argument = spoiled(
            "qs".contains(letter) ? subject() : letter == "c" ? .number(Double(random.index(below: 256))) : number())
        return (text, argument)
    }

    mutating func stringCall() -> String {
        switch random.index(below: 16) {
        case 14:
            // All matches of an iterator, with their captures.
            let (subject, pattern) = (subject().source, pattern().source)
            return
                "(function() local t = {} for a, b, c in string.gmatch(\(subject), \(pattern)) do t[#t + 1] = {a, b, c} end return t end)()"
        case 15:
            let function = pick([
                "function(...) return select('#', ...) .. tostring((...)) end", "function(a, b) return b end", "tostring", "{}",
                "function(a) if a == 'a' then return 7 elseif a == 'b' then return true end end",
                "setmetatable({}, {__index = function(t, k) return k .. k end})",
                "setmetatable({}, {__index = {a = 'A', [1] = 'one'}})",
            ])
            return "string.gsub(\(subject().source), \(pattern().source), \(function))"
        case 0, 1, 2:
            var format = ""
            var arguments: [Sample] = []
            for _ in 0..<random.index(below: 4) {
                let (text, argument) = directive()
                format += text + pick(["", " ", "|"])
                arguments.append(argument)
            }
            return Sample.call("string.format", [.text(format)] + arguments)
        case 3, 4:
            return Sample.call(
                "string.find",
                [spoiled(subject()), spoiled(pattern())]
                    + (random.chance(1, in: 4) ? [place(), .boolean(random.chance(1, in: 2))] : []))
        case 5, 6:
            return Sample.call("string.match", [subject(), pattern()] + (random.chance(1, in: 4) ? [place()] : []))
        case 7, 8, 9:
            let replacement: Sample =
                random.chance(1, in: 3)
                ? .table([
                    (.text("a"), pick([.text("X"), .number(7), .boolean(false), .boolean(true)])), (.number(1), .text("first")),
                ])
                : .text(pick(["", "x", "%0", "%1", "<%1%2>", "%%", "%", "%a", "ab"]))
            return Sample.call(
                "string.gsub", [subject(), pattern(), spoiled(replacement)] + (random.chance(1, in: 4) ? [place()] : []))
        case 10: return Sample.call("string.sub", [subject(), place(), place()])
        case 11: return Sample.call("string.byte", [subject(), place(), place()])
        case 12: return Sample.call("string." + pick(["len", "lower", "upper", "reverse"]), [spoiled(subject())])
        default:
            if random.chance(1, in: 2) { return Sample.call("string.rep", [subject(), spoiled(integer())]) }
            return Sample.call(
                "string.char", (0..<random.index(below: 5)).map { _ in spoiled(.number(Double(random.index(below: 257)))) })
        }
    }

    // MARK: libraries that Redis adds

    mutating func additionCall() -> String {
        switch random.index(below: 12) {
        case 10: return settingsCall()
        case 11:
            let data = (0..<random.index(below: 30)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            return Sample.call("struct.unpack", [.text(structFormat()), .string(data), place()])
        case 0, 1: return Sample.call("cjson.encode", [spoiled(value(depth: 3))])
        case 2, 3: return Sample.call("cjson.decode", [.string(json())])
        case 4: return Sample.call("cmsgpack.pack", (0..<random.index(below: 4)).map { _ in value(depth: 3) })
        case 5:
            return Sample.call(
                "cmsgpack." + pick(["unpack", "unpack_one", "unpack_limit"]),
                [.string(messagePack())] + (0..<random.index(below: 3)).map { _ in spoiled(integer()) })
        case 6:
            return Sample.call(
                "struct.pack", [.text(structFormat())] + (0..<5).map { _ in random.chance(1, in: 5) ? subject() : number() })
        case 7:
            return Sample.call(
                "struct.unpack",
                [
                    .text(structFormat()),
                    .string(
                        (0..<random.index(below: 60)).map { _ in
                            UInt8(truncatingIfNeeded: random.next() >> random.next(below: 60))
                        }),
                ])
        case 8: return Sample.call("struct.size", [.text(structFormat())])
        default:
            let name = pick([
                "arshift", "band", "bnot", "bor", "bswap", "bxor", "lshift", "rol", "ror", "rshift", "tobit", "tohex",
            ])
            return Sample.call("bit." + name, (0..<random.index(below: 4)).map { _ in spoiled(number()) })
        }
    }

    /// A call on a new `cjson` instance with one setting changed.
    private mutating func settingsCall() -> String {
        let choices: [Sample] = [
            .boolean(true), .boolean(false), .text("on"), .text("null"), .text("x"), .number(0), .number(1), .number(3), .nil,
        ]
        let arguments = (0..<random.index(below: 4)).map { _ in
            pick(choices)
        }
        let setting = pick([
            "encode_sparse_array", "encode_max_depth", "decode_max_depth", "encode_number_precision", "encode_keep_buffer",
            "encode_invalid_numbers", "decode_invalid_numbers",
        ])
        let use =
            random.chance(1, in: 2)
            ? Sample.call(
                "j.encode",
                [
                    random.chance(1, in: 2)
                        ? value(depth: 3) : .table([(.number(Double(random.index(below: 40))), .number(0.1 / 0.3))])
                ])
            : Sample.call("j.decode", [.string(json())])
        return "(function() local j = cjson.new() \(Sample.call("j." + setting, arguments)) return \(use) end)()"
    }

    /// A value that can usually be encoded as JSON.
    mutating func value(depth: Int) -> Sample {
        switch random.index(below: depth == 0 ? 5 : 8) {
        case 0: return .string(bytes("a\"/\\\n\u{7F}\u{1}é", most: 40))
        case 1, 2: return number()
        case 3: return .boolean(random.chance(1, in: 2))
        case 4: return random.chance(1, in: 20) ? .builtin("string.len") : .null
        case 5, 6: return .array((0..<random.index(below: 5)).map { _ in value(depth: depth - 1) })
        // Only one key, because the order of several keys differs between implementations.
        default: return .table([(random.chance(1, in: 3) ? integer() : .string(bytes("ab/", most: 3)), value(depth: depth - 1))])
        }
    }

    mutating func json() -> [UInt8] {
        var text: [UInt8] = []
        func build(_ generator: inout SampleGenerator, _ depth: Int) {
            switch generator.random.index(below: depth == 0 ? 4 : 7) {
            case 0: text += Array("\(generator.random.index(below: 2000) - 1000)".utf8)
            case 1:
                text += Array(
                    generator.pick(["0.5", "1e3", "-2.25E-3", "12345678901234567890", "0", "-0", "1.0", "0x1F", "inf", "01"]).utf8
                )
            case 2: text += Array(generator.pick(["true", "false", "null", "nul", "NaN"]).utf8)
            case 3:
                text += Array(
                    generator.pick([
                        "\"\"", "\"abc\"", "\"\\u00e9\\n\"", "\"\\ud83d\\ude00\"", "\"\\ud83d\"", "\"a\\/b\"", "\"\\q\"", "\"ü\"",
                    ]).utf8)
            case 4, 5:
                text += Array("[".utf8)
                for index in 0..<generator.random.index(below: 4) {
                    if index > 0 { text += Array(generator.pick([",", " , "]).utf8) }
                    build(&generator, depth - 1)
                }
                text += Array("]".utf8)
            default:
                text += Array("{".utf8)
                for index in 0..<generator.random.index(below: 4) {
                    if index > 0 { text += Array(",".utf8) }
                    text += Array(generator.pick(["\"a\":", "\"b\" : ", "\"\\u0063\":"]).utf8)
                    build(&generator, depth - 1)
                }
                text += Array("}".utf8)
            }
        }
        build(&self, 3)
        damage(&text)
        return text
    }

    mutating func damage(_ bytes: inout [UInt8]) {
        if bytes.isEmpty || !random.chance(1, in: 4) { return }
        let place = random.index(below: bytes.count)
        switch random.index(below: 3) {
        case 0: bytes.removeLast(bytes.count - place)
        case 1: bytes[place] = UInt8(truncatingIfNeeded: random.next())
        default: bytes.insert(pick(Array("{}[],:\"1a \\".utf8)), at: place)
        }
    }

    mutating func messagePack() -> [UInt8] {
        var bytes: [UInt8] = []
        for _ in 0..<random.index(below: 4) {
            bytes += pick([
                [1], [0xFF], [0xA2, 0x61, 0x62], [0xC0], [0xC2], [0xC3], [0x92, 1, 0xA1, 0x78], [0x81, 0xA1, 0x6B, 5],
                [0xCC, 200], [0xCD, 1, 2], [0xCE, 1, 2, 3, 4],
                [0xD0, 0x80], [0xD1, 0xFF, 0], [0xD2, 0xFF, 0, 0, 0], [0xD3, 0xFF, 0, 0, 0, 0, 0, 0, 0],
                [0xCF, 1, 2, 3, 4, 5, 6, 7, 8], [0xCA, 0x3F, 0x80, 0, 0],
                [0xCB, 0x3F, 0xB9, 0x99, 0x99, 0x99, 0x99, 0x99, 0x9A], [0xD9, 2, 0x61, 0x62], [0xDA, 0, 1, 0x61],
                [0xDB, 0, 0, 0, 1, 0x61], [0xDC, 0, 1, 7],
                [0xDD, 0, 0, 0, 1, 7], [0xDE, 0, 1, 1, 2], [0xDF, 0, 0, 0, 1, 1, 2], [0x90], [0x80], [0x81, 0x91, 1, 2],
                [0x91, 0x91, 0x91, 0x91, 0xC0],
            ])
        }
        damage(&bytes)
        return bytes
    }

    mutating func structFormat() -> String {
        var text = ""
        for _ in 0..<random.index(below: 6) {
            text += pick([
                "b", "B", "h", "H", "l", "L", "i", "I", "f", "d", "x", "s", "c", "Bc0", "c3", " ", "<", ">", "!", "!4", "!2",
                "i1",
                "i2", "i3", "I4", "i8", "I16", "i32", "I5",
            ])
            if random.chance(1, in: 60) { text += pick(["y", "3", "!3", "i33", "c99999999999"]) }
        }
        return text
    }
}
