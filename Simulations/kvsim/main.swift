// kvsim: simulates whole clusters in one thread, each from one seed.
//
//     kvsim 1 --count 1000 --jobs 2
//     kvsim 17 --trace
//     kvsim 1 --count 100 --from backup
//
// A seed determines everything: the cluster, its options, the faults and the clients' commands. Each seed prints one line. A
// failed seed names the failed check and can be replayed by its number. Seeds run in worker processes (`Workers`), so a failed
// assertion in a node fails one seed and does not end the whole run.

import ArgumentParsing
import Base
import Database
import Glibc
import Harness
import Node
import Simulator

extension HistoryForm: ArgumentValue {}

/// The parsed command line.
struct Request {
    var first: UInt64
    var count: UInt64
    /// Selects a different sequence of random events with the same options.
    var variant: UInt64 = 0
    /// The step at which the variant takes over; 0 for the start.
    var fork: UInt64 = 0
    var faultsMax: Int?
    var nodes: Int?
    var duration: Nanoseconds?
    var fault: Fault?
    /// Whether every run has stateful clients (blocking, bank, pub/sub or caching clients).
    var crowd: Bool
    /// Whether the runs have no faults and very little traffic.
    var isQuiet: Bool
    /// The directory of the snapshot that each run starts from, and its contents.
    var directory: String?
    var cut: CutFiles?
    var isJSON: Bool
    var jobs: Int
    /// Names of `Omission`s.
    var without: [String]
    /// The file that the history of a single seed is written to.
    var historyPath: String?
    var historyForm: HistoryForm
    /// The number of seeds after which a catalogue search gives up.
    var seedsMax: UInt64

    private var planted: PlantedFault? { fault?.switched }

    /// The command line options that, together with a seed, reproduce a run.
    var shape: String {
        var text = ""
        if variant != 0 { text += " --variant \(variant)" }
        if fork != 0 { text += " --fork \(fork)" }
        if let faultsMax { text += " --faults \(faultsMax)" }
        if let nodes { text += " --nodes \(nodes)" }
        if let duration { text += " --duration \(duration.rawValue / 1_000_000)" }
        if let fault { text += " --fault \(fault.name)" }
        if !without.isEmpty { text += " --without \(without.joined(separator: ","))" }
        if crowd { text += " --crowd" }
        if isQuiet { text += " --quiet-cluster" }
        if let directory { text += " --from \(directory)" }
        return text
    }

    /// The options of one seed's run.
    func options(seed: UInt64) -> RunOptions {
        var options = RunOptions(
            seed: seed, nodeCount: cut?.parts.count ?? nodes, duration: duration, planted: planted, crowd: crowd)
        if isQuiet { options = .quiet(seed: seed, nodes: cut?.parts.count ?? nodes ?? 3, duration: options.duration) }
        (options.variant, options.fork, options.faultsMax) = (variant, fork, faultsMax ?? .max)
        // The log of a real cluster has entries that let scripts continue for quotas of the default size.
        if cut != nil { options.scriptQuota = NodeOptions.defaultScriptQuota }
        for omission in Omission.all where without.contains(omission.name) { omission.apply(&options) }
        return options
    }

    /// The run of one seed.
    func simulation(seed: UInt64) throws(BeginningError) -> Simulation {
        let options = options(seed: seed)
        guard let cut else { return Simulation(options) }
        var random = RandomGenerator(seed: seed)
        let beginning = try Beginning(cut.manifest, cut.parts, log: options.log, random: &random)
        return Simulation(options, from: beginning)
    }
}

/// Runs one seed in this process and prints its line.
func runOne(_ seed: UInt64, _ request: Request, trace: Bool) throws(BeginningError) -> RunReport {
    let simulation = try request.simulation(seed: seed)
    if trace { simulation.tracer = { tell($0 + "\n") } }
    let report = simulation.run()
    print(request.isJSON ? report.json : report.summary)
    if let path = request.historyPath {
        guard let file = fopen(path, "w"), fputs(simulation.historyJSON(request.historyForm), file) >= 0, fclose(file) == 0 else {
            exit(fail("can't write '\(path)': \(String(cString: strerror(errno)))", 73))
        }
    }
    return report
}

func run(_ request: Request, trace: Bool) throws(BeginningError) -> Int32 {
    // Report an unusable snapshot once here, instead of in every worker.
    if request.cut != nil { _ = try request.simulation(seed: request.first) }
    let outcome: Workers.Outcome
    if trace || request.historyPath != nil {
        let report = try runOne(request.first, request, trace: trace)
        let failures = report.violation.map {
            [Failure(seed: request.first, variant: request.variant, fork: request.fork, kind: $0.kind)]
        }
        outcome = Workers.Outcome(seeds: 1, failures: failures ?? [])
    } else {
        outcome = Workers(request).run()
    }
    if let fault = request.fault { return judge(outcome, fault) }
    if request.count > 1 { complain("kvsim: \(outcome.forms.summary)\n") }
    // This many seeds with default options reach every encoding and coverage mark many times.
    let isLong = outcome.seeds >= 1000 && request.shape.isEmpty
    if Simulation.countsCoverage && request.count > 1 { complain("kvsim: \(outcome.situations.summary(explains: isLong))\n") }
    if outcome.failures.isEmpty {
        complain("kvsim: \(outcome.runs), all good\n")
        if !isLong { return 0 }
        if outcome.forms.missing.isEmpty && (!Simulation.countsCoverage || outcome.situations.missing.isEmpty) { return 0 }
        complain("kvsim: something was never met: the generators lack what leads there\n")
        return 1
    }
    complain("kvsim: \(outcome.failures.count) of \(outcome.runs) failed: \(kinds(outcome.failures))\n")
    for failure in outcome.failures.sorted(by: { ($0.seed, $0.variant) < ($1.seed, $1.variant) }).prefix(20) {
        var again = request
        (again.variant, again.fork) = (failure.variant, failure.fork)
        complain("  again: kvsim \(failure.seed)\(again.shape) --trace\n")
    }
    complain("  --shrink in the place of --trace finds a smaller run, and draws it\n")
    return 1
}

/// Reports whether a planted bug was found, by one of its expected checks or by an assertion in a node.
func judge(_ outcome: Workers.Outcome, _ planted: Fault) -> Int32 {
    let isExpected = { (failure: Failure) in planted.breaks(failure.kind) }
    let found = outcome.failures.filter(isExpected)
    let others = outcome.failures.filter { !isExpected($0) }
    if !others.isEmpty { complain("kvsim: not what \(planted.name) breaks: \(kinds(others))\n") }
    guard let first = found.map(\.seed).min() else {
        complain("kvsim: \(planted.name) not found by \(outcome.seeds) seeds\n")
        return 1
    }
    complain(
        "kvsim: \(planted.name) found by \(found.count) of \(outcome.seeds) seeds, the first is \(first): \(kinds(found))\n")
    return others.isEmpty ? 0 : 1
}

/// Lists the failed checks with their counts.
func kinds(_ failures: [Failure]) -> String {
    var counts: [String: Int] = [:]
    for failure in failures { counts[failure.kind?.rawValue ?? "invariant", default: 0] += 1 }
    return counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
}

/// Validates the request, loads its snapshot if it has one, and runs it.
func start(_ request: Request, trace: Bool, isCatalogue: Bool, shrinks: Bool) -> Int32 {
    var request = request
    if request.count > 1 || isCatalogue, request.first > 1 << 63 {
        return fail("several seeds begin at 2^63 at most", usageExitCode)
    }
    if request.fork != 0 && request.variant == 0 { return fail("--fork needs a --variant to go on with", usageExitCode) }
    if request.historyForm != .commands && request.historyPath == nil {
        return fail("--history-form needs --history, which names the file", usageExitCode)
    }
    if request.isQuiet && (request.crowd || request.fault != nil || isCatalogue) {
        return fail("--quiet-cluster has neither a crowd nor a planted bug", usageExitCode)
    }
    do {
        if let directory = request.directory {
            request.cut = try CutFiles(directory)
            if request.nodes != nil { return fail("--nodes can't be chosen with --from: the cut has its nodes", usageExitCode) }
        }
        if let trial = Trial.fromEnvironment(request) { return try trial.work() }
        if let stride = WorkerStride.fromEnvironment() {
            _ = request.fault?.plant()
            return try work(request, stride)
        }
        if request.fault?.plant() == false {
            return fail("this build has no mutants; 'Tests/simulation/catalogue --build' makes one that has", usageExitCode)
        }
        if trace || shrinks || request.historyPath != nil, request.count > 1 || isCatalogue {
            return fail("--trace, --shrink and --history are for one seed", usageExitCode)
        }
        if shrinks {
            if request.historyPath != nil || request.isJSON {
                return fail("--shrink prints a command line: give --history or --json to that one", usageExitCode)
            }
            return Shrinker.explain(request)
        }
        if isCatalogue { return Catalogue(request).run(request.fault.map { [$0] } ?? Fault.all) }
        return try run(request, trace: trace)
    } catch let failure as CutFiles.Failure {
        return fail(failure.text, badCutExitCode)
    } catch {
        return fail("'\(request.directory ?? "")': \(error)", badCutExitCode)
    }
}

/// The exit code for an unusable snapshot (EX_DATAERR).
let badCutExitCode: Int32 = 65

func fail(_ text: String, _ code: Int32) -> Int32 {
    complain("kvsim: \(text)\n")
    return code
}

func main() -> Int32 {
    let seed = Argument<UInt64>("seed", help: "The first seed.")
    let count = Option<UInt64>("count", default: 1, help: "How many seeds to run, from the first on.") {
        (1...1_000_000_000).contains($0) ? nil : "a number from 1 to 1000000000"
    }
    let variant = Option<UInt64>(
        "variant", default: 0,
        help: "Another course of events for the same options; long runs try some for seeds that met what is rare.")
    let fork = Option<UInt64>(
        "fork", default: 0, help: "So many steps are those of the seed's usual course; then the variant begins, with a fault.")
    let faults = Option<Int>("faults", help: "Faults that strike at most.") { $0 >= 0 ? nil : "a number from 0 on" }
    let nodes = Option<Int>("nodes", help: "Nodes of the cluster, instead of the seed's choice.") {
        (1...9).contains($0) ? nil : "a number from 1 to 9"
    }
    let duration = Option<UInt64>(
        "duration", placeholder: "ms", help: "How long things may fail, in simulated milliseconds, instead of the seed's choice."
    ) {
        $0 <= 1_000_000_000 ? nil : "a number up to 1000000000"
    }
    let fault = Option<Fault>(
        "fault",
        help:
            "A bug to plant; docs/internals/simulation.md says where the names stand. Without --shrink the exit code is then 0 if it is found, and 1 if not."
    )
    let crowd = Flag(
        "crowd",
        help:
            "Always with clients that wait, move amounts, listen and keep what they read; else one seed in three has them."
    )
    let quiet = Flag("quiet-cluster", help: "Nothing fails, and one client sends a command about once a second.")
    let from = Option<String>(
        "from", placeholder: "directory",
        help: "Run on from the snapshot that 'kvctl snapshot take' left there, instead of beginning with empty disks.")
    let jobs = Option("jobs", default: 1, help: "Worker processes.") { (1...256).contains($0) ? nil : "a number from 1 to 256" }
    let trace = Flag("trace", help: "Print everything that happens, for one seed.")
    let catalogue = Flag(
        "catalogue",
        help:
            "Plant each bug in turn, or the one of --fault, and print after how many seeds it is found: the median of --count searches."
    )
    let within = Option<UInt64>(
        "within", default: Catalogue.seedsMax, help: "Seeds after which a search of --catalogue gives up."
    ) { $0 > 0 ? nil : "a number from 1 on" }
    let shrink = Flag("shrink", help: "Find a smaller run that fails as this seed does, and show how it ends.")
    let without = Option<String>(
        "without", placeholder: "names", help: "Kinds of clients and faults to leave out, with commas between them."
    ) { text in
        let names = Omission.all.map(\.name)
        return text.split(separator: ",").allSatisfy { names.contains(String($0)) }
            ? nil : "some of " + names.joined(separator: ", ")
    }
    let history = Option<String>(
        "history", placeholder: "file", help: "Write what the clients of one seed sent and saw, as JSON.")
    let historyForm = Option(
        "history-form", default: HistoryForm.commands,
        help: "What --history writes: all modelled commands, or those of one key as Elle's checker of lists reads them.")
    let json = Flag("json", help: "Print one JSON object for each seed.")
    let tool = ToolCommand<Int>(
        "kvsim", abstract: "Runs whole clusters in a simulated world, each from one seed, and checks what they promise.",
        discussion:
            "Exit codes: 0 all promises were kept, 1 some were not, 64 wrong usage, 65 a snapshot that can't be used, 73 a history that can't be written. With --trace or --history an assertion stops kvsim itself.",
        version: Version.line(program: "kvsim"),
        declares: [
            seed, count, variant, fork, nodes, duration, faults, fault, crowd, quiet, from, jobs, trace, catalogue, within,
            shrink,
            without, history, historyForm, json,
        ], action: 0)
    switch tool.parse(Array(CommandLine.arguments.dropFirst())) {
    case .message(let text):
        print(text, terminator: "")
        return 0
    case .failure(let error):
        complain(error.text)
        return usageExitCode
    case .run(_, let values):
        let request = Request(
            first: values[seed], count: values[count], variant: values[variant], fork: values[fork],
            faultsMax: values[ifGiven: faults], nodes: values[ifGiven: nodes],
            duration: values[ifGiven: duration].map { Nanoseconds.milliseconds($0) }, fault: values[ifGiven: fault],
            crowd: values[crowd], isQuiet: values[quiet], directory: values[ifGiven: from], isJSON: values[json],
            jobs: values[jobs],
            without: values[ifGiven: without]?.split(separator: ",").map(String.init) ?? [],
            historyPath: values[ifGiven: history], historyForm: values[historyForm], seedsMax: values[within]
        )
        return start(request, trace: values[trace], isCatalogue: values[catalogue], shrinks: values[shrink])
    }
}

exit(main())
