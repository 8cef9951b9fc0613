import ArgumentParsing
import Base
import Client

/// `kvctl top`: a live view of the nodes' activity.
struct TopCommand {
    static let interval = Option(
        "interval", default: 1.0, placeholder: "seconds", help: "Refresh interval.",
        problem: { (seconds: Double) in seconds < 0.1 || seconds > 3600 ? "0.1 to 3600 seconds" : nil })
    static let count = Option<Int>(
        "count", help: "Exit after this many refreshes.", problem: { $0 < 1 ? "a number above 0" : nil })

    static let command = ToolCommand(
        "top", on: .server,
        abstract: "Shows where requests spend their time, and slow commands, hot keys and busy clients, live.",
        discussion: """
            On a terminal, the view refreshes until you press q or Ctrl-C. With --count, --json or a pipe, each refresh is printed after \
            the previous one. Rates and means cover the last interval, and slow commands the last minute. The rates of keys are \
            estimates from samples, which the nodes take only while top runs. The commands with which kvctl polls (AUTH, INFO, \
            KV.MEMBER, KV.SHARD, KV.SHARDS, KV.SNAPSHOT, KV.STATUS, KV.TOP) are not counted.
            """,
        declares: [interval, count], action: .top)

    private let values: Values
    private var status: ClusterStatus
    private var counters: [Int: NodeCounters] = [:]

    static func run(_ values: Values) throws(Failure) -> Int32 {
        var top = TopCommand(values: values, status: try ClusterStatus.chosen(values))
        if !top.status.nodes.contains(where: { $0.state == .running }) {
            let summary: String = top.status.accessAdvice.map { "the nodes denied access. \($0)" } ?? "no node responds"
            throw Failure(summary + "\n" + StatusText.table(top.status))
        }
        top.show()
        return 0
    }

    private mutating func show() {
        let stop = StopSignals()
        let limit = values[ifGiven: TopCommand.count]
        let screen = values[Tool.json] || limit != nil ? nil : Screen()
        defer { screen?.leave() }
        var view = measure()
        for _ in 0..<(limit ?? .max) {
            screen?.draw(view.lines)
            let next = monotonicNow() + Nanoseconds(UInt64(values[TopCommand.interval] * 1e9))
            while monotonicNow() < next {
                if stop.wait(until: min(next, monotonicNow() + .milliseconds(50))) || screen?.wasAskedToQuit == true { return }
            }
            refreshStatus()
            view = measure()
            if screen != nil { continue }
            Report(view.fields, text: view.lines.map { $0.text + "\n" }.joined() + "\n").print(values)
        }
    }

    /// Queries every node seen so far, so that the view keeps working if the `--server` node goes down.
    private mutating func refreshStatus() {
        // Only another shard can tell the addresses of a shard that was down.
        if values[ifGiven: Tool.server] == nil || status.shardCount != nil, let found = try? ClusterStatus.chosen(values) {
            status = found
            return
        }
        let known: [NodeStatus] = status.nodes.filter { $0.clientText != nil }
        let asked: [NodeStatus] = Fanout.map(known) { known in
            var node = NodeStatus(id: known.id, client: known.client, peer: known.peer, process: nil, state: .running)
            node.ask()
            return node
        }
        // Another node may have taken the address.
        let nodes: [NodeStatus] = zip(known, asked).filter { known, node in
            node.id == known.id || !status.nodes.contains { $0.id == node.id }
        }.map(\.1)
        status = ClusterStatus(nodes, shardCount: status.shardCount).matchingMembership(
            given: values[ifGiven: Tool.server]?.addresses ?? [])
    }

    private mutating func measure() -> TopView {
        let before = counters
        counters = [:]
        // Nodes that don't respond delay the next call.
        let samplingSeconds: Int = Int(values[TopCommand.interval]) + 15
        let nodes: [NodeStatus] = status.nodes
        let samples = Fanout.attempt(nodes.indices.filter { nodes[$0].state == .running }) { (place) throws(Failure) in
            try NodeCounters(of: nodes[place].client, samplingSeconds: samplingSeconds)
        }
        for (place, sample) in samples {
            do throws(Failure) { counters[nodes[place].id] = try sample.get() } catch {
                status.nodes[place].reason = error.message
            }
        }
        return TopView(status, before: before, now: counters)
    }
}
