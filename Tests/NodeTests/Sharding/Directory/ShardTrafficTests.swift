import Base
import HTTP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What travels between shards must not grow with the square of their number, apart from one keepalive on each link.
@Suite struct ShardTrafficTests {
    /// The frames of one write on a link between shards.
    private struct Write {
        let from: NodeID
        let to: NodeID
        let types: [PeerFrameType]
    }

    private static let loaded: String = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

    /// Returns just after a round of keepalives of all nodes, so that the next one is more than a second away.
    private func cluster(shards: Int, nodes: UInt32 = 1, withHTTP: Bool = false) throws -> MiniCluster {
        let cluster: MiniCluster = try MiniCluster.serving(shards: shards, nodes: nodes) { options in
            if withHTTP { options.server.listeners.http = ClientAddress(text: "0.0.0.0:7201") }
        }
        cluster.skip(milliseconds: 3_000)
        let rounds: [UInt64] = cluster.machines.map(\.sharding.directory.keepalives)
        while zip(cluster.machines, rounds).contains(where: { $0.sharding.directory.keepalives == $1 }) {
            cluster.skip(milliseconds: 10)
        }
        return cluster
    }

    private func writes(in cluster: MiniCluster, during steps: () -> Void) -> [Write] {
        var writes: [Write] = []
        cluster.didTransmit = { from, to, bytes in
            if from.id.shard == to.id.shard { return }
            var (types, offset, consumed): ([PeerFrameType], Int, Int) = ([], 0, 0)
            bytes.withView { view in
                while let frame = try? PeerFrame.decode(view.dropFirst(offset), payloadLimit: .max, consumed: &consumed) {
                    types.append(frame.type)
                    offset += consumed
                }
            }
            writes.append(Write(from: from.id, to: to.id, types: types))
        }
        steps()
        cluster.didTransmit = { _, _, _ in }
        return writes
    }

    private func dashboard(of cluster: MiniCluster) -> String {
        let machine: MiniCluster.Machine = cluster.machines[0]
        machine.node?.handle(.httpRequest(HTTPRequestID(1), path: "/cluster.json"), now: cluster.now, into: &machine.effects)
        return machine.effects.answers.popLast()?.response.body ?? ""
    }

    // MARK: settings

    @Test(arguments: [3, 8]) func onlyTheOriginHearsOfASetting(shards: Int) throws {
        let cluster: MiniCluster = try cluster(shards: shards)
        let writes: [Write] = writes(in: cluster) { expectEqual(cluster.call(#"SCRIPT LOAD "return 1""#, on: 1), Self.loaded) }
        expectEqual(Set(writes.filter { $0.types.contains(.shardStatus) }.map(\.to)), [cluster.machines[1].id])
        // The message and its acknowledgement, and the query and its answer with the leader's history.
        #expect(writes.flatMap(\.types).count <= 5 * shards)
    }

    @Test func eachSettingIsAnsweredWhenTheSlowestShardHasIt() throws {
        let cluster: MiniCluster = try cluster(shards: 3)
        let clients: [ShardedClient] = [ShardedClient(cluster, on: 1), ShardedClient(cluster, on: 1)]
        cluster.holds = { machine, _ in machine.id.shard == ShardID(2) }
        expectEqual(clients.map { $0("CONFIG SET maxmemory-samples \($0.id.rawValue)") }, ["", ""])
        // The leader forgets the query with the link.
        cluster.disconnect(1, 2)
        cluster.skip(milliseconds: 200)
        expectEqual(clients.map { $0() }, ["", ""])
        cluster.holds = { _, _ in false }
        expectEqual(clients.map { $0() }, ["+OK", "+OK"])
    }

    @Test func aLeaderThatHasTheSettingBeforeTheQueryAnswersAtOnce() throws {
        let cluster: MiniCluster = try cluster(shards: 3)
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        client("PING")
        cluster.paused = [0]
        expectEqual(client(#"SCRIPT LOAD "return 1""#), "")
        cluster.paused = [1]
        cluster.run(milliseconds: 20)
        cluster.paused = []
        expectEqual(client(), Self.loaded)
    }

    // MARK: long timeouts

    /// Shards of one node. The patient ones close a link after 14 s of silence, and the others after 3 s.
    private func cluster(shards: Int, patient: ClosedRange<Int>, withHTTP: Bool = false) throws -> MiniCluster {
        let cluster: MiniCluster = try MiniCluster.serving(shards: shards, nodes: 1) { options in
            if withHTTP { options.server.listeners.http = ClientAddress(text: "0.0.0.0:7201") }
            if patient.contains(options.id.shard.rawValue) { options.raft.electionTimeoutMax = .milliseconds(6_000) }
        }
        cluster.skip(milliseconds: 3_000)
        return cluster
    }

    private func counts(of writes: [Write], from sender: Int, in cluster: MiniCluster) -> [Int] {
        cluster.machines.map { receiver in writes.count { $0.from == cluster.machines[sender].id && $0.to == receiver.id } }
    }

    @Test func onlyANodeWithLongTimeoutsGetsAnUnchangedStatusLessOften() throws {
        let cluster: MiniCluster = try cluster(shards: 3, patient: 0...1)
        let idle: [Write] = writes(in: cluster) { cluster.skip(milliseconds: 24_000) }
        expectEqual((0..<3).map { counts(of: idle, from: $0, in: cluster) }, [[0, 4, 16], [4, 0, 16], [4, 4, 0]])
        #expect(!idle.flatMap(\.types).contains(.hello))
    }

    @Test func aChangedStatusIsNotDelayed() throws {
        let cluster: MiniCluster = try cluster(shards: 2, patient: 0...1)
        for count in 1...4 {
            expectEqual(cluster.call("SET {a}\(count) 1", "SET {b}\(count) 1", on: 1), "+OK +OK")
            cluster.skip(milliseconds: 1_510)
            for node in 0...1 { #expect(cluster.call("INFO keyspace", on: node).contains("db0:keys=\(2 * count),")) }
        }
    }

    @Test func aSettingCausesNoExtraRoundOfStatuses() throws {
        let cluster: MiniCluster = try cluster(shards: 3, patient: 0...2)
        expectEqual(cluster.call(#"SCRIPT LOAD "return 1""#, on: 1), Self.loaded)
        cluster.skip(milliseconds: 200)
        let later: [Write] = writes(in: cluster) { cluster.skip(milliseconds: 6_000) }
        expectEqual(counts(of: later.filter { $0.types.contains(.shardStatus) }, from: 2, in: cluster), [1, 1, 0])
    }

    @Test func aSmallClusterWithHTTPKeepsItsReportsWhateverItsTimeouts() throws {
        let cluster: MiniCluster = try cluster(shards: 2, patient: 0...1, withHTTP: true)
        let idle: [Write] = writes(in: cluster) { cluster.skip(milliseconds: 12_000) }
        expectEqual(counts(of: idle, from: 0, in: cluster), [0, 8])
        #expect(!idle.flatMap(\.types).contains(.healthRequest))
    }

    @Test(arguments: [(3, 1_500, 6_000), (93, 6_000, 6_000), (747, 6_000, 6_000)])
    func thePeriodFitsTheTimeoutsAndTheHealthRounds(nodes: Int, observer: UInt64, other: UInt64) throws {
        var options: NodeOptions = try #require(cluster(shards: 2, patient: 0...0).machines[0].node).context.options
        expectEqual(options.statusPeriod(nodes: nodes).time, .milliseconds(other))
        options.server.listeners.http = ClientAddress(text: "0.0.0.0:7201")
        expectEqual(options.statusPeriod(nodes: nodes).time, .milliseconds(observer))
        options.raft.electionTimeoutMax = .milliseconds(500)
        expectEqual(options.statusPeriod(nodes: nodes), .everyRound)
    }

    @Test func theNodesOfAnIdleShardSendTheirKeepalivesTogether() throws {
        let cluster: MiniCluster = try cluster(shards: 2, nodes: 3)
        let follower: Int = try #require((0..<3).first { $0 != cluster.indexOfLeader(in: 0) })
        cluster.paused = [follower]
        cluster.skip(milliseconds: 380)
        cluster.paused = []
        cluster.skip(milliseconds: 5_000)
        let deadlines: [Instant] = cluster.machines.prefix(3).compactMap { $0.node?.components.peers.keepalives.activeDeadline }
        #expect(try #require(deadlines.max()) - #require(deadlines.min()) <= .milliseconds(10))
    }

    // MARK: health reports

    @Test func anIdleLinkCarriesOneWritePerKeepaliveAlsoWithHTTP() throws {
        let cluster: MiniCluster = try cluster(shards: 3, nodes: 3, withHTTP: true)
        let writes: [Write] = writes(in: cluster) { cluster.skip(milliseconds: 4_600) }
        expectEqual(writes.count, 3 * 9 * 6)
        #expect(writes.allSatisfy { $0.types.contains(.shardStatus) && $0.types.contains(.healthReport) })
        #expect(!dashboard(of: cluster).contains("not-visible"))
    }

    @Test func aClusterWithoutHTTPSendsNoReports() throws {
        let cluster: MiniCluster = try cluster(shards: 2)
        #expect(!writes(in: cluster) { cluster.skip(milliseconds: 3_000) }.flatMap(\.types).contains(.healthReport))
    }

    @Test func aProblemInAnotherShardIsSeenBeforeTheNextKeepalive() throws {
        let cluster: MiniCluster = try cluster(shards: 2, nodes: 3, withHTTP: true)
        let rounds: [UInt64] = cluster.machines.prefix(5).map(\.sharding.directory.keepalives)
        cluster.crash(5)
        cluster.skip(milliseconds: 1_000)
        expectEqual(cluster.machines.prefix(5).map(\.sharding.directory.keepalives), rounds)
        #expect(dashboard(of: cluster).contains(#"{"name":"node-down","severity":"warning","shard":1,"nodes":[10003]"#))
    }
}
