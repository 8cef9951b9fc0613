import Base
import Database
import Forms
import Glibc
import Harness
import Simulator

/// The seeds that a worker process runs: every `step`th from `next`, below `end`. Passed in the environment.
struct WorkerStride {
    static let variable = "KVSIM_WORKER"
    var next: UInt64
    var step: UInt64
    var end: UInt64

    static func fromEnvironment() -> WorkerStride? {
        guard let text = getenv(variable) else { return nil }
        let words = String(cString: text).split(separator: ",")
        let numbers = words.prefix(3).compactMap { UInt64($0) }
        if numbers.count < 3 { return nil }
        return WorkerStride(next: numbers[0], step: max(numbers[1], 1), end: numbers[2])
    }

    var text: String { "\(WorkerStride.variable)=\(next),\(step),\(end)" }
}

/// A worker's main function. It runs its seeds and prefixes lines for the parent. "=N V F" starts variant V of seed N, forked at
/// step F. "!K" says that check K failed, "~F" lists the encodings read back, and "^S" lists the coverage marks reached.
/// "&B" counts the rare branches taken, and "%T" the tolerances applied.
///
/// A seed that reaches a rare coverage mark is replayed up to that step and continued with other variants, because other rare
/// states are likely to be nearby.
func work(_ request: Request, _ stride: WorkerStride) throws(StartingPointError) -> Int32 {
    var seed = stride.next
    var reached = CoverageCounts()
    var seeds = 0
    while seed < stride.end {
        seeds += 1
        let found = try run(seed, request)
        reached.add(found.map(\.name))
        if seeds > 20, request.variant == 0, request.fault == nil, let step = reached.rarest(of: found, in: seeds) {
            for variant in 1...3 as ClosedRange<UInt64> {
                var request = request
                (request.variant, request.fork) = (variant, step)
                reached.add(try run(seed, request).map(\.name))
            }
        }
        seed += stride.step
    }
    return 0
}

private func run(_ seed: UInt64, _ request: Request) throws(StartingPointError) -> [CoverageCounts.ReachedMark] {
    // Write unbuffered, because a failed assertion stops the process.
    tell("=\(seed) \(request.variant) \(request.fork)\n")
    let simulation = try request.simulation(seed: seed)
    let report = simulation.run()
    let found = Coverage.takeReached()
    tell((request.isJSON ? report.json : report.summary) + "\n")
    tell("~\(report.statistics.forms.text)\n")
    tell("&\(report.statistics.rareBranches.text)\n%\(report.statistics.tolerated.text)\n")
    tell("^" + found.joined(separator: " ") + "\n")
    if let violation = report.violation { tell("!\(violation.kind.rawValue)\n") }
    return found.enumerated().map { ($1, $0 < simulation.markSteps.count ? simulation.markSteps[$0] : nil) }
}

/// A search must not count a killed worker as having found a bug.
func exitIfKilled(_ status: Int32) {
    if WorkerProcess.wasKilled(status) { exit(fail("a worker was killed by signal \(status); repeat the search", 71)) }
}

/// A run and the check that it failed.
struct Failure {
    var seed: UInt64
    var variant: UInt64 = 0
    var fork: UInt64 = 0
    /// Nil if an assertion in a node failed and stopped the process.
    var kind: Violation.Kind?
}

extension Failure {
    /// Parses a worker's announcement of a run: seed, variant and fork step.
    init?(announced text: Substring) {
        let numbers = text.split(separator: " ").compactMap { UInt64($0) }
        guard numbers.count == 3 else { return nil }
        self.init(seed: numbers[0], variant: numbers[1], fork: numbers[2])
    }
}

/// Runs a request's seeds in worker processes and prints their lines as they come.
struct Workers {
    struct Outcome {
        var seeds: UInt64 = 0
        var failures: [Failure] = []
        var forms = FormCounts()
        var coverage = CoverageCounts()
        var rareBranches: Tally = Tally()
        var tolerances: Tally = Tally()
        /// The number of forked runs, in addition to one run per seed.
        var forks = 0

        var runs: String { "\(seeds) seeds" + (forks == 0 ? "" : " and \(forks) forks") }
    }

    private let request: Request
    private var outcome = Outcome()
    private var pool = WorkerPool<WorkerStride>()
    /// Each worker's current run.
    private var runs: [Int: Failure] = [:]

    init(_ request: Request) { self.request = request }

    /// Runs all seeds. A worker that dies is replaced by one that continues with its next seed.
    func run() -> Outcome {
        var copy = self
        return copy.runAll()
    }

    private mutating func runAll() -> Outcome {
        let end = request.first + request.count
        let jobs = UInt64(min(UInt64(request.jobs), request.count))
        for job in 0..<jobs { start(WorkerStride(next: request.first + job, step: jobs, end: end)) }
        while let event = pool.next() {
            switch event {
            case .line(let line, let worker): take(line, worker)
            case .ended(let stride, let status, let worker): ended(stride, status, worker)
            }
        }
        return outcome
    }

    private mutating func start(_ stride: WorkerStride) {
        if stride.next >= stride.end || pool.start(stride, stride.text) != nil { return }
        complain("kvsim: can't start a worker\n")
        exit(71)
    }

    private mutating func take(_ line: String, _ worker: Int) {
        if line.hasPrefix("=") {
            runs[worker] = Failure(announced: line.dropFirst())
            if runs[worker]?.variant == request.variant { outcome.seeds += 1 } else { outcome.forks += 1 }
        } else if line.hasPrefix("~") {
            if let forms = StoredForms(text: line.dropFirst()) { outcome.forms.add(forms) }
        } else if line.hasPrefix("^") {
            outcome.coverage.add(line.dropFirst().split(separator: " ").map(String.init))
        } else if line.hasPrefix("&") {
            outcome.rareBranches.add(run: EventCounts(text: line.dropFirst()))
        } else if line.hasPrefix("%") {
            outcome.tolerances.add(run: EventCounts(text: line.dropFirst()))
        } else if line.hasPrefix("!") {
            runs[worker]?.kind = Violation.Kind(rawValue: String(line.dropFirst()))
            if let run = runs[worker] { outcome.failures.append(run) }
        } else {
            tell(line + "\n")
        }
    }

    private mutating func ended(_ stride: WorkerStride, _ status: Int32, _ worker: Int) {
        guard let run = runs[worker] else {
            complain("kvsim: a worker stopped before its first seed (status \(status))\n")
            exit(71)
        }
        if status == 0 { return }
        if request.fault != nil { exitIfKilled(status) }
        let isKilled: Bool = WorkerProcess.wasKilled(status)
        let message: String = "the process stopped (status \(status)): " + (isKilled ? "it was killed" : "an assertion failed")
        if request.isJSON {
            let which = "\"seed\":\(run.seed),\"variant\":\(run.variant),\"fork\":\(run.fork)"
            tell("{\"ok\":false,\(which),\"violation\":\"invariant\",\"message\":\"\(message)\"}\n")
        } else {
            tell("seed \(run.seed): FAILED \(message), see above\n")
        }
        outcome.failures.append(run)
        start(WorkerStride(next: run.seed + stride.step, step: stride.step, end: stride.end))
    }
}
