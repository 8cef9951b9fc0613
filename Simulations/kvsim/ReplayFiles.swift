import ArgumentParsing
import Base
import Commands
import Database
import Glibc
import Harness
import Node
import Posix
import Simulator
import Storage

extension ReleaseReplay.Selection: ArgumentValue {
    package static let expectation: String = "a shard and a range of log indexes, such as 0:100-200"

    package init?(argument: String) {
        let numbers: [UInt64?] = argument.split(omittingEmptySubsequences: false) { $0 == ":" || $0 == "-" }.map { UInt64($0) }
        guard numbers.count == 3, let shard = numbers[0].flatMap(Int.init(exactly:)), let first = numbers[1],
            let last = numbers[2], first >= 1, first <= last
        else { return nil }
        self.init(shard: shard, indexes: first...last)
    }

    package var argumentText: String { "\(shard):\(indexes.lowerBound)-\(indexes.upperBound)" }
    fileprivate var directoryName: String { "\(shard)-\(indexes.lowerBound)-\(indexes.upperBound)" }
}

/// `--export-log` and `--compare-log`: kvsim's side of a replay with the previous release (docs/internals/release-replay.md).
enum ReplayFiles {
    private static let export: Option<String> = Option(
        "export-log", placeholder: "directory",
        help: "Run one seed at the previous cluster version, and write its logs as data directories for that release's kvd.")
    private static let steps: Option<Int> = Option(
        "export-steps", default: 16, help: "Number of data directories into which --export-log divides each log."
    ) { (1...100_000).contains($0) ? nil : "a number from 1 to 100000" }
    private static let selection: Option<ReleaseReplay.Selection> = Option(
        "export-entries", placeholder: "shard:first-last", help: "Export only these entries.")
    private static let mutant: Option<String> = Option(
        "export-mutant", placeholder: "name", help: "Activate this mutant for --export-log, even if it is not in the catalogue.")
    private static let compare: Option<String> = Option(
        "compare-log", placeholder: "directory",
        help: "Instead of running the seed, compare the states that kvd has saved in the directories of --export-log.")
    static let previousVersion: Flag = Flag("previous-version", help: "Run like --export-log, without writing anything.")

    static let declarations: [any Declaration] = [previousVersion, export, steps, selection, mutant, compare]

    /// The state that a step must give. kvd ignores this file.
    private static let expectedName: FileName = FileName("expected")

    /// The exit code; nil if the command line has neither option.
    static func run(_ request: Request, _ values: Values) -> Int32? {
        if let path = values[ifGiven: compare] { return compare(in: path, seed: request.first) }
        guard let path = values[ifGiven: export] else {
            if values[ifGiven: selection] == nil && values[ifGiven: mutant] == nil && values[ifGiven: steps] == nil { return nil }
            return fail("--export-entries, --export-mutant and --export-steps require --export-log", usageExitCode)
        }
        if request.count > 1 || request.directory != nil || request.procedure != nil || request.fault != nil {
            return fail("--export-log can't be combined with --count, --from, --procedure or --fault", usageExitCode)
        }
        if let name = values[ifGiven: mutant] {
            #if Mutants
                MutantSwitch.activate([name])
            #else
                return fail("this build has no mutant \(name); see 'Simulations/Scripts/catalogue --build'", usageExitCode)
            #endif
        }
        var request: Request = request
        request.staysAtPreviousVersion = true
        let simulation: Simulation = Simulation(request.options(seed: request.first))
        let report: RunReport = simulation.run()
        complain(report.summary + "\n")
        // A mutant tests the replay, even if a checker has found it too.
        if report.violation != nil && values[ifGiven: mutant] == nil {
            return fail("replay: kvsim \(request.first)\(request.shape) --trace", 1)
        }
        makeDirectory(path)
        do throws(Violation) {
            try ReleaseReplay(after: simulation).forEachStep(count: values[steps], of: values[ifGiven: selection]) {
                write($0, in: path)
            }
        } catch { return fail("seed \(request.first): \(error)", 1) }
        return 0
    }

    // MARK: exporting

    /// Prints a line of JSON with what is needed to start the step's node.
    private static func write(_ step: ReplayStep, in parent: String) {
        let node: NodeID = step.identity.nodeID
        let entries: ReleaseReplay.Selection = ReleaseReplay.Selection(
            shard: node.shard.rawValue, indexes: step.first.rawValue...step.last.rawValue)
        let name: String = entries.directoryName
        makeDirectory("\(parent)/\(name)")
        for (file, bytes) in step.files + [(expectedName, step.expected)] {
            let path: String = "\(parent)/\(name)/\(file)"
            guard let stream = fopen(path, "w"), fwrite(bytes, 1, bytes.count, stream) == bytes.count, fclose(stream) == 0 else {
                exitAfterWriteError(path)
            }
        }
        print(
            #"{"directory":"\#(name)","clusterVersion":\#(ReleaseReplay.version),"cluster":"\#(step.identity.clusterID)","#
                + #""shard":\#(node.shard),"node":\#(node),"entries":"\#(entries.argumentText)","last":\#(step.last),"result":"\#(step.resultName)"}"#
        )
    }

    /// An existing directory could have results of another run.
    private static func makeDirectory(_ path: String) { if mkdir(path, 0o700) != 0 { exitAfterWriteError(path) } }

    private static func exitAfterWriteError(_ path: String) -> Never {
        exit(fail("can't create '\(path)': \(String(cString: strerror(errno)))", 73))
    }

    // MARK: comparing

    /// Prints a line for each step whose states differ, in the order of the logs. It begins with the step's `--export-entries`.
    private static func compare(in path: String, seed: UInt64) -> Int32 {
        let steps: [ReleaseReplay.Selection] = steps(in: path)
        if steps.isEmpty { return fail("'\(path)' was not written by --export-log", badCutExitCode) }
        var code: Int32 = 0
        for step in steps {
            let (directory, last): (String, LogIndex) = ("\(path)/\(step.directoryName)", LogIndex(step.indexes.upperBound))
            let descriptor: Int32 = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
            if descriptor < 0 { return fail("can't open '\(directory)': \(String(cString: strerror(errno)))", badCutExitCode) }
            defer { close(descriptor) }
            let source: DirectoryReader = DirectoryReader(directory: descriptor, path: directory)
            do throws(StorageError) {
                let previous: StateMachine = try load(StateFileFormat.fileName(group: .first, index: last), source)
                guard let difference = StateDifference.describe(try load(expectedName, source), previous: previous) else {
                    continue
                }
                print(printable("\(step.argumentText) seed \(seed), shard \(step.shard), entry \(last): \(difference)"))
                code = 1
            } catch { return fail("in '\(directory)': \(error)", badCutExitCode) }
        }
        return code
    }

    private static func steps(in path: String) -> [ReleaseReplay.Selection] {
        var matches: glob_t = glob_t()
        defer { globfree(&matches) }
        guard glob(path + "/*-*-*", 0, nil, &matches) == 0 else { return [] }
        return (0..<Int(matches.gl_pathc))
            .compactMap { matches.gl_pathv[$0].flatMap { String(cString: $0).split(separator: "/").last } }
            .compactMap { ReleaseReplay.Selection(argument: String($0)) }
            .sorted { ($0.shard, $0.indexes.lowerBound) < ($1.shard, $1.indexes.lowerBound) }
    }

    private static func load(_ name: FileName, _ source: DirectoryReader) throws(StorageError) -> StateMachine {
        let (identity, state): (ByteBuffer, ByteBuffer) = (ByteBuffer(), ByteBuffer())
        defer { withExtendedLifetime((identity, state)) {} }
        try source.read(NodeIdentity.fileName, offset: 0, count: NodeIdentity.fileBytes, into: identity)
        try source.read(name, offset: 0, count: source.size(of: name), into: state)
        var loader: StateFileLoader = StateFileLoader(
            file: name.text, clusterID: try NodeIdentity.decode(identity.view).clusterID, nodeID: nil, commands: .standard)
        try loader.load(state.view)
        return try loader.finish().machine
    }
}
