// Shapes of the hash commands.
enum HashShapes {
    static let family = ShapeFamily("hash", kinds: [.hash], changing + reading)

    private static let changing: [CommandShape] = [
        CommandShape("hset", weight: 30) { g in [g.key(.hash)] + g.several(4, many: 150) { [g.member(), g.value()] } },
        CommandShape("hmset", weight: 5) { g in [g.key(.hash)] + g.several(3) { [g.member(), g.value()] } },
        CommandShape("hsetnx") { g in [g.key(.hash), g.member(), g.value()] },
        CommandShape("hdel") { g in [g.key(.hash)] + g.several(3, many: 30) { [g.member()] } },
        CommandShape("hincrby") { g in [g.key(.hash), g.member(), g.integer()] },
        CommandShape("hincrbyfloat") { g in [g.key(.hash), g.member(), g.float()] },
    ]

    private static let reading: [CommandShape] = [
        CommandShape("hget") { g in [g.key(.hash), g.member()] },
        CommandShape("hmget") { g in [g.key(.hash)] + g.several(4) { [g.member()] } },
        CommandShape("hgetall", .unorderedPairs) { g in [g.key(.hash)] },
        CommandShape("hkeys", .unordered, weight: 5) { g in [g.key(.hash)] },
        CommandShape("hvals", .unordered, weight: 5) { g in [g.key(.hash)] },
        CommandShape("hlen", weight: 5) { g in [g.key(.hash)] },
        CommandShape("hexists", weight: 5) { g in [g.key(.hash), g.member()] },
        CommandShape("hstrlen", weight: 5) { g in [g.key(.hash), g.member()] },
        CommandShape("hrandfield", .choice(.pairs, option: "withvalues"), isSpoilt: false) { g in
            [g.key(.hash)] + g.maybe(75, [g.randomCount()] + g.maybe(50, [g.word("WITHVALUES")]) + g.maybe(3, [g.strange()]))
        },
        CommandShape("hscan", .scan(.pairs), weight: 5, isSpoilt: false) { g in [g.key(.hash)] + Scans.options(g) },
    ]

    static let newerRedis = ShapeFamily(
        "hash", kinds: [.hash],
        [
            CommandShape("hsetex", weight: 20) { g in
                let options = g.maybe(40, [g.word(of: "FNX", "FXX")]) + g.maybe(70, expiry(g, or: "KEEPTTL"))
                let pairs = g.several(3, many: 30) { [g.member(), g.value()] }
                return inAnyOrder(g, options, fields(g, count: pairs.count / 2) + pairs)
            },
            CommandShape("hgetex") { g in
                let names = g.several(4, many: 30) { [g.member()] }
                return inAnyOrder(g, g.maybe(80, expiry(g, or: "PERSIST")), fields(g, count: names.count) + names)
            },
            CommandShape("hgetdel", weight: 5) { g in
                let names = g.several(4, many: 30) { [g.member()] }
                return [g.key(.hash)] + fields(g, count: names.count) + names
            },
            CommandShape("hscan", .scan(.pairs), weight: 3, isSpoilt: false) { g in
                [g.key(.hash), "0".word, g.word("NOVALUES")] + g.maybe(30, [g.word("MATCH"), g.pattern()])
            },
        ])

    /// No TTLs, because Valkey has its own DUMP format for them.
    static let newerValkey = ShapeFamily(
        "hash", kinds: [.hash],
        [
            CommandShape("hsetex", isSpoilt: false) { g in
                let pairs = g.several(3) { [g.member(), g.value()] }
                let options =
                    [g.word(of: "NX", "XX")] + g.maybe(40, [g.word(of: "FNX", "FXX")]) + g.maybe(30, [g.word("KEEPTTL")])
                return [g.key(.hash)] + options + [g.word("FIELDS"), "\(pairs.count / 2)".word] + pairs
            }
        ])

    private static func expiry(_ g: Generator, or other: String) -> [Word] {
        StringShapes.lifetime(g, g.chance(25) ? [g.word(other)] : nil)
    }

    private static func fields(_ g: Generator, count: Int) -> [Word] {
        [g.word("FIELDS"), (g.chance(95) ? "\(count)" : g.pick(["0", "2", "-1", "abc"])).word]
    }

    private static func inAnyOrder(_ g: Generator, _ options: [Word], _ fields: [Word]) -> [Word] {
        [g.key(.hash)] + (g.chance(85) ? options + fields : fields + options)
    }
}

/// What HSCAN, SSCAN and ZSCAN have in common.
enum Scans {
    /// The cursor and options. Only full scans are compared, so the cursor is 0 or invalid.
    static func options(_ g: Generator) -> [Word] {
        [g.chance(95) ? "0".word : g.pick(["abc", "-1", "", "18446744073709551616"]).word]
            + g.maybe(30, [g.word("MATCH"), g.pattern()])
            + g.maybe(30, [g.word("COUNT"), g.count()]) + g.maybe(3, [g.strange()])
    }
}
