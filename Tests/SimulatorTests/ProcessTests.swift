import Base
import Foundation
import Glibc
import Testing

@testable import Simulator
@testable import TestSupport

/// Runs the `kvsim` binary. A seed must give the same run in another process, where hash seeds and addresses differ.
@Suite struct ProcessTests {
    /// The binary is in the same directory as the test bundle.
    private static let program: String? = {
        let places = [CommandLine.arguments[0], Bundle.main.executablePath ?? ""] + CommandLine.arguments
        for place in places {
            let path = URL(filePath: place).deletingLastPathComponent().appending(path: "kvsim").path
            if access(path, X_OK) == 0 { return path }
        }
        return nil
    }()

    /// A new directory with these files.
    static func makeDirectory(_ files: [String: [UInt8]]) throws -> String {
        let directory = FileManager.default.temporaryDirectory.appending(path: "kvsim-\(getpid())-\(UUID())").path
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        for (name, bytes) in files { try write(bytes, to: "\(directory)/\(name)") }
        return directory
    }

    static func write(_ bytes: [UInt8], to path: String) throws { try Data(bytes).write(to: URL(filePath: path)) }

    static func remove(_ path: String) { try? FileManager.default.removeItem(atPath: path) }

    static func run(_ arguments: [String], with launcher: String? = nil) throws -> (code: Int32, output: String, errors: String) {
        let program = try #require(Self.program)
        let process = Foundation.Process()
        process.executableURL = URL(filePath: launcher ?? program)
        process.arguments = launcher == nil ? arguments : [program] + arguments
        let output = Foundation.Pipe()
        process.standardOutput = output
        let errors = Foundation.Pipe()
        process.standardError = errors
        try process.run()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        let errorOutput = errors.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        return (process.terminationStatus, String(decoding: data, as: UTF8.self), String(decoding: errorOutput, as: UTF8.self))
    }

    /// Under the dynamic loader, /proc/self/exe is not kvsim, so every worker exits at once.
    @Test func workerThatRunsNoSeedIsAFailure() throws {
        let loaders: [String] = ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1"]
        let loader = try #require(loaders.first { FileManager.default.fileExists(atPath: $0) })
        let result = try Self.run(["1"], with: loader)
        #expect(result.code == 71 && result.errors.contains("a worker stopped before its first seed"))
    }

    /// Starts a very long run, and returns once its worker is busy with a seed.
    private func startLongRun(_ arguments: [String]) throws -> (parent: Foundation.Process, worker: pid_t, errors: FileHandle) {
        let (process, errors) = (Foundation.Process(), Foundation.Pipe())
        process.executableURL = URL(filePath: try #require(Self.program))
        process.arguments = ["3", "--duration", "36000000"] + arguments
        (process.standardOutput, process.standardError) = (FileHandle.nullDevice, errors)
        try process.run()
        while true {
            try #require(process.isRunning)
            for id in try FileManager.default.contentsOfDirectory(atPath: "/proc").compactMap({ pid_t($0) }) {
                let fields = Self.status(of: id)
                if fields.count > 11, pid_t(fields[1]) == process.processIdentifier, Int(fields[11]) ?? 0 >= 30 {
                    return (process, id, errors.fileHandleForReading)
                }
            }
            usleep(50_000)
        }
    }

    /// The fields of /proc/ID/stat after the name: 0 is the state, 1 the parent, and 11 the user time in ticks.
    private static func status(of id: pid_t) -> [Substring] {
        let text = (try? String(contentsOfFile: "/proc/\(id)/stat", encoding: .utf8)) ?? ""
        return text.split(separator: ")").last?.split(separator: " ") ?? []
    }

    @Test(arguments: [["--fault", "staleRead"], ["--quiet-cluster", "--shrink"]]) func killedWorkerFindsNoBug(arguments: [String])
        throws
    {
        let run = try startLongRun(arguments)
        kill(run.worker, SIGKILL)
        let errors = String(decoding: run.errors.readDataToEndOfFile(), as: UTF8.self)
        run.parent.waitUntilExit()
        #expect(run.parent.terminationStatus == 71 && errors.contains("a worker was killed"))
    }

    @Test func workerExitsWithItsParent() throws {
        let run = try startLongRun(["--quiet-cluster"])
        kill(run.parent.processIdentifier, SIGKILL)
        func isRunning() -> Bool { Self.status(of: run.worker).first ?? "Z" != "Z" }
        for _ in 0..<600 where isRunning() { usleep(100_000) }
        #expect(!isRunning())
        if isRunning() { kill(run.worker, SIGKILL) }
    }

    @Test(.long) func sameSeedGivesTheSameHashInAnotherProcess() throws {
        let here = (41...43 as ClosedRange<UInt64>).map {
            Simulation(RunOptions(seed: $0, duration: .milliseconds(800))).run().summary
        }
        // Two workers, so three processes besides this one.
        let (code, output, _) = try Self.run(["41", "--count", "3", "--jobs", "2", "--duration", "800"])
        expectEqual(code, 0)
        expectEqual(output.split(separator: "\n").map(String.init).sorted(), here.sorted())
    }

    /// A lazy constant that asks for rare branches would take random numbers from the first run only.
    @Test func aRunDoesNotDependOnEarlierRunsOfItsProcess() throws {
        let options = ["--duration", "300", "--faults", "0", "--nodes", "1", "--rare", "smallJSONPages,smallLeaves,narrowTrees"]
        let lines = try [["4"], ["3", "--count", "2"]].map {
            try Self.run($0 + options + ["--json"]).output.split(separator: "\n").last
        }
        #expect(lines[0]?.contains("\"hash\"") == true)
        expectEqual(lines[0], lines[1])
    }

    @Test func aFailureIsShrunkToARunThatFailsAgain() throws {
        let (code, output, _) = try Self.run(["1", "--duration", "400", "--fault", "secondLeader", "--shrink"])
        #expect(code == 1 && output.contains("last events of node 3:") && output.contains("is leader in term"))
        let line = try #require(output.split(separator: "\n").first { $0.hasPrefix("smallest: kvsim ") })
        #expect(line.contains("--nodes 3") && line.contains("--without"))
        #expect(output.contains("; 0 faults injected"), "this bug needs none")
        let again = try Self.run(line.split(separator: " ").dropFirst(2).map(String.init))
        #expect(again.output.contains("electionSafety") && output.hasSuffix(again.output))
        try expectEqual(Self.run(["1", "--without", "nothing"]).code, 64)
    }

    @Test func historyHasAnInvocationAndACompletionForEachCommand() throws {
        let directory = try Self.makeDirectory([:])
        defer { Self.remove(directory) }
        let (_, output, _) = try Self.run(["3", "--duration", "600", "--history", directory + "/history"])
        let data = try Data(contentsOf: URL(filePath: directory + "/history"))
        let events = try #require(try JSONSerialization.jsonObject(with: data) as? [[String: Any]])
        let types = Dictionary(grouping: events) { $0["process"] as? Int }.values.map { $0.compactMap { $0["type"] as? String } }
        #expect(types.allSatisfy { $0.count == 2 && $0[0] == "invoke" })
        #expect(output.contains(" \(types.count) operations (\(types.count { $0.last == "ok" }) answered"))
        let times = events.compactMap { $0["time"] as? Int }
        #expect(times.count == events.count && times == times.sorted())
    }

    @Test func theLedgerIsWrittenAsTransactionsOnAList() throws {
        let directory = try Self.makeDirectory([:])
        defer { Self.remove(directory) }
        _ = try Self.run(["3", "--duration", "600", "--history", directory + "/history", "--history-form", "list-append"])
        let data = try Data(contentsOf: URL(filePath: directory + "/history"))
        let events = try #require(try JSONSerialization.jsonObject(with: data) as? [[String: Any]])
        #expect(events.allSatisfy { $0["f"] as? String == "txn" })
        func values(_ type: String, _ function: String) -> [Any] {
            let steps = events.filter { $0["type"] as? String == type }.compactMap { ($0["value"] as? [[Any]])?.first }
            return steps.filter { $0[0] as? String == function }.map { $0[2] }
        }
        let last = Set(try #require(values("ok", "r").last as? [String]))
        let acknowledged = try #require(values("ok", "append") as? [String])
        #expect(!acknowledged.isEmpty && last.isSuperset(of: acknowledged))
        #expect(last.isSubset(of: try #require(values("invoke", "append") as? [String])))
    }

    @Test func aPlantedBugDecidesTheExitCode() throws {
        let found = try Self.run(["1", "--count", "3", "--duration", "1500", "--fault", "otherState"])
        #expect(found.code == 0 && found.output.contains("stateDigest"))
        // A single-node run can't reveal this bug.
        let hidden = try Self.run(["1", "--count", "2", "--duration", "300", "--nodes", "1", "--fault", "secondLeader"])
        expectEqual(hidden.code, 1)
        try expectEqual(Self.run(["--fault", "nothing"]).code, 64)
        for wrong in ["1 --count 0", "\(UInt64.max) --count 2", "1 --duration \(Int64.max)", "1 --count 2 --trace", "1 --fork 9"]
        {
            try expectEqual(Self.run(wrong.split(separator: " ").map(String.init)).code, 64, "\(wrong)")
        }
    }

    @Test func olderOptionNamesGiveTheSameRun() throws {
        let common: [String] = ["1", "--nodes", "1", "--duration", "200", "--json"]
        let older = try ProcessTests.run(common + ["--crowd", "--without", "waiters,bankers,keepers,huntLeaders,drills"])
        let newer = try ProcessTests.run(common + ["--stateful-clients", "--without", "blocking,bank,caching,failEachLeader"])
        #expect(older.code == 0 && older.output.contains("\"hash\""), "\(older)")
        expectEqual(older.output, newer.output)
    }
}
