import Base
import Database
import Glibc
import Harness
import Simulator

/// Which seeds a worker process runs: every `step`th from `next` on, below `end`. Handed over in the environment.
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

/// A worker's main: runs its seeds, and marks each line for the parent. "=N V" says that variant V of seed N begins, "!K" that it broke
/// promise K, "~F" which forms of values it read back, "^S" which situations it met.
///
/// A seed that meets what few others have met is run again, with the same options and another course of events: what is rare has rare company.
func work(_ request: Request, _ stride: WorkerStride) throws(BeginningError) -> Int32 {
    var seed = stride.next
    var met = SituationCounts()
    var seeds = 0
    while seed < stride.end {
        seeds += 1
        let found = try run(seed, variant: request.variant, request)
        met.add(found)
        if CodeFault.areBuiltIn, seeds > 20, request.variant == 0, request.fault == nil, met.hasRare(of: found, in: seeds) {
            for variant in 1...3 as ClosedRange<UInt64> { met.add(try run(seed, variant: variant, request)) }
        }
        seed += stride.step
    }
    return 0
}

private func run(_ seed: UInt64, variant: UInt64, _ request: Request) throws(BeginningError) -> [String] {
    // Without a buffer: a seed may stop the process.
    tell("=\(seed) \(variant)\n")
    var request = request
    request.variant = variant

    let report = try request.simulation(seed: seed).run()
    let found = Situation.takeMet()
    tell((request.isJSON ? report.json : report.summary) + (variant == 0 || request.isJSON ? "" : " (variant \(variant))") + "\n")
    tell("~\(report.statistics.forms.text)\n")
    tell("^" + found.joined(separator: " ") + "\n")
    if let violation = report.violation { tell("!\(violation.kind.rawValue)\n") }
    return found
}

/// A seed that broke a promise.
struct Failure {
    var seed: UInt64
    var variant: UInt64 = 0
    /// Which one; nil when a node stopped itself, and the process with it, because an invariant did not hold.
    var kind: Violation.Kind?
}

/// Runs a request's seeds in worker processes and prints their lines as they come.
struct Workers {
    struct Outcome {
        var seeds: UInt64 = 0
        var failures: [Failure] = []
        var forms = FormCounts()
        var situations = SituationCounts()
    }

    private let request: Request
    private var outcome = Outcome()
    private var pool = WorkerPool<WorkerStride>()
    /// The seed that each worker is at.
    private var seeds: [Int: (seed: UInt64, variant: UInt64)] = [:]

    init(_ request: Request) { self.request = request }

    /// Runs everything. Every worker that dies is replaced by one that goes on behind the seed it died of.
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
            let numbers = line.dropFirst().split(separator: " ").compactMap { UInt64($0) }
            if numbers.count == 2 { seeds[worker] = (numbers[0], numbers[1]) }
            outcome.seeds += 1
        } else if line.hasPrefix("~") {
            if let forms = StoredForms(text: line.dropFirst()) { outcome.forms.add(forms) }
        } else if line.hasPrefix("^") {
            outcome.situations.add(line.dropFirst().split(separator: " ").map(String.init))
        } else if line.hasPrefix("!") {
            let kind = Violation.Kind(rawValue: String(line.dropFirst()))
            if let run = seeds[worker] { outcome.failures.append(Failure(seed: run.seed, variant: run.variant, kind: kind)) }
        } else {
            tell(line + "\n")
        }
    }

    private mutating func ended(_ stride: WorkerStride, _ status: Int32, _ worker: Int) {
        guard status != 0, let (seed, variant) = seeds[worker] else { return }
        let message = "the process stopped (status \(status)): an invariant does not hold"
        if request.isJSON {
            tell("{\"ok\":false,\"seed\":\(seed),\"violation\":\"invariant\",\"message\":\"\(message)\"}\n")
        } else {
            tell("seed \(seed): FAILED \(message), see above\n")
        }
        outcome.failures.append(Failure(seed: seed, variant: variant, kind: nil))
        start(WorkerStride(next: seed + stride.step, step: stride.step, end: stride.end))
    }
}
