import Base
import Database
import RESP

/// The parameters that CONFIG GET and CONFIG SET know. Most exist because clients and test suites ask for them; those that
/// steer something here say so in `effect`. docs/reference/configuration.md lists which do.
struct ServerConfiguration {
    enum Kind {
        case text
        case integer(ClosedRange<Int64>)
        /// An amount of memory: "100mb" and the like, shown in bytes.
        case memory(ClosedRange<Int64>)
        case boolean
        case choice([String])
        /// Kept as its hash.
        case password
        /// What may wait for clients of each class (`OutputLimits`).
        case outputLimits
        /// Kinds of keyspace events, a letter each.
        case events
        /// Known at start, refused in CONFIG SET.
        case immutable
    }

    struct Parameter: Sendable {
        let name: String
        var kind: Kind
        var value: String
        /// Set through the log, the same on every node, because it changes results.
        let isReplicated: Bool
        /// Another name for the same value (Redis's old `ziplist` names).
        let alias: String?

        /// What KV.SET-PARAMETER calls it.
        var nameInLog: String { if case .password = kind { AccessParameters.passwordHash.description } else { name } }
    }

    /// Ordered by name.
    private(set) var parameters: [Parameter]
    private(set) var requestLimits = RequestLimits()
    private(set) var clientsMax = 10_000
    /// Keys that are remembered for clients that keep them; 0 for no limit.
    private(set) var trackedKeysMax = 1_000_000
    /// Seconds after which an idle client is closed; 0 for never.
    private(set) var timeoutSeconds = 0

    /// Commands that take longer are kept in the slow log; nil for none.
    private(set) var slowTime: Nanoseconds? = .milliseconds(10)
    /// A script that takes longer lets other clients' commands be refused; nil: none does.
    private(set) var busyTime: Nanoseconds? = .milliseconds(5_000)
    private(set) var slowLogMax: Int64 = 128
    /// Entries of ACL LOG.
    private(set) var denialLogMax = 128
    /// Delays from here on are kept by LATENCY; nil for none.
    private(set) var latencyThreshold: Nanoseconds?
    /// What may wait for clients that listen to channels.
    private(set) var subscriberLimits: OutputLimits
    /// Whether the times of commands are counted.
    private(set) var tracksLatency = true

    private static let initial = ParameterTable.all.ordered { $0.name < $1.name }

    init() {
        parameters = Self.initial
        subscriberLimits = OutputLimits(of: "pubsub", in: ParameterTable.outputLimits)
    }

    /// Position of the parameter with this name or alias, ignoring case.
    func position(_ name: String) -> Int? {
        let name = name.lowercased()
        return parameters.firstIndex { $0.name == name || $0.alias == name }
    }

    /// Puts in what the node was started with.
    mutating func start(clientsMax: Int) {
        self.clientsMax = clientsMax
        guard let position = position("maxclients") else { unreachable("there is a limit on clients") }
        parameters[position].value = String(clientsMax)
        // The process has got descriptors for so many.
        parameters[position].kind = .integer(1...Int64(clientsMax))
    }

    /// Why a value can't be given to the parameter at `position`, or nil. `normalized` is the text to keep.
    func objection(to bytes: ByteView, at position: Int, normalized: inout String) -> String? {
        let value = bytes.text
        normalized = value
        switch parameters[position].kind {
        case .text: return nil
        case .outputLimits:
            return OutputLimits.objection(to: value, current: parameters[position].value, normalized: &normalized)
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
            // Kept as it was given: what is shown of it leaves a letter out (`KeyspaceEventKinds.text`).
            return Array(value.utf8).withView { KeyspaceEventKinds($0) == nil } ? KeyspaceEventKinds.objection : nil
        case .integer(let range):
            guard let number = Int64(value), !value.hasPrefix("+") else { return "argument couldn't be parsed into an integer" }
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

    /// Sets a value that `objection` has nothing against.
    mutating func set(_ value: String, at position: Int) {
        parameters[position].value = value
        switch parameters[position].name {
        case "proto-max-bulk-len": requestLimits.bulkBytesMax = Int(value) ?? requestLimits.bulkBytesMax
        case "client-query-buffer-limit": requestLimits.queryBufferMax = Int(value) ?? requestLimits.queryBufferMax
        case "maxclients": clientsMax = Int(value) ?? clientsMax
        case "tracking-table-max-keys": trackedKeysMax = Int(value) ?? trackedKeysMax
        case "timeout": timeoutSeconds = Int(value) ?? timeoutSeconds
        case "slowlog-log-slower-than":
            let microseconds = Int64(value) ?? 10_000
            slowTime = microseconds < 0 ? nil : .microseconds(UInt64(min(microseconds, Int64.max / 1000)))
        case "lua-time-limit": busyTime = UInt64(value).flatMap { $0 == 0 ? nil : .milliseconds($0) }
        case "acllog-max-len": denialLogMax = Int(value) ?? denialLogMax
        case "slowlog-max-len": slowLogMax = Int64(value) ?? slowLogMax
        case "latency-monitor-threshold":
            let milliseconds = Int64(value) ?? 0
            latencyThreshold = milliseconds == 0 ? nil : .milliseconds(UInt64(min(milliseconds, Int64.max / 1_000_000)))
        case "client-output-buffer-limit": subscriberLimits = OutputLimits(of: "pubsub", in: value)
        case "latency-tracking": tracksLatency = value == "yes"
        default: break
        }
    }
}
