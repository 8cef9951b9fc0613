import Base
import Database
import RESP

/// What a command's work grows with, where its arguments and its reply don't show it. Searches that may end early count for themselves
/// (LPOS, LREM, LINSERT, BITPOS, BITCOUNT, GEOSEARCH), and what removes elements is paid for by what added them.
enum CommandWork {
    case none, database, subscriptions, allKeys, smallestKey, firstKey, scan, pairsOfBytes, registers, growth, result

    /// For each `Command.index` of `table`.
    static func map(_ table: CommandTable) -> [CommandWork] {
        var map = [CommandWork](repeating: .none, count: table.indexCount)
        for command in table.commands {
            for one in [command] + command.subcommands { map[one.index] = CommandWork(one.fullName) }
        }
        return map
    }

    private init(_ name: String) {
        self =
            switch name {
            case "keys", "cluster|countkeysinslot", "cluster|getkeysinslot": .database
            case "pubsub|channels", "pubsub|shardchannels": .subscriptions
            case "sunion", "sunionstore", "zunion", "zunionstore", "bitop": .allKeys
            case "sinter", "sinterstore", "sintercard", "zinter", "zinterstore", "zintercard": .smallestKey
            case "sdiff", "sdiffstore", "zdiff", "zdiffstore", "sort", "sort_ro", "copy", "dump": .firstKey
            case "scan", "sscan", "hscan", "zscan": .scan
            case "lcs": .pairsOfBytes
            case "pfcount", "pfmerge", "pfdebug", "pfselftest": .registers
            case "setrange", "setbit", "bitfield": .growth
            case "zrangestore", "restore": .result
            default: .none
            }
    }

    /// Instructions, by the state before the command.
    func before(_ command: Command, _ words: Arguments, _ execution: Execution) -> Int {
        func sources() -> [Int] {
            (command.keys(in: words) ?? []).filter { $0.flags.contains(.readOnly) }.map { size(words[$0.index], execution) }
        }
        switch self {
        case .none, .result: return 0
        case .database: return execution.keyspace.count * 16
        case .subscriptions: return execution.subscriptions.count * 16
        case .allKeys: return sources().reduce(0, +)
        case .smallestKey, .firstKey:
            let sizes = sources()
            return ((self == .firstKey ? sizes.first : sizes.min()) ?? 0) * sizes.count
        case .scan:
            let all = command.definition.keys.isEmpty ? execution.keyspace.count * 16 : size(words[1], execution)
            let place = (1..<words.count - 1).last { words[$0].equalsIgnoringCase("count") }
            return min(all / 16, max(0, Int(place.flatMap { parseInteger(words[$0 + 1]) } ?? 10))) * 16
        case .pairsOfBytes: return min(size(words[1], execution) + 1, 1 << 24) * min(size(words[2], execution) + 1, 1 << 24) * 16
        // PFSELFTEST has no key.
        case .registers: return words.count == 1 ? 10_000_000 : (words.count - 1) * 4_000
        case .growth: return -size(words[1], execution)
        }
    }

    /// Those that are added by the state after it.
    func after(_ words: Arguments, _ execution: Execution) -> Int {
        self == .growth || self == .result ? size(words[1], execution) : 0
    }

    /// Instructions of a command that did not go through its collections, as its words and its reply show; nil where it may have.
    func endedEarly(_ command: Command, _ words: Arguments, reply: ByteView) -> Int? {
        guard self == .smallestKey || self == .firstKey else { return nil }
        let answer = reply[0] == UInt8(ascii: ":") ? parseInteger(reply.slice(1, reply.count - 3)).map { Int($0) } : nil
        func option(_ name: StaticString) -> ByteView? {
            (1..<words.count - 1).last { words[$0].equalsIgnoringCase(name) }.map { words[$0 + 1] }
        }
        switch command.fullName {
        case "copy": return answer == 0 ? 0 : nil
        case "sintercard", "zintercard":
            guard let answer, answer > 0, option("limit").flatMap({ parseInteger($0) }) == Int64(answer) else { return nil }
            return answer * words.count * 16
        case "sort", "sort_ro":
            guard let pattern = option("by"), pattern.firstIndex(of: UInt8(ascii: "*")) == nil, option("limit") != nil else {
                return nil
            }
            return (answer ?? 0) * 16
        default: return nil
        }
    }

    private func size(_ key: ByteView, _ execution: Execution) -> Int {
        guard let entry = execution.keyspace.find(key) else { return 0 }
        return entry.isString ? entry.stringCount / 32 : entry.elementCount * 16
    }
}
