import Base
import Glibc
import Harness
import Simulator

/// Runs a request's seeds one after another in a child process, until one fails. The parameters that searches vary are passed in
/// the environment.
struct Trial {
    private static let variable = "KVSIM_TRIAL"

    var request: Request
    /// The number of variants to run for each seed, starting with the request's.
    var variants: UInt64 = 1
    var isTraced = false

    /// The parsed output of the child process.
    struct Outcome {
        private var current = Failure(seed: 0)
        private(set) var failure: Failure?
        /// The report of the failed seed, or the message of the assertion that stopped it.
        private(set) var report: [String] = []
        private(set) var timeline = Timeline()

        mutating func take(_ line: String) {
            let rest = String(line.dropFirst())
            switch line.first {
            case "=": current = Failure(announced: line.dropFirst()) ?? current
            case "!": current.kind = Violation.Kind(rawValue: rest)
            case ">": timeline.add(rest)
            default: report.append(line)
            }
        }

        mutating func end(status: Int32) {
            exitIfKilled(status)
            if status != 0 { failure = current }
        }

        /// Identifies the kind of failure: the failed check or the assertion message.
        var signature: String? { failure.map { $0.kind?.rawValue ?? report.first ?? "" } }
    }

    /// Starts the child process and returns its worker number.
    func start<Assignment>(in pool: inout WorkerPool<Assignment>, _ assignment: Assignment) -> Int {
        let fields: [String] = [
            "\(request.first)", "\(request.count)", "\(request.variant)", "\(variants)", request.nodes.map { "\($0)" } ?? "",
            request.duration.map { "\($0.rawValue)" } ?? "", request.fault?.name ?? "", request.without.joined(separator: ","),
            "\(isTraced)", "\(request.fork)", request.faultsMax.map { "\($0)" } ?? "", "\(request.isSharded)",
        ]
        if let worker = pool.start(assignment, Trial.variable + "=" + fields.joined(separator: ";")) { return worker }
        exit(fail("can't start a worker", 71))
    }

    /// Starts the child process and waits for it to exit.
    func run() -> Outcome {
        var (pool, outcome) = (WorkerPool<Void>(), Outcome())
        _ = start(in: &pool, ())
        while let event = pool.next() {
            switch event {
            case .line(let line, _): outcome.take(line)
            case .ended(_, let status, _): outcome.end(status: status)
            }
        }
        return outcome
    }

    /// The trial that this process was started for, if any.
    static func fromEnvironment(_ request: Request) -> Trial? {
        guard let text = getenv(variable) else { return nil }
        let fields = String(cString: text).split(separator: ";", omittingEmptySubsequences: false).map(String.init)
        let numbers = fields.prefix(4).compactMap { UInt64($0) }
        guard fields.count == 12, numbers.count == 4 else { return nil }
        var request = request
        (request.first, request.count, request.variant) = (numbers[0], numbers[1], numbers[2])
        request.nodes = Int(fields[4])
        request.duration = UInt64(fields[5]).map { Nanoseconds($0) }
        request.fault = Fault(argument: fields[6])
        request.without = fields[7].split(separator: ",").map(String.init)
        (request.fork, request.faultsMax) = (UInt64(fields[9]) ?? 0, Int(fields[10]))
        request.isSharded = fields[11] == "true"
        return Trial(request: request, variants: numbers[3], isTraced: fields[8] == "true")
    }

    /// The child process's main function.
    func work() throws(StartingPointError) -> Int32 {
        dup2(STDOUT_FILENO, STDERR_FILENO)
        _ = request.fault?.plant()
        for number in 0..<request.count * variants {
            var request = request
            let seed = request.first + number / variants
            request.variant += number % variants
            tell("=\(seed) \(request.variant) \(request.fork)\n")
            let simulation = try request.simulation(seed: seed)
            if isTraced { simulation.tracer = { tell(">\($0)\n") } }
            let report = simulation.run()
            guard let kind = report.violation?.kind, request.fault?.breaks(kind) ?? true else { continue }
            tell("\(report.summary)\n!\(kind.rawValue)\n")
            return 1
        }
        return 0
    }
}
