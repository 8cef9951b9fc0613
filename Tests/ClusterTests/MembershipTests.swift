import Foundation
import RESP
import Testing

@testable import TestSupport

extension ClusterTests {
    /// Adding and removing nodes under load, with `kvctl`.
    @Suite struct Membership {
        private func tool(_ cluster: TestCluster, _ node: Int, _ words: String...) throws -> String {
            let result = try Run([Programs.tool, "--server", "127.0.0.1:\(cluster[node].clientPort)", "member"] + words)
            #expect(result.ending == .exited(0), "\(result)\n\(cluster.lastWords)")
            return result.output
        }

        /// The states of the members, by id.
        private func members(_ cluster: TestCluster, _ node: Int) throws -> [Int: String] {
            let output = try tool(cluster, node, "list", "--json")
            let object = try JSONSerialization.jsonObject(with: Data(output.utf8)) as? [String: Any]
            let list = try #require(object?["members"] as? [[String: Any]], "\(output)")
            return Dictionary(uniqueKeysWithValues: list.map { ($0["id"] as? Int ?? 0, $0["state"] as? String ?? "") })
        }

        private func add(_ id: Int, to cluster: TestCluster) throws {
            let address = "127.0.0.1:\(cluster[id].peerPort)"
            let output = try tool(cluster, 2, "add", address)
            #expect(output.contains("kvd --id \(id) ") && output.contains("--peer-listen \(address)"), "\(output)")
            try cluster[id].start()
            try eventually("node \(id) votes", seen: { cluster.lastWords }) { try members(cluster, 2)[id] == "voting" }
        }

        private func waitForEnd(of id: Int, in cluster: TestCluster) throws {
            try eventually("node \(id) exits by itself", seen: { cluster.lastWords }) { !cluster[id].isRunning }
            #expect(cluster[id].process?.ending == .exited(0))
            #expect(cluster[id].lastWords.contains("this node was removed from its cluster"))
        }

        @Test(.long) func nothingIsLostDuringMembershipChanges() throws {
            var options = TestCluster.Options()
            options.joining = 3
            try TestCluster.run(options) { cluster in
                let journals = try Load.run(on: cluster, nodes: [cluster[2], cluster[3]]) { load in
                    try add(4, to: cluster)
                    try load.waitForProgress(200)
                    try add(5, to: cluster)
                    try load.waitForProgress(200)
                    #expect(try members(cluster, 2) == [1: "voting", 2: "voting", 3: "voting", 4: "voting", 5: "voting"])

                    // Node 1 fails and is replaced. The replacement may be started before it is a member.
                    cluster[1].kill()
                    try cluster[6].start()
                    let output = try tool(cluster, 2, "replace", "1", "127.0.0.1:\(cluster[6].peerPort)", "--wait", "50")
                    #expect(output.hasSuffix("node 6 has replaced node 1\n"), "\(output)")
                    try load.waitForProgress(200)

                    // Shrink back to three nodes, whichever is the leader.
                    for id in [4, 6] {
                        cluster[id].expectEnd()
                        _ = try tool(cluster, 2, "remove", "\(id)")
                        try waitForEnd(of: id, in: cluster)
                        try load.waitForProgress(200)
                    }
                    #expect(try members(cluster, 2) == [2: "voting", 3: "voting", 5: "voting"])
                }
                // Node 1 restarts, learns that it was removed, and exits.
                cluster[1].expectEnd()
                try cluster[1].start()
                cluster[1].expectEnd()
                try waitForEnd(of: 1, in: cluster)
                try cluster.waitUntilReady()
                var audit = try Audit(cluster)
                audit.compare(with: journals)
                audit.expectClean(cluster)
                try cluster.expectHealthy()
            }
        }

        @Test func aLocalClusterGrowsToSevenAndShrinksToOne() throws {
            let cluster = try ToolCluster(nodes: 7)
            let result = try cluster.run(cluster.upOptions + ["--nodes", "1", "--detach"] + cluster.serverOptions)
            #expect(result.ending == .exited(0), "\(result)")
            try cluster.expect("set", "greeting", "hello")
            for id in 2...7 {
                let output = try cluster.expect("cluster", "add")
                #expect(output.contains("node \(id) is now a voter"), "\(output)")
                _ = try cluster.nodes()
            }
            #expect(try cluster.nodes().count == 7)
            for id in [1, 7, 3, 2, 6, 4] { try cluster.expect("cluster", "remove", "\(id)") }
            #expect(try cluster.nodes().keys.sorted() == [5])
            #expect(try cluster.expect("get", "greeting") == "hello\n")
            // The cluster restarts with its new membership.
            try cluster.expect("cluster", "down")
            try cluster.expect("cluster", "up", "--detach")
            #expect(try cluster.expect("get", "greeting") == "hello\n")
            try cluster.expect("cluster", "down")
        }
    }
}
