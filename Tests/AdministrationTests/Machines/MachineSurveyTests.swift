import Database
import Testing

@testable import Administration
@testable import TestSupport

@Suite struct MachineSurveyTests {
    private typealias Node = MachineSurvey.Node

    /// Node N of each shard runs on the machine mN.
    private func survey(_ ids: [Int], _ change: (inout Node) -> Void = { _ in }) -> MachineSurvey {
        MachineSurvey(
            naming: ids.map { id in
                var node: Node = Node(id: id, shard: ShardID(ofNode: id), machine: "m\(id % 10_000)", hosts: ["h\(id % 10_000)"])
                change(&node)
                return node
            })
    }

    private func problem(_ survey: MachineSurvey, without name: String, countsDrained: Bool = false) throws -> String? {
        survey.quorumProblem(without: try survey.nodes(of: name), countsDrained: countsDrained)
    }

    @Test func aQuorumIsAMajorityOfAllVoters() throws {
        for (voters, down, canStop) in [(1, 0, false), (2, 0, false), (3, 0, true), (4, 1, false), (5, 1, true), (5, 2, false)] {
            let cluster: MachineSurvey = survey(Array(1...voters)) { if $0.id > voters - down { $0.problem = "is down" } }
            expectEqual(try problem(cluster, without: "m1") == nil, canStop, "\(voters) voters, \(down) down")
        }
    }

    @Test func learnersDoNotCount() throws {
        let cluster: MachineSurvey = survey([1, 2, 3]) { $0.isVoter = $0.id != 3 }
        expectEqual(
            try problem(cluster, without: "m1"), "shard 0 would have no quorum. Shard 0 needs 2 of its 2 voters, and would have 1"
        )
        expectEqual(try problem(cluster, without: "m3"), nil)
    }

    @Test func aDrainedMachineBlocksADrainButNoReplacement() throws {
        let cluster: MachineSurvey = survey([1, 2, 3]) { $0.isDrained = $0.id == 2 }
        expectEqual(try problem(cluster, without: "m1")?.hasSuffix("node 2 on m2 is drained"), true)
        expectEqual(try problem(cluster, without: "m1", countsDrained: true), nil)
    }

    @Test func onlyTheMachinesOwnShardsMatter() throws {
        let cluster: MachineSurvey = survey([1, 2, 3, 10_004, 10_005, 10_006]) { if $0.id > 10_004 { $0.problem = "is down" } }
        expectEqual(try problem(cluster, without: "m1"), nil)
        expectEqual(try problem(cluster, without: "m4")?.hasPrefix("shard 1 would"), true)
    }

    @Test func aNodeWithoutAMachineJoinsThatOfItsHost() {
        let cluster: MachineSurvey = survey([1, 2, 10_001, 10_002]) { if $0.id != 10_001 { $0.machine = "" } }
        expectEqual(cluster.nodes.map(\.machine), ["m1", "h2", "m1", "h2"])
    }
}
