import ArgumentParsing
import Base
import Client
import Glibc

/// Follows the nodes of one machine while a command waits for them.
struct MachineWatch {
    typealias Node = MachineSurvey.Node

    /// A node that is slow to answer once, or an election, should not fail the quorum check.
    private static let quorumAttempts: Int = 3
    private static let pauseMilliseconds: Int32 = 500

    let name: String
    private(set) var survey: MachineSurvey
    private let values: Values
    /// The machine's nodes are fixed at the start, because its name or host may change meanwhile.
    private let ids: Set<Int>

    init(_ name: String, _ values: Values) throws(Failure) {
        self.name = name
        self.values = values
        survey = try MachineSurvey(values)
        ids = Set(try survey.nodes(of: name).map(\.id))
    }

    /// For use after a restart, when the nodes in --server may be starting, or busy with its handshakes.
    static func afterRestart(_ name: String, _ values: Values, seconds: Int) throws(Failure) -> MachineWatch {
        var patience: Patience = Patience(seconds: seconds)
        var bar: ProgressBar = ProgressBar("\(name):", isWanted: !values[Tool.json])
        defer { bar.clear() }
        while true {
            do throws(Failure) { return try MachineWatch(name, values) } catch {
                let isMistake: Bool = error.exitCode == usageExitCode || error.accessAdvice != nil
                if isMistake || patience.isExhausted(progress: { [] }) { throw error }
                bar.show(status: printable(error.message))
                poll(nil, 0, pauseMilliseconds)
            }
        }
    }

    var nodes: [Node] { survey.nodes.filter { ids.contains($0.id) } }

    private mutating func refresh() throws(Failure) {
        poll(nil, 0, Self.pauseMilliseconds)
        survey = try MachineSurvey(values)
    }

    /// Throws unless every shard keeps a quorum without this machine.
    mutating func requireQuorumWithout(countsDrained: Bool, advice: String) throws(Failure) {
        var attempts: Int = 1
        while let problem = survey.quorumProblem(without: nodes, countsDrained: countsDrained) {
            if attempts == Self.quorumAttempts {
                throw Failure("without machine \(name), \(problem). Nothing was changed. \(advice)")
            }
            attempts += 1
            try refresh()
        }
    }

    /// Calls `step` with each new survey until it returns nil. Otherwise it returns what is still missing, which is shown as progress.
    ///
    /// - Throws: if that has not changed for `seconds`.
    mutating func wait(seconds: Int, advice: String, step: (MachineWatch) throws(Failure) -> String?) throws(Failure) {
        var patience: Patience = Patience(seconds: seconds)
        var bar: ProgressBar = ProgressBar("\(name):", isWanted: !values[Tool.json])
        defer { bar.clear() }
        var seen: Set<String> = []
        while var missing = try step(self) {
            bar.show(status: printable(missing))
            // A state that has occurred before is no progress, or a node that keeps restarting would be awaited forever.
            if seen.count < Self.statesMax { seen.insert(missing) }
            while true {
                if patience.isExhausted(progress: { ["\(seen.count)"] }) {
                    throw Failure("machine \(name) made no progress for \(seconds) s: \(missing). \(advice)")
                }
                // The node in --server may be one of those that are starting.
                do throws(Failure) {
                    try refresh()
                    break
                } catch { missing = error.message }
            }
        }
    }

    private static let statesMax: Int = 100_000

    /// What keeps the nodes from being ready; nil if all are.
    func unready(_ problem: (Node) -> String? = { $0.problem }) -> String? {
        let waiting: [(node: Node, problem: String)] = nodes.compactMap { node in problem(node).map { (node, $0) } }
        // A node that is running has more to say than one that isn't.
        guard let shown = waiting.first(where: { $0.node.isRunning }) ?? waiting.first else { return nil }
        return "\(nodes.count - waiting.count) of \(counted(nodes.count, "node")) ready; node \(shown.node.id) \(shown.problem)"
    }
}
