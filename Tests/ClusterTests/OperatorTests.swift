import Foundation
import Testing

extension ClusterTests {
    /// The configuration file of `kvd`, and `kvctl` on clusters that change.
    @Suite struct Operator {
        private func expectFailure(_ run: Run, _ text: String, sourceLocation: SourceLocation = #_sourceLocation) {
            #expect(run.ending != .exited(0) && run.errors.contains(text), "\(run)", sourceLocation: sourceLocation)
        }

        @Test func aNodeRunsFromItsConfigFileAndCheckWorksWhileItRuns() throws {
            let cluster = try ToolCluster(nodes: 1)
            let (path, log) = ("\(cluster.place.path)/kvd.conf", "\(cluster.place.path)/log")
            let template = try Run([Programs.server, "--generate", "config"]).output
            // Every default in the template is valid when uncommented.
            let defaults = template.split(separator: "\n").filter {
                !$0.hasPrefix("# ") && !$0.contains("<") && !$0.contains("listen ")
            }
            #expect(defaults.contains("#heartbeat-ms 50"))
            let own = """
                id 1
                cluster-id 00000000000000010000000000000002
                data "\(cluster.data)/node one"
                listen 127.0.0.1:\(cluster.clientPort)
                peer-listen 127.0.0.1:\(cluster.peerPort)
                """
            try (defaults.map { $0.dropFirst() + "\n" }.joined() + own).write(toFile: path, atomically: false, encoding: .utf8)
            func check(_ words: String...) throws -> Run { try Run([Programs.server, "--config", path, "--check"] + words) }
            #expect(try check().output.contains("no data yet") && !FileManager.default.fileExists(atPath: cluster.data))
            let node = try ChildProcess(
                [Programs.server, "--config", path, "--segment-bytes", "1048576"], output: log, errors: log)
            try eventually("the node answers", seen: { TemporaryDirectory.tail(log) }) {
                try cluster.run("-s", "\(cluster.clientPort)", "info", "server").output.contains("config_file:\(path)")
            }
            #expect(try check().output.contains("existing data in"))
            expectFailure(try cluster.run("-s", "\(cluster.clientPort)", "config", "rewrite"), "never writes")
            expectFailure(try check("--id", "2"), "it belongs to node 1")
            expectFailure(try check("--data", cluster.place.path), "it is not empty")
            expectFailure(try check("--http", "127.0.0.1:\(cluster.peerPort)"), "twice")
            expectFailure(try check("--config", "/dev/zero"), "limit of 1048576 bytes")
            expectFailure(try check("--config", cluster.data), "Is a directory")
            node.signal(SIGTERM)
            #expect(try node.wait() == .exited(0))
        }

        @Test func memberAddRejectsUsedAddressesAndRemoveUpdatesTheLocalCluster() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            let leader = "\(Int(cluster.clientPort) + (try cluster.leader()) - 1)"
            for port in cluster.clientPort..<cluster.clientPort + 3 {
                expectFailure(try cluster.run("member", "add", "localhost:\(port)"), "is the client address")
                expectFailure(try cluster.run("-s", leader, "kv.member", "add", "127.0.0.1:\(port)"), "serves clients")
            }
            expectFailure(try cluster.run("member", "add", "localhost:\(cluster.peerPort)"), "already")
            try cluster.expect("member", "remove", "3")
            try cluster.expect("cluster", "down")
            #expect(try cluster.nodes().keys.sorted() == [1, 2])
            try cluster.up()
            // Remove a member without access to the local cluster's file.
            try cluster.expect("--data", cluster.place.path, "-s", "\(cluster.clientPort)", "member", "remove", "2")
            try eventually("node 2 is not listed") { try cluster.nodes().keys.sorted() == [1] }
        }

        @Test func aStoppedNodeIsReportedThroughAnyServer() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            let server = "\(cluster.clientPort)"
            let id = String(try cluster.expect("snapshot", "take", "\(cluster.place.path)/backup").split(separator: " ")[1])
            #expect(try cluster.expect("-s", server, "bench", "--all-nodes", "-c", "3", "-n", "9").contains("and 2 more"))
            #expect(try cluster.expect("cluster", "stop", "3").contains("stopped"))
            #expect(TemporaryDirectory.tail("\(cluster.data)/node-3.log").hasSuffix("stopped\n"))
            _ = try cluster.leader(besides: 3)
            #expect(try cluster.expect("-s", server, "status").contains("unreachable"))
            #expect(
                try cluster.expect("-s", server, "top", "--count", "1", "--interval", "0.1").contains(
                    "2 of 3 nodes up, 0 commands/s"))
            expectFailure(try cluster.run("-s", server, "snapshot", "remove", id), "node 3 may still have it")
            try cluster.expect("cluster", "start", "3")
            _ = try cluster.leader()
            #expect(try cluster.expect("snapshot", "remove", id) == "node 3: removed snapshot \(id)\n")
            expectFailure(try cluster.run("snapshot", "remove", id), "no node has")
            try cluster.expect("snapshot", "verify", "\(cluster.place.path)/backup")
            expectFailure(try cluster.run("HGETAL", "a"), "Did you mean 'hgetall'?")
            expectFailure(try cluster.run("down"), "Did you mean 'cluster down'?")
        }
    }
}
