import Foundation
import Health
import Testing

@testable import TestSupport

@Suite struct HealthAssessmentTests {
    private static let now: Int = 1_800_000_000_000

    /// Two healthy shards of three nodes, led by nodes 1 and 10001, with a recent backup.
    private struct Cluster {
        var nodes: [NodeObservation] = [1, 2, 3, 10001, 10002, 10003].map { (id: Int) in
            let first: Int = id / 10000 * 10000 + 1
            var report: NodeReport = NodeReport()
            report.time = HealthAssessmentTests.now
            report.uptimeSeconds = 1000
            report.role = id == first ? "leader" : "follower"
            report.leader = first
            report.voters = [first, first + 1, first + 2]
            report.shardCount = 2
            report.backup.intervalSeconds = 3600
            report.backup.firstReportAt = report.time - 86_400_000
            report.backup.snapshotAt = report.time - 60_000
            report.backup.archivedAt = report.time - 30_000
            return NodeObservation(id: id, shard: id / 10000, report: report)
        }

        var failedRead: FailedRead?

        mutating func change(_ ids: [Int], _ body: (inout NodeReport) -> Void) {
            for index in nodes.indices where ids.contains(nodes[index].id) {
                guard var report = nodes[index].report else { continue }
                body(&report)
                nodes[index].report = report
            }
        }

        mutating func set<Value>(_ ids: [Int], _ path: WritableKeyPath<NodeReport, Value>, _ value: Value) {
            change(ids) { $0[keyPath: path] = value }
        }

        mutating func hide(_ ids: [Int]) {
            for index in nodes.indices where ids.contains(nodes[index].id) { nodes[index].report = nil }
        }

        mutating func cut(_ ids: [Int], from other: Int, seconds: Int = 9) {
            change(ids) { report in
                report.unlinked.append(other)
                report.unlinkedSeconds.append(seconds)
            }
        }

        mutating func kill(_ ids: [Int]) {
            hide(ids)
            for id in ids { cut(nodes.filter { $0.shard == id / 10000 }.map(\.id), from: id) }
        }

        mutating func refuse(_ shard: Int, on ids: [Int]) {
            set(ids, \.unreachableShards, [shard])
            set(ids, \.refusedShards, [shard])
        }
    }

    /// - Parameter expected: the verdict, and each finding's name with its nodes or else its shard.
    private func check(_ expected: String, at location: SourceLocation = #_sourceLocation, _ situation: (inout Cluster) -> Void) {
        var cluster: Cluster = Cluster()
        situation(&cluster)
        let assessment: HealthAssessment = HealthAssessment(cluster.nodes, failedRead: cluster.failedRead)
        let findings: [String] = assessment.findings.map { finding in
            let nodes: String = finding.nodes.map { String($0) }.joined(separator: ",")
            return finding.kind.name + (nodes.isEmpty ? finding.shard.map { "/\($0)" } ?? "" : "@\(nodes)")
        }
        let found: String = ([assessment.verdict] + findings).joined(separator: " ")
        #expect(found == expected, sourceLocation: location)
    }

    @Test func heldUpgrades() {
        func hold(_ cluster: inout Cluster, on ids: [Int] = [1, 2, 3, 10001, 10002, 10003]) {
            for path in [\NodeReport.clusterVersion, \.heldVersion, \.ownHeldVersion] { cluster.set(ids, path, 6) }
        }
        check("healthy upgrade-held") { hold(&$0, on: [10002]) }
        check("degraded hold-missing@2 upgrade-held") {
            hold(&$0)
            $0.set([2], \.ownHeldVersion, 0)
        }
        check("degraded hold-missing/1 upgrade-held") {
            hold(&$0, on: [1, 2, 3])
            $0.set([10001, 10002, 10003], \.clusterVersion, 7)
        }
        // The other nodes are about to follow.
        check("healthy") {
            hold(&$0)
            $0.set([1], \.clusterVersion, 7)
        }
    }

    @Test func quorumsAndLinks() {
        check("healthy") { _ in }
        check("degraded node-down@10002 no-redundancy@10002") { $0.kill([10002]) }
        check("critical no-quorum/0 node-down@2 node-down@3") {
            $0.kill([2, 3])
            $0.refuse(0, on: [10001, 10002, 10003])
        }
        // The observer sees only the minority, but the other shard still uses the leader.
        check("degraded node-down@1 node-down@2 node-not-serving@3") { $0.kill([1, 2]) }
        check("critical no-quorum/1 node-down@10001 node-down@10002 node-down@10003") {
            $0.kill([10001, 10002, 10003])
            $0.refuse(1, on: [1, 2, 3])
        }
        check("critical shard-lost/1") {
            $0.refuse(1, on: [1, 2, 3])
            $0.refuse(0, on: [10001, 10002, 10003])
            $0.set([1, 2, 3], \.lostShards, [1])
        }
        check("healthy") { $0.set([10003], \.lostShards, [1]) }
        check("critical shard-link-down@2") { $0.refuse(1, on: [2]) }
        check("degraded link-down@2,3") {
            $0.cut([2], from: 3)
            $0.cut([3], from: 2)
        }
        check("healthy") {
            $0.cut([2], from: 3, seconds: 1)
            $0.cut([3], from: 2, seconds: 1)
        }
        check("degraded node-not-serving@3 no-redundancy@3") { $0.set([3], \.outOfService, "it is resyncing") }
        check("degraded node-not-serving@3 no-redundancy@3") { $0.nodes[2].problem = "the read timed out" }
        check("critical no-node-serving/0 node-not-serving@1 node-not-serving@2 node-not-serving@3") {
            for index in 0..<3 { $0.nodes[index].problem = "the read timed out" }
        }
        check("degraded node-refused@20001,20002") {
            $0.set([1, 2], \.refusedNodes, [20002])
            $0.set([10001], \.refusedNodes, [20001, 20002])
        }
        check("degraded node-lagging@3") { $0.set([1], \.lagging, [3]) }
        // A follower has not yet learned that shard 1 was removed.
        check("healthy") {
            $0.nodes.removeLast(3)
            $0.set([1, 2], \.shardCount, 1)
        }
        check("healthy few-voters/0") {
            $0.nodes.removeSubrange(1...2)
            $0.set([1], \.voters, [1])
        }
    }

    @Test func aFailedReadOfAllShardsBlamesOnlyTheShardWithoutAQuorum() {
        func fail(_ expected: String, at location: SourceLocation = #_sourceLocation, _ situation: (inout Cluster) -> Void) {
            check(expected, at: location) {
                $0.failedRead = FailedRead(nodes: [1, 2], reason: "timeout")
                situation(&$0)
            }
        }
        fail("critical no-quorum/1 node-down@10002 node-down@10003") { $0.kill([10002, 10003]) }
        // Their links have not timed out yet.
        fail("critical no-quorum/1 not-visible@10002 not-visible@10003") { $0.hide([10002, 10003]) }
        fail("critical no-quorum/1 node-down@10002 node-down@10003 not-visible@2 not-visible@3") {
            $0.kill([10002, 10003])
            $0.hide([2, 3])
        }
        fail("critical script-busy@10001 not-visible@2 not-visible@3") {
            $0.set([10001], \.busyScriptSeconds, 9)
            $0.hide([2, 3])
        }
        fail("critical requests-stuck@1,2") { _ in }
    }

    @Test func whatCannotBeSeenIsNeverHealthy() {
        check("unknown not-visible/0") { $0.nodes = [] }
        check("unknown not-visible@3") { $0.hide([3]) }
        check("unknown not-visible/1") { $0.nodes.removeLast(3) }
        check("unknown not-visible@10001 not-visible@10002 not-visible@10003") { $0.hide([10001, 10002, 10003]) }
        // The observer may not list the members, and so doesn't know of the dead one.
        check("degraded node-down@3 no-redundancy@3") {
            $0.kill([3])
            $0.nodes.remove(at: 2)
        }
    }

    @Test func resources() {
        check("critical out-of-memory/0") { $0.set([1, 2, 3], \.refusesForMemory, true) }
        check("critical disk-full/0") { $0.set([1, 2, 3], \.refusesForDisk, true) }
        check("healthy") { $0.set([1], \.maxmemory, Int.max) }
        check("degraded memory-low@2") { $0.set([2], \.memoryWarning, "low") }
        for evicts in [false, true] {
            check(evicts ? "healthy" : "degraded memory-low/0") {
                $0.set([1], \.maxmemory, 100)
                $0.set([1], \.keyBytes, 90)
                $0.set([1], \.evicts, evicts)
            }
        }
        check("critical replicas-disagree@1 disk-low@2 storage-problem@3") {
            $0.set([1, 2, 3], \.storageWarning, "a warning")
            $0.set([1], \.hasDigestConflict, true)
            $0.set([2], \.isDiskLow, true)
        }
        check("degraded replica-diverged@2") { $0.set([2], \.divergedIndex, 7) }
        check("critical certificate-expired@1 certificate-expiring@2") {
            $0.set([1], \.certificateExpiry, Self.now - 1)
            $0.set([2], \.certificateExpiry, Self.now + 13 * 86_400_000)
            $0.set([3], \.certificateExpiry, Self.now + 15 * 86_400_000)
        }
        check("healthy open-access@1") { $0.set([1], \.accessWarning, "no password") }
        check("degraded script-refused/1") { $0.set([10002], \.suggestedRule, "kvctl shard pin q 'q:*'") }
        for (held, verdict) in [(599, "degraded once-window-short/1"), (600, "healthy")] {
            check(verdict) {
                $0.set([10001], \.oncePromisedSeconds, 600)
                $0.set([10001], \.onceHeldSeconds, held)
            }
        }
        check("degraded causal-time-ahead/1") { $0.set([10001], \.causalLeadMilliseconds, 1001) }
    }

    @Test func searchIndexes() { check("degraded index-oversized@2") { $0.set([2], \.oversizedIndexes, 1) } }

    @Test func changeStreams() {
        check("degraded changes-lost/1") { $0.set([10001], \.hasLostChanges, true) }
        check("healthy") { $0.set([1], \.changeLagSeconds, 4) }
        check("degraded changes-delayed/0") { $0.set([1], \.changeLagSeconds, 5) }
    }

    @Test func longOperations() {
        check("critical locks-stuck/0") { $0.set([1], \.hasOldLocks, true) }
        check("degraded import-active") { $0.set([1, 10001], \.isImporting, true) }
        check("critical import-abandoned") { $0.set([10001], \.isImportAbandoned, true) }
        for seconds in [59, 60] {
            check(seconds < 60 ? "healthy" : "degraded move-stuck/0") {
                $0.set([1], \.movePhase, "copying")
                $0.set([1], \.moveTarget, 1)
                $0.set([1], \.moveStalledSeconds, seconds)
            }
        }
    }

    @Test func backups() {
        check("healthy no-backup") { $0.set([1], \.backup, NodeReport.Backup()) }
        check("degraded history-replaced") { $0.set([1], \.backup.hasReplacedHistory, true) }
        check("degraded backup-failed") { $0.set([1], \.backup.failure, "it failed verification") }
        check("critical backup-overdue") { $0.set([1], \.backup.snapshotAt, Self.now - 3 * 3_600_000) }
        check("critical backup-overdue") { $0.set([1], \.backup.snapshotAt, 0) }
        check("healthy") {
            $0.set([1], \.backup.snapshotAt, 0)
            $0.set([1], \.backup.firstReportAt, Self.now - 1000)
        }
        check("degraded archive-stopped") { $0.set([1], \.backup.archivedAt, Self.now - 121_000) }
        check("degraded archive-stopped") { $0.set([1], \.backup.archiveFailure, "the disk is full") }
        check("degraded remote-copy-behind") { $0.set([1], \.backup.remoteSince, Self.now - 121_000) }
        for (findings, age) in [("remote-not-trimmed", 1000), ("remote-copy-behind remote-not-trimmed", 121_000)] {
            check("degraded " + findings) {
                $0.set([1], \.backup.remoteSince, Self.now - age)
                $0.set([1], \.backup.copyFailure, NodeReport.Backup.deletionPrefix + "access denied")
            }
        }
        check("healthy") { $0.set([1], \.backup.archivedAt, 0) }
    }

    @Test func aPartitionedNodeDoesNotJudgeItsStaleState() {
        check("critical no-quorum/0 node-down@1 node-down@2") {
            $0.nodes.removeLast(3)
            $0.kill([1, 2])
            $0.set([3], \.shardCount, 0)
            $0.set([3], \.backup.archivedAt, Self.now - 600_000)
            $0.set([3], \.isImportAbandoned, true)
            $0.set([3], \.hasOldLocks, true)
        }
    }

    @Test func aRestartedPeerDoesNotShortenAnOutage() {
        var cluster: Cluster = Cluster()
        cluster.hide([3])
        cluster.cut([1], from: 3, seconds: 500)
        cluster.cut([2], from: 3, seconds: 20)
        cluster.set([2], \.uptimeSeconds, 20)
        expectEqual(HealthAssessment(cluster.nodes).findings.first?.detail, "node 3 has been down for 8 min")
    }

    @Test func aReportSurvivesItsText() throws {
        var report: NodeReport = try #require(Cluster().nodes[0].report)
        report.refusesForDisk = true
        report.backup.failure = "a=b, and c"
        expectEqual(NodeReport(text: report.text + ";later=field"), report)
        report.storageWarning = "a;b\n"
        expectEqual(NodeReport(text: report.text)?.storageWarning, "a,b?")
        for text in ["", "role", "term=1", "role=x;term=-1", "role=x;voters=1,a", "role=x;shards=9999", "role=x;keys=\(Int.max)"]
        {
            expectEqual(NodeReport(text: text), nil, "\(text)")
        }
    }

    @Test func stalledDisksAndTheQuorum() {
        check("healthy") { $0.set([2], \.diskWaitSeconds, 4) }
        check("degraded disk-stalled@2 no-redundancy@2") { $0.set([2], \.diskWaitSeconds, 5) }
        check("critical no-write-quorum/0 disk-stalled@2 disk-stalled@3") { $0.set([2, 3], \.diskWaitSeconds, 5) }
        check("critical no-write-quorum/0 node-down@3 disk-stalled@2") { cluster in
            cluster.set([2], \.diskWaitSeconds, 5)
            cluster.kill([3])
        }
    }

    @Test func aLargeValueExplainsOnlyTheWaitAndLocksOfItsCopy() {
        func copy(_ cluster: inout Cluster, waited: Int) {
            cluster.set([10001], \.copySeconds, 40)
            cluster.set([1, 10001], \.hasOldLocks, true)
            cluster.set([2], \.crossShardWaitSeconds, waited)
        }
        check("critical requests-stuck@2") { $0.set([2], \.crossShardWaitSeconds, 5) }
        check("healthy") { copy(&$0, waited: 41) }
        check("critical requests-stuck@2") { copy(&$0, waited: 45) }
        check("critical requests-stuck@3") {
            copy(&$0, waited: 41)
            $0.set([3], \.requestWaitSeconds, 5)
        }
    }

    @Test func whatKeepsClientsOutIsAFinding() {
        check("critical script-busy@1,2,3") { $0.set([1, 2, 3], \.busyScriptSeconds, 6) }
        // A node that fails the observer's read only because of a script or a pause still votes.
        check("critical script-busy@1,2,3 node-not-serving@1 node-not-serving@2 node-not-serving@3") {
            $0.set([1, 2, 3], \.busyScriptSeconds, 6)
            for index in 0..<3 { $0.nodes[index].problem = "BUSY" }
        }
        check("degraded node-not-serving@1 clients-paused@1") {
            $0.set([1], \.pauseSeconds, 9)
            $0.nodes[0].problem = "CLIENT PAUSE holds its commands"
        }
        check("degraded client-limit@1,3") { $0.set([1, 3], \.reachedClientLimit, 50) }
        check("degraded clients-paused@10002") { $0.set([10002], \.pauseSeconds, 1) }
        check("degraded certificate-expiring@1") { $0.set([1], \.authorityExpiry, Self.now + 86_400_000) }
        check("critical certificate-expired@1") { $0.set([1], \.authorityExpiry, Self.now - 1) }
    }

    @Test func aSymptomIsAFindingWithOrWithoutACause() {
        var cluster = Cluster()
        func details(_ kind: FindingKind) -> [String] {
            HealthAssessment(cluster.nodes).findings.filter { $0.kind == kind }.map(\.detail)
        }
        cluster.set([1, 2], \.requestWaitSeconds, 12)
        cluster.set([1, 2], \.awaitedShards, [1])
        cluster.set([3], \.diskWaitSeconds, 9)
        let stuck = "requests on nodes 1, 2 have waited up to 12 s for shard 1; "
        expectEqual(details(.requestsStuck), [stuck + "no cause is known"])
        cluster.set([10002, 10003], \.diskWaitSeconds, 9)
        expectEqual(details(.requestsStuck), [stuck + "the likely cause is no-write-quorum"])
        cluster = Cluster()
        cluster.change([2]) { ($0.refusedRequests, $0.refusingSeconds, $0.lastRefusal) = (70, 6, "OOM") }
        expectEqual(details(.requestsRefused), ["node 2 refused 70 requests in 6 s (last: OOM); no cause is known"])
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the table.
    @Suite struct FindingPageTests {
        @Test func theGuideListsEveryFinding() throws {
            let severities: [Severity] = FindingKind.all.map(\.severity)
            expectEqual(severities, severities.sorted(by: >))
            let header: String = "| Finding | Severity | What it means | What to do |\n|---|---|---|---|\n"
            let rows: String = FindingKind.all.map { "| `\($0.name)` | \($0.severity.name) | \($0.impact) | \($0.advice) |\n" }
                .joined().replacing(" '", with: " `").replacing("'.", with: "`.").replacing("',", with: "`,")
                .replacing("' a", with: "` a")
            let page: URL = URL(filePath: #filePath).deletingLastPathComponent().appending(
                path: "../../docs/guides/monitoring.md")
            let parts: [String] = try String(contentsOf: page, encoding: .utf8).components(separatedBy: header)
            try #require(parts.count == 2)
            let end: String.Index = try #require(parts[1].range(of: "\n\n")).upperBound
            let expected: String = rows + "\n" + parts[1][end...]
            if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
                return try (parts[0] + header + expected).write(to: page, atomically: true, encoding: .utf8)
            }
            expectEqual(parts[1], expected)
        }
    }
}
