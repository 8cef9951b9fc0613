import Base

// Shapes of the string commands.
enum StringShapes {
    static let family = ShapeFamily("string", kinds: [.string, .number], plain + numbers + ranges + setting)

    private static let plain: [CommandShape] = [
        CommandShape("append") { g in [g.key(.string), g.value()] },
        CommandShape("get") { g in [g.either({ [g.key(.string)] }, { [g.key(.number)] })[0]] },
        CommandShape("getdel", weight: 4) { g in [g.key(.string)] },
        CommandShape("getset") { g in [g.key(.string), g.value()] },
        CommandShape("mget") { g in g.several(4) { [g.either({ [g.key(.string)] }, { [g.anyKey()] })[0]] } },
        CommandShape("mset") { g in g.several(3) { [g.key(.string), g.value()] } },
        CommandShape("msetnx") { g in g.several(2) { [g.key(.string), g.value()] } },
        CommandShape("setnx") { g in [g.key(.string), g.value()] },
        CommandShape("strlen") { g in [g.key(.string)] },
    ]

    private static let numbers: [CommandShape] = [
        CommandShape("incr") { g in [g.key(.number)] },
        CommandShape("decr") { g in [g.key(.number)] },
        CommandShape("incrby") { g in [g.key(.number), g.integer()] },
        CommandShape("decrby") { g in [g.key(.number), g.integer()] },
        CommandShape("incrbyfloat", weight: 20) { g in [g.key(.number), g.float()] },
    ]

    private static let ranges: [CommandShape] = [
        CommandShape("getrange") { g in [g.key(.string), g.index(), g.index()] },
        CommandShape("substr", weight: 4) { g in [g.key(.string), g.index(), g.index()] },
        CommandShape("setrange") { g in
            let offset = g.chance(85) ? "\(g.number(0...60))" : g.pick(["-1", "536870912", "1000", "9223372036854775807", "abc"])
            return [g.key(.string), offset.word, g.value()]
        },
        CommandShape("lcs", isSpoilt: false) { g in
            [g.key(.string), g.key(.string)] + g.maybe(25, [g.word("LEN")])
                + g.maybe(
                    50,
                    [g.word("IDX")] + g.maybe(40, [g.word("MINMATCHLEN"), g.count()]) + g.maybe(40, [g.word("WITHMATCHLEN")]))
                + g.maybe(3, [g.strange()])
        },
    ]

    private static let setting: [CommandShape] = [
        CommandShape("set", weight: 30) { g in
            [g.chance(70) ? g.key(.string) : g.key(.number), g.chance(60) ? g.value() : g.integer()] + g.maybe(45, options(g))
        },
        CommandShape("getex") { g in [g.key(.string)] + g.maybe(70, lifetime(g, g.chance(30) ? [g.word("PERSIST")] : nil)) },
        CommandShape("setex") { g in [g.key(.string), g.seconds(), g.value()] },
        CommandShape("psetex") { g in [g.key(.string), g.milliseconds(), g.value()] },
    ]

    static let newerRedis = ShapeFamily(
        "string", kinds: [.string, .number],
        [
            CommandShape("set", weight: 20) { g in conditionalSet(g, condition(g)) },
            CommandShape("delex") { g in [g.key(.string)] + g.maybe(85, condition(g)) },
            // A junk PX before a small number would expire the key during the sequence.
            CommandShape("increx", weight: 30, isSpoilt: false) { g in [g.key(.number)] + boundedIncrement(g) },
            CommandShape("digest") { g in [g.key(.string)] },
            CommandShape("msetex") { g in
                let pairs = g.several(3) { [g.key(.string), comparedValue(g)] }
                let count = g.chance(95) ? "\(pairs.count / 2)" : g.pick(["0", "-1", "abc", "9", "9223372036854775807"])
                return [count.word] + pairs + g.maybe(70, options(g))
            },
        ])

    static let newerValkey = ShapeFamily(
        "string", kinds: [.string],
        [
            CommandShape("set", weight: 3) { g in [g.key(.string), comparedValue(g)] },
            CommandShape("set") { g in conditionalSet(g, [g.word("IFEQ"), comparedValue(g)]) },
            CommandShape("delifeq") { g in [g.key(.string), comparedValue(g)] },
        ])

    /// Options of INCREX, in any order.
    private static func boundedIncrement(_ g: Generator) -> [Word] {
        let isFloat = g.chance(30)
        func number() -> Word { g.chance(60) ? "\(g.number(-5...9))".word : isFloat ? g.float() : g.integer() }
        var parts: [[Word]] = [
            isFloat ? [g.word("BYFLOAT"), number()] : g.maybe(70, [g.word("BYINT"), number()]),
            g.maybe(30, [g.word("LBOUND"), number()]), g.maybe(50, [g.word("UBOUND"), number()]),
            g.maybe(40, [g.word("SATURATE")]),
            g.maybe(50, lifetime(g, g.chance(20) ? [g.word("PERSIST")] : nil) + g.maybe(40, [g.word("ENX")])),
            g.maybe(5, [g.word(of: "ENX", "PERSIST", "SATURATE", "KEEPTTL", "BYINT", "UBOUND")]),
        ]
        parts.swapAt(g.number(0...5), g.number(0...5))
        return parts.flatMap { $0 }
    }

    /// One of a few values, so that comparisons often succeed.
    private static func comparedValue(_ g: Generator) -> Word { g.chance(80) ? g.pick(["a", "10", ""]).word : g.value() }

    private static func condition(_ g: Generator) -> [Word] {
        if g.chance(50) { return [g.word(of: "IFEQ", "IFNE"), comparedValue(g)] }
        let digits = String(comparedValue(g).withView { XXH3.hash($0) }, radix: 16, uppercase: g.chance(30))
        return [g.word(of: "IFDEQ", "IFDNE"), (String(repeating: "0", count: 16 - digits.count) + digits).word]
    }

    private static func conditionalSet(_ g: Generator, _ condition: [Word]) -> [Word] {
        // Redis sends two replies if GET is combined with a malformed digest, which a corrupted command may have.
        let returnsOld = g.chance(30) && !condition[0].lowercasedText.hasPrefix("ifd")
        return [g.key(.string), comparedValue(g)] + (returnsOld ? [g.word("GET")] : []) + condition
            + g.maybe(40, lifetime(g, g.chance(25) ? [g.word("KEEPTTL")] : nil))
    }

    /// Options of SET, in any order.
    private static func options(_ g: Generator) -> [Word] {
        var parts: [[Word]] = []
        if g.chance(40) { parts.append([g.word(of: "NX", "XX")]) }
        if g.chance(30) { parts.append([g.word("GET")]) }
        if g.chance(50) { parts.append(lifetime(g, g.chance(25) ? [g.word("KEEPTTL")] : nil)) }
        if g.chance(3) { parts.append([g.word(of: "NX", "XX", "KEEPTTL", "PERSIST", "EX")]) }
        if parts.count > 1, g.chance(50) { parts.swapAt(0, parts.count - 1) }
        return parts.flatMap { $0 }
    }

    static func lifetime(_ g: Generator, _ other: [Word]?) -> [Word] {
        if let other { return other }
        return g.either(
            { [g.word("EX"), g.seconds()] }, { [g.word("PX"), g.milliseconds()] }, { [g.word("EXAT"), g.unixSeconds()] },
            { [g.word("PXAT"), g.unixMilliseconds()] })
    }
}
