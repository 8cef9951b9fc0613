import Harness
import Simulator

/// Plants each bug in turn, and counts the seeds until a check fails. The runs have no procedures, because a script that was
/// written for a known bug says nothing about the next one.
struct Catalogue {
    /// If this many seeds do not find a bug, the simulator has a gap.
    static let seedsMax: UInt64 = 300

    private let request: Request
    /// The first seed of each search. Every bug is searched for once from each.
    private let starts: [UInt64]

    init(_ request: Request) {
        var random: Request = request
        if request.procedure == nil { random.without.append("procedure") }
        self.request = random
        starts = (0..<request.count).map { request.first + $0 * 10_000 }
    }

    /// Prints a row for each bug as soon as its result is known. Returns exit code 0 if all were found.
    func run(_ faults: [Fault]) -> Int32 {
        if !request.isJSON { tell("| Bug | Seeds | Found by | Effect |\n|---|--:|---|---|\n") }
        var missed = 0
        var finders: [Bool: Set<UInt64>] = [:]
        for fault in faults {
            let found = search(fault)
            let median = found.count > starts.count / 2 ? "\(found[starts.count / 2].seeds)" : nil
            let ways = Set(found.map { $0.failure.kind?.rawValue ?? "assertion" }).sorted().joined(separator: ", ")
            if median == nil { missed += 1 }
            if fault.switched == nil { finders[fault.isSharded, default: []].formUnion(found.map(\.failure.seed)) }
            if request.isJSON {
                tell(
                    "{\"bug\":\"\(fault.name)\",\"seeds\":\(median ?? "null"),\"by\":\"\(ways)\",\"within\":\(request.seedsMax)}\n"
                )
            } else {
                tell("| `\(fault.name)` | \(median ?? "> \(request.seedsMax)") | \(ways) | \(fault.effect) |\n")
            }
        }
        for isSharded in [false, true] {
            for seed in finders[isSharded, default: []].sorted()
            where trial(nil, isSharded: isSharded, from: seed, count: 1).run().failure != nil {
                let name = isSharded ? "sharded seed" : "seed"
                return fail("\(name) \(seed) also fails without a planted bug, so it does not count as finding one", 1)
            }
        }
        complain("kvsim: \(faults.count - missed) of \(faults.count) planted bugs were found\n")
        return missed == 0 ? 0 : 1
    }

    private func trial(_ fault: Fault?, isSharded: Bool, from seed: UInt64, count: UInt64) -> Trial {
        var request = request
        (request.fault, request.first, request.count) = (fault, seed, count)
        if isSharded { request.isSharded = true }
        return Trial(request: request)
    }

    /// The searches that found the bug, shortest first. They run in parallel, and only until their median is known.
    private func search(_ fault: Fault) -> [(seeds: UInt64, failure: Failure)] {
        var found: [UInt64: Failure] = [:]
        var done: UInt64 = 0
        while done < request.seedsMax, found.count <= starts.count / 2 {
            let count = min(1 + done / 8, request.seedsMax - done)
            var waiting = starts.filter { found[$0] == nil }
            var pool = WorkerPool<UInt64>()
            var outcomes: [Int: Trial.Outcome] = [:]
            repeat {
                while outcomes.count < request.jobs, let start = waiting.popLast() {
                    let next = trial(fault, isSharded: fault.isSharded, from: start + done, count: count)
                    outcomes[next.start(in: &pool, start)] = Trial.Outcome()
                }
                switch pool.next() {
                case .line(let line, let worker): outcomes[worker]?.take(line)
                case .ended(let start, let status, let worker):
                    outcomes[worker]?.end(status: status)
                    found[start] = outcomes.removeValue(forKey: worker)?.failure
                case nil: break
                }
            } while !outcomes.isEmpty || !waiting.isEmpty
            done += count
        }
        return found.map { (seeds: $1.seed - $0 + 1, failure: $1) }.sorted { $0.seeds < $1.seeds }
    }
}
