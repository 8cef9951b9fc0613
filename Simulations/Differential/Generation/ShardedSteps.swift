import Base
import Commands
import Database
import RESP

/// Fits generated commands to the documented rules of a sharded cluster, and generates transactions. The usual keys have no hash
/// tags, so most commands with several keys span shards.
package enum ShardedSteps {
    /// The step in a form that a sharded cluster supports; nil if there is none.
    package static func adapted(_ step: Step) -> Step? {
        switch step.name {
        // The keys that a pattern names are in other shards.
        case "sort", "sort_ro": step.words.dropFirst(2).contains { $0.contains(UInt8(ascii: "*")) } ? nil : step
        case "eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro": declaringKeys(step)
        default: step
        }
    }

    /// The keys that a command names.
    package static func keys(of step: Step) -> [Word] {
        let arguments: Arguments = Arguments()
        return command(of: step, arguments)?.routingKeys(in: arguments).map { step.words[$0] } ?? []
    }

    /// Whether a difference is the error for a broken rule of sharding. Shrinking a sequence must not introduce one.
    package static func isRefusal(_ mismatch: Mismatch) -> Bool {
        mismatch.ours.contains("in a sharded cluster") || mismatch.ours.contains("CROSSSLOT")
    }

    private static func command(of step: Step, _ arguments: Arguments = Arguments()) -> Command? {
        arguments.replace(with: step.words)
        return CommandTable.standard.command(for: arguments.views)?.takeUnretainedValue()
    }

    /// Whether a command needs only its keys. A malformed one needs nothing.
    private static func needsOnlyKeys(_ step: Step) -> Bool {
        command(of: step).map { $0.placement == .firstKey || $0.placement == .keys } ?? true
    }

    /// Adds the keys of a script's commands to the declared ones.
    private static func declaringKeys(_ script: Step) -> Step? {
        // One of the fixed scripts names a key itself.
        if script.words.contains(where: { $0.contains("'s1'".utf8) }) { return nil }
        let commands: [Step] = ScriptShapes.commands(of: script)
        guard !commands.isEmpty, let count = script.words[2].withView({ parseInteger($0) }) else { return script }
        guard commands.allSatisfy(needsOnlyKeys) else { return nil }
        let added: [Word] = commands.flatMap(keys(of:))
        var step: Step = script
        step.words[2] = "\(Int(count) + added.count)".word
        step.words.insert(contentsOf: added, at: 3 + Int(count))
        return step
    }

    // MARK: transactions

    /// A transaction. Some watch keys, which the commands before MULTI may change.
    static func transaction(_ families: [ShapeFamily], _ g: Generator) -> [Step] {
        var steps: [Step] = []
        if g.chance(40) {
            steps.append(Step(["watch".word] + g.several(4) { [g.anyKey()] }))
            steps += (0..<g.number(0...2)).map { _ in queued(families, g, mayCopyValues: true) }
            // A BITFIELD whose operations all overflow creates its key, but Redis doesn't count that as a change.
            steps.removeAll { $0.has("bitfield") && $0.has("fail") }
            if g.chance(10) { steps.append(Step("unwatch")) }
        }
        // A transaction can't both copy values between shards and use the whole keyspace.
        let usesKeyspace: Bool = g.chance(15)
        var commands: [Step] = (0..<g.number(1...6)).map { _ in queued(families, g, mayCopyValues: !usesKeyspace) }
        if usesKeyspace {
            let command: String = g.pick(["flushall", "flushdb", "swapdb 0 1", "swapdb 0 1", "swapdb 0 16", "keys *"])
            commands.insert(Step(command), at: g.number(0...commands.count))
        }
        return steps + [Step(transaction: commands)]
    }

    /// The commands that each shard executes for its own keys.
    private static let split: Set<String> = ["mget", "mset", "del", "unlink", "exists", "touch"]

    /// A command whose reply can be compared without further queries.
    private static func queued(_ families: [ShapeFamily], _ g: Generator, mayCopyValues: Bool) -> Step {
        if g.chance(4) { return Step(g.chance(30) ? ["ping".word] : ConnectionShapes.words(g)) }
        while true {
            let shape: CommandShape = g.pick(families).pick(g)
            guard ScriptShapes.isPlain(shape) || ["eval", "eval_ro", "fcall"].contains(shape.name) else { continue }
            g.pauses = false
            let words: [Word] = shape.name.split(separator: " ").map { Word($0.utf8) } + shape.arguments(g)
            guard !g.pauses, let step = adapted(Step(words)), needsOnlyKeys(step), !KnownDifference.isLexical(step) else {
                continue
            }
            if mayCopyValues || split.contains(step.name) || keys(of: step).count < 2 { return step }
        }
    }
}
