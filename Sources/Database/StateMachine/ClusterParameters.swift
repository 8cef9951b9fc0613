import Base
import RESP
import Structures

/// A replicated parameter: a CONFIG SET setting that affects replies. To add one, add a field with its default to `Values`,
/// and a line with its `version:` to `all`.
package struct ClusterParameter: Sendable {
    /// The values of all parameters.
    package struct Values: Equatable {
        package var collections = CollectionLimits()
        package var history = HistoryLimits()
        package var scripts = ScriptLimits()
        package var notified: KeyspaceEventKinds = []
        package var access = AccessParameters()
        package var memory: MemoryParameters = MemoryParameters()
        package var reads: ReadParameters = ReadParameters()
        package var crossShard: CrossShardParameters = CrossShardParameters()
        package var once: OnceParameters = OnceParameters()
        /// The settings of new streams.
        package var producers: StreamProducers.Summary = StreamProducers.Summary()
        var budget: MemoryBudget = MemoryBudget()

        var serialized: [Serialized] {
            var values: Values = self
            return zip(ClusterParameter.all, ClusterParameter.defaults).compactMap { parameter, initial in
                let value: Int = parameter.path(&values, nil)
                return parameter.isAlwaysSerialized || value != initial ? (parameter.name, value) : nil
            }
        }
    }

    package typealias Serialized = (name: StaticString, value: Int)

    /// What CONFIG SET takes.
    package enum Syntax: Sendable {
        /// One of `words`, or else a number in `range`.
        case plain
        /// The same, but an error lists the words in alphabetical order, as Redis does.
        case sortedWords
        /// A number in `range` that is not negative.
        case count
        /// A number in `range`, which may have a unit such as `mb`.
        case size
        /// `KeyspaceEventKinds`.
        case events
    }

    /// The name for CONFIG SET; the same as in Redis if Redis has the parameter.
    package let name: StaticString
    /// An older name in Redis. Only CONFIG knows it.
    package var alias: String?
    package let range: ClosedRange<Int64>
    package var syntax: Syntax = .plain
    /// Whether every serialized state includes it. Parameters added later are omitted while they have their default value, so
    /// older states keep their digest.
    var isAlwaysSerialized = false
    /// The names of the values 0, 1, …; empty for a numeric parameter.
    package var words: [StaticString] = []
    /// The first cluster version that has this parameter.
    package let version: ClusterVersion
    /// Sets the value if one is given, and returns the current value.
    package let path: @Sendable (inout Values, Int?) -> Int

    /// All parameters, in serialization order.
    static let all: [ClusterParameter] =
        [
            collection("hash-max-listpack-entries", alias: "hash-max-ziplist-entries") { access(&$0.hashEntries, $1) },
            collection("hash-max-listpack-value", alias: "hash-max-ziplist-value") { access(&$0.hashValueBytes, $1) },
            collection("list-max-listpack-size", alias: "list-max-ziplist-size", .plain) { access(&$0.listSize, $1) },
            collection("set-max-intset-entries") { access(&$0.setIntegers, $1) },
            collection("set-max-listpack-entries") { access(&$0.setEntries, $1) },
            collection("set-max-listpack-value") { access(&$0.setValueBytes, $1) },
            collection("zset-max-listpack-entries", alias: "zset-max-ziplist-entries") { access(&$0.sortedSetEntries, $1) },
            collection("zset-max-listpack-value", alias: "zset-max-ziplist-value") { access(&$0.sortedSetValueBytes, $1) },
            collection("stream-node-max-bytes") { access(&$0.streamNodeBytes, $1) },
            collection("stream-node-max-entries") { access(&$0.streamNodeEntries, $1) },
            collection("hll-sparse-max-bytes") { access(&$0.hyperLogLogSparseBytes, $1) },
            ClusterParameter(name: "pubsub-history-messages", range: 0...1_000_000, version: .first) {
                access(&$0.history.messages, $1)
            },
            ClusterParameter(name: "pubsub-history-bytes", range: 0...64 << 20, syntax: .size, version: .first) {
                access(&$0.history.bytes, $1)
            },
            ClusterParameter(name: "pubsub-history-seconds", range: 0...604_800, version: .first) {
                access(&$0.history.seconds, $1)
            },
            HistoryLimits.resumeParameter,
        ] + scripts + later

    /// Those that users can set, each with its value in a new cluster as CONFIG GET shows it.
    package static var settable: [(parameter: ClusterParameter, initial: String)] {
        var values: Values = Values()
        values.scripts.raiseDefaultLimit()
        return all.filter(\.isSettable).map { ($0, $0.syntax == .events ? values.notified.text : $0.text($0.path(&values, nil))) }
    }

    /// The default value of each parameter in `all`.
    private static let defaults: [Int] = all.map { parameter in
        var values: Values = Values()
        return parameter.path(&values, nil)
    }

    private static let scripts: [ClusterParameter] = [
        ClusterParameter(name: "script-max-instructions", range: 10_000...1_000_000_000_000, version: .first) {
            access(&$0.scripts.instructions, $1)
        },
        ClusterParameter(name: "script-max-bytes", range: 1 << 20...4 << 30, syntax: .size, version: .first) {
            access(&$0.scripts.bytes, $1)
        },
    ]

    private static let later =
        [notification] + AccessParameters.parameters + MemoryParameters.parameters + MemoryBudget.parameters
        + ReadParameters.parameters + CrossShardParameters.parameters + OnceParameters.parameters + producers

    private static let producers: [ClusterParameter] = [
        ClusterParameter(name: "stream-idmp-duration", range: StreamProducers.Summary.secondsRange, version: .streamsOfRedis88) {
            access(&$0.producers.seconds, $1)
        },
        ClusterParameter(name: "stream-idmp-maxsize", range: StreamProducers.Summary.idsRange, version: .streamsOfRedis88) {
            access(&$0.producers.idsMax, $1)
        },
    ]

    /// Users set this parameter as a string of flags; it is a number only when serialized.
    package static let notification = ClusterParameter(
        name: "notify-keyspace-events", range: 0...Int64(KeyspaceEventKinds.known.rawValue), syntax: .events, version: .first
    ) { values, value in
        if let value { values.notified = KeyspaceEventKinds(rawValue: UInt32(value)) }
        return Int(values.notified.rawValue)
    }

    /// The first cluster version that takes this value.
    package func version(of text: ByteView) -> ClusterVersion {
        ByteView(name).equals(ByteView(ClusterParameter.notification.name))
            ? KeyspaceEventKinds(text)?.version ?? version : version
    }

    /// A collection size limit. Values that Redis treats alike (list sizes below -5) are treated alike here.
    private static func collection(
        _ name: StaticString, alias: String? = nil, _ syntax: Syntax = .count,
        _ path: @escaping @Sendable (inout CollectionLimits, Int?) -> Int
    ) -> ClusterParameter {
        ClusterParameter(
            name: name, alias: alias, range: Int64(Int32.min)...Int64(Int32.max), syntax: syntax, isAlwaysSerialized: true,
            version: .first
        ) {
            path(&$0.collections, $1)
        }
    }

    private static func access(_ field: inout Int, _ value: Int?) -> Int {
        if let value { field = value }
        return field
    }

    /// Parses a value; nil if the text is invalid.
    package func value(_ text: ByteView) -> Int64? {
        words.isEmpty ? parseInteger(text) : words.firstIndex { text.equalsIgnoringCase($0) }.map { Int64($0) }
    }

    func text(_ value: Int) -> String { words.isEmpty ? String(value) : words[value].description }

    /// False for the fields of the memory budget.
    var isSettable: Bool { version <= .newest }

    /// Looks up a parameter by name, ignoring case.
    package static func named(_ name: ByteView) -> ClusterParameter? { all.first { name.equalsIgnoringCase($0.name) } }
}

extension Execution {
    package var parameters: ClusterParameter.Values {
        ClusterParameter.Values(
            collections: limits, history: historyLimits, scripts: scriptLimits, notified: configuration.published,
            access: access.parameters,
            memory: memory, reads: configuration.reads, crossShard: crossShard, once: configuration.once,
            producers: configuration.producers, budget: budget)
    }

    /// Sets the parameters and applies the side effects of the change. Ignores `values.budget`, which only the leader's internal
    /// commands set.
    package func setParameters(_ values: ClusterParameter.Values) {
        if access.parameters != values.access { reportAccessChange() }
        access.parameters = values.access
        configuration.setLimits(values)
        setHistoryLimits(values.history)
        setMemoryParameters(values.memory)
    }
}

extension StateMachine {
    /// The value of a replicated parameter; nil for another name.
    package func parameter(_ name: String) -> String? {
        var values = execution.parameters
        return Array(name.utf8).withView { name in
            if name.equalsIgnoringCase(ClusterParameter.notification.name) { return values.notified.text }
            if name.equalsIgnoringCase(Execution.volatileChannelsParameter) {
                return execution.configuration.volatilePatterns.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
            }
            if name.equalsIgnoringCase(ResumeNames.parameter) { return execution.resumeNames.text }
            if name.equalsIgnoringCase(SentinelNames.parameter) {
                return execution.configuration.sentinelNames.joined(separator: " ")
            }
            return ClusterParameter.named(name).map { $0.text($0.path(&values, nil)) }
        }
    }

    /// The parameters to serialize.
    package var serializedParameters: [ClusterParameter.Serialized] { execution.parameters.serialized + internalParameters }

    /// State that is serialized like a parameter, but that users can't set.
    var internalParameters: [ClusterParameter.Serialized] {
        var recorded: [ClusterParameter.Serialized] = []
        if execution.clusterVersion != .first {
            recorded.append((StateMachine.versionParameter, Int(execution.clusterVersion.rawValue)))
        }
        if let next = execution.origin.clock.serializedValue(at: time) { recorded.append((CommandClock.serializedName, next)) }
        if causalMark > time { recorded.append((CausalMark.serializedName, Int(causalMark.microseconds))) }
        recorded += execution.changeTracker.barriers.serialized
        return recorded
    }

    /// The name under which the cluster version is serialized with the parameters. CONFIG SET does not accept it.
    private static let versionParameter: StaticString = "cluster-version"

    /// Appends the parameters to the header of a serialized state.
    func encodeParameters(into output: ByteBuffer) {
        let parameters = serializedParameters
        output.append(variable: UInt64(parameters.count))
        for (parameter, value) in parameters {
            output.append(word: ByteView(parameter))
            output.append(variable: StateFormat.zigzag(Int64(value)))
        }
    }

    private static let serializedParametersMax = 1024

    /// Reads what `encodeParameters` wrote.
    func restoreParameters(_ reader: inout StateReader) throws(StateReadError) {
        var values = execution.parameters
        for _ in 0..<(try reader.count(max: StateMachine.serializedParametersMax)) {
            let name = try reader.bytes()
            let value = try reader.signed()
            if name.equals(ByteView(StateMachine.versionParameter)) {
                guard let number = UInt8(exactly: value), number > clusterVersion.rawValue else {
                    throw .bad("the cluster version is out of range")
                }
                setVersion(ClusterVersion(rawValue: number))
                continue
            }
            if name.equals(ByteView(CausalMark.serializedName)), (0...CausalMark.timeMax.microseconds).contains(value) {
                causalMark = WallTime(microseconds: value)
                continue
            }
            if name.equals(ByteView(CommandClock.serializedName)), execution.origin.clock.raise(to: UInt64(bitPattern: value)) {
                continue
            }
            if execution.changeTracker.barriers.restore(name, value) { continue }
            guard let parameter = ClusterParameter.named(name), parameter.range.contains(value) else {
                throw .bad("a parameter is unknown, or its value is out of range")
            }
            _ = parameter.path(&values, Int(value))
        }
        if values.notified.version > clusterVersion {
            throw .bad("a parameter is unknown, or its value is out of range")
        }
        execution.configuration.setLimits(values)
        execution.configuration.setHistory(values.history)
        execution.access.parameters = values.access
        execution.configuration.setMemory(values.memory, usage: execution.usage)
        execution.budget = values.budget
    }
}
