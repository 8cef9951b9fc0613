import Base
import Consensus
import Database
import Storage

/// One value that a node reports about itself, in INFO or to Prometheus.
///
/// Each is defined once, with its help text, in an `InfoSection`. INFO prints them, KV.STATUS and MEMORY STATS show some under
/// other names (`MetricReply`), and docs/reference/figures.md is generated from them.
struct Metric: Sendable {
    enum Kind: String, Sendable {
        /// Counts events in this incarnation of the node.
        case counter
        /// A current value that can rise and fall.
        case gauge
        /// A distribution of durations.
        case times
        case text
        /// A fixed value. Applications read the field, but the Redis feature that it describes does not exist here.
        case constant
        /// A table with one row per command, database or node.
        case rows
    }

    /// The value of a metric at one moment.
    enum Value: Sendable {
        case integer(Int64)
        /// A fixed-point number with `digits` decimal places.
        case decimal(UInt64, digits: Int)
        case ratio(Int, of: Int)
        case text(String)
        case times(DurationHistogram)
        case rows([Row])
    }

    /// One row of a `rows` metric.
    struct Row: Sendable {
        let name: String
        let columns: [(name: String, value: Value)]
        /// The latency histogram, if the columns describe one.
        let times: DurationHistogram?

        init(_ name: String, _ columns: [(name: String, value: Value)], times: DurationHistogram? = nil) {
            self.name = name
            self.columns = columns
            self.times = times
        }
    }

    /// Its name in INFO. For `rows`, the prefix of each row's name.
    let name: String
    let kind: Kind
    let help: String
    let value: @Sendable (MetricSource) -> Value

    static func counter(_ name: String, _ help: String, _ value: @escaping @Sendable (MetricSource) -> UInt64) -> Metric {
        Metric(name: name, kind: .counter, help: help) { .integer(Int64(clamping: value($0))) }
    }

    static func gauge(_ name: String, _ help: String, _ value: @escaping @Sendable (MetricSource) -> Int) -> Metric {
        Metric(name: name, kind: .gauge, help: help) { .integer(Int64(value($0))) }
    }

    /// A counter or gauge that is not an integer.
    static func number(_ name: String, _ kind: Kind, _ help: String, _ value: @escaping @Sendable (MetricSource) -> Value)
        -> Metric
    {
        Metric(name: name, kind: kind, help: help, value: value)
    }

    static func text(_ name: String, _ help: String, _ value: @escaping @Sendable (MetricSource) -> String) -> Metric {
        Metric(name: name, kind: .text, help: help) { .text(value($0)) }
    }

    static func times(_ name: String, _ help: String, _ value: @escaping @Sendable (MetricSource) -> DurationHistogram) -> Metric
    {
        Metric(name: name, kind: .times, help: help) { .times(value($0)) }
    }

    static func constant(_ name: String, _ value: String) -> Metric {
        Metric(name: name, kind: .constant, help: "") { _ in .text(value) }
    }

    static func rows(_ name: String, _ help: String, _ value: @escaping @Sendable (MetricSource) -> [Row]) -> Metric {
        Metric(name: name, kind: .rows, help: help) { .rows(value($0)) }
    }
}

extension Metric.Value {
    /// The value as a single token of text.
    var text: String {
        switch self {
        case .integer(let value): return "\(value)"
        case .text(let text): return text
        case .ratio(let part, let whole):
            return Metric.Value.decimal(UInt64(max(0, part)) * 100 / UInt64(max(1, whole)), digits: 2).text
        case .decimal(let value, let digits):
            let all = String(value)
            let padded = String(repeating: "0", count: max(0, digits + 1 - all.utf8.count)) + all
            return padded.dropLast(digits) + "." + padded.suffix(digits)
        case .times, .rows:
            unreachable("a metric with several values is printed value by value")
        }
    }
}

extension Metric {
    /// Calls `body` with each name and value as INFO shows them.
    func forEachField(_ source: MetricSource, _ body: (_ name: String, _ value: String) -> Void) {
        switch value(source) {
        case .times(let times):
            if times.count == 0 { return }
            for (label, fraction) in [("p50", 0.5), ("p99", 0.99)] {
                body("\(name)_\(label)_usec", "\(times.percentile(fraction).rawValue / 1000)")
            }
            body("\(name)_max_usec", "\(times.maxNanoseconds / 1000)")
        case .rows(let rows):
            for row in rows { body(name + row.name, row.columns.map { "\($0.name)=\($0.value.text)" }.joined(separator: ",")) }
        case let value: body(name, value.text)
        }
    }
}

/// The source of the values for one reply.
final class MetricSource {
    let node: NodeView
    /// The requesting client. Some addresses depend on it.
    let client: ClientConnection?
    /// The other shards whose keys and memory are added to this node's.
    private let added: [ShardLinks.Shard]
    private let ownerCount: Int
    private var knownScripts: ScriptMetrics?

    typealias ScriptMetrics = (scripts: Int, sourceBytes: Int, engineBytes: Int, libraries: Int, functions: Int)

    /// - Parameter coversAllShards: whether the keys and memory are those of the whole cluster. Shards that can't have keys are left
    ///   out, so that `maxmemory` is what the keys may use.
    init(_ node: NodeView, for client: ClientConnection?, coversAllShards: Bool = false) {
        self.node = node
        self.client = client
        let topology: Topology = node.context.topology
        let owners: [ShardID] = coversAllShards ? topology.ownerOfAllKeys.map { [$0] } ?? topology.slots.owners : [node.ownShard]
        added = owners.filter { $0 != node.ownShard }.compactMap { node.shardLinks?.shards[$0.rawValue] }
        ownerCount = owners.count
    }

    var usedMemory: Int { added.reduce(machine.usedMemory) { $0 + $1.stateBytes } }
    var memoryPeak: Int { added.reduce(node.recorder.memoryPeak) { $0 + $1.peakBytes } }
    var keyCounts: [KeyCounts] { KeyCounts.sum(KeyCounts.all(of: machine) + added.flatMap(\.keyCounts)) }

    var memoryLimit: Int {
        let limit: Int = machine.memory.parameters.limit
        return limit > KeyCounts.numberMax ? limit : limit * ownerCount
    }

    var machine: StateMachine { node.replica.machine }
    var raft: Raft { node.replica.raft }
    var log: WriteAheadLog { node.disk.log }
    var files: ReadOnly<StateFileStore> { node.store }
    var saves: StateFileSaver.SaveHistory { node.saver.history }
    var statistics: NodeStatistics { node.context.statistics }
    var dataStatistics: DatabaseStatistics { statistics.totals(with: machine) }
    var driver: DriverStatistics { node.context.driverStatistics }
    var rates: ActivityMonitor.Rates { node.recorder.rates }
    var others: [NodeView.ServingNode] { master != nil ? [] : client.map { node.otherNodes(for: $0) } ?? [] }
    var master: ClientAddress? { client.flatMap { node.master(for: $0) } }

    /// Computed once per reply, because it scans all function libraries.
    var scripts: ScriptMetrics {
        if let knownScripts { return knownScripts }
        let metrics = machine.scriptStatistics
        knownScripts = metrics
        return metrics
    }
}
