import Base
import RESP

/// A command that each shard can execute for its own keys, so that no value has to travel.
package struct CommandSplit {
    package struct Part {
        package let shard: ShardID
        /// The arguments of the part, as indexes into those of the command.
        package fileprivate(set) var indexes: [Int]
    }

    /// In the order of their shards.
    package private(set) var parts: [Part] = []
    private let command: Command
    /// The shard of each key.
    private var owners: [ShardID] = []

    /// Nil if the command can't be split.
    package init?(_ command: Command, _ arguments: Arguments, _ slots: SlotMap, _ rules: PlacementRules) {
        self.command = command
        switch command.definition.sharding {
        case .placed, .gathered, .elements: return nil
        case .allShards:
            parts = slots.owners.map { Part(shard: $0, indexes: Array(0..<arguments.count)) }
            return
        case .split, .splitValues: break
        }
        let step: Int = command.definition.keys[0].stepThroughAllArguments ?? 1
        let end: Int = arguments.count - command.argumentsAfterKeys
        if (end - 1) % step != 0 { return nil }
        owners = (0..<(end - 1) / step).map { slots.owner(of: arguments[1 + $0 * step], rules) }
        // By shard: first the number of its keys, and then the position of its part.
        var table: [Int] = Array(repeating: 0, count: slots.shardCount)
        for owner in owners { table[owner.rawValue] += 1 }
        parts.reserveCapacity(min(owners.count, table.count))
        for shard in 0..<table.count where table[shard] > 0 {
            var indexes: [Int] = []
            indexes.reserveCapacity(1 + table[shard] * step)
            indexes.append(0)
            table[shard] = parts.count
            parts.append(Part(shard: ShardID(shard), indexes: indexes))
        }
        for (key, owner) in owners.enumerated() {
            for offset in 1...step { parts[table[owner.rawValue]].indexes.append(key * step + offset) }
        }
        for index in end..<arguments.count { for part in parts.indices { parts[part].indexes.append(index) } }
    }

    /// Writes the command's reply, given the RESP2 reply of each part.
    package func merge(_ replies: [[UInt8]], _ execution: Execution, random: UInt64, to writer: ReplyWriter) {
        guard case .splitValues = command.definition.sharding else {
            return ReplyMerge(command).write(replies, execution, random: random, to: writer)
        }
        if ReplyMerge.writeFirstError(of: replies, to: writer) { return }
        var positions: [Int] = Array(repeating: 0, count: (parts.last?.shard.rawValue ?? 0) + 1)
        for (position, part) in parts.enumerated() { positions[part.shard.rawValue] = position }
        var offsets: [Int] = replies.map { $0.firstIndex(of: 0x0A).map { $0 + 1 } ?? $0.count }
        writer.array(owners.count)
        for owner in owners {
            let position: Int = positions[owner.rawValue]
            replies[position].withView { reply in
                let rest: ByteView = reply.dropFirst(offsets[position])
                var scanner: ReplyScanner = ReplyScanner()
                guard case .reply(let count, _) = scanner.next(in: rest) else { return writer.null() }
                offsets[position] += count
                if rest[1] == UInt8(ascii: "-") { writer.null() } else { writer.preformatted(rest.slice(0, count)) }
            }
        }
    }
}

extension Command {
    /// Whether a call is a well-formed write that each shard executes for its own keys, such as MSET or DEL.
    package func isSplitWrite(argumentCount: Int) -> Bool {
        guard scope == .write, case .split = definition.sharding, let step = definition.keys[0].stepThroughAllArguments else {
            return false
        }
        return (argumentCount - 1) % step == 0
    }

    /// Whether one call with the keys of two such calls has the effect of both, and the reply of either.
    package var joinsCalls: Bool { if case .split(.status) = definition.sharding { true } else { false } }
}
