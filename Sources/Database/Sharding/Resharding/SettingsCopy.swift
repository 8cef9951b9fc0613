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
        /// The value is the `ChangeRule`. Since cluster version 8.
        case changeRule = 9
        /// The name and the value are those of the system key. Since cluster version 8.
        case searchIndex = 12
        /// Since cluster version 9.
        case resumeNames = 13
        /// The value is the `OrderedPause`. Since cluster version 9.
        case pause = 14
    }

    private let machine: StateMachine
    private var execution: Execution { machine.execution }

    init(_ machine: StateMachine) { self.machine = machine }

    /// - Parameter isResent: the target has settings already, and the right members and rules.
    func send(to target: ShardID, isResent: Bool = false) {
        for (part, payload) in parts(isResent: isResent) {
            execution.send(ShardMessage(kind: isResent ? .settingResent : .setting, number: part, payload: payload), to: target)
        }
    }

    private func parts(isResent: Bool) -> [(number: UInt64, payload: [UInt8])] {
        var parts: [(number: UInt64, payload: [UInt8])] = []
        func send(_ part: Part, _ name: ByteView, _ value: [UInt8]) {
            if isResent && (part == .members || part == .placement) { return }
            parts.append((part.rawValue, ByteBuffer.bytes { $0.append(word: name) } + value))
        }
        var values: ClusterParameter.Values = execution.parameters
        var defaults: ClusterParameter.Values = ClusterParameter.Values()
        for parameter in ClusterParameter.all where isKnownToAllReplicas(parameter) {
            // A replica of an earlier release must send the same messages.
            if !isResent && parameter.version >= .sparseSettingsCopy
                && parameter.path(&values, nil) == parameter.path(&defaults, nil)
            {
                continue
            }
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
        for (key, value) in stored(.searchIndex) { key.withView { send(.searchIndex, $0, value) } }
        for (_, value) in stored(.placement) { send(.placement, .empty, value) }
        for rule in execution.changeRules { send(.changeRule, .empty, rule.encoded) }
        for (_, value) in stored(.resumeNames) { send(.resumeNames, .empty, value) }
        if let pause = execution.orderedPause { send(.pause, .empty, pause.encoded) }
        return parts
    }

    /// A replica of an earlier release neither sends nor takes a later parameter.
    private func isKnownToAllReplicas(_ parameter: ClusterParameter) -> Bool {
        parameter.version < .versionedSettingsCopy || !parameter.isSettable || parameter.version <= execution.clusterVersion
    }

    // MARK: a shard that has other settings

    /// Makes the target's settings equal to this shard's. Those that are equal already stay usable meanwhile.
    func resend(to target: ShardID) {
        let record: ShardRecord = execution.shardState.record
        let payload: [UInt8] = ByteBuffer.bytes { payload in
            payload.append(integer: record.settingsVersion)
            payload.append(integer: record.lastUserID)
            payload.append(words: names)
        }
        execution.send(ShardMessage(kind: .settingsReset, payload: payload), to: target)
        send(to: target, isResent: true)
    }

    /// A name for each setting that a copy would not overwrite. It begins with the `Part`. A user's continues with its id, and a
    /// library's with the hash of its source.
    private var names: [[UInt8]] {
        func name(_ part: Part, _ rest: [UInt8]) -> [UInt8] { [UInt8(part.rawValue)] + rest }
        var names: [[UInt8]] = stored(.user).map { name(.user, Array($0.value.prefix(8)) + $0.key) }
        for (key, value) in stored(.script) {
            if key[0] == UInt8(ascii: "f") { names.append(name(.library, value.withView { SHA1.hash($0) } + key.dropFirst())) }
            if key[0] == UInt8(ascii: "s") && value[0] == 1 { names.append(name(.script, key)) }
        }
        names += execution.changeRules.map { name(.changeRule, $0.encoded) }
        names += stored(.searchIndex).map { name(.searchIndex, $0.key) }
        return names + stored(.volatileChannels).map { _ in name(.volatileChannels, []) }
            + stored(.sentinelNames).map { _ in name(.sentinelNames, []) }
            + stored(.resumeNames).map { _ in name(.resumeNames, []) }
    }

    /// Executes `ShardMessage.Kind.settingsReset`.
    func reset(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let version = reader.integer(UInt64.self), let lastUserID = reader.integer(UInt64.self),
            max(version, lastUserID) < StateLoader.counterLimit / 2, let kept = reader.words().map({ Set($0) })
        else { return }
        drop(allBut: kept)
        var record: ShardRecord = execution.shardState.record
        record.settingsVersion = version
        record.lastUserID = execution.access.users.all.reduce(lastUserID) { max($0, $1.id) }
        execution.setShardRecord(record)
    }

    private func drop(allBut kept: Set<[UInt8]>) {
        let dropped: [[UInt8]] = names.filter { !kept.contains($0) }
        // The loaded scripts that remain are sent again.
        if dropped.contains(where: { $0[0] == Part.script.rawValue }) { call(["script"], ByteView("flush")) }
        for name in dropped {
            switch Part(rawValue: UInt64(name[0])) {
            case .user where Array(name[9...]) == User.defaultName: execution.keep(execution.table.firstUsers.standard)
            case .user: execution.removeUser(Array(name[9...]))
            case .library: Array(name[21...]).withView { call(["function", "delete"], $0) }
            case .volatileChannels: call(["kv.set-parameter", Execution.volatileChannelsParameter.description], .empty)
            case .sentinelNames: execution.setSentinelNames(.empty)
            case .searchIndex: SearchCatalog(execution).remove(key: Array(name[1...]))
            case .changeRule:
                guard let active = execution.changeCapture.rules.first(where: { $0.rule.encoded[...] == name[1...] }) else {
                    continue
                }
                execution.changeCapture.remove(active, announcing: nil, execution)
            case .resumeNames: execution.setResumeNames(ByteView(ResumeNames.initial))
            default: continue
            }
        }
    }

    // MARK: a transaction that is rolled back

    struct Saved {
        fileprivate let names: [[UInt8]]
        fileprivate let parts: [(number: UInt64, payload: [UInt8])]
    }

    /// Counts towards the limit of the open savepoint.
    func save() -> Saved {
        let saved = Saved(names: names, parts: parts(isResent: true))
        execution.savepoint.sizes.recordBytes += saved.parts.reduce(0) { $0 + $1.payload.count }
        return saved
    }

    func restore(_ saved: Saved) {
        execution.inOneSlice {
            let kept: Set<[UInt8]> = Set(saved.names)
            // `drop` would take the scripts that EVAL has cached along.
            for name in names where name[0] == Part.script.rawValue && !kept.contains(name) {
                execution.removeScript(Array(name[2...]))
            }
            drop(allBut: kept)
            let current: Set<[UInt8]> = Set(parts(isResent: true).map { [UInt8($0.number)] + $0.payload })
            for (number, payload) in saved.parts where !current.contains([UInt8(number)] + payload) {
                payload.withView { take(number, $0) }
            }
        }
    }

    // MARK: the parts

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
            guard value.count == 8, let parameter = ClusterParameter.named(name), isKnownToAllReplicas(parameter),
                parameter.range.contains(value.integer(at: 0, as: Int64.self))
            else { return }
            var values: ClusterParameter.Values = execution.parameters
            _ = parameter.path(&values, Int(value.integer(at: 0, as: Int64.self)))
            if values.notified.version <= execution.clusterVersion { execution.setParameters(values) }
        case .user: if let user = UserSystemTable.user(name, value, execution.table) { execution.keep(user) }
        case .members: execution.storeShardMembers(value)
        case .script: _ = execution.storeScript(SHA1.hash(value), value, isLoaded: true)
        case .library: call(["function", "load", "replace"], value)
        case .volatileChannels: call(["kv.set-parameter", Execution.volatileChannelsParameter.description], value)
        case .sentinelNames: execution.setSentinelNames(value)
        case .resumeNames:
            if execution.clusterVersion >= .resumeNames && ResumeNames.error(for: value) == nil {
                execution.setResumeNames(value)
            }
        case .pause: execution.copyPause(value)
        case .changeRule: execution.copyChangeRule(value)
        case .placement: execution.indexes.placement.copy(value, execution)
        case .searchIndex: SearchCatalog(execution).copy(name, value)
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

extension StateMachine {
    /// The newest setting in use that a new shard of an earlier cluster version would ignore; nil if any shard can be added.
    var newShardRequirement: (feature: String, version: ClusterVersion)? {
        if execution.configuration.isPaused { return ("CLIENT PAUSE", .clientOrders) }
        if execution.systemValue(.resumeNames, .empty) != nil { return (ResumeNames.parameter.description, .resumeNames) }
        if execution.configuration.capturesChanges || !execution.changeQueues.isEmpty {
            return ("change streams", .changeStreams)
        }
        if execution.configuration.published.version == .subkeyEvents { return ("subkey events", .subkeyEvents) }
        if !SearchCatalog(execution).all(.index).isEmpty { return ("search indexes", .search) }
        var newest: (feature: String, version: ClusterVersion)? =
            execution.ruleChange.id != 0
            ? ("placement rules", execution.rulesGeneration != 0 ? .movingRuleChanges : .placementRules) : nil
        var values: ClusterParameter.Values = execution.parameters
        var defaults: ClusterParameter.Values = ClusterParameter.Values()
        for parameter in ClusterParameter.all where parameter.isSettable && parameter.version > newest?.version ?? .shards {
            let value: Int = parameter.path(&values, nil)
            if value != parameter.path(&defaults, nil) {
                newest = ("\(parameter.name) \(parameter.text(value))", parameter.version)
            }
        }
        return newest
    }
}
