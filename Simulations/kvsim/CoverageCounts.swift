import PlantedFaults

/// How many runs reached each coverage mark.
struct CoverageCounts {
    /// A coverage mark, and the step at which the run can be forked there.
    typealias ReachedMark = (name: String, step: UInt64?)

    private var runs: [String: Int] = [:]

    /// Adds a run, given the names of the marks that it reached.
    mutating func add(_ reached: [String]) { for name in Set(reached) { runs[name, default: 0] += 1 } }

    /// The step at which a run reached its rarest mark, if at most one in 20 of `total` runs has reached that mark.
    func rarest(of reached: [ReachedMark], in total: Int) -> UInt64? {
        let counted = reached.compactMap { name, step in step.map { (runs: runs[name, default: 0], step: $0) } }
        return counted.filter { $0.runs * 20 <= total }.min { $0 < $1 }?.step
    }

    /// The marks that runs of this kind must reach, and have not.
    func missing(isSharded: Bool) -> [CoverageMark] {
        CoverageMark.all.filter { $0.needsShards == isSharded && runs[$0.name] == nil }
    }

    /// - Parameter missing: each gets a line.
    func summary(explaining missing: [CoverageMark]) -> String {
        let reached = runs.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map { "\($0.key) \($0.value)" }
        return "\(reached.count) of \(CoverageMark.all.count) coverage marks reached (runs per mark): "
            + reached.joined(separator: ", ")
            + missing.map { "\n  not reached: \($0.name): \($0.meaning)" }.joined()
    }
}
