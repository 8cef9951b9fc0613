import Foundation
import Glibc
import Testing

extension ClusterTests {
    /// A node that can't start prints the reason and a remedy to standard error. Its exit code shows the kind of error.
    @Suite struct Startup {
        private static let clusterID = "00112233445566778899aabbccddeeff"

        /// Runs `kvd` on free ports, with `more` as additional options.
        private func run(_ more: [String], data: String, wrapper: [String] = []) throws -> Run {
            let ports = try Ports(2)
            return try Run(
                wrapper + [
                    Programs.server, "--id", "1", "--cluster-id", Startup.clusterID, "--data", data,
                    "--listen", "127.0.0.1:\(ports.numbers[0])", "--peer-listen", "127.0.0.1:\(ports.numbers[1])",
                    "--segment-bytes", "1048576",
                ] + more, within: .seconds(20))
        }

        private func expect(
            _ result: Run, exits code: Int32, saying words: String..., sourceLocation: SourceLocation = #_sourceLocation
        ) {
            #expect(result.ending == .exited(code), "\(result)", sourceLocation: sourceLocation)
            for word in words { #expect(result.errors.contains(word), "\(word) in: \(result)", sourceLocation: sourceLocation) }
        }

        @Test func dataDirectoryInUseIsRefusedAndItsOwnerKeepsRunning() throws {
            try TestCluster.run(TestCluster.Options(nodes: 1)) { cluster in
                let owner = try #require(cluster[1].process)
                expect(
                    try run(["--cluster-id", cluster.clusterID], data: cluster[1].dataPath), exits: 1,
                    saying: cluster[1].dataPath, "in use by process \(owner.id)", "stop that process", "another directory")
                try cluster.expectHealthy("after a second process")
            }
        }

        @Test func aclFileThatLeavesDefaultOpenIsReported() throws {
            let place = try TemporaryDirectory()
            let warnings: KeyValuePairs<String, String?> = [
                "": "defines no user", "# user default off\n": "defines no user", "user a on >b\n": "has no line for the user",
                "# users\ruser default off\r": nil, "# users\r\nuser default off\r\n": nil,
            ]
            for (text, warning) in warnings {
                try Data(text.utf8).write(to: URL(filePath: "\(place.path)/users"))
                let result = try run(["--aclfile", "\(place.path)/users", "--check"], data: "\(place.path)/data")
                #expect(result.ending == .exited(0), "\(result)")
                #expect(result.output.contains(warning ?? "the ACL file") == (warning != nil), "\(result)")
            }
        }

        @Test func portInUseIsReported() throws {
            try TestCluster.run(TestCluster.Options(nodes: 1)) { cluster in
                let place = try TemporaryDirectory()
                let client = "127.0.0.1:\(cluster[1].clientPort)"
                expect(
                    try run(["--listen", client], data: "\(place.path)/data"), exits: 1, saying: client, "port is in use",
                    "choose another port")
                let peer = "127.0.0.1:\(cluster[1].peerPort)"
                expect(
                    try run(["--peer-listen", peer], data: "\(place.path)/data"), exits: 1, saying: peer, "port is in use",
                    "choose another port")
                // The node failed before it created its data directory.
                #expect(!FileManager.default.fileExists(atPath: "\(place.path)/data"))
                try cluster.expectHealthy("after a second listener")
            }
        }

        @Test func nodeStartsWithoutAnyPeerOrClient() throws {
            let cluster = try TestCluster()
            try cluster[1].start()
            try eventually("the node has started", seen: { cluster.lastWords }) { cluster[1].lastWords.contains(": log of") }
        }

        @Test func directoryOfAnotherClusterOrNodeIsRefused() throws {
            let cluster = try TestCluster(TestCluster.Options(nodes: 1))
            try cluster[1].start()
            try cluster.waitUntilReady()
            #expect(try cluster[1].connect().call("SET", "key", "value") == .ok)
            #expect(try cluster[1].terminate() == .exited(0))
            let files = try FileManager.default.contentsOfDirectory(atPath: cluster[1].dataPath).sorted()
            expect(
                try run([], data: cluster[1].dataPath), exits: 1, saying: cluster.clusterID, Startup.clusterID,
                "belongs to cluster", "another directory with --data")
            expect(
                try run(["--cluster-id", cluster.clusterID, "--id", "2"], data: cluster[1].dataPath), exits: 1,
                saying: "belongs to node 1", "--id 2", "another directory with --data")
            // The directory is unchanged.
            #expect(try FileManager.default.contentsOfDirectory(atPath: cluster[1].dataPath).sorted() == files)
            try cluster[1].start()
            try cluster.waitUntilReady()
            #expect(try cluster[1].connect().call("GET", "key") == .text("value"))
        }

        /// Otherwise it would elect itself, accept writes, and later override writes that the other nodes had acknowledged.
        @Test func memberStartedAloneIsRefused() throws {
            try TestCluster.run { cluster in
                #expect(try cluster[3].terminate() == .exited(0))
                expect(
                    try run(["--cluster-id", cluster.clusterID, "--id", "3"], data: cluster[3].dataPath), exits: 1,
                    saying: "a cluster of nodes 1, 2 and 3", "started for a cluster of node 3", "--peers")
                #expect(try cluster[1].connect().call("SET", "key", "acknowledged") == .ok)
                try cluster[3].start()
                try cluster.waitUntilReady()
                #expect(try cluster[3].connect().call("GET", "key") == .text("acknowledged"))
            }
        }

        @Test func directoryThatCannotBeCreatedOrWrittenIsRefused() throws {
            let place = try TemporaryDirectory()
            try Data("text".utf8).write(to: URL(filePath: "\(place.path)/file"))
            expect(
                try run([], data: "\(place.path)/file/data"), exits: 1, saying: "\(place.path)/file", "Not a directory",
                "another directory with --data")
            expect(
                try run([], data: "\(place.path)/file"), exits: 1, saying: "\(place.path)/file", "Not a directory",
                "another directory with --data")
            #expect(FileManager.default.contents(atPath: "\(place.path)/file") == Data("text".utf8))
        }

        @Test(.enabled(if: Programs.canMount, "needs a mount namespace of its own (unshare -m)"))
        func readOnlyFileSystemIsRefused() throws {
            let place = try TemporaryDirectory()
            let script = "mount -t tmpfs -o ro,size=1m none '\(place.path)' && exec \"$@\""
            expect(
                try run([], data: "\(place.path)/data", wrapper: ["unshare", "-m", "sh", "-c", script, "sh"]), exits: 1,
                saying: "\(place.path)/data", "Read-only file system", "make its parent directory writable")
        }

        /// A command prefix that runs a program as an unprivileged user.
        private static let asNobody =
            getuid() == 0 ? ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"] : []

        @Test(
            .enabled(
                if: Programs.succeeds(asNobody + [Programs.server, "--help"]),
                "needs setpriv, and a build directory that others may read"))
        func directoryOfAnotherUserIsRefused() throws {
            let place = try TemporaryDirectory()
            #expect(mkdir("\(place.path)/data", 0o500) == 0)
            chmod(place.path, 0o755)
            expect(
                try run([], data: "\(place.path)/data", wrapper: Startup.asNobody), exits: 1, saying: "\(place.path)/data",
                "Permission denied", "make it writable")
        }

        @Test func invalidCommandLinesAreExplained() throws {
            let place = try TemporaryDirectory()
            let data = "\(place.path)/data"
            for (options, words) in [
                (["--no-such-option"], ["--no-such-option", "--help"]),
                (["--liste", "127.0.0.1:7001"], ["--liste", "--listen"]),
                (["--listen", "nowhere"], ["--listen", "nowhere", "HOST:PORT"]),
                (["--id", "zero"], ["--id", "zero"]),
                (["--id", "0"], ["--id", "1 to"]),
                (["--cluster-id", "xyz"], ["--cluster-id", "xyz", "32 hexadecimal digits"]),
                (["--peers", "1=127.0.0.1:7101,1=127.0.0.1:7102"], ["--peers", "distinct ids"]),
                (["--heartbeat-ms", "400"], ["--heartbeat-ms 400", "too long"]),
                (["--segment-bytes", "100000"], ["--segment-bytes", "multiple of 4096"]),
                (["--data"], ["--data"]),
                (["surplus"], ["surplus"]),
            ] {
                let result = try run(options, data: data)
                #expect(result.ending == .exited(64), "\(options): \(result)")
                for word in words { #expect(result.errors.contains(word), "\(word) in: \(result)") }
                #expect(result.output.isEmpty, "errors go to standard error: \(result)")
            }
            let missing = try Run([Programs.server])
            #expect(missing.ending == .exited(64) && missing.errors.contains("--id"), "\(missing)")
            let help = try Run([Programs.server, "--help"])
            #expect(help.ending == .exited(0) && help.errors.isEmpty && help.output.contains("--cluster-id"), "\(help)")
            #expect(!FileManager.default.fileExists(atPath: data))
        }

        @Test func damagedLogIsRefusedWithFileAndOffset() throws {
            let cluster = try TestCluster(TestCluster.Options(nodes: 1))
            try cluster[1].start()
            try cluster.waitUntilReady()
            let client = try cluster[1].connect()
            for number in 0..<50 { #expect(try client.call("SET", "key:\(number)", "value") == .ok) }
            cluster[1].kill()
            let names = try FileManager.default.contentsOfDirectory(atPath: cluster[1].dataPath)
            let segment = try #require(names.filter { $0.hasPrefix("log-") }.sorted().first, "\(names)")
            let path = "\(cluster[1].dataPath)/\(segment)"
            let file = try #require(FileHandle(forUpdatingAtPath: path))
            // Corrupt a block in the middle of the log, with valid blocks after it.
            try file.seek(toOffset: 5 * 4096 + 60)
            let byte = try #require(try file.read(upToCount: 1)).first ?? 0
            try file.seek(toOffset: 5 * 4096 + 60)
            try file.write(contentsOf: Data([byte ^ 0x10]))
            try file.close()
            try cluster[1].start()
            #expect(try cluster[1].process?.wait() == .exited(1))
            let log = cluster[1].lastWords
            #expect(log.contains("can't start") && log.contains(segment) && log.contains("kvctl log inspect"), "\(log)")
            #expect(log.contains("\(5 * 4096)"), "\(log)")
        }
    }
}
