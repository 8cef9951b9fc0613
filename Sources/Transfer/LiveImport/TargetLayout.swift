import Base
import Client
import Database
import RESP

/// Decides which shards of the cluster execute a command of the source. Slots and rules can't change during an import.
struct TargetLayout {
    enum Route {
        case one(Int)
        case all
        /// A command for each of several shards. None depends on another.
        case parts([(shard: Int, command: [[UInt8]])])
        case dependent(CrossShardWrite)
    }

    var slots: SlotMap = SlotMap(shardCount: 1)
    var rules: PlacementRules = PlacementRules()
    let table: CommandTable

    func shard(of key: ByteView) -> Int { slots.shardCount == 1 ? 0 : slots.owner(of: key, rules).rawValue }

    func route(_ arguments: Arguments) throws(Failure) -> Route {
        // Shard 0 reports an unknown command.
        guard slots.shardCount > 1, case .command(let command) = table.resolve(arguments) else { return .one(0) }
        if command.placement == .firstKey { return .one(shard(of: arguments[1])) }
        if command.placement == .allShards { return .all }
        let keys: [Int] = command.routingKeys(in: arguments)
        // Shard 0 also has the subscribers, and passes functions on.
        guard let first = keys.first.map({ shard(of: arguments[$0]) }) else { return .one(0) }
        let isInOneShard: Bool = keys.allSatisfy { shard(of: arguments[$0]) == first }
        if command.name == "sort" { try checkPatterns(ofSort: arguments, keys: keys, isInOneShard: isInOneShard) }
        if isInOneShard { return .one(first) }
        let words: [[UInt8]] = (0..<arguments.count).map { arguments[$0].array }
        // A master replicates a conditional write only if it took effect, so its condition holds in every shard.
        switch command.name {
        case "del", "unlink": return split(words, at: keys, width: 1) { [words[0]] + $0 }
        case "mset", "msetnx": return split(words, at: keys, width: 2) { [Array("MSET".utf8)] + $0 }
        case "msetex":
            let options: ArraySlice<[UInt8]> = words.dropFirst(2 + 2 * keys.count)
            return split(words, at: keys, width: 2) { [words[0], Array("\($0.count / 2)".utf8)] + $0 + options }
        case "smove":
            return .parts([
                (first, [Array("SREM".utf8), words[1], words[3]]),
                (shard(of: arguments[2]), [Array("SADD".utf8), words[2], words[3]]),
            ])
        default:
            guard let write = CrossShardWrite(command, arguments, self) else {
                throw refusal(of: words, keys: keys.map { words[$0] }, "it writes keys in several shards")
            }
            return .dependent(write)
        }
    }

    /// Divides the groups of `width` arguments that begin at the keys.
    private func split(_ words: [[UInt8]], at keys: [Int], width: Int, command: ([[UInt8]]) -> [[UInt8]]) -> Route {
        var groups: [Int: [[UInt8]]] = [:]
        for index in keys { groups[words[index].withView(shard(of:)), default: []] += words[index...].prefix(width) }
        return .parts(groups.map { ($0.key, command($0.value)) })
    }

    /// The keys that BY and GET read are known only to the shard that sorts.
    private func checkPatterns(ofSort arguments: Arguments, keys: [Int], isInOneShard: Bool) throws(Failure) {
        if slots.owners.count == 1 { return }
        var index: Int = 2
        while index + 1 < arguments.count {
            let (option, value): (ByteView, ByteView) = (arguments[index], arguments[index + 1])
            let isPattern: Bool = option.equalsIgnoringCase("by") || option.equalsIgnoringCase("get")
            index += isPattern || option.equalsIgnoringCase("store") ? 2 : 1
            guard isPattern, let star = value.firstIndex(of: UInt8(ascii: "*")) else { continue }
            let prefix: ByteView = value.slice(0, star)
            if isInOneShard && rules.tag(ofPrefix: prefix)?.equals(rules.tag(of: arguments[1])) == true { continue }
            throw refusal(
                of: [arguments[0].array, arguments[1].array], keys: keys.map { arguments[$0].array } + [prefix.array],
                "its keys and those of its pattern may be in several shards")
        }
    }

    /// The error for a command that can't be imported into this layout.
    func refusal(of words: [[UInt8]], keys: [[UInt8]], _ reason: String) -> Failure {
        let names: ByteBuffer = ByteBuffer()
        for key in keys { names.append(key) }
        let rule: String = withExtendedLifetime(names) {
            var reader: ByteReader = ByteReader(names.view)
            return rules.command(joining: keys.map { reader.bytes($0.count) ?? .empty })
        }
        let command: String = words.prefix(2).map { ReplyText.quoted(Array($0.prefix(100))) }.joined(separator: " ")
        return Failure(
            "can't import \(command): \(reason). No part of it was applied. Cancel the import, keep these keys in one shard with "
                + "a rule (\(rule)), and start again. Or cancel it and use --scan, which copies values instead of commands.")
    }

    /// An unused name in the shard of `key`; nil if the rules allow none.
    func temporaryName(beside key: [UInt8]) -> [UInt8]? {
        let wanted: Int = key.withView(shard(of:))
        // Any slot of the shard will do, and that takes far fewer attempts than the key's own.
        for _ in 0..<4 * slots.shardCount {
            let name: [UInt8] = key.prefix(256) + Array(":kvctl-import:\(String(UInt64.random(in: 0...1 << 62), radix: 16))".utf8)
            if name.withView(shard(of:)) == wanted { return name }
        }
        let name: [UInt8] = key.withView { StagedValue.temporaryName(for: $0, rules: rules) }
        return name.withView(shard(of:)) == wanted ? name : nil
    }
}
