import Foundation
import Testing

extension ClusterTests {
    /// How `kvd` reads its options from the environment and from files.
    @Suite struct Configuration {
        private static let ownHostName: [String] = ["/usr/bin/unshare", "--map-root-user", "--uts"]
        private static let canSetHostName: Bool = (try? Run(ownHostName + ["hostname", "a"]).ending) == .exited(0)

        /// A command that starts `kvd` as node 1 on the cluster's ports, configured by variables alone.
        private func node(_ cluster: ToolCluster, _ variables: String...) -> [String] {
            [
                "/usr/bin/env", "KVD_ID=1", "KVD_CLUSTER_ID=00000000000000010000000000000002", "KVD_DATA=\(cluster.data)",
                "KVD_LISTEN=127.0.0.1:\(cluster.clientPort)", "KVD_PEER_LISTEN=127.0.0.1:\(cluster.peerPort)",
            ] + variables + [Programs.server]
        }

        @Test func optionsComeFromTheEnvironment() throws {
            let cluster = try ToolCluster(nodes: 1)
            let run = try Run(node(cluster, "KVD_PORT=tcp://127.0.0.1:1", "KVD_HTPP=x") + ["--check", "--id", "2"])
            #expect(
                run.output.contains("ok: node 2 of a single-node cluster, clients at 127.0.0.1:\(cluster.clientPort)"), "\(run)")
            #expect(run.output.contains("Did you mean 'KVD_HTTP'?") && !run.output.contains("KVD_PORT"), "\(run)")
        }

        @Test(
            .enabled(if: canSetHostName),
            arguments: [("kvd-0", "ok: node 1 "), ("a-1-12.b-3.example", "ok: node 13 "), ("3f2a9c1b7d42", "use --id instead")])
        func theIDComesFromTheHostName(_ host: String, _ expected: String) throws {
            let cluster = try ToolCluster(nodes: 1)
            let run = try Run(
                Self.ownHostName + ["sh", "-c", "hostname $0 && exec \"$@\"", host] + node(cluster) + [
                    "--id-from-hostname", "--check",
                ])
            #expect((run.output + run.errors).contains(expected), "\(run)")
        }

        @Test func dataInADirectoryNamedByQuotesIsNotLeftBehind() throws {
            let cluster = try ToolCluster(nodes: 1)
            let script: String = "cd $0 && mkdir \"'d'\" && touch \"'d'/identity\" && exec \"$@\""
            let run = try Run(["/bin/sh", "-c", script, cluster.place.path] + node(cluster, "KVD_DATA='d'") + ["--check"])
            #expect(run.ending == .exited(64) && run.errors.contains("move that directory to d"), "\(run)")
        }
    }
}
