import ArgumentParsing

/// Which snapshots a schedule keeps: the last few, and the last one of each of the last hours, days and weeks.
///
/// Only periods with a snapshot count, so a long outage or a jump of the clock deletes no more than any other new snapshot does.
package struct Retention: Sendable {
    static let hourly: Option<Int> = option("hourly", "hours")
    static let daily: Option<Int> = option("daily", "days (UTC)")
    static let weekly: Option<Int> = option("weekly", "weeks")

    /// 29 December 1969, from which the periods are counted.
    private static let mondayHours: Int64 = -72

    /// The log archive covers only these snapshots.
    let last: Int
    private let periods: [(name: String, hours: Int64, count: Int)]

    package init(last: Int, hourly: Int = 0, daily: Int = 0, weekly: Int = 0) {
        self.last = last
        periods = [("hourly", 1, hourly), ("daily", 24, daily), ("weekly", 168, weekly)]
    }

    init(_ values: Values) {
        self.init(last: values[Tool.keep], hourly: values[Self.hourly], daily: values[Self.daily], weekly: values[Self.weekly])
    }

    private static func option(_ name: String, _ periods: String) -> Option<Int> {
        Option(
            "keep-\(name)", default: 0, placeholder: "count",
            help: "Also keep the last snapshot of each of this many \(periods).",
            problem: Tool.between(0, 1_000_000))
    }

    var text: String { "the last \(last)" + periods.filter { $0.count > 0 }.map { ", \($0.count) \($0.name)" }.joined() }

    /// The positions to keep.
    ///
    /// - Parameter times: Unix times in milliseconds, oldest first.
    package func kept(of times: [Int64]) -> Set<Int> {
        var kept: Set<Int> = Set(times.indices.suffix(last))
        for (_, hours, count) in periods {
            var seen: Set<Int64> = []
            for position in times.indices.reversed() where seen.count < count {
                if seen.insert((times[position] / 3_600_000 - Self.mondayHours) / hours).inserted { kept.insert(position) }
            }
        }
        return kept
    }
}
