import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What operators see of the comparison of replicas (docs/internals/divergence.md).
@Suite struct DigestReportTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try MiniCluster(3) { $0.digestCheckInterval = .milliseconds(490) }
        // Corrupting an existing key changes no counter, so only digests find it.
        _ = cluster.ask("MSET stray v one v two v", cluster.machines[cluster.elect()], milliseconds: 110)
    }

    private func corrupt(_ index: Int, key: StaticString) {
        expectEqual(cluster.machines[index].node?.machine.corrupt(key: ByteView(key), database: 0), true)
    }

    private func expectEverywhere(_ fields: String, sourceLocation: SourceLocation = #_sourceLocation) {
        for machine in cluster.machines {
            expectFields(infoFields(cluster.ask("INFO", machine, milliseconds: 1)), fields, sourceLocation: sourceLocation)
        }
    }

    @Test func everyNodeCountsADivergenceOnceAndNamesItsEntry() throws {
        let index: LogIndex = try #require(cluster.machines[0].node).raft.lastIndex.next
        corrupt(0, key: "stray")
        cluster.run(milliseconds: 1000) { cluster.machines[1].lines.contains { $0.contains("has diverged") } }
        cluster.run(milliseconds: 200)
        expectEverywhere("diverged:0 digest_mismatches:1 digest_conflict:0")
        expectFields(infoFields(cluster.ask("INFO", cluster.machines[1])), "digest_checked_index:\(index)")
        expectLines(
            cluster.machines.flatMap(\.lines).filter { $0.contains("diverged") || $0.contains("has resynced and") },
            "this node's data has diverged: its digest at entry \(index) is …", "this node has resynced and serves clients again",
            "node 1 has diverged from the majority at entry \(index); …", "node 1 has diverged …")
    }

    @Test func roundsContinueWithoutWritesUntilAConflictEnds() {
        corrupt(0, key: "one")
        corrupt(1, key: "two")
        cluster.run(milliseconds: 1300)
        expectEverywhere("digest_conflict:1 digest_mismatches:0")
        for machine in cluster.machines {
            // In each of three rounds, the second and the third digest disagree with the first.
            let entries: [Substring] = machine.lines.filter { $0.hasPrefix("replicas disagree") }.map { $0.prefix { $0 != "," } }
            expectEqual([Set(entries).count, entries.count], [3, 6])
        }
        for index in 0..<3 {
            corrupt(index, key: "one")
            corrupt(index, key: "two")
        }
        cluster.run(milliseconds: 700)
        expectEverywhere("digest_conflict:0 storage_warning:")
    }
}
