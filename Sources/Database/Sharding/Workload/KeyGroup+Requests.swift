import Base
import RESP

/// How a request uses its keys.
extension KeyGroup {
    /// The keys of a command, and the commands of a MULTI block, beyond this number are not looked at.
    private static let inspectedMax: Int = 256

    /// - Parameter command: a client's command, or one in a MULTI block.
    init?(_ command: Command, _ arguments: Arguments, isWrapped: Bool = false, _ execution: Execution) {
        if command.kind == .once {
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: 2, count: arguments.count - 2)
            guard case .command(let wrapped) = execution.table.resolve(inner), wrapped.kind != .once else { return nil }
            self.init(wrapped, inner, isWrapped: true, execution)
            if wrapped.mayWait(inner) { kind = .once }
            return
        }
        guard command.placement == .firstKey || command.placement == .keys else { return nil }
        self.init(KeyGroup.kind(of: command, arguments), command: command.name)
        prefixes = KeyGroup.prefixes(in: command, arguments)
        if !prefixes.isEmpty { kind = .pattern }
        if command.runsScript { scripts = [KeyGroup.scriptName(command, arguments.views)] }
        setKeys(command.routingKeys(in: arguments).prefix(KeyGroup.inspectedMax).map { arguments[$0] }, execution.rules)
        if command.runsScript && keys.isEmpty && isWrapped { kind = .wrappedKeyless }
    }

    /// - Parameter arguments: those of a `TransactionItem`.
    init?(transaction arguments: Arguments, _ execution: Execution) {
        guard var reader = TransactionItem.Reader(arguments) else { return nil }
        self.init(.reads, command: "multi")
        let one: Arguments = Arguments()
        var (first, all, code): (Int, [[UInt8]], [UInt8]) = (0, [], [])
        for _ in 0..<min(reader.commands, KeyGroup.inspectedMax) {
            let count: Int = reader.next()
            one.take(arguments.views, from: exchange(&first, with: first + count), count: count)
            guard case .command(let command) = execution.table.resolve(one) else { continue }
            if command.placement == .publish { publishes = true }
            guard let part = KeyGroup(command, one, isWrapped: true, execution) else { continue }
            var added: Kind = part.kind
            if added == .reads || added == .writes {
                // A cache has only such values. Other types are indexes and queues, which all clients share.
                if ![.string, .generic, .hash].contains(command.definition.group) { added = .transaction }
            } else if added != .wrappedKeyless && added != .pattern && part.keys.count < 2 {
                added = .transaction
            }
            if added.rank > kind.rank { (kind, scripts) = (added, part.scripts) }
            if prefixes.isEmpty { prefixes = part.prefixes }
            all += part.keys
            code += part.scripts.first ?? Array(part.command.utf8)
        }
        let bytes: [UInt8] = Array(all.joined())
        bytes.withView { (view: ByteView) in
            var offset: Int = 0
            setKeys(all.map { view.slice(exchange(&offset, with: offset + $0.count), $0.count) }, from: code, execution.rules)
        }
    }

    /// A call of the running script. Nil if it uses only declared keys.
    ///
    /// - Parameter firstKey: the first key that the script has used, if it declares none.
    init?(call command: Command, _ arguments: Arguments, declared: Range<Int>, firstKey: ByteView?, _ execution: Execution) {
        self.init(declared.isEmpty ? .keyless : .undeclared, command: command.name)
        scripts = [KeyGroup.scriptName(execution.command, execution.arguments)]
        prefixes = KeyGroup.prefixes(in: command, arguments)
        if !prefixes.isEmpty {
            kind = .pattern
        } else if command.placement != .firstKey && command.placement != .keys {
            kind = .keyspace
            return
        }
        let own: [ByteView] = declared.map { execution.arguments[$0] } + (firstKey.map { [$0] } ?? [])
        let names: Set<UInt64> = Set(own.map { hash($0, seed: execution.seed) })
        let used: [ByteView] = command.routingKeys(in: arguments).prefix(KeyGroup.inspectedMax).map { arguments[$0] }
        var others: KeyGroup = self
        others.setKeys(used.filter { !names.contains(hash($0, seed: execution.seed)) }, execution.rules)
        if kind == .undeclared && others.keys.isEmpty { return nil }
        // A key that has the tag of a declared key depends only on that one.
        let tags: Set<UInt64> = Set(others.keys.map { $0.withView { LockSet.tag(of: $0, execution) } })
        let related: [ByteView] =
            kind == .undeclared && tags.count == 1 ? own.filter { tags.contains(LockSet.tag(of: $0, execution)) } : []
        setKeys(Array((related.isEmpty ? own : related).prefix(KeyGroup.inspectedMax)), execution.rules)
        keys += others.keys
        stems.absorb(others.stems)
    }

    private static func kind(of command: Command, _ arguments: Arguments) -> Kind {
        if command.runsScript { return .script }
        switch command.definition.sharding {
        case .elements: return .elements
        case .gathered: return .values
        default: return command.scope(of: arguments) == .read ? .reads : .writes
        }
    }

    /// The literal beginnings of the patterns of SORT, KEYS and SCAN.
    private static func prefixes(in command: Command, _ arguments: Arguments) -> [[UInt8]] {
        func values(of options: [StaticString]) -> [ByteView] {
            (2..<max(2, arguments.count - 1)).filter { index in options.contains { arguments[index].equalsIgnoringCase($0) } }
                .map { arguments[$0 + 1] }
        }
        func literal(_ pattern: ByteView, before special: String) -> [UInt8] {
            Array(pattern.rawBuffer.prefix(2 * PlacementRule.bytesMax).prefix { !special.utf8.contains($0) })
        }
        if command.work == .sort {
            let patterns: [ByteView] = values(of: ["by", "get"]).filter { $0.firstIndex(of: UInt8(ascii: "*")) != nil }
            return patterns.prefix(8).map { literal($0, before: "*") }
        }
        switch command.definition.sharding {
        case .allShards(.scan): return [literal(values(of: ["match"]).last ?? .empty, before: "*?[\\")]
        case .allShards(.union) where !command.flags.contains(.pubsub): return [literal(arguments[1], before: "*?[\\")]
        default: return []
        }
    }

    private static func scriptName(_ command: Command, _ arguments: Arguments.Views) -> [UInt8] {
        Array(command.name.uppercased().utf8) + [0x20] + arguments[1].slice(0, min(arguments[1].count, 60)).array
    }
}
