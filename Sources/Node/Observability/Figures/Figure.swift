import Base
import Consensus
import Database
import Storage

/// A figure that a node tells of itself.
///
/// Each is written down once, in a `FigureSection`, with what it means. INFO prints them all, KV.STATUS and MEMORY STATS some under names of their
/// own (`FigureReply`), and docs/reference/figures.md is made from them.
struct Figure: Sendable {
    enum Kind: String, Sendable {
        /// Counts what has happened in this run of the node.
        case counter
        /// What is now: it may grow and fall.
        case gauge
        /// How long something took, each time.
        case times
        case text
        /// Always the same: programs read it, and there is nothing behind it here.
        case constant
        /// Several values of each of several things: commands, databases, nodes.
        case rows
    }

    /// What a figure is at one moment.
    enum Value: Sendable {
        case integer(Int64)
        /// A number without its point, behind which it has so many digits.
        case decimal(UInt64, digits: Int)
        case ratio(Int, of: Int)
        case text(String)
        case times(DurationHistogram)
        case rows([Row])
    }

    /// What is said of one thing.
    struct Row: Sendable {
        let name: String
        let columns: [(name: String, value: Value)]
        /// How long it took each time, where that is what the columns tell of.
        let times: DurationHistogram?

        init(_ name: String, _ columns: [(name: String, value: Value)], times: DurationHistogram? = nil) {
            self.name = name
            self.columns = columns
            self.times = times
        }
    }

    /// Its name in INFO. Of `rows` what stands in front of the name of each.
    let name: String
    let kind: Kind
    let help: String
    let value: @Sendable (FigureSource) -> Value

    static func counter(_ name: String, _ help: String, _ value: @escaping @Sendable (FigureSource) -> UInt64) -> Figure {
        Figure(name: name, kind: .counter, help: help) { .integer(Int64(clamping: value($0))) }
    }

    static func gauge(_ name: String, _ help: String, _ value: @escaping @Sendable (FigureSource) -> Int) -> Figure {
        Figure(name: name, kind: .gauge, help: help) { .integer(Int64(value($0))) }
    }

    /// A counter or gauge that is no whole number.
    static func number(_ name: String, _ kind: Kind, _ help: String, _ value: @escaping @Sendable (FigureSource) -> Value)
        -> Figure
    {
        Figure(name: name, kind: kind, help: help, value: value)
    }

    static func text(_ name: String, _ help: String, _ value: @escaping @Sendable (FigureSource) -> String) -> Figure {
        Figure(name: name, kind: .text, help: help) { .text(value($0)) }
    }

    static func times(_ name: String, _ help: String, _ value: @escaping @Sendable (FigureSource) -> DurationHistogram) -> Figure
    {
        Figure(name: name, kind: .times, help: help) { .times(value($0)) }
    }

    static func constant(_ name: String, _ value: String) -> Figure {
        Figure(name: name, kind: .constant, help: "") { _ in .text(value) }
    }

    static func rows(_ name: String, _ help: String, _ value: @escaping @Sendable (FigureSource) -> [Row]) -> Figure {
        Figure(name: name, kind: .rows, help: help) { .rows(value($0)) }
    }
}

extension Figure.Value {
    /// The value in one word.
    var text: String {
        switch self {
        case .integer(let value): return "\(value)"
        case .text(let text): return text
        case .ratio(let part, let whole):
            return Figure.Value.decimal(UInt64(max(0, part)) * 100 / UInt64(max(1, whole)), digits: 2).text
        case .decimal(let value, let digits):
            let all = String(value)
            let padded = String(repeating: "0", count: max(0, digits + 1 - all.utf8.count)) + all
            return padded.dropLast(digits) + "." + padded.suffix(digits)
        case .times, .rows:
            unreachable("what has several values is printed one by one")
        }
    }
}

extension Figure {
    /// Calls `body` with each name and value as INFO shows them.
    func forEachField(_ source: FigureSource, _ body: (_ name: String, _ value: String) -> Void) {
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

/// What the figures of one reply are read from.
final class FigureSource {
    let node: NodeView
    /// Who asks: some addresses depend on it.
    let client: ClientConnection?
    private var knownScripts: ScriptFigures?

    typealias ScriptFigures = (scripts: Int, sourceBytes: Int, engineBytes: Int, libraries: Int, functions: Int)

    init(_ node: NodeView, for client: ClientConnection?) {
        self.node = node
        self.client = client
    }

    var machine: StateMachine { node.replica.machine }
    var raft: Raft { node.replica.raft }
    var log: WriteAheadLog { node.disk.log }
    var files: StateFileStore { node.store }
    var saves: StateFileSaver.SaveHistory { node.saver.history }
    var statistics: NodeStatistics { node.context.statistics }
    var driver: DriverStatistics { node.context.driverStatistics }
    var rates: ActivityMonitor.Rates { node.recorder.rates }
    var others: [NodeView.ServingNode] { client.map { node.otherNodes(for: $0) } ?? [] }

    /// Asked for once: all libraries are looked at.
    var scripts: ScriptFigures {
        if let knownScripts { return knownScripts }
        let figures = machine.scriptFigures
        knownScripts = figures
        return figures
    }
}
