import Base
import Database
import RESP

/// The parameters of CONFIG GET and CONFIG SET. Most exist only because clients and test suites ask for them.
/// docs/reference/configuration.md lists those that have an effect.
struct ServerConfiguration {
    enum Kind {
        case text
        case integer(ClosedRange<Int64>)
        /// An amount of memory: "100mb" and the like, shown in bytes.
        case memory(ClosedRange<Int64>)
        case boolean
        case choice([String])
        /// Stored as its hash.
        case password
        /// Output buffer limits per client class (`OutputLimits`).
        case outputLimits
        /// Classes of keyspace events, one letter each.
        case events
        /// Fixed at start-up; CONFIG SET rejects it.
        case immutable
    }

    /// A value that `rejectionReason` has accepted.
    struct Value {
        let text: String

        var isOn: Bool { text == "yes" }
        var number: Int {
            guard let number = Int(text) else { unreachable("a numeric parameter has a number") }
            return number
        }
        /// Nil for 0.
        var milliseconds: Nanoseconds? { number == 0 ? nil : .milliseconds(UInt64(min(number, Int.max / 1_000_000))) }
    }

    typealias Setter = @Sendable (inout ServerConfiguration, Value) -> Void

    struct Parameter: Sendable {
        let name: String
        var kind: Kind
        var value: String
        /// The parameter affects command results, so it is set through the log and is the same on every node.
        let isReplicated: Bool
        /// Another name for the same value (Redis's old `ziplist` names).
        let alias: String?
        /// The texts for `kvd --help`, if the parameter takes effect on one node.
        var option: (placeholder: String, help: String)?
        /// Gives such a parameter's value its effect.
        var set: Setter?

        var scope: NodeParameter.Scope {
            if case .immutable = kind { return .readOnly }
            return isReplicated ? .cluster : option == nil ? .noEffect : .node
        }

        /// The parameter's name in KV.SET-PARAMETER.
        var nameInLog: String { if case .password = kind { AccessParameters.passwordHash.description } else { name } }
    }

    /// Ordered by name.
    private(set) var parameters: [Parameter]

    // The setters in `ParameterTable` write these, first with their parameters' defaults.
    var requestLimits: RequestLimits = RequestLimits()
    var driver: DriverSettings = DriverSettings()
    var clientsMax: Int { driver.clientsMax }
    /// The number of keys tracked for client-side caching; 0 for no limit.
    var trackedKeysMax: Int = 0
    /// Seconds after which an idle client is closed; 0 for never.
    var timeoutSeconds: Int = 0
    /// The upper bound of `CommitDelay`.
    var commitDelay: Nanoseconds = Nanoseconds(0)
    /// Commands that take longer are kept in the slow log; nil for none.
    var slowTime: Nanoseconds?
    /// Once a script has run this long, other clients' commands get a BUSY error; nil for never.
    var busyTime: Nanoseconds?
    var slowLogMax: Int64 = 0
    /// Requests and replies of at least this size are kept in the command log; `Int.max` for none.
    var largeRequestBytes: Int = .max { didSet { followRequestLimits() } }
    var largeReplyBytes: Int = .max
    var largeRequestLogMax: Int64 = 0
    var largeReplyLogMax: Int64 = 0
    /// Whether CLUSTER SLOT-STATS has more than the number of keys.
    var countsSlots: Bool = false
    /// The maximum number of entries in ACL LOG.
    var denialLogMax: Int = 0
    /// LATENCY records delays of at least this length; nil for none.
    var latencyThreshold: Nanoseconds?
    /// Output buffer limits for pub/sub clients.
    var subscriberLimits: OutputLimits = OutputLimits(of: "pubsub", in: "pubsub 0 0 0")
    /// Whether command latencies are measured.
    var tracksLatency: Bool = false

    /// A request up to this size is neither logged nor refused.
    private(set) var ordinaryRequestBytesMax: Int = 0
    private var commandBytesMax: Int = .max
    /// The positions of the parameters that `warning(about:at:)` has reported.
    private var reported: [Int] = []

    private static let initial = ParameterTable.all.ordered { $0.name < $1.name }

    init() {
        parameters = Self.initial
        for parameter in Self.initial { parameter.set?(&self, Value(text: parameter.value)) }
        // The driver has its own defaults, and hears only of changes.
        driver = DriverSettings()
    }

    /// Position of the parameter with this name or alias, ignoring case.
    func position(_ name: String) -> Int? {
        let name = name.lowercased()
        return parameters.firstIndex { $0.name == name || $0.alias == name }
    }

    /// Sets the client limit that the node was started with.
    mutating func start(clientsMax: Int) {
        driver.clientsMax = clientsMax
        guard let position = position("maxclients") else { unreachable("there is a limit on clients") }
        parameters[position].value = String(clientsMax)
        // The process has reserved file descriptors for only this many clients.
        parameters[position].kind = .integer(1...Int64(clientsMax))
    }

    /// Sets `NodeLimits.commandBytesMax`.
    mutating func start(commandBytesMax: Int) {
        self.commandBytesMax = commandBytesMax
        followRequestLimits()
    }

    private mutating func followRequestLimits() { ordinaryRequestBytesMax = min(commandBytesMax, largeRequestBytes - 1) }

    /// Sets a value that the node was started with, which may be that of an immutable parameter.
    ///
    /// - Returns: a warning if the value has no effect.
    mutating func start(_ name: String, _ text: String) -> String? {
        guard let position = position(name),
            let value = parameters[position].scope == .readOnly ? text : normalized(text, at: position)
        else { unreachable("the driver has validated the start-up parameters") }
        defer { set(value, at: position) }
        return warning(about: value, at: position)
    }

    /// The text to store for a value; nil if it is invalid.
    func normalized(_ text: String, at position: Int) -> String? {
        var value: String = ""
        return Array(text.utf8).withView { rejectionReason(to: $0, at: position, normalized: &value) } == nil ? value : nil
    }

    /// Tells the operator that changing a parameter to `value` has no effect. Nil if it has, or if that was said before: some
    /// clients set a parameter on every connection.
    mutating func warning(about value: String, at position: Int) -> String? {
        let parameter: Parameter = parameters[position]
        var subject: String? = parameter.scope == .noEffect && value != parameter.value ? "'\(parameter.name)'" : nil
        if case .outputLimits = parameter.kind,
            OutputLimits.ignoredPart(of: value) != OutputLimits.ignoredPart(of: parameter.value)
        {
            subject = "'\(parameter.name)' for classes other than 'pubsub'"
        }
        guard let subject, !reported.contains(position) else { return nil }
        reported.append(position)
        return "the parameter \(subject) is accepted for compatibility with Redis, but has no effect"
    }

    /// Validates a value for the parameter at `position`. Returns the error, or nil and the text to store in `normalized`.
    func rejectionReason(to bytes: ByteView, at position: Int, normalized: inout String) -> String? {
        let value = bytes.text
        normalized = value
        switch parameters[position].kind {
        case .text: return nil
        case .outputLimits:
            return OutputLimits.rejectionReason(to: value, current: parameters[position].value, normalized: &normalized)
        case .immutable: return "can't set immutable config"
        case .boolean:
            normalized = value.lowercased()
            return normalized == "yes" || normalized == "no" ? nil : "argument must be 'yes' or 'no'"
        case .choice(let choices):
            normalized = value.lowercased()
            if choices.contains(normalized) { return nil }
            return "argument(s) must be one of the following: \(choices.joined(separator: ", "))"
        case .password:
            if !bytes.isEmpty { normalized = String(decoding: Rules.hash(bytes), as: UTF8.self) }
            return value == CommandTraits.redacted
                ? "this value is the placeholder that CONFIG GET shows instead of the password" : nil
        case .events:
            // Stored as given, because the displayed form omits a letter (`KeyspaceEventKinds.text`).
            return Array(value.utf8).withView { KeyspaceEventKinds($0) == nil }
                ? KeyspaceEventKinds.rejectionReason(in: .newest) : nil
        case .integer(let range):
            guard let number = Int64(value), !value.hasPrefix("+") else { return "argument couldn't be parsed into an integer" }
            // The state machine takes no leading zeros.
            normalized = String(number)
            if range.contains(number) { return nil }
            return "argument must be between \(range.lowerBound) and \(range.upperBound) inclusive"
        case .memory(let range):
            guard let bytes = parseMemorySize(value) else { return "argument must be a memory value" }
            normalized = String(bytes)
            if range.contains(bytes) { return nil }
            if range == 0...0 { return "only 0 is possible: this limit is not supported" }
            return "argument must be between \(range.lowerBound) and \(range.upperBound) inclusive"
        }
    }

    /// Sets a value that `rejectionReason` has accepted.
    mutating func set(_ value: String, at position: Int) {
        parameters[position].value = value
        let set: Setter? = parameters[position].set
        set?(&self, Value(text: value))
    }
}
