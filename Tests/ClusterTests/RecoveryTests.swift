import Foundation
import RESP
import Testing

@testable import TestSupport

extension ClusterTests {
    /// The runbook of docs/guides/recovery.md.
    @Suite struct Recovery {
        private static let report: String = "times while applying log entry "

        private func contents(_ paths: [String]) throws -> [String: Data] {
            var files: [String: Data] = [:]
            for path in paths {
                for name in try FileManager.default.contentsOfDirectory(atPath: path) {
                    files["\(path)/\(name)"] = FileManager.default.contents(atPath: "\(path)/\(name)")
                }
            }
            return files
        }

        private func objects(_ text: String) throws -> [[String: Any]] {
            try text.split(separator: "\n").map {
                try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
            }
        }

        /// The nodes restart with less memory than a committed entry needs. If later writes have recorded its commit, the entry crashes
        /// them during start-up; otherwise after the election.
        @Test(.long, arguments: [true, false]) func clusterIsRebuiltWithoutTheEntryThatCrashesIt(hasLaterWrites: Bool) throws {
            let place = try TemporaryDirectory()
            let limit = "\(place.path)/limit"
            try "unlimited".write(toFile: limit, atomically: true, encoding: .utf8)
            let script = "ulimit -c 0; ulimit -d $(cat '\(limit)'); SWIFT_BACKTRACE=enable=no exec \"$@\""
            let wrapper = ["sh", "-c", script, "sh"]
            let cluster = try TestCluster(TestCluster.Options(wrappers: [1: wrapper, 2: wrapper, 3: wrapper]))
            for node in cluster.nodes { try node.start() }
            try cluster.waitUntilReady()
            let client = try cluster[1].connect()
            #expect(try client.call("SET", "before", "1") == .ok)
            #expect(try client.call("SETBIT", "huge", "\(1 << 31)", "1") == .integer(0))
            if hasLaterWrites { for _ in 0..<3 { _ = try client.call("INCR", "after") } }
            cluster.end()
            try "\(200 << 10)".write(toFile: limit, atomically: true, encoding: .utf8)
            func reports() -> [Substring] {
                cluster.nodes.compactMap { node in
                    TemporaryDirectory.tail(node.logPath, bytes: 1 << 20).split(separator: "\n").last { $0.contains(Self.report) }
                }
            }
            try eventually("a majority reports the entry", within: .seconds(60), seen: { cluster.lastWords }) {
                for node in cluster.nodes where !node.isRunning { try node.start() }
                return reports().count >= 2
            }
            cluster.end()
            let line = try #require(reports().first)
            #expect(line.contains("SETBIT huge 2147483648 1 (database 0, from a client of node 1)"), "\(line)")
            let index = try #require(line.firstMatch(of: /--to-index (\d+)/)).1

            let paths = cluster.nodes.map(\.dataPath)
            let originals = try contents(paths)
            let new = try ToolCluster()
            let ports = ["--client-port", "\(new.clientPort)", "--peer-port", "\(new.peerPort)"]
            let recovered = try new.run(["recover", "--to-index", "\(index)"] + ports + paths)
            #expect(recovered.ending == .exited(0) && recovered.output.contains("SETBIT huge"), "\(recovered)")
            #expect(recovered.output.contains(hasLaterWrites ? "4 client commands" : "1 client command"), "\(recovered)")
            #expect(try contents(paths) == originals)
            #expect(try new.up().ending == .exited(0))
            #expect(try new.expect("--raw", "keys", "*") == "before\n")
            try new.expect("set", "again", "1")
        }

        @Test func ordinaryKillsAreNotReported() throws {
            try TestCluster.run(TestCluster.Options(nodes: 1)) { cluster in
                for _ in 0..<4 {
                    let client = try cluster[1].connect()
                    #expect(try client.call("SET", "key", "1") == .ok)
                    try client.send(Array(repeating: ["INCR", "counter"], count: 500))
                    cluster[1].kill()
                    try cluster[1].start()
                    try cluster.waitUntilReady()
                }
                #expect(!TemporaryDirectory.tail(cluster[1].logPath, bytes: 1 << 20).contains(Self.report))
            }
        }

        @Test func mistakenCommandIsFoundAndUndoneByTime() throws {
            let old = try ToolCluster()
            try old.up()
            let client = try Client(port: old.clientPort)
            #expect(try client.call("SET", "greeting", "héllo\n") == .ok)
            let written = Date()
            try eventually("the clock has advanced") { Date().timeIntervalSince(written) > 0.01 }
            #expect(try client.call("FLUSHALL") == .ok)
            let new = try ToolCluster()
            let running = try new.run("recover", old.data)
            #expect(running.ending == .exited(1) && running.errors.contains("is running"), "\(running)")
            try old.expect("cluster", "down")

            let node = "\(old.data)/node-1"
            let listed = try objects(try old.expect("log", "inspect", "--commands", "--json", node))
            #expect(listed.contains { $0["arguments"] as? [String] == ["SET", "greeting", #"h\xc3\xa9llo\n"#] })
            let lines = try old.expect("log", "inspect", "--commands", node).split(separator: "\n")
            let time = try #require(lines.first { $0.contains("SET greeting") }).split(separator: " ")[2]
            for (words, code, message) in [
                (["--to-index", "1000", old.data], Int32(1), "the log ends with entry"), ([node], 1, "--allow-minority"),
                (["--to-index", "1", "--to-time", "\(time)", old.data], 64, "not both"),
                ([node, node], 1, "name each node once"),
                (["--to-time", "2026-02-30T00:00:00Z", old.data], 64, "a time in UTC"),
                (["--data", "\(node)/inside/new", old.data], 64, "must not be modified"),
                ([node, "--to-index", "1"], 64, "options go before"), ([old.place.path], 1, "can't read the node directory"),
            ] {
                let refused = try new.run(["recover"] + words)
                #expect(refused.ending == .exited(code) && refused.errors.contains(message), "\(refused)")
                #expect(!FileManager.default.fileExists(atPath: new.data))
            }
            let output = try new.expect("recover", "--json", "--nodes", "1", "--to-time", "\(time)", old.data)
            let leftOut = try #require(try objects(output).first?["leftOut"] as? [String: Any])
            #expect((leftOut["first"] as? [[String: Any]])?.map { $0["arguments"] as? [String] } == [["FLUSHALL"]])
            #expect(try new.up().ending == .exited(0))
            #expect(try Client(port: new.clientPort).call("GET", "greeting") == .text("héllo\n"))
        }
    }
}
