// Shapes of the hash field expiry commands, which Redis has from 7.4 on. Their errors are those of Redis 8.8.
enum FieldDeadlineShapes {
    static let family = ShapeFamily("field-deadlines", kinds: [.hash], setting + asking)

    private static let setting: [CommandShape] = [
        CommandShape("hexpire") { g in [g.key(.hash), g.seconds()] + options(g) },
        CommandShape("hpexpire", weight: 20) { g in [g.key(.hash), g.milliseconds()] + options(g) },
        CommandShape("hexpireat") { g in [g.key(.hash), g.unixSeconds()] + options(g) },
        CommandShape("hpexpireat") { g in [g.key(.hash), g.unixMilliseconds()] + options(g) },
        CommandShape("hpersist") { g in [g.key(.hash)] + fields(g) },
    ]

    private static let asking: [CommandShape] = ["httl", "hpttl", "hexpiretime", "hpexpiretime"].map { name in
        CommandShape(name, .remaining) { g in [g.key(.hash)] + fields(g) }
    }

    private static func options(_ g: Generator) -> [Word] {
        let condition = g.maybe(40, [g.word(of: "NX", "XX", "GT", "LT")] + g.maybe(10, [g.word("NX")]))
        return g.chance(70) ? condition + fields(g) : fields(g) + condition
    }

    private static func fields(_ g: Generator) -> [Word] {
        let fields = g.several(4, many: 30) { [g.member()] }
        return [g.word("FIELDS"), (g.chance(95) ? "\(fields.count)" : "2").word] + fields
    }
}
