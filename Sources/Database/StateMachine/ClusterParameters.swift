import Base
import RESP

/// The replicated parameters: those of CONFIG SET that change what commands answer. A new one is a line in `all`.
package struct ClusterParameter: Sendable {
    /// What they set.
    package struct Values {
        package var collections = CollectionLimits()
        package var history = HistoryLimits()
        package var scripts = ScriptLimits()
        package var notified: KeyspaceEventKinds = []
        package var access = AccessParameters()
        package var memory: MemoryParameters = MemoryParameters()
        var budget: MemoryBudget = MemoryBudget()
    }

    /// Its name in Redis's configuration, or its own.
    package let name: StaticString
    package let range: ClosedRange<Int64>
    /// Whether it is in every recorded state. What came later is left out where it has its first value: states from before have the same digest.
    var isAlwaysRecorded = false
    /// What its values 0, 1, … are called; empty for a number.
    var words: [StaticString] = []
    /// The cluster's from which on it is there.
    package var version = ClusterVersion.first
    /// Sets the value where there is one, and returns what it is.
    package let path: @Sendable (inout Values, Int?) -> Int

    /// In the order in which they are recorded.
    static let all: [ClusterParameter] =
        [
            collection("hash-max-listpack-entries") { access(&$0.hashEntries, $1) },
            collection("hash-max-listpack-value") { access(&$0.hashValueBytes, $1) },
            collection("list-max-listpack-size") { access(&$0.listSize, $1) },
            collection("set-max-intset-entries") { access(&$0.setIntegers, $1) },
            collection("set-max-listpack-entries") { access(&$0.setEntries, $1) },
            collection("set-max-listpack-value") { access(&$0.setValueBytes, $1) },
            collection("zset-max-listpack-entries") { access(&$0.sortedSetEntries, $1) },
            collection("zset-max-listpack-value") { access(&$0.sortedSetValueBytes, $1) },
            collection("stream-node-max-bytes") { access(&$0.streamNodeBytes, $1) },
            collection("stream-node-max-entries") { access(&$0.streamNodeEntries, $1) },
            collection("hll-sparse-max-bytes") { access(&$0.hyperLogLogSparseBytes, $1) },
            ClusterParameter(name: "pubsub-history-messages", range: 0...1_000_000) { access(&$0.history.messages, $1) },
            ClusterParameter(name: "pubsub-history-bytes", range: 0...64 << 20) { access(&$0.history.bytes, $1) },
            ClusterParameter(name: "pubsub-history-seconds", range: 0...604_800) { access(&$0.history.seconds, $1) },
            HistoryLimits.resumeParameter,
        ]
        + ScriptLimits.parameters.map { name, path, range in
            ClusterParameter(name: name, range: range) { path(&$0.scripts, $1) }
        } + later

    private static let later =
        [notification] + AccessParameters.parameters + MemoryParameters.parameters + MemoryBudget.parameters

    /// The one that is a number only where it is recorded.
    package static let notification = ClusterParameter(
        name: "notify-keyspace-events", range: 0...Int64(KeyspaceEventKinds.known.rawValue)
    ) { values, value in
        if let value { values.notified = KeyspaceEventKinds(rawValue: UInt32(value)) }
        return Int(values.notified.rawValue)
    }

    /// What makes no difference in Redis (a list size below -5) makes none here.
    private static func collection(
        _ name: StaticString, _ path: @escaping @Sendable (inout CollectionLimits, Int?) -> Int
    ) -> ClusterParameter {
        ClusterParameter(name: name, range: Int64(Int32.min)...Int64(Int32.max), isAlwaysRecorded: true) {
            path(&$0.collections, $1)
        }
    }

    private static func access(_ field: inout Int, _ value: Int?) -> Int {
        if let value { field = value }
        return field
    }

    /// The value that a text stands for.
    package func value(_ text: ByteView) -> Int64? {
        words.isEmpty ? parseInteger(text) : words.firstIndex { text.equalsIgnoringCase($0) }.map { Int64($0) }
    }

    func text(_ value: Int) -> String { words.isEmpty ? String(value) : words[value].description }

    /// The parameter of a name, in any case.
    package static func named(_ name: ByteView) -> ClusterParameter? { all.first { name.equalsIgnoringCase($0.name) } }
}

extension Execution {
    package var parameters: ClusterParameter.Values {
        ClusterParameter.Values(
            collections: limits, history: historyLimits, scripts: scriptLimits, notified: notified, access: access.parameters,
            memory: memory, budget: budget)
    }
}

extension StateMachine {
    /// The value of a replicated parameter; nil for another name.
    package func parameter(_ name: String) -> String? {
        var values = execution.parameters
        return Array(name.utf8).withView { name in
            if name.equalsIgnoringCase(ClusterParameter.notification.name) { return values.notified.text }
            if name.equalsIgnoringCase(Execution.volatileChannelsParameter) {
                return execution.volatilePatterns.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
            }
            if name.equalsIgnoringCase(SentinelNames.parameter) { return execution.sentinelNames.joined(separator: " ") }
            return ClusterParameter.named(name).map { $0.text($0.path(&values, nil)) }
        }
    }

    /// All parameters as they are recorded.
    var recordedParameters: [(name: StaticString, value: Int)] {
        var (values, first) = (execution.parameters, ClusterParameter.Values())
        var recorded: [(name: StaticString, value: Int)] = []
        recorded.reserveCapacity(ClusterParameter.all.count + 1)
        for parameter in ClusterParameter.all {
            let value = parameter.path(&values, nil)
            if parameter.isAlwaysRecorded || value != parameter.path(&first, nil) { recorded.append((parameter.name, value)) }
        }
        if execution.clusterVersion != .first {
            recorded.append((StateMachine.versionParameter, Int(execution.clusterVersion.rawValue)))
        }
        if let next = execution.clock.recordedValue(at: time) { recorded.append((CommandClock.recordedName, next)) }
        return recorded
    }

    /// The cluster's version, among the parameters that are recorded. Nobody sets it by this name.
    private static let versionParameter: StaticString = "cluster-version"

    /// Appends them to the head of a recorded state.
    func encodeParameters(into output: ByteBuffer) {
        let parameters = recordedParameters
        output.append(variable: UInt64(parameters.count))
        for (parameter, value) in parameters {
            let name = ByteView(parameter)
            output.append(variable: UInt64(name.count))
            output.append(name)
            output.append(variable: StateFormat.zigzag(Int64(value)))
        }
    }

    private static let recordedParametersMax = 1024

    /// Reads what `encodeParameters` wrote.
    func restoreParameters(_ reader: inout StateReader) throws(StateHalt) {
        var values = execution.parameters
        for _ in 0..<(try reader.count(max: StateMachine.recordedParametersMax)) {
            let name = try reader.bytes()
            let value = try reader.signed()
            if name.equals(ByteView(StateMachine.versionParameter)) {
                guard let number = UInt8(exactly: value), number > clusterVersion.rawValue else {
                    throw .bad("no cluster has a version like this")
                }
                setVersion(ClusterVersion(rawValue: number))
                continue
            }
            if name.equals(ByteView(CommandClock.recordedName)), execution.clock.raise(to: UInt64(bitPattern: value)) { continue }
            guard let parameter = ClusterParameter.named(name), parameter.range.contains(value) else {
                throw .bad("a parameter is not known, or its value is out of range")
            }
            _ = parameter.path(&values, Int(value))
        }
        if !KeyspaceEventKinds.known.isSuperset(of: values.notified) {
            throw .bad("a parameter is not known, or its value is out of range")
        }
        (execution.limits, execution.historyLimits) = (values.collections, values.history)
        (execution.scriptLimits, execution.notified) = (values.scripts, values.notified)
        execution.access.parameters = values.access
        (execution.memory, execution.budget) = (values.memory, values.budget)
    }
}
