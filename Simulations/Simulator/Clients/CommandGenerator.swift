import Base
import Commands
import Database
import Forms
import Structures

/// Draws commands of all families from the command table. Their effects have no model; the replicas are compared instead.
///
/// The keys are in separate databases, with few per family so that commands collide. Arguments come from the syntax in the table
/// (`CommandGenerator+Syntax`), or from templates where they need special values (`CommandGenerator+Forms`). A new command in the
/// table is drawn automatically.
package struct CommandGenerator: Sendable {
    /// The databases for generated commands. Clients select the first one.
    package static let databases = [1, 2]

    /// The commands by family: data types first, generic and server commands last.
    let families: [[Command]]
    var random: RandomGenerator
    /// The approximate maximum size of an argument.
    package var bytesMax = FormBoundaries.bytesMax
    /// The remaining commands of the current sequence, in reverse order.
    private var series: [Planned] = []
    /// Replaces the next key that is drawn.
    private var aimedKey: [UInt8]?

    package init(random: RandomGenerator, table: CommandTable = .standard) {
        self.random = random
        families = table === CommandTable.standard ? CommandGenerator.standardFamilies : CommandGenerator.families(of: table)
    }

    private static let standardFamilies = families(of: .standard)

    private static func families(of table: CommandTable) -> [[Command]] {
        let all = table.commands.flatMap { $0.isContainer ? $0.subcommands : [$0] }.filter(isDrawn)
        return groups.map { group in all.filter { $0.definition.group == group } }.filter { !$0.isEmpty }
    }

    private static let groups: [CommandGroup] = [
        .string, .list, .set, .hash, .sortedSet, .bitmap, .hyperloglog, .geo, .stream, .json, .bloom, .generic, .coracle, .server,
    ]

    /// Whether a command is drawn: it must work on the data of one database and reply without help from another client.
    static func isDrawn(_ command: Command) -> Bool {
        // The replicated form of CONFIG SET. It lowers the limits of the compact encodings.
        if command.fullName == "kv.set-parameter" { return true }
        if command.body == nil || command.flags.contains(.admin) || leftOut.contains(command.fullName) { return false }
        if command.flags.contains(.blocking) && forms[command.fullName] == nil { return false }
        return groups.contains(command.definition.group)
    }

    /// Commands that are not drawn, each for a reason.
    static let leftOut: Set<String> = [
        // Would empty the databases of the other clients.
        "flushall",
        // Needs a DUMP payload. `kvfuzz rdb` generates those.
        "restore",
        // Indexes exist only in database 0, where `SearchApplication` sends them.
        "ft.create", "ft.alter", "ft.dropindex", "ft.aliasadd", "ft.aliasdel", "ft.aliasupdate",
        // A subscribed client cannot send other commands.
        "kv.subscribe", "psubscribe", "ssubscribe", "subscribe", "punsubscribe", "sunsubscribe", "unsubscribe",
        // These involve several connections. The stateful clients send them.
        "publish", "spublish", "watch", "unwatch",
    ]

    /// All commands that are drawn.
    var commands: [Command] { families.flatMap { $0 } }

    /// Draws a command with its arguments.
    package mutating func draw() -> [[UInt8]] { words(of: drawCommand()) }

    /// Draws a write whose first key is the given one. Most suit its type, and change its value in place.
    mutating func drawWrite(to key: [UInt8], of type: ValueType) -> [[UInt8]] {
        let isGeneric: Bool = random.chance(1, in: 10)
        var writes: [Command] = commands(for: isGeneric ? nil : type).filter {
            $0.scope == .write && $0.definition.group != .coracle
        }
        // The other commands for strings replace the value.
        if type == .string && !isGeneric && random.chance(3, in: 4) {
            writes.removeAll { !["append", "setrange", "setbit", "bitfield"].contains($0.fullName) }
        }
        aimedKey = key
        defer { aimedKey = nil }
        return words(of: random.choice(of: writes))
    }

    /// Draws a command that has a poll function, with the given first key.
    mutating func drawPoll(of key: [UInt8], of type: ValueType) -> [[UInt8]] {
        // Filters have only the polls of all keys.
        let polls: [Command] = commands(for: random.chance(1, in: 10) || type == .filter ? nil : type).filter {
            $0.pollArgumentsMin != .max
        }
        let command: Command = random.choice(of: polls)
        aimedKey = key
        defer { aimedKey = nil }
        var words: [[UInt8]] = words(of: command)
        // Without BLOCK it is a read.
        if command.fullName == "xread" { words.insert(contentsOf: [Array("BLOCK".utf8), Array("5".utf8)], at: 1) }
        return words
    }

    /// - Parameter type: nil for the generic commands.
    private func commands(for type: ValueType?) -> [Command] {
        let family: String? = type.map { "\($0.name)" }
        return families.filter {
            family == nil ? $0[0].definition.group == .generic : Self.keyFamily($0[0].definition.group) == family
        }.flatMap { $0 }
    }

    /// Draws a command without its arguments.
    mutating func drawCommand() -> Command {
        if series.isEmpty, random.chance(1, in: 60) { series = drawSeries().reversed() }
        if let next = series.last { return next.command }
        let family = families[random.index(below: families.count)]
        var command = family[random.index(below: family.count)]
        // Reads change nothing, so half of them are redrawn.
        if command.scope == .read, random.chance(1, in: 2) { command = family[random.index(below: family.count)] }
        // Keep FLUSHDB rare: an empty database tests little.
        if command.name == "flushdb", !random.chance(1, in: 8) { command = family[0] }
        return command
    }

    /// Draws arguments for a command.
    mutating func words(of command: Command) -> [[UInt8]] {
        if let next = series.popLast() { return next.words }
        let family = CommandGenerator.keyFamily(command.definition.group)
        var words = Array(command.fullName.utf8).split(separator: UInt8(ascii: "|")).map(Array.init)
        if let forms = CommandGenerator.templates[command.fullName] {
            for part in random.choice(of: forms) { fill(part, family, &words) }
        } else {
            fill(CommandGenerator.syntaxes[command.fullName] ?? command.syntax, family, &words)
        }
        return words
    }

    // Parsing costs more than drawing, so it is done once.
    private static let templates: [String: [[Substring]]] = forms.mapValues { $0.map { $0.split(separator: " ") } }
    private static let syntaxes: [String: [ArgumentSyntax]] = Dictionary(
        uniqueKeysWithValues: standardFamilies.joined().map { ($0.fullName, $0.syntax) })

    // MARK: templates

    /// Expands one word of a template. `a|b|` is one of several words, or none. `$x` is a random value, and `$x,$y` is two values
    /// in a row. A trailing `+` repeats it one to three times, and a trailing `*` many times.
    private mutating func fill(_ part: Substring, _ family: String, _ words: inout [[UInt8]]) {
        if part.utf8.first != UInt8(ascii: "$") {
            let choices = Array(part.utf8).split(separator: UInt8(ascii: "|"), omittingEmptySubsequences: false)
            let choice = choices[choices.count == 1 ? 0 : random.index(below: choices.count)]
            if !choice.isEmpty { words.append(Array(choice)) }
            return
        }
        var part = part
        var times = 1
        let isMany: Bool = part.utf8.last == UInt8(ascii: "*")
        if isMany || part.utf8.last == UInt8(ascii: "+") {
            times =
                isMany && random.chance(1, in: 3) ? count(of: type(family), most: 700) : 1 + random.index(below: isMany ? 80 : 3)
            part = part.dropLast()
        }
        let kinds: [String] = part.utf8.split(separator: UInt8(ascii: ",")).map { String(decoding: $0, as: UTF8.self) }
        for _ in 0..<times { for kind in kinds { fill(kind: kind, family, &words) } }
    }

    private mutating func fill(kind: String, _ family: String, _ words: inout [[UInt8]]) {
        switch kind {
        case "$k": words.append(key(family))
        case "$key": words.append(key(random.choice(of: CommandGenerator.keyFamilies)))
        case "$keys":
            let count = 1 + random.index(below: 3)
            words.append(Array(String(count).utf8))
            for _ in 0..<count { words.append(key(family)) }
        case "$m": words.append(member())
        // An element with a size at an encoding threshold. Its content is fixed, so it recurs.
        case "$b": words.append([UInt8](repeating: UInt8(ascii: "b"), count: bytes(of: type(family))))
        case "$v": words.append(value())
        case "$i": words.append(number())
        case "$n": words.append(upTo([5]))
        case "$f": words.append(score())
        case "$sb": words.append(random.chance(1, in: 3) ? Array("(".utf8) + score() : score())
        case "$lb": words.append(lexicalBound())
        case "$fields":
            let count = 1 + random.index(below: 3)
            words += [Array("FIELDS".utf8), Array(String(count).utf8)]
            for _ in 0..<count { words.append(member()) }
        // Many numbered fields. `$efields` names the same fields for setting their TTLs.
        case "$e":
            for index in 0..<count(of: .hash, most: 700) { words += ["e\(index)", "\(index)"].map { Array($0.utf8) } }
        case "$efields":
            let count = count(of: .hash, most: 700)
            words += ["FIELDS", "\(count)"].map { Array($0.utf8) }
            for index in 0..<count { words.append(Array("e\(index)".utf8)) }
        case "$id": words.append(Array("5-\(random.index(below: 12))".utf8))
        case "$lon": words.append(degrees(180))
        case "$lat": words.append(degrees(85))
        case "$ms": words.append(upTo([50, 2_000, 1_000_000]))
        case "$s": words.append(upTo([2, 2, 10_000]))
        case "$root": words.append(Array(random.choice(of: ["$", "."]).utf8))
        case "$doc": words.append(Array(jsonDocument().utf8))
        case "$json": words.append(Array(jsonValue().utf8))
        case "$path": words.append(Array(jsonPath(to: nil).utf8))
        case "$array", "$number", "$object", "$string", "$flag": words.append(Array(jsonPath(to: kind.dropFirst().first).utf8))
        default: unreachable("a form names what can be drawn: \(kind)")
        }
    }

    // MARK: arguments

    /// The encoding thresholds, for the default limits and for those that KV.SET-PARAMETER sets here.
    private static let borders = [CollectionLimits(), smallLimits].map { FormBoundaries($0) }
    private static let smallLimits: CollectionLimits = {
        var limits = CollectionLimits()
        (limits.listSize, limits.streamNodeEntries) = (8, 1)
        (limits.hashEntries, limits.setEntries, limits.setIntegers, limits.sortedSetEntries) = (8, 8, 8, 8)
        return limits
    }()

    mutating func bytes(of type: ValueType) -> Int {
        CommandGenerator.borders[random.index(below: 2)].drawBytes(of: type, most: bytesMax, &random)
    }

    mutating func count(of type: ValueType, most: Int) -> Int {
        CommandGenerator.borders[random.index(below: 2)].drawCount(of: type, most: most, &random)
    }

    /// The type of a family's keys.
    private func type(_ family: String) -> ValueType {
        ValueType.allCases.first { "\($0.name)" == family } ?? .string
    }

    static let keyFamilies = ["string", "list", "set", "hash", "zset", "stream", "hll", "ReJSON-RL", "MBbloom--"]
    static let keyNames: Set<[UInt8]> = Set(
        keyFamilies.flatMap { (family: String) in (0..<3).map { Array("\(family):\($0)".utf8) } })

    /// Which keys the commands of a group work on.
    private static func keyFamily(_ group: CommandGroup) -> String {
        switch group {
        case .list: "list"
        case .set: "set"
        case .hash: "hash"
        case .sortedSet, .geo: "zset"
        case .stream: "stream"
        case .hyperloglog: "hll"
        case .json: "ReJSON-RL"
        case .bloom: "MBbloom--"
        case .string, .bitmap, .coracle: "string"
        default: ""
        }
    }

    mutating func key(_ family: String) -> [UInt8] {
        if let key = aimedKey.take() { return key }
        let isOwn = !family.isEmpty && !random.chance(1, in: 20)
        let family = isOwn ? family : random.choice(of: CommandGenerator.keyFamilies)
        return Array("\(family):\(random.index(below: 3))".utf8)
    }

    mutating func member() -> [UInt8] {
        switch random.index(below: 8) {
        case 0...3: [UInt8(ascii: "a") + UInt8(random.index(below: 8))]
        case 4...5: Array(String(random.index(below: 600)).utf8)
        case 6: Array("m\(random.index(below: 600))".utf8)
        default: value()
        }
    }

    mutating func value() -> [UInt8] {
        switch random.index(below: 10) {
        case 0...3: return Array(String(random.index(below: 100)).utf8)
        case 4: return score()
        case 5: return []
        case 6: return (0..<random.index(below: 40)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        case 7: return Array(String(FormBoundaries.drawInteger(&random)).utf8)
        case 8:
            let type = random.choice(of: ValueType.allCases)
            let most = min(bytesMax, random.choice(of: [300, 300, 6_000]))
            return [UInt8](
                repeating: UInt8(ascii: "y"), count: CommandGenerator.borders[0].drawBytes(of: type, most: most, &random))
        default: return Array("v\(random.index(below: 10))".utf8)
        }
    }

    mutating func number() -> [UInt8] {
        switch random.index(below: 8) {
        case 0: Array(String(Int64(bitPattern: random.next())).utf8)
        case 1: Array(String(random.index(below: 200)).utf8)
        default: Array(String(random.index(below: 16) - 6).utf8)
        }
    }

    mutating func score() -> [UInt8] {
        random.chance(1, in: 2)
            ? Array(String(random.index(below: 30) - 10).utf8)
            : Array(random.choice(of: ["0.1", "-2.5", "3.25", "1e3", "inf", "-inf", "0", "-0", "1e-7", "17179869184.5"]).utf8)
    }

    private mutating func degrees(_ bound: Int) -> [UInt8] {
        // Most coordinates are close to each other.
        let whole = random.chance(1, in: 4) ? random.index(below: 2 * bound) - bound : 13 + random.index(below: 3)
        return Array("\(whole).\(random.index(below: 10_000))".utf8)
    }

    private mutating func lexicalBound() -> [UInt8] {
        switch random.index(below: 5) {
        case 0: Array("-".utf8)
        case 1: Array("+".utf8)
        default: Array(random.choice(of: ["[", "("]).utf8) + member()
        }
    }
}
