import Foundation
import RESP
import Testing

extension ClusterTests {
    /// Announced addresses, and how `kvctl` reaches and judges the nodes.
    @Suite struct Addresses {
        private func kvctl(_ nodes: [TestNode], _ words: String...) throws -> Run {
            try Run([Programs.tool, "--server", nodes.map { "127.0.0.1:\($0.clientPort)" }.joined(separator: ",")] + words)
        }

        /// Nothing listens on the announced addresses, as on a container's inner address seen from outside.
        @Test func kvctlPrefersTheGivenAddressesToTheAnnouncedOnes() throws {
            try TestCluster.run(TestCluster.Options(arguments: ["--announce", "127.0.0.2"])) { cluster in
                let members: Run = try kvctl([cluster[1]], "member", "list")
                for node in cluster.nodes { #expect(members.output.contains("127.0.0.2:\(node.clientPort)"), "\(members)") }
                let partly: Run = try kvctl([cluster[1]], "status")
                #expect(partly.output.contains("add that to --server"), "\(partly)")
                for run in [
                    try kvctl(cluster.nodes, "health", "--all"),
                    try kvctl(cluster.nodes, "snapshot", "take", "\(cluster.directory.path)/backup"),
                    try kvctl(cluster.nodes, "transfer-leader"),
                ] {
                    #expect(run.ending == .exited(0), "\(run)")
                }
            }
        }

        @Test func aNodeIsNotCountedForAnotherOneThatAnnouncesItsAddress() throws {
            try TestCluster.run { cluster in
                cluster[3].kill()
                try cluster[3].start(["--announce", "127.0.0.1:\(cluster[1].clientPort)"])
                try cluster.waitUntilReady()
                let run: Run = try kvctl([cluster[1]], "health", "--all")
                #expect(run.ending == .exited(1) && run.output.contains("2 of 3 nodes"), "\(run)")
            }
        }

        @Test func healthFailsWithoutAQuorumAndStatusDoesNot() throws {
            try TestCluster.run { cluster in
                let healthy: Run = try kvctl([cluster[1]], "health")
                #expect(healthy.ending == .exited(0) && healthy.output.hasPrefix("healthy: 3 of 3 nodes"), "\(healthy)")
                cluster[3].kill()
                try cluster.waitUntilReady()
                let degraded: Run = try kvctl([cluster[1]], "health")
                #expect(degraded.ending == .exited(0) && degraded.output.hasPrefix("degraded: 2 of 3 nodes"), "\(degraded)")
                #expect(try kvctl([cluster[1]], "health", "--all").ending == .exited(1))
                cluster[2].kill()
                let unavailable: Run = try kvctl(cluster.nodes, "health", "--json")
                #expect(unavailable.ending == .exited(1), "\(unavailable)")
                #expect(unavailable.output.hasPrefix("{\"health\":\"unavailable\""), "\(unavailable)")
                #expect(try kvctl(cluster.nodes, "status").ending == .exited(0))
                cluster[1].kill()
                #expect(try kvctl(cluster.nodes, "health").ending == .exited(1))
            }
        }

        @Test func onlyUsableAddressesCanBeAnnounced() throws {
            let place: TemporaryDirectory = try TemporaryDirectory()
            func check(_ options: String...) throws -> Run {
                try Run(
                    [
                        Programs.server, "--id", "1", "--cluster-id", String(repeating: "a", count: 32), "--data", place.path,
                        "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--check",
                    ] + options)
            }
            for text in ["not-yet.invalid", "a.test:1", "10.0.0.1", "[fd00::1]", "[fd00::1]:7001"] {
                #expect(try check("--announce", text).ending == .exited(0), "\(text)")
            }
            for text in ["", "0.0.0.0", "*:1", "[::]", "a:0", "a:65536", "fd00::1", "a b", "a,b", "a/b", "7001", ":7001"] {
                #expect(try check("--announce", text).ending == .exited(64), "\(text)")
            }
            #expect(try check("--http-announce", "a.test").errors.contains("--http-announce needs --http"))
        }
    }
}
