import Foundation
import Glibc
import Testing

@testable import TestSupport

extension ClusterTests {
    /// `kvctl` under failures: conflicting clusters, damaged or emptied directories, and a lost quorum.
    @Suite struct ToolFailures {
        private let files = FileManager.default

        /// Changes a byte in the middle of a node's log.
        private func damage(_ node: Int, of cluster: ToolCluster) throws {
            let file = try #require(FileHandle(forUpdatingAtPath: "\(cluster.data)/node-\(node)/log-0000000000000001"))
            try file.seek(toOffset: 5 * 4096 + 40)
            try file.write(contentsOf: Data("damage".utf8))
            try file.close()
        }

        @Test func exportDoesNotUseTheClustersLocalReads() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            let server = ["--server", "127.0.0.1:\(cluster.clientPort)"]
            func kvctl(_ words: String...) throws -> Run { try Run([Programs.tool] + server + words) }
            try cluster.expect("set", "invoice", "17")
            #expect(try kvctl("config", "set", "read-consistency", "local").ending == .exited(0))
            let exported = try kvctl("export", "\(cluster.place.path)/dump.rdb")
            #expect(exported.ending == .exited(0), "\(exported)")
            let info = try kvctl("info", "coracle").output
            #expect(info.contains("local_read_batches:0") && info.contains("local_read_fallbacks:0"), "\(info)")

            #expect(try kvctl("acl", "setuser", "default", "-kv.consistency").ending == .exited(0))
            let refused = try kvctl("export", "\(cluster.place.path)/stale.rdb")
            #expect(refused.ending == .exited(1) && refused.errors.contains("needs the permission +kv.consistency"), "\(refused)")
            try cluster.expect("cluster", "down")
        }

        @Test func anotherClusterOnTheSamePortsIsLeftAlone() throws {
            let first = try ToolCluster()
            try first.up()
            try first.expect("set", "invoice", "17")
            let backup = "\(first.place.path)/backup"
            try first.expect("snapshot", "take", backup)
            // A restored copy that isn't running yet and has the first cluster's ports. Its path contains a space.
            let copy = try ToolCluster(data: "\(first.place.path)/a copy")
            let ports = ["--client-port", "\(first.clientPort)", "--peer-port", "\(first.peerPort)"]
            let restored = try copy.run(["snapshot", "restore"] + ports + [backup])
            #expect(restored.output.contains("kvctl --data '\(copy.data)' cluster up"), "\(restored)")
            for words in [
                ["flushall"], ["snapshot", "take", "--node", "2", "\(first.place.path)/no"], ["export", "\(copy.place.path)/no"],
            ] {
                let refused = try copy.run(words)
                #expect(refused.ending == .exited(1) && refused.errors.contains("belongs to another cluster"), "\(refused)")
            }
            #expect(try first.expect("get", "invoice").contains("17"))
            #expect(
                try Run([Programs.tool, "--server", "127.0.0.1:\(first.clientPort)", "get", "invoice"]).output.contains("17"))

            // The ports are in use, so choose others as the error advises. The new ports are remembered.
            let taken = try copy.run("cluster", "up", "--detach")
            #expect(
                taken.ending == .exited(1) && taken.errors.contains("other ports with --client-port and --peer-port"), "\(taken)")
            let one = try copy.run("cluster", "start", "2")
            #expect(one.ending == .exited(1) && one.errors.contains("cluster up --client-port PORT"), "\(one)")
            let up = try copy.up()
            #expect(up.ending == .exited(0), "\(up)")
            try copy.expect("flushall")
            #expect(try first.expect("get", "invoice").contains("17"))
            try copy.expect("cluster", "down")
            try copy.expect("cluster", "up", "--detach")
            #expect(try copy.nodes()[1]?["client"] as? String == "127.0.0.1:\(copy.clientPort)")
            try copy.expect("cluster", "down")
            try first.expect("cluster", "down")
        }

        /// A copied directory contains the original nodes' pids, an option after a Redis command could be taken as an argument,
        /// and an export path may already be a directory.
        @Test func commandsDoNotActOnUnintendedTargets() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            try cluster.expect("set", "invoice", "17")
            let copy = "\(cluster.place.path)/copy"
            try files.copyItem(atPath: cluster.data, toPath: copy)
            for words in [["cluster", "kill", "1"], ["cluster", "down"]] {
                _ = try Run([Programs.tool, "--data", copy] + words)
                for node in 1...3 { #expect(try cluster.state(node) == "running") }
            }
            for option in [["--data", copy], ["--server", "127.0.0.1:\(cluster.clientPort)"], ["-s", "\(cluster.clientPort)"]] {
                let refused = try cluster.run(["del", "invoice"] + option)
                #expect(refused.ending == .exited(64) && refused.errors.contains("put options first"), "\(refused)")
            }
            #expect(try cluster.expect("get", "invoice").contains("17"))
            try cluster.expect("set", "--data", "text")
            let directory = try cluster.run("export", "--replace", copy)
            #expect(directory.ending == .exited(1) && directory.errors.contains("is a directory"), "\(directory)")
            try cluster.expect("cluster", "down")
        }

        /// Otherwise the node would keep writing to its open files after their directory was removed.
        @Test func aNodeExitsWhenItsDirectoryIsRemoved() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            try files.removeItem(atPath: "\(cluster.data)/node-2")
            try eventually("node 2 has exited") { try cluster.state(2) == "stopped" }
            #expect(
                try String(contentsOfFile: "\(cluster.data)/node-2.log", encoding: .utf8).contains(
                    "the data directory was removed"))
            try cluster.expect("set", "invoice", "17")
            try cluster.expect("cluster", "start", "2")
            try cluster.expect("cluster", "down")
        }

        @Test(.long) func oneDamagedNodeDoesNotStopTheClusterAndDataLossIsReported() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            for number in 0..<20 { try cluster.expect("set", "key:\(number)", "value") }
            try cluster.expect("cluster", "down")
            // The first time, the node repairs itself.
            try damage(2, of: cluster)
            #expect(try cluster.up().ending == .exited(0))
            #expect(files.fileExists(atPath: "\(cluster.data)/node-2/damaged/log-0000000000000001"))
            #expect(files.fileExists(atPath: "\(cluster.data)/node-2/damaged/identity"))
            try eventually("node 2 votes") { try cluster.run("transfer-leader", "--to", "2").ending == .exited(0) }
            for number in 0..<20 { #expect(try cluster.expect("getset", "key:\(number)", "other").contains("value")) }
            try cluster.expect("cluster", "down")
            try damage(2, of: cluster)
            let up = try cluster.up()
            #expect(up.ending == .exited(0) && up.output.contains("leader"), "\(up)")
            #expect(up.errors.contains("node 2 failed to start") && up.errors.contains("move the directory away"), "\(up)")
            #expect(try cluster.expect("dbsize").contains("20") && cluster.state(2) == "stopped")
            // Follow the error's advice.
            try files.moveItem(atPath: "\(cluster.data)/node-2", toPath: "\(cluster.place.path)/away")
            try cluster.expect("cluster", "start", "2")
            _ = try cluster.leader()
            try cluster.expect("cluster", "down")

            // The quorum is lost: follow the guide.
            for node in [1, 2] { try files.removeItem(atPath: "\(cluster.data)/node-\(node)") }
            try cluster.expect("cluster", "start", "3")
            let rescued = "\(cluster.place.path)/rescued"
            #expect(try cluster.run("snapshot", "take", "--timeout", "1000", rescued).output.contains("missing: node 1"))
            try cluster.expect("cluster", "down")
            let new = try ToolCluster()
            try new.expect("snapshot", "restore", "--allow-partial", rescued)
            #expect(try new.up().ending == .exited(0))
            #expect(try new.expect("dbsize").contains("20"))
            try new.expect("cluster", "down")

            // All data is lost: `cluster up` must not silently create a new cluster.
            for node in 1...3 { try files.removeItem(atPath: "\(new.data)/node-\(node)") }
            let empty = try new.run("cluster", "up", "--detach")
            #expect(empty.ending == .exited(1) && empty.errors.contains("had data, but"), "\(empty)")
        }

        @Test func aClusterWithAPasswordIsStartedWithoutIt() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            try cluster.expect("config", "set", "requirepass", "secret")
            try cluster.expect("cluster", "down")
            let up = try cluster.up()
            #expect(up.ending == .exited(0) && up.errors.contains("--password-file"), "\(up)")
            #expect(try cluster.expect("--password", "secret", "set", "key", "1").contains("OK"))
            try cluster.expect("cluster", "down")
        }

        @Test func typosAndWaitsAreExplained() throws {
            let cluster = try ToolCluster()
            let none = try cluster.run("clutser", "up")
            #expect(none.ending == .exited(64) && none.errors.contains("Did you mean 'cluster'?"), "\(none)")
            try cluster.up()
            let unknown = try cluster.run("snapshoot", "take")
            #expect(unknown.ending == .exited(1) && unknown.errors.contains("Did you mean 'snapshot'?"), "\(unknown)")
            // Without a quorum, a command waits until there is one.
            let last = try cluster.leader()
            for node in 1...3 where node != last { try cluster.expect("cluster", "kill", "\(node)") }
            let errors = "\(cluster.place.path)/errors"
            let tool = try ChildProcess([Programs.tool, "--data", cluster.data, "set", "a", "b"], output: errors, errors: errors)
            try eventually("kvctl explains the wait", seen: { TemporaryDirectory.tail(errors) }) {
                TemporaryDirectory.tail(errors).contains("a quorum of nodes must be running")
            }
            try cluster.expect("cluster", "start", "\(last % 3 + 1)")
            #expect(try tool.wait() == .exited(0) && TemporaryDirectory.tail(errors).contains("OK"))
            try cluster.expect("cluster", "down")
        }

        @Test func anInterruptedExportLeavesNothing() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            for number in 0..<4 { try cluster.expect("setrange", "large:\(number)", "60000000", "x") }
            let place = "\(cluster.place.path)/exported"
            try files.createDirectory(atPath: place, withIntermediateDirectories: false)
            let tool = try ChildProcess(
                [Programs.tool, "--data", cluster.data, "export", "\(place)/x.rdb"], output: "/dev/null", errors: "/dev/null")
            try eventually("the export has started") { try !files.contentsOfDirectory(atPath: place).isEmpty }
            tool.signal(SIGINT)
            #expect(try tool.wait() == .exited(1))
            #expect(try files.contentsOfDirectory(atPath: place) == [])
            try cluster.expect("cluster", "down")
        }
    }
}
