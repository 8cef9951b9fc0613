import Simulator

/// Sums one kind of event over the runs of a search.
struct Tally {
    private var times: EventCounts = EventCounts()
    private var runs: EventCounts = EventCounts()

    mutating func add(run counts: EventCounts) {
        times.add(counts)
        for name in counts.names { runs.add(name) }
    }

    func contains(_ name: String) -> Bool { runs[name] > 0 }

    /// Lists the events, rarest first.
    func summary(of names: [String]) -> String {
        let ordered: [String] = names.sorted { (runs[$0], $0) < (runs[$1], $1) }
        let seen: String = ordered.filter(contains).map { "\($0) \(runs[$0])/\(times[$0])" }.joined(separator: ", ")
        let unseen: String = ordered.filter { !contains($0) }.joined(separator: ", ")
        return (seen.isEmpty ? "none" : seen) + (unseen.isEmpty ? "" : "; never: " + unseen)
    }
}
