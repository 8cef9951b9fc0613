import Base
import RESP

/// Gives a new shard the settings that shard 0 has at that moment, and the members of the other shards. Each part is a
/// `ShardMessage`, whose number is the `Part` and whose payload is a name (varint length, bytes) and a value.
struct SettingsCopy {
    /// Raw values are part of the log format.
    private enum Part: UInt64 {
        /// The value is an Int64.
        case parameter = 1
        /// The value is that of the system key, like the next case.
        case user = 2
        case members = 3
        /// The value is the source.
        case script = 4
        case library = 5
        case volatileChannels = 6
        case sentinelNames = 7
        /// The value is that of the system key. Since cluster version 6.
        case placement = 8
    }

    private let machine: StateMachine
    private var execution: Execution { machine.execution }

    init(_ machine: StateMachine) { self.machine = machine }

    func send(to target: ShardID) {
        func send(_ part: Part, _ name: ByteView, _ value: [UInt8]) {
            let payload: [UInt8] = ByteBuffer.bytes { StoredArguments.append(name, to: $0) } + value
            execution.send(ShardMessage(kind: .setting, number: part.rawValue, payload: payload), to: target)
        }
        var values: ClusterParameter.Values = execution.parameters
        var defaults: ClusterParameter.Values = ClusterParameter.Values()
        for parameter in ClusterParameter.all {
            // A replica of an earlier release must send the same messages.
            if parameter.version >= .sixth && parameter.path(&values, nil) == parameter.path(&defaults, nil) { continue }
            send(
                .parameter, ByteView(parameter.name), ByteBuffer.bytes { $0.append(integer: Int64(parameter.path(&values, nil))) }
            )
        }
        // Every state that has users has the default user, whose id is 0 and comes first.
        let users: [(key: [UInt8], value: [UInt8])] = stored(.user).ordered {
            $0.value.withView { $0.integer(at: 0, as: UInt64.self) } < $1.value.withView { $0.integer(at: 0, as: UInt64.self) }
        }
        for (name, value) in users { name.withView { send(.user, $0, value) } }
        for (key, value) in stored(.shard) where !key.isEmpty { send(.members, .empty, value) }
        for (key, value) in stored(.script) {
            if key[0] == UInt8(ascii: "f") { send(.library, .empty, value) }
            if key[0] == UInt8(ascii: "s") && value[0] == 1 { send(.script, .empty, Array(value[ScriptCache.headBytes...])) }
        }
        for (_, value) in stored(.volatileChannels) { send(.volatileChannels, .empty, value) }
        for (_, value) in stored(.sentinelNames) { send(.sentinelNames, .empty, value) }
        for (_, value) in stored(.placement) { send(.placement, .empty, value) }
    }

    private func stored(_ kind: SystemKeyKind) -> [(key: [UInt8], value: [UInt8])] {
        var found: [(key: [UInt8], value: [UInt8])] = []
        execution.forEachSystemKey(kind) { key, value, _ in found.append((key.array, value.array)) }
        return found.ordered { $0.key.lexicographicallyPrecedes($1.key) }
    }

    func take(_ number: UInt64, _ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let part = Part(rawValue: number), let name = reader.word() else { return }
        let value: ByteView = payload.dropFirst(reader.offset)
        switch part {
        case .parameter:
            guard value.count == 8, let parameter = ClusterParameter.named(name),
                parameter.range.contains(value.integer(at: 0, as: Int64.self))
            else { return }
            var values: ClusterParameter.Values = execution.parameters
            _ = parameter.path(&values, Int(value.integer(at: 0, as: Int64.self)))
            execution.setParameters(values)
        case .user: if let user = UserSystemTable.user(name, value, execution.table) { execution.keep(user) }
        case .members: execution.storeShardMembers(value)
        case .script: _ = execution.storeScript(SHA1.hash(value), value, isLoaded: true)
        case .library: call(["function", "load", "replace"], value)
        case .volatileChannels: call(["kv.set-parameter", Execution.volatileChannelsParameter.description], value)
        case .sentinelNames: execution.setSentinelNames(value)
        case .placement: execution.indexes.placement.copy(value, execution)
        }
    }

    private func call(_ words: [String], _ last: ByteView) {
        let arguments: Arguments = machine.innerArguments
        arguments.replace(with: words.map { Array($0.utf8) } + [last.array])
        guard let command = execution.table.command(for: arguments.views)?.takeUnretainedValue() else { return }
        execution.select(0)
        execution.call(command, arguments.views, reply: ReplyWriter(execution.scratch, discards: true))
    }
}
