import Base
import Database
import Forms
import RESP

/// The options for generating sequences.
package struct SequenceOptions: Sendable, Equatable {
    /// The seed that determines all sequences.
    package var seed: UInt64 = 1
    /// The number of commands in a sequence, excluding the final reload.
    package var length = 200
    /// Restricts the commands to this family and the generic ones.
    package var family: String?
    /// Whether to include commands that Redis does not have.
    package var includesCoracleOnly = false
    /// Whether to include the hash field expiry commands, which Redis has from 7.4 on.
    package var includesFieldDeadlines = false
    /// Whose newer commands and options to include.
    package var newerPeer: NewerPeer?
    /// Whether to follow the rules of a sharded cluster, and to include transactions.
    package var isSharded: Bool = false

    package init() {}
}

/// A sequence of commands with the settings it runs under.
package struct CommandSequence: Sendable, Equatable {
    /// Its number among those of the seed.
    package var number: Int
    /// Whether the sequence uses RESP3.
    package var isRESP3: Bool
    package var limits: EncodingLimits
    package var steps: [Step]

    /// Generates sequence `number` of a seed.
    package init(_ options: SequenceOptions, number: Int) {
        let seed = options.seed &* 0x9E37_79B9_7F4A_7C15 ^ UInt64(number) &* 0xD6E8_FEB8_6659_FD93
        var random = RandomGenerator(seed: seed)
        isRESP3 = random.chance(1, in: 2)
        limits = EncodingLimits.draw(&random)
        self.number = number
        let chosen = CommandSequence.families(options, &random)
        let families = chosen + (options.newerPeer?.families ?? []).filter { newer in chosen.contains { $0.name == newer.name } }
        let generator = Generator(
            seed: random.next(), kinds: families.flatMap(\.kinds), borders: FormBoundaries(limits.collectionLimits))
        steps = []
        steps.reserveCapacity(options.length + 1)
        let kinds = options.family == nil ? BorderShapes.kinds : families.flatMap(\.kinds)
        while steps.count < options.length {
            if !options.isSharded {
                steps += CommandSequence.steps(families, kinds, generator)
            } else if generator.chance(10) {
                steps += ShardedSteps.transaction(families, generator)
            } else {
                steps += CommandSequence.steps(families, kinds, generator).compactMap(ShardedSteps.adapted)
            }
        }
        steps.removeLast(steps.count - options.length)
        steps.append(.reload)
    }

    /// A sequence with the given steps.
    package init(_ steps: [Step], isRESP3: Bool = false, limits: EncodingLimits = .defaults) {
        number = 0
        self.steps = steps
        self.isRESP3 = isRESP3
        self.limits = limits
    }

    /// Whether it may leave a script or function on the server.
    package var hasScripts: Bool {
        steps.lazy.flatMap(\.commands).contains {
            $0.name.hasPrefix("eval") || $0.name.hasPrefix("fcall") || $0.name == "script" || $0.name == "function"
        }
    }

    /// Chooses all families, or only one or two so that their commands hit the same keys. The generic families are always
    /// included.
    private static func families(_ options: SequenceOptions, _ random: inout RandomGenerator) -> [ShapeFamily] {
        let common =
            ShapeTable.families.filter { ShapeTable.common.contains($0.name) }
            + (options.includesCoracleOnly ? [OwnShapes.family] : [])
            + (options.includesFieldDeadlines ? [FieldDeadlineShapes.family] : [])
        // Scripts call only older commands, and the known differences of a newer server can't be recognized in their results.
        let special = ShapeTable.families.filter {
            !ShapeTable.common.contains($0.name) && (options.newerPeer == nil || $0.name != ScriptShapes.family.name)
        }
        if let wanted = options.family { return ShapeTable.families.filter { $0.name == wanted } + common }
        if random.chance(1, in: 3) { return special + common }
        let first = special[random.index(below: special.count)]
        let second = special[random.index(below: special.count)]
        // Three shares for the chosen families, and one for each generic family.
        return [first, first, second] + common
    }

    /// Generates the next commands. `kinds` are the key kinds for values at encoding thresholds.
    private static func steps(_ families: [ShapeFamily], _ kinds: [KeyKind], _ generator: Generator) -> [Step] {
        if generator.chance(2) { return BorderShapes.steps(generator, kinds) }
        // Reload, so that later commands work on values that were serialized and loaded.
        if generator.number(0...199) == 0 {
            var reload = Step.reload
            reload.isIntermediate = true
            return [reload]
        }
        return [step(families, generator)]
    }

    private static func step(_ families: [ShapeFamily], _ generator: Generator) -> Step {
        if generator.chance(1) { return Step(ConnectionShapes.words(generator)) }
        let shape = generator.pick(families).pick(generator)
        generator.pauses = false
        var name = shape.name.split(separator: " ").map { Word($0.utf8) }
        if generator.chance(10) { name[0] = generator.word(String(decoding: name[0], as: UTF8.self).uppercased()) }
        var words = name + shape.arguments(generator)
        if generator.chance(5), !generator.pauses { corrupt(&words, shape, generator) }
        return Step(words, pauses: generator.pauses)
    }

    /// Makes a command invalid in one random way.
    private static func corrupt(_ words: inout [Word], _ shape: CommandShape, _ generator: Generator) {
        let first = shape.name.split(separator: " ").count
        guard words.count > first, shape.isSpoilt else {
            if words.count > 1 { words.removeLast() }
            return
        }
        let place = generator.number(first...(words.count - 1))
        switch generator.number(0...5) {
        case 0: words.removeLast()
        case 1: words.append(strange(shape, generator))
        case 2: words.remove(at: place)
        case 3: words.append(words[place])
        default: words[place] = strange(shape, generator)
        }
    }

    /// Whether a junk argument could complete an option that Coracle has, and that the peer may lack.
    private static func isNewerOption(_ word: String, of command: String) -> Bool {
        switch command {
        case "zunion", "zunionstore", "zinter", "zinterstore": word == "count"
        case "hsetex": word == "nx" || word == "xx"
        case "hexpire", "hpexpire", "hexpireat", "hpexpireat": word == "xx" || word == "gt" || word == "lt"
        default: false
        }
    }

    /// A junk argument that cannot be read as a TTL short enough to expire during the sequence.
    private static func strange(_ shape: CommandShape, _ generator: Generator) -> Word {
        var word = generator.strange()
        while isNewerOption(word.lowercasedText, of: shape.name) { word = generator.strange() }
        guard shape.name.contains("ex") || shape.name == "set" else { return word }
        while let number = word.withView({ parseInteger($0) }), number > 0, number < 10_000_000 { word = generator.strange() }
        return word
    }
}
