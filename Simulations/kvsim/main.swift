// kvsim: simulates whole clusters in one thread, each from one seed.
//
//     kvsim 1 --count 1000 --jobs 2
//     kvsim 17 --trace
//     kvsim 1 --count 100 --from backup
//     kvsim 1 --count 100 --sharded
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
import PlantedFaults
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
    /// Whether every run has stateful clients (composed, pub/sub or caching clients).
    var statefulClients: Bool
    /// Whether the runs have no faults and very little traffic.
    var isQuiet: Bool
    var hasFullLoad: Bool
    /// Whether the runs have several shards.
    var isSharded: Bool
    var shards: Int?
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
    var procedure: String?
    /// The names of the only rare branches to enable; nil if the seed chooses them.
    var rareBranches: [String]?
    /// Whether every run begins with an earlier release, and whether it stays at that release's cluster version.
    var upgrades: Bool
    var staysAtPreviousVersion: Bool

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
        if statefulClients { text += " --stateful-clients" }
        if isQuiet { text += " --quiet-cluster" }
        if hasFullLoad { text += " --full-load" }
        if isSharded { text += shards.map { " --shards \($0)" } ?? " --sharded" }
        if let procedure { text += " --procedure \(procedure)" }
        if let rareBranches { text += " --rare \(rareBranches.joined(separator: ","))" }
        if upgrades { text += " --upgrade" }
        if staysAtPreviousVersion { text += " --previous-version" }
        if let directory { text += " --from \(directory)" }
        return text
    }

    /// The options of one seed's run.
    func options(seed: UInt64) -> RunOptions {
        var options = RunOptions(
            seed: seed, nodeCount: cut?.parts.count ?? nodes, duration: duration, planted: planted,
            statefulClients: statefulClients)
        if isQuiet { options = .quiet(seed: seed, nodes: cut?.parts.count ?? nodes ?? 3, duration: options.duration) }
        if isSharded { options = .sharded(seed: seed, shardCount: shards, nodeCount: nodes, duration: duration) }
        (options.variant, options.fork, options.faultsMax) = (variant, fork, faultsMax ?? .max)
        options.onlyProcedure = procedure
        // A real cluster has taken none.
        if let names = cut == nil ? rareBranches : [] { options.enableRareBranches(names) }
        if hasFullLoad { options.pacesLoad = false }
        if upgrades { options.mixesReleases = true }
        // The log of a real cluster has entries that let scripts continue for quotas of the default size.
        if cut != nil { options.scriptQuota = NodeOptions.defaultScriptQuota }
        for omission in Omission.all where without.contains(omission.name) { omission.apply(&options) }
        if staysAtPreviousVersion { options.stayAtPreviousVersion() }
        return options
    }

    /// The run of one seed.
    func simulation(seed: UInt64) throws(StartingPointError) -> Simulation {
        let options = options(seed: seed)
        guard let cut else { return Simulation(options) }
        var random = RandomGenerator(seed: seed)
        let startingPoint = try StartingPoint(cut.manifest, cut.parts, log: options.log, random: &random)
        return Simulation(options, from: startingPoint)
    }
}

/// Replaces control characters, so that grep and pagers treat a trace with binary values as text.
func printable(_ line: String) -> String {
    String(decoding: line.utf8.map { $0 < 0x20 && $0 != UInt8(ascii: "\n") ? UInt8(ascii: ".") : $0 }, as: UTF8.self)
}

/// Runs one seed in this process and prints its line.
func runOne(_ seed: UInt64, _ request: Request, trace: Bool) throws(StartingPointError) -> RunReport {
    let simulation = try request.simulation(seed: seed)
    if trace { simulation.tracer = { tell(printable($0) + "\n") } }
    let report = simulation.run()
    print(request.isJSON ? report.json : report.summary)
    if let path = request.historyPath {
        guard let file = fopen(path, "w"), fputs(simulation.historyJSON(request.historyForm), file) >= 0, fclose(file) == 0 else {
            exit(fail("can't write '\(path)': \(String(cString: strerror(errno)))", 73))
        }
    }
    return report
}

func run(_ request: Request, trace: Bool) throws(StartingPointError) -> Int32 {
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
    if let fault = request.fault { return verify(outcome, fault) }
    if request.count > 1 { complain("kvsim: \(outcome.forms.summary)\n") }
    // This many seeds with default options reach every encoding and coverage mark many times.
    let isLong: Bool = outcome.seeds >= 1000 && request.shape == (request.isSharded ? " --sharded" : "")
    let missing: [CoverageMark] =
        isLong && Simulation.countsCoverage ? outcome.coverage.missing(isSharded: request.isSharded) : []
    if Simulation.countsCoverage && request.count > 1 { complain("kvsim: \(outcome.coverage.summary(explaining: missing))\n") }
    let branches: [RareBranch] = RareBranch.all.filter { request.isSharded || !$0.needsShards }
    if request.count > 1 {
        complain("kvsim: rare branches taken (runs/times): \(outcome.rareBranches.summary(of: branches.map(\.name)))\n")
        complain("kvsim: tolerances applied (runs/times): \(outcome.tolerances.summary(of: Tolerance.all.map(\.name)))\n")
    }
    let untaken: [RareBranch] = branches.filter { $0.needsShards == request.isSharded && !outcome.rareBranches.contains($0.name) }
    if isLong { for branch in untaken { complain("  never taken: \(branch.name): \(branch.meaning)\n") } }
    if outcome.failures.isEmpty {
        complain("kvsim: \(outcome.runs), all passed\n")
        if !isLong { return 0 }
        if missing.isEmpty && untaken.isEmpty && (request.isSharded || outcome.forms.missing.isEmpty) { return 0 }
        complain("kvsim: an encoding, coverage mark or rare branch was never reached; extend the generators to reach it\n")
        return 1
    }
    complain("kvsim: \(outcome.failures.count) of \(outcome.runs) failed: \(kinds(outcome.failures))\n")
    for failure in outcome.failures.sorted(by: { ($0.seed, $0.variant) < ($1.seed, $1.variant) }).prefix(20) {
        var again = request
        (again.variant, again.fork) = (failure.variant, failure.fork)
        complain("  replay: kvsim \(failure.seed)\(again.shape) --trace\n")
    }
    complain("  use --shrink instead of --trace to find a smaller run and print its timeline\n")
    return 1
}

/// Reports whether a planted bug was found, by one of its expected checks or by an assertion in a node.
func verify(_ outcome: Workers.Outcome, _ planted: Fault) -> Int32 {
    let isExpected = { (failure: Failure) in planted.breaks(failure.kind) }
    let found = outcome.failures.filter(isExpected)
    let others = outcome.failures.filter { !isExpected($0) }
    if !others.isEmpty { complain("kvsim: failures that \(planted.name) does not explain: \(kinds(others))\n") }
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
        return fail("with several seeds, the first must be at most 2^63", usageExitCode)
    }
    if request.fork != 0 && request.variant == 0 { return fail("--fork requires --variant", usageExitCode) }
    if request.historyForm != .commands && request.historyPath == nil {
        return fail("--history-form requires --history", usageExitCode)
    }
    if request.staysAtPreviousVersion && (request.directory != nil || request.procedure != nil) {
        return fail("--previous-version can't be combined with --from or --procedure", usageExitCode)
    }
    if request.procedure != nil && (request.rareBranches != nil || request.without.contains("procedure")) {
        return fail("--procedure can't be combined with --rare or --without procedure", usageExitCode)
    }
    if request.upgrades && request.without.contains("upgrades") {
        return fail("--upgrade can't be combined with --without upgrades", usageExitCode)
    }
    if request.isQuiet && (request.statefulClients || request.fault != nil || isCatalogue) {
        return fail("--quiet-cluster can't be combined with --stateful-clients, --fault or --catalogue", usageExitCode)
    }
    if request.isSharded
        && (request.isQuiet || request.statefulClients || request.directory != nil || request.fault?.switched != nil)
    {
        return fail(
            "--sharded can't be combined with --quiet-cluster, --stateful-clients, --from or a --fault that tests one checker",
            usageExitCode)
    }
    do {
        if let directory = request.directory {
            request.cut = try CutFiles(directory)
            if request.nodes != nil {
                return fail("--nodes can't be combined with --from: the snapshot determines the nodes", usageExitCode)
            }
        }
        if let trial = Trial.fromEnvironment(request) {
            WorkerProcess.exitWithParent()
            return try trial.work()
        }
        if let stride = WorkerStride.fromEnvironment() {
            WorkerProcess.exitWithParent()
            _ = request.fault?.plant()
            return try work(request, stride)
        }
        if request.fault?.plant() == false {
            return fail(
                "this build has no mutants; 'Simulations/Scripts/catalogue --build' builds a kvsim with them", usageExitCode)
        }
        if trace || shrinks || request.historyPath != nil, request.count > 1 || isCatalogue {
            return fail("--trace, --shrink and --history work only with a single seed", usageExitCode)
        }
        if shrinks {
            if request.historyPath != nil || request.isJSON {
                return fail(
                    "--shrink can't be combined with --history or --json; add them to the command that it prints", usageExitCode)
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
    let count = Option<UInt64>("count", default: 1, help: "Number of consecutive seeds to run.") {
        (1...1_000_000_000).contains($0) ? nil : "a number from 1 to 1000000000"
    }
    let variant = Option<UInt64>(
        "variant", default: 0,
        help: "Use different random events with the same options. Long searches try variants of seeds that reach rare code.")
    let fork = Option<UInt64>(
        "fork", default: 0, help: "Replay the seed for this many steps, then inject a fault and switch to --variant.")
    let faults = Option<Int>("faults", help: "Maximum number of faults to inject.") { $0 >= 0 ? nil : "0 or more" }
    let nodes = Option<Int>("nodes", help: "Cluster size. By default the seed chooses it.") {
        (1...9).contains($0) ? nil : "a number from 1 to 9"
    }
    let duration = Option<UInt64>(
        "duration", placeholder: "ms",
        help: "How long to inject faults, in simulated milliseconds. By default the seed chooses it."
    ) {
        $0 <= 1_000_000_000 ? nil : "a number up to 1000000000"
    }
    let fault = Option<Fault>(
        "fault",
        help:
            "Plant a bug (see docs/internals/mutation-testing.md). Without --shrink, exit with 0 if it is found and 1 if not."
    )
    let statefulClients = Flag(
        "stateful-clients",
        help:
            "Use blocking, transactional, pub/sub or caching clients in every run. By default most runs have them."
    )
    let crowd = Flag("crowd", help: "Older name of --stateful-clients.")
    let quiet = Flag("quiet-cluster", help: "Inject no faults, and send about one command per second.")
    let fullLoad: Flag = Flag("full-load", help: "Don't slow the clients down in runs that have many events.")
    let upgrade: Flag = Flag("upgrade", help: "Start every run with an earlier release. By default a quarter of them do.")
    let sharded = Flag("sharded", help: "Simulate 2 to 4 shards. --nodes is then the size of each.")
    let shards = Option<Int>("shards", help: "Like --sharded, with this number of shards.") {
        (2...250).contains($0) ? nil : "a number from 2 to 250"
    }
    let from = Option<String>(
        "from", placeholder: "directory",
        help: "Start from a snapshot written by 'kvctl snapshot take' instead of from empty disks.")
    let procedure: Option<String> = Option<String>("procedure", placeholder: "name", help: "Run only this operator procedure.") {
        RunOptions.procedureNames.contains($0) ? nil : "one of " + RunOptions.procedureNames.joined(separator: ", ")
    }
    let rare: Option<String> = Option<String>(
        "rare", placeholder: "names", help: "Comma-separated rare branches to enable. By default the seed chooses a few."
    ) { (text: String) in
        let names: [String] = RareBranch.all.map(\.name)
        return text.split(separator: ",").allSatisfy { names.contains(String($0)) }
            ? nil : "a comma-separated list of " + names.joined(separator: ", ")
    }
    let jobs = Option("jobs", default: 1, help: "Number of worker processes.") {
        (1...256).contains($0) ? nil : "a number from 1 to 256"
    }
    let trace = Flag("trace", help: "Print every event of a single seed.")
    let catalogue = Flag(
        "catalogue",
        help:
            "Plant each bug (or only --fault) and print how many seeds it takes to find it, as the median of --count searches."
    )
    let within = Option<UInt64>(
        "within", default: Catalogue.seedsMax, help: "Maximum number of seeds per --catalogue search."
    ) { $0 > 0 ? nil : "1 or more" }
    let shrink = Flag("shrink", help: "Find a smaller run that fails the same check, and print its timeline.")
    let without = Option<String>(
        "without", placeholder: "names", help: "Comma-separated kinds of clients and faults to omit."
    ) { text in
        // Earlier releases had "drills".
        text.split(separator: ",").allSatisfy { Omission.named(String($0)) != nil || $0 == "drills" }
            ? nil : "a comma-separated list of " + Omission.all.map(\.name).joined(separator: ", ")
    }
    let history = Option<String>(
        "history", placeholder: "file", help: "Write the client history of a single seed as JSON.")
    let historyForm = Option(
        "history-form", default: HistoryForm.commands,
        help: "Format of --history: all modelled commands, or the ledger key in Elle's list-append format.")
    let json = Flag("json", help: "Print one JSON object for each seed.")
    let tool = ToolCommand<Int>(
        "kvsim", abstract: "Simulates clusters deterministically from seeds, injects faults, and checks Coracle's guarantees.",
        discussion:
            "Exit codes: 0 all checks passed, 1 a check failed, 64 usage error, 65 unusable snapshot or export, 73 can't write the history or export. With --trace or --history, a failed assertion stops kvsim itself.",
        version: Version.line(program: "kvsim"),
        declares: [
            seed, count, variant, fork, nodes, duration, faults, fault, statefulClients, crowd, quiet, fullLoad, upgrade, sharded,
            shards,
            from, procedure, rare, jobs, trace, catalogue, within, shrink, without, history, historyForm, json,
        ] + ReplayFiles.declarations, action: 0)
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
            statefulClients: values[statefulClients] || values[crowd], isQuiet: values[quiet], hasFullLoad: values[fullLoad],
            isSharded: values[sharded] || values[ifGiven: shards] != nil || values[ifGiven: fault]?.isSharded == true,
            shards: values[ifGiven: shards],
            directory: values[ifGiven: from],
            isJSON: values[json],
            jobs: values[jobs],
            without: values[ifGiven: without]?.split(separator: ",").compactMap { Omission.named(String($0))?.name } ?? [],
            historyPath: values[ifGiven: history], historyForm: values[historyForm], seedsMax: values[within],
            procedure: values[ifGiven: procedure],
            rareBranches: values[ifGiven: rare]?.split(separator: ",").map { String($0) },
            upgrades: values[upgrade], staysAtPreviousVersion: values[ReplayFiles.previousVersion]
        )
        if let code = ReplayFiles.run(request, values) { return code }
        return start(request, trace: values[trace], isCatalogue: values[catalogue], shrinks: values[shrink])
    }
}

exit(main())
