import Client
import Database
import RESP
import Testing

@testable import Administration
@testable import TestSupport

@Suite struct ShardLinkReportTests {
    private func bulk(_ text: String) -> Reply { .bulk(Array(text.utf8)) }

    @Test func reportNamesWhatIsMissingAndWhy() {
        let report: ShardLinkReport = ShardLinkReport(
            .array([
                bulk("leader"), .integer(10_001), bulk("members"), .integer(3), bulk("nodes"),
                .array([.integer(10_001), .integer(10_002)]), bulk("problems"), .array([bulk("a certificate has expired")]),
            ]))
        #expect(report.hasLeader && !report.isComplete)
        expectEqual(
            report.text(of: .init(1), seenFrom: .first),
            "only 2 of the 3 nodes of shard 1 reach the leader of shard 0 (10001, 10002)\n  a certificate has expired")
    }

}
