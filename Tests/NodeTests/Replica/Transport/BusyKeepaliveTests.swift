import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Busy keepalives: a node's driver sends them while a command or script runs. Tests when they start and how peers react.
@Suite struct BusyKeepaliveTests {
    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        try #require(leader >= 0)
        cluster.run(milliseconds: 600)
    }

    /// The busy keepalive that each node requests when the leader receives a command.
    private func pulses(of command: String) -> [Int: BusyKeepaliveRequest] {
        var asked: [Int: BusyKeepaliveRequest] = [:]
        for (index, machine) in cluster.machines.enumerated() { machine.node?.beginBusyKeepalives = { asked[index] = $0 } }
        _ = cluster.ask(command, cluster.machines[leader], milliseconds: 150)
        return asked
    }

    /// Pauses the given nodes for two seconds, while their busy keepalives are sent.
    private func standStill(_ pulses: [Int: BusyKeepaliveRequest]) {
        cluster.paused = Set(pulses.keys)
        for _ in 0..<80 {
            for (index, pulse) in pulses { for link in pulse.links { cluster.transmit(pulse.frame, from: index, on: link) } }
            cluster.run(milliseconds: 25)
        }
    }

    private var leaders: [Int] { cluster.machines.indices.filter { cluster.machines[$0].node?.raft.role == .leader } }

    @Test func everyNodeThatExecutesACommandRequestsBusyKeepalives() {
        #expect(pulses(of: "PING").isEmpty)
        let known = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0"
        let library = ##"FUNCTION LOAD "#!lua name=a\nredis.register_function('f', function() end)""##
        for command in ["SCRIPT LOAD 'return 1'", known, known, "EVAL 'return 2' 0", library, "FCALL f 0", "SUNIONSTORE a b"] {
            expectEqual(pulses(of: command).mapValues(\.links.count), [0: 2, 1: 2, 2: 2], "\(command)")
        }
        for command in ["EVAL_RO 'return 1' 0", "KEYS *", "HGETALL h", "CLIENT LIST"] {
            expectEqual(Array(pulses(of: command).keys), [leader], "\(command)")
        }
    }

    @Test func busyKeepalivesEndWithTheCommands() {
        var calls = ""
        let machine = cluster.machines[(leader + 1) % 3]
        machine.node?.beginBusyKeepalives = { _ in calls += "(" }
        machine.node?.endBusyKeepalives = {
            calls += ")"
            return false
        }
        for command in ["KEYS *", "EVAL 'return 1' 0", "MULTI\r\nINFO\r\nSET a 1\r\nEXEC"] { _ = cluster.ask(command, machine) }
        expectEqual(calls, String(repeating: "()", count: max(3, calls.count / 2)))
    }

    /// Only a long frame delays heartbeats. Regression: fragments of short frames kept followers attached to a former leader.
    @Test(arguments: [1, 2_000]) func onlyPartsOfALongFrameCountAsKeepalives(bytes: Int) throws {
        let links = try #require(pulses(of: "EVAL 'return 1' 0")[leader]).links
        let frame = ByteBuffer()
        let start = PeerFrame.begin(.keepalive, group: .first, colour: .none, in: frame)
        frame.append(zeros: 40 * bytes)
        PeerFrame.end(start, in: frame)
        cluster.paused = [leader]
        for piece in 0..<30 {
            for link in links { cluster.transmit(frame.view.slice(piece * bytes, bytes).array, from: leader, on: link) }
            cluster.run(milliseconds: 50)
        }
        expectEqual(leaders == [leader], bytes > 1)
    }

    @Test(arguments: [true, false]) func busyKeepalivesPreventElections(fromLeader: Bool) throws {
        let term = cluster.machines[leader].node?.raft.term
        let asked = pulses(of: "EVAL 'return 1' 0").filter { ($0.key == leader) == fromLeader }
        try #require(!asked.isEmpty)
        standStill(asked)
        cluster.paused = []
        expectEqual(cluster.ask("INCR a", cluster.machines[leader], milliseconds: 600), ":1\r\n")
        #expect(leaders == [leader] && cluster.machines.allSatisfy { $0.node?.raft.term == term })
    }

    @Test func aBusyNodeKeepsItsLinksToOtherShards() throws {
        let sharded = try MiniCluster.serving(shards: 2)
        sharded.skip(milliseconds: 2_000)
        var asked: BusyKeepaliveRequest?
        sharded.machines[0].node?.beginBusyKeepalives = { asked = $0 }
        expectEqual(sharded.call("INCR b"), ":1")
        let request = try #require(asked)
        expectEqual([request.ownShardCount, request.links.count], [0, 1])
        let link = try #require(sharded.machines[1].sharding.links.all[0].link)
        sharded.paused = [0]
        for _ in 0..<24 {
            for id in request.links { sharded.transmit(request.frame, from: 0, on: id) }
            sharded.skip(milliseconds: 250)
        }
        expectEqual(sharded.machines[1].sharding.links.all[0].link === link, true)
    }

    @Test func busyKeepalivesNeitherConfirmReadsNorCommitWrites() {
        let (asked, machine) = (pulses(of: "EVAL 'return 1' 0").filter { $0.key != leader }, cluster.machines[leader])
        let (reader, writer) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("GET a\r\n", reader, machine)
        cluster.send("INCR b\r\n", writer, machine)
        standStill(asked)
        #expect(leaders == [leader] && cluster.take(reader, machine).isEmpty && cluster.take(writer, machine).isEmpty)
    }

    @Test(arguments: 1...2) func aBusyFollowerIsSkippedForReadsAndLeadershipTransfer(_ distance: Int) {
        let (busy, other) = ((leader + distance) % 3, (leader + 3 - distance) % 3)
        standStill(pulses(of: "EVAL 'return 1' 0").filter { $0.key == busy })
        expectEqual(cluster.ask("GET a", cluster.machines[leader], milliseconds: 1), "$-1\r\n")
        expectEqual(cluster.ask("KV.TRANSFER-LEADER", cluster.machines[leader]), "+OK\r\n")
        expectEqual(leaders, [other])
    }

    @Test func busyKeepalivesOfAFormerLeaderDoNotDelayAnElection() throws {
        let asked = pulses(of: "EVAL 'return 1' 0")
        let (own, followers) = (try #require(asked[leader]), try #require(asked[(leader + 1) % 3]))
        standStill([leader: BusyKeepaliveRequest(frame: followers.frame, links: own.links)])
        #expect(leaders.contains { $0 != leader })
    }
}
