import Foundation
import Glibc
import Testing

@testable import TestSupport

extension ClusterTests {
    /// `kvctl snapshot restore`, and how the snapshot commands handle invalid input.
    @Suite struct SnapshotFiles {
        private let files = FileManager.default

        private func names(_ path: String) -> [String] { ((try? files.contentsOfDirectory(atPath: path)) ?? []).sorted() }

        private func fill(_ cluster: ToolCluster) throws {
            let client = try Client(port: cluster.clientPort)
            for number in 0..<50 { #expect(try client.call("SET", "key:\(number)", "value \(number)") == .ok) }
            for number in 0..<300 { _ = try client.call("RPUSH", "list", "element \(number)") }
            _ = try client.call("ZADD", "zset", "1.5", "a", "2", "b")
            _ = try client.call("XADD", "stream", "1-1", "field", "value")
        }

        @Test func restoredClusterHasTheSnapshotsData() throws {
            let old = try ToolCluster()
            try old.up()
            try fill(old)
            let backup = "\(old.place.path)/backup"
            try old.expect("snapshot", "take", backup)
            let partial = "\(old.place.path)/partial"
            try old.expect("cluster", "kill", "3")
            #expect(try old.run("snapshot", "take", "--node", "1", "--timeout", "3000", partial).ending == .exited(1))

            // Restore never overwrites an existing cluster, running or stopped.
            let before = names(old.data)
            let taken = try old.run("snapshot", "restore", backup)
            #expect(taken.ending == .exited(1) && taken.errors.contains("is running"), "\(taken)")
            try old.expect("cluster", "down")
            let stopped = try old.run("snapshot", "restore", backup)
            #expect(stopped.ending == .exited(1) && stopped.errors.contains("holds cluster"), "\(stopped)")
            #expect(names(old.data).filter { !$0.hasSuffix(".pid") } == before.filter { !$0.hasSuffix(".pid") })
            let busy = try Run([Programs.tool, "--data", old.place.path, "snapshot", "restore", backup])
            #expect(busy.ending == .exited(1) && busy.errors.contains("is not empty"), "\(busy)")

            // A snapshot with a missing part is restored only with --allow-partial.
            let half = try ToolCluster()
            let refused = try half.run("snapshot", "restore", partial)
            #expect(
                refused.ending == .exited(1) && refused.errors.contains("node 3") && refused.errors.contains("--allow-partial"),
                "\(refused)")
            #expect(!files.fileExists(atPath: half.data))
            let allowed = try half.expect("snapshot", "restore", "--allow-partial", "--nodes", "1", partial)
            #expect(allowed.contains("missing: node 3") && allowed.contains("may be lost"), "\(allowed)")

            // The new cluster can have any size, and each node gets all the data.
            for nodes in [1, 3] {
                let new = try ToolCluster()
                let said = try new.expect(
                    "snapshot", "restore", "--nodes", "\(nodes)", "--client-port", "\(new.clientPort)", "--peer-port",
                    "\(new.peerPort)", backup)
                #expect(said.contains("53 keys") && said.contains("cluster up"), "\(said)")
                let up = try new.run("cluster", "up", "--detach")
                _ = try new.nodes()
                #expect(up.ending == .exited(0), "\(up)")
                let client = try Client(port: new.clientPort)
                #expect(try client.call("GET", "key:7") == .text("value 7"))
                #expect(try client.call("LLEN", "list").integer == 300)
                #expect(try client.call("SET", "new", "1") == .ok)
                let later = "\(new.place.path)/later"
                try new.expect("snapshot", "take", later)
                let difference = try new.expect("snapshot", "diff", backup, later)
                #expect(
                    difference.contains("different clusters")
                        && difference.contains("1 key added, 0 removed, 0 changed, 53 unchanged"), "\(difference)")
                try new.expect("cluster", "down")
            }

            // An interrupted restore leaves a directory that neither starts nor is overwritten.
            let broken = try ToolCluster()
            try broken.expect(
                "snapshot", "restore", "--client-port", "\(broken.clientPort)", "--peer-port", "\(broken.peerPort)", backup)
            try files.removeItem(atPath: "\(broken.data)/cluster.json")
            for words in [["cluster", "up", "--detach"], ["snapshot", "restore", backup]] {
                let result = try broken.run(words)
                #expect(result.ending == .exited(1) && result.errors.contains("no cluster.json"), "\(result)")
            }
        }

        // MARK: bad input

        /// Expects every command that reads a snapshot to refuse this one and name the problem.
        private func expectRefused(_ cluster: ToolCluster, _ path: String, _ text: String, _ note: String) throws {
            for words in [["show"], ["verify"], ["diagram"], ["diff", path], ["restore"]] {
                let result = try Run([Programs.tool, "--data", "\(cluster.place.path)/restored", "snapshot"] + words + [path])
                let said = result.errors + result.output
                #expect(result.ending == .exited(1) && said.contains(text), "\(note): \(text) in \(result)")
                #expect(!files.fileExists(atPath: "\(cluster.place.path)/restored"), "\(note)")
            }
        }

        @Test func invalidSnapshotFilesAreRefusedAndNamedInTheError() throws {
            let cluster = try ToolCluster()
            try cluster.up()
            try fill(cluster)
            let (good, later, strange) = (
                "\(cluster.place.path)/good", "\(cluster.place.path)/later", "\(cluster.place.path)/strange"
            )
            try cluster.expect("snapshot", "take", good)
            _ = try Client(port: cluster.clientPort).call("SET", "more", "1")
            try cluster.expect("snapshot", "take", later)
            let foreign = try ToolCluster()
            try foreign.up()
            try foreign.expect("snapshot", "take", strange)
            try foreign.expect("cluster", "down")

            func bytes(_ path: String) throws -> Data { try #require(files.contents(atPath: path), "\(path)") }
            let part = try bytes("\(good)/node-2.part")
            let manifest = try bytes("\(good)/manifest")
            func changed(_ data: Data, at place: Int) -> Data {
                var data = data
                data[place] ^= 1
                return data
            }
            func version(_ data: Data, _ version: UInt8) -> Data {
                var data = data
                data[8] = version
                return data
            }
            let cases: [(file: String, contents: Data?, text: String, note: String)] = [
                ("node-2.part", changed(part, at: part.count / 2), "node-2.part' is damaged", "a flipped bit"),
                ("node-2.part", changed(part, at: 20), "node-2.part' is damaged", "a flipped bit in the header"),
                ("node-2.part", part.dropLast(4096), "node-2.part' is damaged", "truncated by a block"),
                ("node-2.part", part.dropLast(1), "node-2.part' is damaged", "truncated by a byte"),
                ("node-2.part", part + Data([0]), "node-2.part' is damaged", "one extra byte"),
                ("node-2.part", Data(), "node-2.part' is damaged", "empty"),
                ("node-2.part", try bytes("\(good)/node-1.part"), "node-2.part' is the part of node 1", "swapped"),
                ("node-2.part", try bytes("\(later)/node-2.part"), "node-2.part' belongs to snapshot", "of a later snapshot"),
                (
                    "node-2.part", try bytes("\(strange)/node-2.part"), "node-2.part' does not belong to this",
                    "of another cluster"
                ),
                ("node-2.part", version(part, 9), "node-2.part' has format version 9", "a newer format"),
                ("node-2.part", version(part, 0), "node-2.part' has format version 0", "an older format"),
                ("node-2.part", manifest, "node-2.part' is damaged", "a manifest instead of a part"),
                ("manifest", changed(manifest, at: 4200), "manifest' is damaged", "a damaged manifest"),
                ("manifest", manifest.dropLast(4096), "manifest' is damaged", "a truncated manifest"),
                ("manifest", Data(), "manifest' is damaged", "an empty manifest"),
                ("manifest", part, "it holds no manifest", "a part instead of a manifest"),
                ("manifest", try bytes("\(later)/manifest"), "belongs to snapshot", "the manifest of a later snapshot"),
                ("manifest", version(manifest, 9), "manifest' has format version 9", "a newer manifest"),
                ("manifest", nil, "it has no manifest", "an interrupted take"),
            ]
            for bad in cases {
                let path = "\(cluster.place.path)/bad"
                try files.copyItem(atPath: good, toPath: path)
                try files.removeItem(atPath: "\(path)/\(bad.file)")
                if let contents = bad.contents { #expect(files.createFile(atPath: "\(path)/\(bad.file)", contents: contents)) }
                try expectRefused(cluster, path, bad.text, bad.note)
                try files.removeItem(atPath: path)
            }
            try expectRefused(cluster, "\(cluster.place.path)/nothing", "can't open the snapshot", "no directory")
            try expectRefused(cluster, cluster.data, "is not a snapshot", "a data directory")
            // With --allow-partial, a damaged part is skipped.
            let healthy = try bytes("\(good)/node-3.part")
            try changed(healthy, at: healthy.count / 2).write(to: URL(fileURLWithPath: "\(good)/node-3.part"))
            let restored = try Run([
                Programs.tool, "--data", "\(cluster.place.path)/restored", "snapshot", "restore", "--allow-partial", good,
            ])
            #expect(restored.ending == .exited(0) && restored.output.contains("missing: node 3"), "\(restored)")
            // Verification reports a missing part.
            try files.removeItem(atPath: "\(good)/node-3.part")
            let verified = try cluster.run("snapshot", "verify", good)
            #expect(verified.ending == .exited(1) && verified.output.contains("the part of node 3 is missing"), "\(verified)")
            // The running cluster is unaffected.
            #expect(try Client(port: cluster.clientPort).call("GET", "key:1") == .text("value 1"))
            try cluster.expect("cluster", "down")
        }

        // MARK: full disks

        @Test(.long, .enabled(if: Programs.canMount, "needs a mount namespace of its own (unshare -m)"))
        func fullDiskDuringASnapshotLeavesNoFilesAndStopsNoNode() throws {
            // Large enough that the node doesn't run low early and write a state file by itself.
            let disk = try SmallDisk(megabytes: 96)
            let options = TestCluster.Options(wrappers: [3: disk.wrapper], dataPaths: [3: "\(disk.path)/data"])
            try TestCluster.run(options) { cluster in
                let client = try cluster[1].connect()
                for number in 0..<100 {
                    #expect(try client.call("SET", "large:\(number)", String(repeating: "v", count: 60_000)) == .ok)
                }
                try cluster.waitUntilReady()
                let data = try writeClusterFile(cluster)
                func take(_ words: [String], wrapper: [String] = []) throws -> Run {
                    try Run(wrapper + [Programs.tool, "--data", data, "snapshot", "take"] + words)
                }

                // The operator's disk is too small for the parts.
                let small = try SmallDisk(megabytes: 8)
                let full = try take(["\(small.path)/backup"], wrapper: small.wrapper)
                #expect(
                    full.ending == .exited(1) && full.errors.contains("node-")
                        && full.errors.lowercased().contains("no space left"), "\(full)")
                #expect(full.errors.contains("snapshot fetch"), "\(full)")
                #expect(try Run(small.wrapper + ["ls", "-A", small.path]).output.isEmpty)

                // A node's disk is full. Its part is missing, but all nodes keep running.
                try disk.shrink(leavingMegabytes: 3)
                let place = "\(cluster.directory.path)/partial"
                let partial = try take(["--node", "1", "--timeout", "4000", place])
                #expect(
                    partial.ending == .exited(1) && partial.output.contains("node 3: could not record its state"), "\(partial)")
                #expect(try Run([Programs.tool, "snapshot", "verify", place]).ending == .exited(0))
                #expect(try client.call("SET", "after", "1") == .ok)
                try disk.resize(megabytes: 96)
                try cluster.waitUntilReady()
                try cluster.expectHealthy("after the disks were full")
                let whole = try take(["--node", "3", "\(cluster.directory.path)/whole"])
                #expect(whole.ending == .exited(0) && whole.output.contains("3 parts"), "\(whole)")
            }
        }

        /// Writes the cluster.json that `kvctl` needs for a cluster that it did not start.
        private func writeClusterFile(_ cluster: TestCluster) throws -> String {
            let nodes = cluster.nodes.map { node in
                [
                    "id": node.id, "client": "127.0.0.1:\(node.clientPort)", "peer": "127.0.0.1:\(node.peerPort)",
                    "directory": "node-\(node.id)",
                ] as [String: Any]
            }
            let file: [String: Any] = [
                "format": 1, "clusterID": cluster.clusterID, "nodes": nodes, "logLevel": "info", "options": [String](),
            ]
            let path = "\(cluster.directory.path)/tool"
            try files.createDirectory(atPath: path, withIntermediateDirectories: false)
            try JSONSerialization.data(withJSONObject: file).write(to: URL(filePath: "\(path)/cluster.json"))
            return path
        }
    }
}
