import Health
import Testing

@testable import TestSupport

@Suite struct MachineHealthTests {
    /// Four healthy shards. Node N of each runs on machine mN, whose host is 10.0.0.N.
    private struct Cluster {
        var nodes: [NodeObservation] = []

        init(voters: Int = 3) {
            for shard in 0..<4 {
                let ids: [Int] = (1...voters).map { shard * 10000 + $0 }
                for id in ids {
                    var report: NodeReport = NodeReport()
                    report.time = 1_800_000_000_000
                    report.uptimeSeconds = 1000
                    report.role = id == ids[0] ? "leader" : "follower"
                    report.leader = ids[0]
                    report.voters = ids
                    report.shardCount = 4
                    report.backup.intervalSeconds = 3600
                    report.backup.snapshotAt = report.time
                    var node: NodeObservation = NodeObservation(id: id, shard: shard, report: report)
                    node.machine = "m\(id % 10000)"
                    node.host = "10.0.0.\(id % 10000)"
                    nodes.append(node)
                }
            }
        }

        static func ids(on machine: Int) -> [Int] { (0..<4).map { $0 * 10000 + machine } }

        mutating func change(_ ids: [Int], _ body: (inout NodeObservation) -> Void) {
            for index in nodes.indices where ids.contains(nodes[index].id) { body(&nodes[index]) }
        }

        mutating func kill(_ ids: [Int]) {
            change(ids) { $0.report = nil }
            for id in ids {
                change(nodes.filter { $0.shard == id / 10000 }.map(\.id)) { peer in
                    peer.report?.unlinked.append(id)
                    peer.report?.unlinkedSeconds.append(9)
                }
            }
        }

        var assessment: HealthAssessment { HealthAssessment(nodes) }
        var lines: [String] { assessment.groupedFindings.map { "\($0.kind.name): \($0.detail)" } }
        func count(_ kind: FindingKind) -> Int { assessment.findings.count { $0.kind == kind } }
    }

    private let deadMachine: String =
        "machine-down: machine m3 has been down for 9 s, with its 4 nodes; one more failure stops 4 shards"

    @Test func aDeadMachineIsOneFindingAndProgramsStillSeeItsNodes() {
        var cluster: Cluster = Cluster()
        expectEqual(cluster.lines, [])
        cluster.kill(Cluster.ids(on: 3))
        expectEqual(cluster.lines, [deadMachine])
        expectEqual(cluster.assessment.groupedFindings.map(\.machine), ["m3"])
        expectEqual(cluster.assessment.groupedFindings.map(\.nodes), [Cluster.ids(on: 3)])
        expectEqual([FindingKind.machineDown, .nodeDown, .noRedundancy].map(cluster.count), [1, 4, 4])
        expectEqual(cluster.assessment.verdict, "degraded")
    }

    @Test func aMachineWithARunningNodeIsNotDown() {
        var cluster: Cluster = Cluster()
        cluster.kill([3, 10003, 20003])
        expectEqual(cluster.assessment.groupedFindings, cluster.assessment.findings)
        expectEqual([FindingKind.machineDown, .nodeDown].map(cluster.count), [0, 3])
    }

    @Test func aDeadMachineHidesNoFailureOfAnother() {
        var cluster: Cluster = Cluster(voters: 5)
        cluster.kill(Cluster.ids(on: 3) + [10002])
        expectEqual(
            cluster.lines,
            [
                "machine-down: machine m3 has been down for 9 s, with its 4 nodes; one more failure stops 1 shard",
                "node-down: node 10002 has been down for 9 s", "no-redundancy: shard 1 has 3 of its 5 voters",
            ])
    }

    @Test func theShardsThatTwoDeadMachinesStopAreOneCriticalFinding() {
        var cluster: Cluster = Cluster()
        cluster.kill(Cluster.ids(on: 2) + Cluster.ids(on: 3))
        cluster.change(Cluster.ids(on: 1)) { $0.report?.unreachableShards = [0, 1, 2, 3] }
        expectEqual(
            cluster.lines,
            ["no-quorum: shards 0, 1, 2, 3 have no quorum"]
                + [2, 3].map { "machine-down: machine m\($0) has been down for 9 s, with its 4 nodes" })
        expectEqual(cluster.count(.noQuorum), 4)
    }

    @Test func aNodeThatHasStatedNoMachineIsPlacedByItsHost() {
        var cluster: Cluster = Cluster()
        cluster.kill(Cluster.ids(on: 3))
        cluster.change([3, 10003]) { $0.machine = "" }
        expectEqual(cluster.lines, [deadMachine])
        cluster.change(Cluster.ids(on: 3)) { $0.machine = "" }
        expectEqual(cluster.assessment.groupedFindings.map(\.machine), ["10.0.0.3"])
        // A host that several machines share says nothing.
        cluster.change(cluster.nodes.map(\.id)) { $0.host = "127.0.0.1" }
        expectEqual([FindingKind.machineDown, .nodeDown].map(cluster.count), [0, 4])
    }

    @Test func aClusterOnOneMachineHasNoFindingsAboutMachines() {
        var cluster: Cluster = Cluster()
        let all: [Int] = cluster.nodes.map(\.id)
        cluster.change(all) { $0.machine = "laptop" }
        cluster.change(all) { $0.host = "127.0.0.1" }
        expectEqual(cluster.lines, [])
        cluster.kill([3])
        cluster.change([3]) { $0.machine = "" }
        expectEqual(cluster.assessment.groupedFindings.map(\.kind), [.nodeDown, .noRedundancy])
    }

    @Test func aProblemOfEveryNodeOfAMachineIsOneFinding() {
        var cluster: Cluster = Cluster()
        cluster.change(Cluster.ids(on: 2) + [3]) { node in
            node.report?.isDiskLow = true
            node.report?.storageWarning = "the disk has 5 MiB free"
        }
        cluster.change(Cluster.ids(on: 1)) { $0.report?.certificateExpiry = 1_800_000_060_000 }
        expectEqual(
            cluster.lines,
            [
                "disk-low: all 4 nodes of machine m2, for example node 2: the disk has 5 MiB free",
                "disk-low: node 3: the disk has 5 MiB free",
                "certificate-expiring: all 4 nodes of machine m1, for example node 1 has a certificate that expires in 60 s",
            ])
        expectEqual(cluster.count(.diskLow), 5)
    }

    @Test func aQuorumThatNeedsOneMachineIsANotice() {
        var cluster: Cluster = Cluster()
        cluster.change([10002, 30003]) { $0.machine = "m1" }
        expectEqual(cluster.lines, ["quorum-on-one-machine: shards 1, 3 would have no quorum without machine m1"])
        expectEqual(cluster.assessment.verdict, "healthy")
        // Voters, and how many of them share the machine.
        for (voters, shared, expected) in [(4, 2, 1), (5, 2, 0), (5, 3, 1), (2, 2, 0)] {
            cluster = Cluster(voters: voters)
            cluster.change(Array(1...shared)) { $0.machine = "m1" }
            expectEqual(cluster.count(.quorumOnOneMachine), expected, "\(shared) of \(voters)")
        }
    }

    @Test func threeRecentCrashesAreAFinding() {
        var cluster: Cluster = Cluster()
        cluster.change([2]) { $0.report?.recentCrashes = 2 }
        expectEqual(cluster.lines, [])
        cluster.change([2]) { $0.report?.recentCrashes = 3 }
        cluster.change([2]) { $0.report = $0.report.flatMap { NodeReport(text: $0.text) } }
        expectEqual(cluster.lines, ["node-crashing: node 2 has crashed or been killed 3 times in the last 10 min"])
    }
}
