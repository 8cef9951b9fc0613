import PlantedFaults

/// How many runs met each situation.
struct SituationCounts {
    private var runs: [String: Int] = [:]

    /// Adds a run, by the names of what it met.
    mutating func add(_ met: [String]) { for name in Set(met) { runs[name, default: 0] += 1 } }

    /// Whether a run met something that few of so many have met.
    func hasRare(of met: [String], in total: Int) -> Bool { met.contains { runs[$0, default: 0] * 20 <= total } }

    /// Those that no run met.
    var missing: [CoverageMark] { CoverageMark.all.filter { runs[$0.name] == nil } }

    var summary: String {
        let met = runs.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map { "\($0.key) \($0.value)" }
        return "\(met.count) of \(CoverageMark.all.count) situations met, in so many runs: " + met.joined(separator: ", ")
            + missing.map { "\n  never \($0.name): \($0.meaning)" }.joined()
    }
}
