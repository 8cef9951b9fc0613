// Shapes of the stream commands. No id is generated from the clock (a bare `*`), and no command blocks.
enum StreamShapes {
    static let family = ShapeFamily("stream", kinds: [.stream], entries + groups + information)

    private static let entries: [CommandShape] = [
        CommandShape("xadd", weight: 45, isSpoilt: false) { g in
            [g.key(.stream)] + g.maybe(8, [g.word("NOMKSTREAM")]) + g.maybe(15, trimming(g)) + [newID(g)]
                + g.several(3) { [g.member(), g.value()] } + g.maybe(2, ["odd".word])
        },
        CommandShape("xlen", weight: 5) { g in [g.key(.stream)] },
        CommandShape("xrange") { g in [g.key(.stream), bound(g), bound(g)] + g.maybe(40, [g.word("COUNT"), g.count()]) },
        CommandShape("xrevrange") { g in [g.key(.stream), bound(g), bound(g)] + g.maybe(40, [g.word("COUNT"), g.count()]) },
        CommandShape("xdel") { g in [g.key(.stream)] + g.several(3) { [id(g)] } },
        CommandShape("xtrim", weight: 6) { g in [g.key(.stream)] + trimming(g) },
        CommandShape("xsetid", weight: 3) { g in
            [g.key(.stream), id(g)] + g.maybe(30, [g.word("ENTRIESADDED"), entries(g), g.word("MAXDELETEDID"), id(g)])
        },
        CommandShape("xread", weight: 12) { g in
            g.maybe(50, [g.word("COUNT"), g.count()]) + [g.word("STREAMS")] + streams(g) { g.chance(90) ? readID(g) : "$".word }
        },
    ]

    private static let groups: [CommandShape] = [
        CommandShape("xgroup create", weight: 14) { g in
            [g.key(.stream), group(g), g.chance(60) ? id(g) : g.pick(["$", "0"]).word] + g.maybe(50, [g.word("MKSTREAM")])
                + g.maybe(10, [g.word("ENTRIESREAD"), entries(g)])
        },
        CommandShape("xgroup setid", weight: 4) { g in
            [g.key(.stream), group(g), g.chance(60) ? id(g) : "$".word] + g.maybe(10, [g.word("ENTRIESREAD"), entries(g)])
        },
        CommandShape("xgroup destroy", weight: 2) { g in [g.key(.stream), group(g)] },
        CommandShape("xgroup createconsumer", weight: 4) { g in [g.key(.stream), group(g), consumer(g)] },
        CommandShape("xgroup delconsumer", weight: 3) { g in [g.key(.stream), group(g), consumer(g)] },
        CommandShape("xreadgroup", .streamTimes, weight: 25) { g in
            [g.word("GROUP"), group(g), consumer(g)] + g.maybe(50, [g.word("COUNT"), g.count()]) + g.maybe(10, [g.word("NOACK")])
                + [g.word("STREAMS")] + streams(g) { g.chance(70) ? ">".word : readID(g) }
        },
        CommandShape("xack", weight: 8) { g in [g.key(.stream), group(g)] + g.several(3) { [id(g)] } },
        CommandShape("xclaim", weight: 8, isSpoilt: false) { g in
            [g.key(.stream), group(g), consumer(g), idle(g)] + g.several(3) { [id(g)] }
                + g.maybe(20, [g.word("IDLE"), g.pick(["0", "5000000000", "abc", "-1"]).word])
                + g.maybe(10, [g.word("TIME"), "1000".word])
                + g.maybe(20, [g.word("RETRYCOUNT"), g.count()]) + g.maybe(20, [g.word("FORCE")])
                + g.maybe(30, [g.word("JUSTID")])
                + g.maybe(10, [g.word("LASTID"), id(g)])
        },
        CommandShape("xautoclaim", weight: 6, isSpoilt: false) { g in
            [g.key(.stream), group(g), consumer(g), idle(g), id(g)] + g.maybe(40, [g.word("COUNT"), g.count()])
                + g.maybe(30, [g.word("JUSTID")])
        },
    ]

    private static let information: [CommandShape] = [
        CommandShape("xpending", .streamTimes) { g in
            [g.key(.stream), group(g)]
                + g.maybe(
                    60, g.maybe(30, [g.word("IDLE"), idle(g)]) + [bound(g), bound(g), g.count()] + g.maybe(40, [consumer(g)]))
        },
        CommandShape("xinfo stream", .streamTimes, weight: 8) { g in
            [g.key(.stream)] + g.maybe(50, [g.word("FULL")] + g.maybe(40, [g.word("COUNT"), g.count()]))
        },
        CommandShape("xinfo groups", .streamTimes, weight: 6) { g in [g.key(.stream)] },
        CommandShape("xinfo consumers", .streamTimes, weight: 6) { g in [g.key(.stream), group(g)] },
    ]

    static let newerRedis = ShapeFamily(
        "stream", kinds: [.stream],
        [
            CommandShape("xadd", weight: 30, isSpoilt: false) { g in
                [g.key(.stream)] + policy(g) + g.maybe(40, trimming(g)) + [newID(g), g.member(), g.value()]
            },
            CommandShape("xtrim") { g in [g.key(.stream)] + trimming(g) + policy(g) },
            CommandShape("xdelex") { g in [g.key(.stream)] + policy(g) + ids(g) },
            CommandShape("xackdel", weight: 20) { g in [g.key(.stream), group(g)] + policy(g) + ids(g) },
            CommandShape("xread", weight: 4) { g in
                g.maybe(30, [g.word("COUNT"), g.count()]) + [g.word("STREAMS")] + streams(g) { g.chance(80) ? "+".word : id(g) }
            },
        ] + claims + producers)

    /// Only these use the group `q`, and they give its entries distinct old delivery times. CLAIM orders equal times differently.
    private static let claims: [CommandShape] = [
        CommandShape("xgroup create") { g in [g.key(.stream), "q".word, "0".word, g.word("MKSTREAM")] },
        CommandShape("xreadgroup", .streamTimes, weight: 30, isSpoilt: false) { g in
            let idle: Word = g.chance(92) ? "4000000000".word : g.pick(["-1", "abc", "9223372036854775807"]).word
            let id: Word = g.chance(90) ? ">".word : "0".word
            let options: [Word] = g.maybe(60, [g.word("COUNT"), g.count()]) + g.maybe(10, [g.word("NOACK")])
            return [g.word("GROUP"), "q".word, consumer(g), g.word("CLAIM"), idle] + options + [g.word("STREAMS")]
                + streams(g) { id }
        },
        CommandShape("xclaim", isSpoilt: false) { g in
            [g.key(.stream), "q".word, consumer(g), idle(g), id(g), g.word("TIME"), "\(g.number(1...1_000_000_000))".word]
                + g.maybe(50, [g.word("FORCE")])
        },
        CommandShape("xnack", weight: 30) { g in
            let options: [Word] = g.maybe(30, [g.word("FORCE")]) + g.maybe(15, [g.word("RETRYCOUNT"), g.count()])
            return [g.key(.stream), g.chance(60) ? "q".word : group(g), g.word(of: "SILENT", "FAIL", "FATAL")]
                + (g.chance(80) ? ids(g) + options : options + ids(g))
        },
        CommandShape("xpending", .streamTimes) { g in
            [g.key(.stream), "q".word] + g.maybe(80, g.maybe(30, [g.word("IDLE"), idle(g)]) + ["-".word, "+".word, g.count()])
        },
    ]

    /// After an entry in the far future, `*` gives the same ID on both servers, and idempotent ids don't expire.
    private static let producers: [CommandShape] = [
        CommandShape("eval", weight: 14, isSpoilt: false) { g in
            let script: String =
                "redis.pcall('xadd',KEYS[1],'\(future)-0','f','v') return redis.pcall('xadd',KEYS[1],unpack(ARGV))"
            let option: [Word] = g.chance(60) ? [g.word("IDMP"), name(g), name(g)] : [g.word("IDMPAUTO"), name(g)]
            return [script.word, "1".word, g.key(.stream)] + option + g.maybe(15, [g.word("MAXLEN"), g.count()])
                + [g.chance(97) ? "*".word : "5-1".word] + g.several(2) { [name(g), name(g)] }
        },
        CommandShape("xidmprecord", weight: 4, isSpoilt: false) { g in
            [g.key(.stream), name(g), name(g), "\(future)-\(g.number(0...3))".word]
        },
        CommandShape("xcfgset", weight: 4) { g in
            [g.key(.stream)] + g.maybe(50, [g.word("IDMP-DURATION"), g.pick(["100", "100", "86400", "86401", "0", "abc"]).word])
                + g.maybe(70, [g.word("IDMP-MAXSIZE"), g.pick(["1", "2", "100", "10001"]).word])
        },
    ]

    private static let future: Int = 99_999_999_999_999
    private static func name(_ g: Generator) -> Word { g.chance(98) ? g.pick(["a", "b", "7"]).word : "".word }

    private static func policy(_ g: Generator) -> [Word] { g.maybe(85, [g.word(of: "KEEPREF", "DELREF", "ACKED", "ACKED")]) }

    /// Many ids, so that some of them exist.
    private static func ids(_ g: Generator) -> [Word] {
        let recent = max(1, g.streamTime - 25)...max(1, g.streamTime)
        let ids = g.several(30) { [g.chance(99) ? "\(g.number(recent))-\(g.number(0...1))".word : id(g)] }
        return [g.word("IDS"), (g.chance(95) ? "\(ids.count)" : g.pick(["0", "2", "-1", "abc"])).word] + ids
    }

    /// An id for XREAD and XREADGROUP. It is never `+`, which they accept only from Redis 7.4 on.
    private static func readID(_ g: Generator) -> Word {
        let id = id(g)
        return id == "+".word ? "-".word : id
    }

    /// An entry count. Occasionally it is the largest integer, so that further counting overflows.
    private static func entries(_ g: Generator) -> Word { g.chance(10) ? "9223372036854775807".word : g.count() }
    private static func group(_ g: Generator) -> Word { g.chance(95) ? "g\(g.number(1...2))".word : "nogroup".word }
    private static func consumer(_ g: Generator) -> Word { "c\(g.number(1...3))".word }

    /// A minimum idle time that either all pending entries meet, or only those whose delivery time was set far back.
    private static func idle(_ g: Generator) -> Word { g.pick(["0", "0", "0", "4000000000", "-1", "abc"]).word }

    /// An id that is usually greater than all earlier ones.
    private static func newID(_ g: Generator) -> Word {
        switch g.number(0...19) {
        case 0: return id(g)
        case 1:
            return g.pick(["0-0", "abc", "1-", "-1", "", "18446744073709551615-18446744073709551615", "1-2-3", "+", "-"]).word
        case 2...5: return "\(g.nextStreamTime())-*".word
        case 6: return "\(g.nextStreamTime())".word
        default: return "\(g.nextStreamTime())-\(g.number(0...3))".word
        }
    }

    /// An id that may exist.
    private static func id(_ g: Generator) -> Word {
        switch g.number(0...15) {
        case 0: g.pick(["0", "0-0", "abc", "", "1-1-1", "18446744073709551615", "99999-5", "-", "+"]).word
        case 1, 2: "0".word
        case 3: "\(g.number(1...max(1, g.streamTime)))".word
        default: "\(g.number(max(1, g.streamTime - 25)...max(1, g.streamTime)))-\(g.number(0...3))".word
        }
    }

    private static func bound(_ g: Generator) -> Word {
        switch g.number(0...9) {
        case 0...2: "-".word
        case 3...5: "+".word
        case 6: "(".word + id(g)
        default: id(g)
        }
    }

    private static func trimming(_ g: Generator) -> [Word] {
        let by = g.chance(50) ? [g.word("MAXLEN")] : [g.word("MINID")]
        let sign = g.pick([[], ["=".word], ["~".word]])
        let threshold = by[0].lowercasedText == "maxlen" ? g.count() : id(g)
        return by + sign + [threshold] + g.maybe(15, [g.word("LIMIT"), g.count()])
    }

    private static func streams(_ g: Generator, _ id: () -> Word) -> [Word] {
        let count = g.chance(70) ? 1 : 2
        return (0..<count).map { _ in g.key(.stream) } + (0..<(g.chance(97) ? count : 1)).map { _ in id() }
    }
}
