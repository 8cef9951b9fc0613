import ArgumentParsing
import Base
import Client
import Glibc
import RESP
import Transfer

/// `kvctl bench`: benchmarks one server, or two in alternating rounds, and reports throughput and latency.
struct BenchCommand {
    /// A server under test.
    private struct Target {
        let name: String
        let addresses: [Address]
        var rounds: [RoundStatistics] = []
        var title: String {
            (name.isEmpty ? "" : name + " ") + (addresses.first.map { "\($0)" } ?? "")
                + (addresses.count > 1 ? " and \(addresses.count - 1) more" : "")
        }
        var median: RoundStatistics { RoundStatistics.median(rounds) }
        var fields: Fields { ["servers": addresses, "rounds": rounds.map(\.row), "median": median.row] }
    }

    private let load: Load
    private let end: RoundEnd
    private let rounds: Int
    private let isJSON: Bool
    /// Whether to populate the keys before the first round.
    private let fills: Bool
    private var targets: [Target]
    private var errors: UInt64 = 0
    private var overdue: UInt64 = 0
    private var firstError = ""

    static func run(_ values: Values) throws(Failure) -> Int32 {
        var command = try BenchCommand(values)
        return try command.run()
    }

    private init(_ values: Values) throws(Failure) {
        load = Load(
            workload: values[Tool.workload], clients: values[Tool.clients], pipeline: values[Tool.pipeline],
            valueBytes: values[Tool.valueSize], keys: values[Tool.keys], readRatio: values[Tool.readRatio],
            rate: values[ifGiven: Tool.rate], seed: values[Tool.seed])
        let seconds = values[Tool.seconds]
        end = values[ifGiven: Tool.requests].map { .requests($0) } ?? .after(Nanoseconds(UInt64(seconds * 1e9)))
        isJSON = values[Tool.json]
        fills = load.workload.reads && !values[Tool.noFill]
        let against = values[ifGiven: Tool.against]
        rounds = values[ifGiven: Tool.rounds] ?? (against == nil ? 1 : 5)
        targets = [Target(name: against == nil ? "" : "A", addresses: try BenchCommand.addresses(values))]
        if let against { targets.append(Target(name: "B", addresses: [against])) }
    }

    /// The addresses to load: `--server` or the local cluster's leader, or every running node with `--all-nodes`.
    private static func addresses(_ values: Values) throws(Failure) -> [Address] {
        if let server = values[ifGiven: Tool.server], !values[Tool.allNodes] { return [try server.chosen()] }
        let status = try ClusterStatus.chosen(values)
        let running = status.nodes.filter { $0.state == .running }.map { $0.client }
        if running.isEmpty {
            if let advice = status.accessAdvice {
                throw Failure("can't access the cluster in '\(ClusterFile.place(values))'. \(advice)")
            }
            throw Failure("no node of the cluster in '\(ClusterFile.place(values))' responds; see 'kvctl cluster status'")
        }
        if values[Tool.allNodes] { return running }
        guard let leader = status.leader else { throw Failure("the cluster has no leader; see 'kvctl status'") }
        return [leader.client]
    }

    private mutating func run() throws(Failure) -> Int32 {
        if !isJSON { Console.output(headline + "\n\n") }
        if fills { for target in targets { try fill(target) } }
        if !isJSON { Console.output(Colour.faint.paint(BenchText.row("", RoundStatistics.headings))) }
        for round in 1...rounds {
            for index in targets.indices { try measure(index, round) }
        }
        report.print(asJSON: isJSON)
        if overdue > 0 {
            Console.error(
                "\(overdue) requests were not sent because every connection was busy; raise --clients or lower --rate\n")
        }
        if errors > 0 { Console.error("\(errors) error replies; first error: \(firstError)\n") }
        return errors > 0 ? 1 : 0
    }

    private var headline: String {
        var text = "\(load.workload.rawValue.uppercased()), \(load.clients) clients, pipeline \(load.pipeline), "
        if load.workload == .mixed { text += "\(fixed(load.readRatio * 100, 0)) % reads, " }
        if load.workload != .incr { text += "\(load.valueBytes)-byte values, " }
        if let rate = load.rate { text += "\(grouped(rate)) requests/s, " }
        text += "\(grouped(Double(load.keys))) keys, \(rounds) round\(rounds == 1 ? "" : "s") of "
        switch end {
        case .after(let time): text += "\(fixed(Double(time.rawValue) / 1e9, time.rawValue % 1_000_000_000 == 0 ? 0 : 1)) s"
        case .requests(let count): text += "\(grouped(Double(count))) requests"
        }
        return text
    }

    /// Sets every key once, so that reads don't miss.
    private mutating func fill(_ target: Target) throws(Failure) {
        var filling = load
        filling.workload = .set
        filling.isSequential = true
        filling.rate = nil
        filling.clients = min(8, load.clients)
        filling.pipeline = 128
        let generator = try LoadGenerator(filling, to: target.addresses)
        let result = try generator.run(until: .requests(load.keys)) { soFar in
            showProgress("filling \(target.title)  \(grouped(Double(soFar.requests))) keys")
        }
        clearProgress()
        note(result)
    }

    private mutating func measure(_ index: Int, _ round: Int) throws(Failure) {
        let target = targets[index]
        var seeded = load
        seeded.seed = load.seed &+ UInt64(round)
        let generator = try LoadGenerator(seeded, to: target.addresses)
        let before = cpuTime(of: target)
        let result = try generator.run(until: end) { soFar in
            let statistics = RoundStatistics(soFar)
            showProgress(
                "round \(round)/\(rounds) \(target.title)  \(grouped(statistics.requestsPerSecond)) /s  p99 \(fixed(statistics.p99 / 1000, 2)) ms"
            )
        }
        clearProgress()
        note(result)
        var statistics = RoundStatistics(result)
        if let before, let after = cpuTime(of: target), result.requests > 0 {
            statistics.serverTime = (after - before) / Double(result.requests)
        }
        targets[index].rounds.append(statistics)
        if !isJSON { Console.output(BenchText.row("round \(round)  \(target.title)", statistics.cells)) }
    }

    /// The total CPU time of the target's servers from INFO, in microseconds. Nil if any server does not report it.
    private func cpuTime(of target: Target) -> Double? {
        var total = 0.0
        for address in target.addresses {
            guard let connection = try? Connection(to: address),
                let text = try? connection.ask(["INFO", "cpu"], deadline: monotonicNow() + .milliseconds(2000)).text
            else { return nil }
            let info: ServerInfo = ServerInfo(text)
            guard let user = info["used_cpu_user"].flatMap(Double.init), let system = info["used_cpu_sys"].flatMap(Double.init)
            else { return nil }
            total += (user + system) * 1e6
        }
        return total
    }

    private mutating func note(_ result: RoundResult) {
        errors += result.errors
        overdue += result.overdue
        if firstError.isEmpty { firstError = result.firstError }
    }

    private func showProgress(_ text: String) {
        if Console.isTerminal && !isJSON { Console.output("\r\u{1B}[K" + String(text.prefix(Console.columns - 1))) }
    }

    private func clearProgress() {
        if Console.isTerminal && !isJSON { Console.output("\r\u{1B}[K") }
    }

    /// The text has only the summary, because the rounds are printed as they end.
    private var report: Report {
        var fields: Fields = [
            "workload": load.workload.rawValue, "clients": load.clients, "pipeline": load.pipeline, "valueBytes": load.valueBytes,
            "keys": load.keys,
        ]
        if let rate = load.rate { fields += ["rate": rate, "overdue": overdue] }
        if load.workload == .mixed { fields += ["readRatio": load.readRatio] }
        fields += ["targets": targets.map(\.fields)]
        let medians: [String] = targets.map { Colour.bold.paint(BenchText.row("median   \($0.title)", $0.median.cells)) }
        var text: String = rounds > 1 ? "\n" + medians.joined() : ""
        if targets.count == 2, let ratio = ThroughputRatio(targets[0].rounds, over: targets[1].rounds) {
            let range: Fields = ["median": decimal(ratio.median, 4), "min": decimal(ratio.min, 4), "max": decimal(ratio.max, 4)]
            fields += ["ratio": range]
            let (a, b): (Double, Double) = (targets[0].median.p99, targets[1].median.p99)
            text += Colour.bold.paint("A / B    throughput \(fixed(ratio.median, 3))")
            text += " (range \(fixed(ratio.min, 3)) to \(fixed(ratio.max, 3)))\(b > 0 ? ", p99 \(fixed(a / b, 2))" : "")\n"
        }
        return Report(fields + ["errors": errors, "firstError": firstError.nilIfEmpty], text: text)
    }
}
