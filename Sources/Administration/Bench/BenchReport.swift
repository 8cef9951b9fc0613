import Client

/// Throughput and latency of one benchmark round.
package struct RoundStatistics: Equatable, Sendable {
    package var requestsPerSecond: Double
    /// Latencies are in microseconds.
    package var p50: Double
    package var p99: Double
    package var p999: Double
    package var max: Double
    /// Server CPU time per request, in microseconds. Nil if the servers do not report it.
    package var serverTime: Double?

    package init(requestsPerSecond: Double, p50: Double, p99: Double, p999: Double, max: Double, serverTime: Double? = nil) {
        self.requestsPerSecond = requestsPerSecond
        self.p50 = p50
        self.p99 = p99
        self.p999 = p999
        self.max = max
        self.serverTime = serverTime
    }

    init(_ result: RoundResult) {
        func microseconds(_ fraction: Double) -> Double { Double(result.latencies.percentile(fraction).rawValue) / 1000 }
        self.init(
            requestsPerSecond: result.requestsPerSecond, p50: microseconds(0.5), p99: microseconds(0.99),
            p999: microseconds(0.999),
            max: Double(result.latencies.maxNanoseconds) / 1000)
    }

    /// The median of each field over several rounds.
    package static func median(_ rounds: [RoundStatistics]) -> RoundStatistics {
        let serverTimes = rounds.compactMap { $0.serverTime }
        return RoundStatistics(
            requestsPerSecond: Administration.median(rounds.map { $0.requestsPerSecond }),
            p50: Administration.median(rounds.map { $0.p50 }),
            p99: Administration.median(rounds.map { $0.p99 }), p999: Administration.median(rounds.map { $0.p999 }),
            max: Administration.median(rounds.map { $0.max }),
            serverTime: serverTimes.isEmpty ? nil : Administration.median(serverTimes))
    }

    /// The table shows latencies in milliseconds.
    var row: Fields {
        func latency(_ heading: String, _ value: Double) -> Column {
            Column(heading, decimal(value, 1), text: fixed(value / 1000, value < 10_000 ? 3 : 1))
        }
        return [
            "requestsPerSecond": Column("requests/s", decimal(requestsPerSecond, 0), text: grouped(requestsPerSecond)),
            "p50Microseconds": latency("p50 ms", p50),
            "p99Microseconds": latency("p99 ms", p99),
            "p999Microseconds": latency("p99.9 ms", p999),
            "maxMicroseconds": latency("max ms", max),
            "serverMicrosecondsPerRequest": Column("server us", decimal(serverTime, 2)),
        ]
    }

    static var headings: [String] { median([]).row.columns.map(\.heading) }
    var cells: [String] { row.columns.map(\.text) }
}

/// The median, or 0 for an empty list.
package func median(_ values: [Double]) -> Double {
    let sorted = values.sorted()
    if sorted.isEmpty { return 0 }
    let middle = sorted.count / 2
    return sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
}

/// Compares server A with server B over paired rounds.
package struct ThroughputRatio: Equatable, Sendable {
    /// The median of A's throughput divided by B's.
    package var median: Double
    /// The lowest and highest ratio of any pair.
    package var min: Double
    package var max: Double

    /// Nil if there is no pair of rounds.
    package init?(_ a: [RoundStatistics], over b: [RoundStatistics]) {
        let ratios = zip(a, b).filter { $1.requestsPerSecond > 0 }.map { $0.requestsPerSecond / $1.requestsPerSecond }
        guard let least = ratios.min(), let most = ratios.max() else { return nil }
        median = Administration.median(ratios)
        min = least
        max = most
    }
}

/// Formats benchmark results.
package enum BenchText {
    /// A table row with a fixed-width title and fixed-width cells.
    package static func row(_ title: String, _ cells: [String]) -> String {
        var text = title + String(repeating: " ", count: Swift.max(1, 34 - title.count))
        for cell in cells { text += String(repeating: " ", count: Swift.max(1, 11 - cell.count)) + cell }
        return text + "\n"
    }
}
