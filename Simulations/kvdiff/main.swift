// kvdiff: compares Coracle with a real Redis, reply by reply.
//
//     kvdiff --sequences 1000 --jobs 2
//     kvdiff --mode cluster --sequences 20
//     kvdiff --seed 1 --first 17 --sequences 1
//
// A seed and a number determine a sequence of commands. Both sides run it and every reply is compared. A sequence that shows a
// difference is shrunk and printed as input for redis-cli. docs/reference/differences.md lists the intended differences.

import ArgumentParsing
import Base
import Database
import Differential
import Glibc
import Harness
import Node

/// The maximum number of sequences in one run. It only keeps sums from overflowing.
let sequencesMax = 1_000_000_000

/// Prints the state's digest and a hash of all replies after each sequence. They must be the same in every process and
/// environment.
func printDigests(_ request: Request) -> Int32 {
    // Apply the environment's locale, so that any dependence on it shows.
    setlocale(LC_ALL, "")
    let subject = DirectSubject()
    var options = request.options
    options.includesOwn = true
    for number in request.first..<(request.first + request.sequences) {
        let sequence = CommandSequence(options, number: number)
        var replies: UInt64 = 0
        do throws(SubjectError) {
            try subject.begin(sequence)
            for step in sequence.steps {
                for reply in try subject.run([step]) { replies = reply.withView { hash($0, seed: replies) } }
                if step.pauses { try subject.pause() }
            }
            // The deliberate bug for `--plant`: a Swift `Set` iterates in a different order in every process.
            let planted = Set((0..<8).map { "member\($0)" }).joined(separator: " ")
            if request.isPlanted { _ = try subject.run([Step("rpush planted " + planted)]) }
        } catch {
            complain("kvdiff: \(error.text)\n")
            return 1
        }
        print("\(number) \(subject.digest) \(String(replies, radix: 16))")
    }
    return 0
}

/// The number of sequences after which a set of servers is replaced. A cluster's logs grow by 350 KB per sequence, and are
/// usually in RAM.
let sequencesPerCluster = 1000

/// Starts the servers and runs all sequences.
func compare(_ request: Request) -> Int32 {
    let jobs = request.peer == nil ? max(1, min(request.jobs, request.sequences)) : 1
    let end = request.first + request.sequences
    let most = request.mode.nodes == 0 ? request.sequences : jobs * sequencesPerCluster
    let begin = wallTime()
    var outcome = Workers.Outcome()
    var next = request.first
    while next < end {
        let part = next..<min(end, next + most)
        if let error = run(request, part, jobs: jobs, &outcome) {
            complain("kvdiff: \(error)\n")
            return 69
        }
        next = part.upperBound
    }
    let seconds = Double((wallTime().microseconds - begin.microseconds) / 1000) / 1000
    let summary = Summary(request, outcome, seconds: seconds)
    tell(summary.text)
    if !summary.hasMetAllForms {
        complain("kvdiff: a form of values was never met: the generators lack what makes it\n")
        return 1
    }
    return outcome.failures.isEmpty == !request.isPlanted ? 0 : 1
}

/// Runs a range of sequences on fresh servers. Returns an error text if it cannot continue.
func run(_ request: Request, _ part: Range<Int>, jobs: Int, _ outcome: inout Workers.Outcome) -> String? {
    let servers = Servers()
    defer { servers.end() }
    var assignments: [Assignment] = []
    do throws(SubjectError) {
        for job in 0..<jobs {
            let peer: Address
            if let given = request.peer { peer = given } else { peer = try servers.startRedis() }
            let nodes = request.mode.nodes == 0 ? [] : try servers.startCluster(request.mode.nodes)
            assignments.append(
                Assignment(next: part.lowerBound + job, step: jobs, end: part.upperBound, peer: peer, nodes: nodes))
        }
    } catch {
        return error.text
    }
    var workers = Workers(request, outcome)
    outcome = workers.run(assignments)
    return outcome.error.map { "\($0)\n\(servers.lastWords)" }
}

func main() -> Int32 {
    let sequences = Option("sequences", default: 100, help: "How many sequences to run.") {
        (1...sequencesMax).contains($0) ? nil : "a number from 1 to \(sequencesMax)"
    }
    let length = Option("length", default: 200, help: "Commands of a sequence.") {
        (1...1_000_000).contains($0) ? nil : "a number from 1 to 1000000"
    }
    let seed = Option<UInt64>("seed", default: 1, help: "What the sequences are made from.")
    let first = Option("first", default: 0, help: "Number of the first sequence.") {
        (0...sequencesMax).contains($0) ? nil : "a number from 0 to \(sequencesMax)"
    }
    let jobs = Option("jobs", default: 1, help: "Worker processes, each with servers of its own.") {
        (1...6).contains($0) ? nil : "a number from 1 to 6"
    }
    let family = Option<String>("family", help: "Only this family of commands, and those on keys of any type.") { name in
        let names = ShapeTable.families.map(\.name)
        return names.contains(name) ? nil : "one of " + names.joined(separator: ", ")
    }
    let mode = Option(
        "mode", default: Mode.direct,
        help:
            "What is compared: the state machine in this process, a node, a cluster of three through all nodes in turn; or nothing, "
            + "and the state's digests are printed.")
    let peer = Option<String>(
        "peer", placeholder: "host:port", help: "A Redis that runs, which loses its data. Without it one is started."
    ) {
        Address($0) == nil ? "HOST:PORT with a numeric host" : nil
    }
    let fieldDeadlines = Flag(
        "field-deadlines", help: "Draw HEXPIRE and its like, too: the peer must be Redis 7.4 or newer.")
    let plant = Flag("plant", help: "Alter some replies. The exit code is then 0 if that is found, and 1 if not.")
    let crowd = Flag(
        "crowd",
        help:
            "Several connections: transactions, commands that wait for data, and channels, against a node or with --mode cluster three."
    )
    let json = Flag("json", help: "Print the result as one JSON object; differences go to standard error.")
    let pages = Flag("print-commands", help: "Print the reference of all commands (docs/reference/commands) and do nothing else.")
    let tool = ToolCommand<Int>(
        "kvdiff", abstract: "Runs generated commands against Coracle and a real Redis and compares every reply.",
        discussion: "Exit codes: 0 no difference, 1 some, 64 wrong usage, 69 a server can't be started or is gone.",
        version: Version.line(program: "kvdiff"),
        declares: [sequences, length, seed, first, jobs, family, mode, peer, fieldDeadlines, plant, crowd, json, pages],
        action: 0)
    switch tool.parse(Array(CommandLine.arguments.dropFirst())) {
    case .message(let text):
        print(text, terminator: "")
        return 0
    case .failure(let error):
        complain(error.text)
        return usageExitCode
    case .run(_, let values):
        if values[pages] {
            tell(CommandPages(.standard).pages.map(\.text).joined(separator: "\n"))
            return 0
        }
        var request = Request()
        request.options.seed = values[seed]
        request.options.length = values[length]
        request.options.family = values[ifGiven: family]
        request.first = values[first]
        request.sequences = values[sequences]
        request.jobs = values[jobs]
        request.mode = values[mode]
        request.peer = values[ifGiven: peer].flatMap { Address($0) }
        request.options.includesFieldDeadlines = values[fieldDeadlines]
        request.isPlanted = values[plant]
        request.isJSON = values[json]
        request.isCrowd = values[crowd]
        if request.isCrowd { return compareCrowds(request) }
        if let assignment = Assignment.fromEnvironment() { return Worker.main(request, assignment) }
        return request.mode == .digest ? printDigests(request) : compare(request)
    }
}

exit(main())
