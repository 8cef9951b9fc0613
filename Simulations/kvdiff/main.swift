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
    options.includesCoracleOnly = true
    for number in request.first..<(request.first + request.sequences) {
        let sequence = CommandSequence(options, number: number)
        var replies: UInt64 = 0
        do throws(SubjectError) {
            try subject.begin(sequence)
            for step in sequence.steps {
                for reply in try subject.run([step]) { replies = reply.withView { hash($0, seed: replies) } }
                if step.pauses { try subject.pause() }
            }
            // The deliberate bug for `--self-test`: a Swift `Set` iterates in a different order in every process.
            let unordered = Set((0..<8).map { "member\($0)" }).joined(separator: " ")
            if request.isSelfTest { _ = try subject.run([Step("rpush self-test " + unordered)]) }
        } catch {
            complain("kvdiff: \(error.text)\n")
            return 1
        }
        print("\(number) \(subject.digest) \(String(replies, radix: 16))")
    }
    return 0
}

/// Prints the commands in RESP, for tests with servers of their own. They include Coracle's own commands and transactions.
func printSequences(_ request: Request) -> Int32 {
    var options = request.options
    options.includesCoracleOnly = true
    options.isSharded = true
    for number in request.first..<(request.first + request.sequences) {
        for command in CommandSequence(options, number: number).steps.filter({ !$0.isReload }).flatMap(\.commands) {
            var bytes: [UInt8] = Array("*\(command.words.count)\r\n".utf8)
            for word in command.words { bytes += Array("$\(word.count)\r\n".utf8) + word + [0x0D, 0x0A] }
            if !bytes.withUnsafeBytes({ write(STDOUT_FILENO, $0.baseAddress, $0.count) == $0.count }) { return 1 }
        }
    }
    return 0
}

/// The number of sequences after which a set of servers is replaced. A cluster's logs grow by 350 KB per sequence, and are
/// usually in RAM.
let sequencesPerCluster = 1000

/// Starts the servers and runs all sequences.
func compare(_ request: Request) -> Int32 {
    // A sharded cluster takes 19 ports, and other runs share the range.
    let jobsMax: Int = request.peer != nil ? 1 : request.mode == .sharded ? 2 : .max
    let jobs: Int = min(request.jobs, request.sequences, jobsMax)
    let end = request.first + request.sequences
    let sequencesPerPart = request.mode.nodes == 0 ? request.sequences : jobs * sequencesPerCluster
    let begin = wallTime()
    var outcome = Workers.Outcome()
    var next = request.first
    while next < end {
        let part = next..<min(end, next + sequencesPerPart)
        if let error = run(request, part, jobs: jobs, &outcome) {
            complain("kvdiff: \(error)\n")
            return 69
        }
        next = part.upperBound
    }
    let seconds = Double((wallTime().microseconds - begin.microseconds) / 1000) / 1000
    let summary = Summary(request, outcome, seconds: seconds)
    tell(summary.text)
    if !summary.coversAllEncodings {
        complain("kvdiff: the generated commands missed a stored encoding; extend the generators to produce it\n")
        return 1
    }
    return outcome.failures.isEmpty == !request.isSelfTest ? 0 : 1
}

/// Runs a range of sequences on fresh servers. Returns an error text if it cannot continue.
func run(_ request: Request, _ part: Range<Int>, jobs: Int, _ outcome: inout Workers.Outcome) -> String? {
    let servers = Servers()
    defer { servers.end() }
    var assignments: [Assignment] = []
    do throws(SubjectError) {
        for job in 0..<jobs {
            let peer: Address
            if let given = request.peer { peer = given } else { peer = try servers.startRedis(request.options.newerPeer) }
            let nodes = request.mode.nodes == 0 ? [] : try servers.startCluster(request.mode.nodes, shards: request.mode.shards)
            assignments.append(
                Assignment(next: part.lowerBound + job, step: jobs, end: part.upperBound, peer: peer, nodes: nodes))
        }
    } catch {
        return error.text
    }
    var workers = Workers(request, outcome)
    outcome = workers.run(assignments)
    return outcome.error.map { "\($0)\n\(servers.outputTail)" }
}

/// Maps a flag's old name to its current one, so that existing scripts keep working.
func currentFlagName(_ argument: String) -> String {
    switch argument {
    case "--crowd": "--multi-client"
    case "--plant": "--self-test"
    case "--field-deadlines": "--field-ttls"
    default: argument
    }
}

func main() -> Int32 {
    let sequences = Option("sequences", default: 100, help: "Number of sequences to run.") {
        (1...sequencesMax).contains($0) ? nil : "a number from 1 to \(sequencesMax)"
    }
    let length = Option("length", default: 200, help: "Number of commands per sequence.") {
        (1...1_000_000).contains($0) ? nil : "a number from 1 to 1000000"
    }
    let seed = Option<UInt64>("seed", default: 1, help: "Random seed that determines all sequences.")
    let first = Option("first", default: 0, help: "Number of the first sequence. Use it to replay a failure.") {
        (0...sequencesMax).contains($0) ? nil : "a number from 0 to \(sequencesMax)"
    }
    let jobs = Option("jobs", default: 1, help: "Number of worker processes, each with its own servers.") {
        (1...6).contains($0) ? nil : "a number from 1 to 6"
    }
    let family = Option<String>("family", help: "Test only this command family, plus the generic and expiry commands.") { name in
        let names = ShapeTable.families.map(\.name)
        return names.contains(name) ? nil : "one of " + names.joined(separator: ", ")
    }
    let mode = Option(
        "mode", default: Mode.direct,
        help:
            "What to compare with Redis: the state machine in this process (direct), one kvd (node), three (cluster) or "
            + "three shards (sharded). The mode digest compares nothing and prints the state's digest after each sequence.")
    let peer = Option<String>(
        "peer", placeholder: "host:port", help: "Use this Redis instead of starting one. All its data is deleted."
    ) {
        Address($0) == nil ? "HOST:PORT with a numeric host" : nil
    }
    let fieldTTLs = Flag(
        "field-ttls", help: "Also test HEXPIRE and related commands. Needs Redis 8.8.")
    let newerPeer = Option<String>(
        "newer-commands", placeholder: "redis|valkey",
        help: "Compare with Redis 8.8 or Valkey 9.1, and also test that server's newer commands and options."
    ) {
        NewerPeer(rawValue: $0) == nil ? "redis or valkey" : nil
    }
    let selfTest = Flag("self-test", help: "Corrupt some replies on purpose. Exits with 0 if that is detected, and 1 if not.")
    let multiClient = Flag(
        "multi-client",
        help:
            "Test transactions, blocking commands and pub/sub on several connections. Runs in mode node, cluster or sharded."
    )
    let subkeyEvents: Flag = Flag(
        "subkey-events", help: "Compare the events of hash commands with those of Redis 8.8. Runs in mode node or cluster.")
    let json = Flag("json", help: "Print the result as one JSON object; differences go to standard error.")
    let pages = Flag("print-commands", help: "Print the command reference (docs/reference/commands) and exit.")
    let listing = Flag("print-sequences", help: "Print the sequences of mode sharded in RESP, and exit.")
    let tool = ToolCommand<Int>(
        "kvdiff", abstract: "Runs generated commands against Coracle and a real Redis and compares every reply.",
        discussion: "Exit codes: 0 no unexpected differences, 1 a sequence failed, 64 usage error, 69 a server is unavailable.",
        version: Version.line(program: "kvdiff"),
        declares: [
            sequences, length, seed, first, jobs, family, mode, peer, fieldTTLs, newerPeer, selfTest, multiClient, json, pages,
            listing, subkeyEvents,
        ],
        action: 0)
    switch tool.parse(CommandLine.arguments.dropFirst().map { currentFlagName($0) }) {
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
        request.options.isSharded = request.mode == .sharded
        request.peer = values[ifGiven: peer].flatMap { Address($0) }
        request.options.includesFieldDeadlines = values[fieldTTLs]
        request.options.newerPeer = values[ifGiven: newerPeer].flatMap { NewerPeer(rawValue: $0) }
        request.isSelfTest = values[selfTest]
        request.isJSON = values[json]
        request.comparesSubkeyEvents = values[subkeyEvents]
        request.isMultiClient = values[multiClient] || request.comparesSubkeyEvents
        if request.comparesSubkeyEvents { request.options.newerPeer = .redis }
        if values[listing] { return printSequences(request) }
        if request.isMultiClient { return compareMultiClient(request) }
        if let assignment = Assignment.fromEnvironment() { return Worker.main(request, assignment) }
        return request.mode == .digest ? printDigests(request) : compare(request)
    }
}

exit(main())
