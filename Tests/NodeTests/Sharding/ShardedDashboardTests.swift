import Base
import HTTP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ShardedDashboardTests {
    private func data(of machine: MiniCluster.Machine, in cluster: MiniCluster) -> String {
        machine.node?.handle(.httpRequest(HTTPRequestID(1), path: "/cluster.json"), now: cluster.now, into: &machine.effects)
        cluster.run(milliseconds: 5)
        return machine.answers.removeValue(forKey: HTTPRequestID(1))?.body ?? ""
    }

    @Test func dashboardShowsTheSlotMapAndAMove() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let source = cluster.machines[0]
        #expect(data(of: source, in: cluster).contains(#""slots":[[8192,16383]]}],"moves":[]"#))
        cluster.paused = [1]
        #expect(ShardedClient(cluster)("KV.SHARD MOVE 0-99 1").hasPrefix(":"))
        #expect(data(of: source, in: cluster).contains(#""moves":[{"from":0,"to":1,"slots":"0-99","phase":"#))
        cluster.paused = []
        cluster.skip(milliseconds: 500)
        #expect(data(of: source, in: cluster).contains(#""slots":[[0,99],[8192,16383]]}],"moves":[]"#))
    }
}
