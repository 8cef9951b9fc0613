import Differential
import Glibc
import Harness

/// Runs sequences in worker processes, so that a failed assertion fails one sequence and does not end the whole run.
struct Workers {
    /// The combined results of all workers.
    struct Outcome {
        var sequences = 0
        var failures: [Int] = []
        /// The counters, by name.
        var counters: [String: Int] = [:]
        /// A worker's fatal error.
        var error: String?

        /// The counters named "KIND NAME", by NAME.
        func counts(of kind: String) -> [String: Int] {
            let found: [String: Int] = counters.filter { $0.key.hasPrefix(kind + " ") }
            return Dictionary(uniqueKeysWithValues: found.map { (String($0.key.dropFirst(kind.count + 1)), $0.value) })
        }
    }

    private let request: Request
    private let isTerminal = isatty(STDERR_FILENO) == 1
    private var outcome: Outcome
    private var pool = WorkerPool<Assignment>()
    /// Each worker's current sequence.
    private var numbers: [Int: Int] = [:]

    /// - Parameter outcome: the results of earlier workers, which this run adds to.
    init(_ request: Request, _ outcome: Outcome) {
        self.request = request
        self.outcome = outcome
    }

    /// Runs all sequences, a worker for each assignment.
    mutating func run(_ assignments: [Assignment]) -> Outcome {
        for assignment in assignments where assignment.next < assignment.end { start(assignment) }
        while let event = pool.next() {
            switch event {
            case .line(let line, let worker): handle(line, worker)
            case .ended(let assignment, let status, let worker): ended(assignment, status, worker)
            }
        }
        if isTerminal { complain("\r\u{1B}[K") }
        return outcome
    }

    private mutating func start(_ assignment: Assignment) {
        if pool.start(assignment, assignment.text) == nil { outcome.error = "can't start a worker process" }
    }

    private mutating func handle(_ line: String, _ worker: Int) {
        switch line.first {
        case "=":
            numbers[worker] = Int(line.dropFirst())
            outcome.sequences += 1
            if isTerminal, outcome.sequences % 50 == 0 {
                complain("\r\u{1B}[K\(outcome.sequences) of \(request.sequences) sequences, \(outcome.failures.count) failed")
            }
        case "F": if let number = numbers[worker] { outcome.failures.append(number) }
        case "E": outcome.error = String(line.dropFirst())
        case "C":
            let words = line.dropFirst(2).split(separator: " ")
            if let count = words.last.flatMap({ Int($0) }) {
                outcome.counters[words.dropLast().joined(separator: " "), default: 0] += count
            }
        default: show(String(line.dropFirst()))
        }
    }

    /// Prints a report line to standard output, or to standard error if standard output is reserved for JSON.
    private func show(_ line: String) {
        if isTerminal { complain("\r\u{1B}[K") }
        if request.isJSON { complain(line + "\n") } else { tell(line + "\n") }
    }

    private mutating func ended(_ assignment: Assignment, _ status: Int32, _ worker: Int) {
        if numbers[worker] == nil && outcome.error == nil {
            outcome.error = "a worker stopped before its first sequence (status \(status))"
        }
        guard status & 0x7F != 0, let number = numbers[worker] else { return }
        outcome.failures.append(number)
        show("sequence \(number) of seed \(request.options.seed): the worker crashed with signal \(status & 0x7F) (see above)")
        for line in shrinkCrash(assignment, number) { show("    " + line) }
        show("  to reproduce: " + request.reproduction(number))
        var rest = assignment
        rest.next = number + rest.step
        if rest.next < rest.end { start(rest) }
    }

    // MARK: sequences that crash the process

    /// The fewest commands that still cause the crash, found by running parts of the sequence in child processes.
    private func shrinkCrash(_ assignment: Assignment, _ number: Int) -> [String] {
        let steps = CommandSequence(request.options, number: number).steps
        var kept = Array(steps.indices)
        var part = kept.count / 2
        var budget = 400
        while part > 0 && budget > 0 {
            var begin = 0
            while begin < kept.count && budget > 0 {
                budget -= 1
                var candidate = kept
                candidate.removeSubrange(begin..<min(begin + part, kept.count))
                if !candidate.isEmpty && Workers.crashes(assignment, number, candidate) {
                    kept = candidate
                } else {
                    begin += part
                }
            }
            part /= 2
        }
        return kept.map { steps[$0].line }
    }

    private static func crashes(_ assignment: Assignment, _ number: Int, _ kept: [Int]) -> Bool {
        var one = assignment
        one.next = number
        one.end = number + 1
        one.kept = kept
        return WorkerProcess.run(one.text).map { $0 & 0x7F != 0 } ?? false
    }
}
