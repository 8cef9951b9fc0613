import Base
import Database
import RESP

/// KV.SHARD WORKLOAD and PREFIXES: what `kvctl shard check` learns from a node (docs/internals/workload.md).
struct WorkloadCommands: LocalCommandFamily {
    let call: LocalCall

    /// The keys of one pattern, among those that one call of PREFIXES looks at.
    private struct Tally {
        var keys: Int = 0
        var bytes: Int = 0
        var largestBytes: Int = 0
        /// The keys that have neither a hash tag nor a rule that pins them.
        var untaggedKeys: Int = 0
        /// A key like `prefix:{name}` that goes with a key `name`; if possible, one that the rules separate from it.
        var companion: [UInt8] = []
        var isSeparated: Bool = false
    }

    private static let measuredKeysMax: Int = 4096
    /// Further patterns count as `KeyPrefix.any`. Whole names may take only half of the places.
    private static let patternsMax: Int = 512

    func workload() {
        let writer: ReplyWriter = connection.writer
        let (workload, commands): (Workload, Int) = (machine.local.workload, Int(clamping: context.statistics.commandsDispatched))
        if arguments.count > 2 {
            guard arguments.count == 3, arguments[2].equalsIgnoringCase("reset") else { return replyError("ERR syntax error") }
            machine.local.workload = Workload(start: (node.uptimeSeconds, commands))
            return writer.ok()
        }
        let clients: [ClientConnection] = node.clients.all
        let lastCommands: [Command] = clients.compactMap { $0.activity.lastCommand?.takeUnretainedValue() }
        let numbers: [(String, Int)] = [
            ("node", Int(node.id.rawValue)), ("seconds", node.uptimeSeconds - workload.start.seconds),
            // CONFIG RESETSTAT may have cleared the count.
            ("commands", commands >= workload.start.commands ? commands - workload.start.commands : commands),
            ("mixed-reads", workload.mixedReadCount),
            ("transactions", workload.transactionCount), ("scripts", workload.scriptCount), ("dropped", workload.droppedCount),
            ("log-readers", lastCommands.count { context.traits.local($0) == .snapshotLog }),
            ("exports", clients.count { $0.tracking?.options.contains(.groups) == true }),
        ]
        writer.map(numbers.count + 1)
        for (name, number) in numbers {
            writer.bulk(text: name)
            writer.integer(number)
        }
        let entries: [Workload.Entry] = workload.all
        writer.bulk("groups")
        writer.array(entries.count)
        for entry in entries {
            let group: KeyGroup = entry.group
            writer.array(9)
            writer.bulk(text: group.kind.rawValue)
            writer.bulk(text: group.command)
            writer.integer(group.calls)
            writer.integer(max(0, context.now.wall.milliseconds - entry.seenAt.milliseconds) / 1000)
            writer.integer(group.publishes ? 1 : 0)
            for words in [group.scripts, group.keys, group.prefixes, group.stems.patterns] {
                writer.array(words.count)
                for word in words { word.withView { writer.bulk($0) } }
            }
        }
    }

    /// The reply is the next cursor, and for each pattern an array of it and the fields of its `Tally`.
    func prefixes() {
        guard let number = parseInteger(arguments[2]), var cursor = KeyCursor(number: UInt64(bitPattern: number)) else {
            return replyError("ERR invalid cursor")
        }
        let rules: PlacementRules = machine.sharding.rules
        let pinsEverything: Bool = rules.all.contains { $0.pattern == KeyPrefix.any && $0.tag != nil }
        var tallies: [[UInt8]: Tally] = [:]
        machine.measureKeys(from: &cursor, count: WorkloadCommands.measuredKeysMax) { key, database, bytes in
            var pattern: [UInt8] = KeyPrefix.pattern(of: key)
            let places: Int = WorkloadCommands.patternsMax / (pattern.last == KeyPrefix.any.last ? 1 : 2)
            if tallies.count >= places && tallies[pattern] == nil { pattern = KeyPrefix.any }
            var tally: Tally = tallies[pattern] ?? Tally()
            tally.keys += 1
            tally.bytes += bytes
            tally.largestBytes = max(tally.largestBytes, bytes)
            let name: ByteView = KeySlot.tag(of: key)
            if name.count == key.count {
                if rules.pinnedTag(of: key) == nil { tally.untaggedKeys += 1 }
            } else if !tally.isSeparated, case let isSeparated = !rules.tag(of: name).equals(rules.tag(of: key)),
                isSeparated || tally.companion.isEmpty,
                // A pinned name may be in another shard.
                !pinsEverything && rules.pinnedTag(of: name) != nil || machine.entry(of: name, database) != nil
            {
                tally.companion = KeyGroup.shortened(key)
                tally.isSeparated = isSeparated
            }
            tallies[pattern] = tally
        }
        let writer: ReplyWriter = connection.writer
        writer.array(2)
        writer.integer(Int64(cursor.number))
        writer.array(tallies.count)
        for (pattern, tally) in tallies.ordered(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            writer.array(6)
            pattern.withView { writer.bulk($0) }
            for value in [tally.keys, tally.bytes, tally.largestBytes, tally.untaggedKeys] { writer.integer(value) }
            tally.companion.withView { writer.bulk($0) }
        }
    }
}
