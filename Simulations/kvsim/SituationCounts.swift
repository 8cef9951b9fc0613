import PlantedFaults

/// How many runs met each situation.
struct SituationCounts {
    /// A situation, and the step at which a run can be forked in it.
    typealias Moment = (name: String, step: UInt64?)

    private var runs: [String: Int] = [:]

    /// Adds a run, by the names of what it met.
    mutating func add(_ met: [String]) { for name in Set(met) { runs[name, default: 0] += 1 } }

    /// The step at which a run met the rarest of what few of so many have met.
    func rarest(of met: [Moment], in total: Int) -> UInt64? {
        let counted = met.compactMap { name, step in step.map { (runs: runs[name, default: 0], step: $0) } }
        return counted.filter { $0.runs * 20 <= total }.min { $0 < $1 }?.step
    }

    /// Those that no run met.
    var missing: [CoverageMark] { CoverageMark.all.filter { runs[$0.name] == nil } }

    /// - Parameter explains: with a line for each that was never met.
    func summary(explains: Bool) -> String {
        let met = runs.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map { "\($0.key) \($0.value)" }
        return "\(met.count) of \(CoverageMark.all.count) situations met, in so many runs: " + met.joined(separator: ", ")
            + (explains ? missing : []).map { "\n  never \($0.name): \($0.meaning)" }.joined()
    }
}
