import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How the configuration in a node's log decides which peers the node accepts, counts and shows.
@Suite struct LoggedMembersTests {
    /// Follows node 1, and applies an entry with these members.
    private func apply(voters: [UInt32], learners: [UInt32] = [], addresses: [NodeID: String] = [:], on bench: Bench) {
        let members = Configuration(
            voters: voters.map { NodeID($0) }, learners: learners.map { NodeID($0) }, addresses: addresses)
        bench.follow()
        let entry = Entry(term: Term(1), index: LogIndex(1), kind: .configuration, payload: members.payload)
        bench.receive(
            .append(.init(previousIndex: .zero, previousTerm: .zero, entries: [entry], commitIndex: LogIndex(1), readRound: 0)))
        bench.components.applier.applyCommitted()
        bench.drainRaft()
        bench.components.replication.membership.followConfiguration()
    }

    private func hello(from node: UInt32, lastIndex: UInt64 = 0, incarnation: UInt64 = 1) -> PeerHello {
        PeerHello(
            clusterID: ClusterID(high: 1, low: 2), sender: NodeID(node), receiver: NodeID(2),
            incarnation: Incarnation(incarnation), release: .current, lastIndex: LogIndex(lastIndex))
    }

    /// Delivers the bytes on a new connection, and returns what the node logs.
    private func accept(_ bytes: [UInt8], on bench: Bench) throws -> [String] {
        bench.transport.accepted(PeerLinkID(9), address: "there")
        bench.deliver(bytes, on: try #require(bench.transport.links[9]))
        return bench.takeLog()
    }

    @Test func aHelloIsAcceptedUpToItsLimitsAndNotInTheNodesOwnName() throws {
        let malformed: String = "warning: closed the peer connection with there: its hello is malformed"
        let rows: [(hello: PeerHello, bytes: Int, line: String)] = [
            (hello(from: 1, incarnation: 1 << 62), 1024, "info: linked with node 1, …"),
            (hello(from: 1, incarnation: 1 << 62 + 1), 1024, malformed),
            (hello(from: 1), 1025, "warning: closed the link with there: a frame of 1025 bytes is over the limit of 1024"),
            (hello(from: 2, lastIndex: 5), 1024, "warning: refused the peer at there: node 2 is not a member …"),
        ]
        for (hello, count, line) in rows {
            let bench = try Bench()
            bench.peer(1).knownState.knownIn = bench.context.incarnation
            let fields: [UInt8] = Array(encodedBytes(hello.encodeFrame).dropFirst(PeerFrame.headerBytes))
            let frame: [UInt8] = encodedBytes { buffer in
                Wire().raw(fields).filled(count - fields.count).bytes.withView {
                    PeerFrame.encode(.hello, payload: $0, into: buffer)
                }
            }
            expectLines(try accept(frame, on: bench), line)
        }
    }

    @Test func aNodeThatHasALeaderRefusesAnUnknownNodeWithALongerLog() throws {
        let bench = try Bench()
        bench.follow()
        expectLines(
            try accept(encodedBytes(hello(from: 4, lastIndex: 9).encodeFrame), on: bench),
            "warning: refused the peer at there: node 4 is not a member …")
    }

    /// Earlier releases take any frame, even a refusal, as proof that their hello was accepted.
    @Test(arguments: [1, 2] as [UInt64]) func aDialledNodeOutsideTheLogBecomesAPeerOnlyIfItsLogIsLonger(last: UInt64) throws {
        let bench = try Bench { $0.members.append(NodeOptions.Member(id: NodeID(4), address: "new:1")) }
        apply(voters: [1, 2, 3], on: bench)
        bench.loseLeader()
        bench.components.peers.handshake.dialled(PeerLinkID(9), to: NodeID(4))
        let link: PeerLink = try #require(bench.transport.links[9])
        bench.deliver(encodedBytes(hello(from: 4, lastIndex: last).encodeFrame), on: link)
        expectEqual(bench.takeFrames(on: link).map(\.type), [.hello])
        expectEqual([bench.transport[NodeID(4)] != nil, bench.hasClosed(link)], [last == 2, last == 1])
    }

    @Test func aLinkThatIsOlderThanItsMembersEntryCountsAsConnected() throws {
        let bench = try Bench()
        _ = bench.components.replication.membership.admitUnknownNode(hello(from: 4, lastIndex: 9))
        bench.link(to: 4)
        apply(voters: [1, 2, 4], on: bench)
        bench.lead()
        bench.receive(.appendResponse(.init(outcome: .accepted(matchIndex: LogIndex(2)), readRound: 0)), from: 4)
        expectLines([bench.ask("KV.TRANSFER-LEADER 4")], "+OK")
    }

    @Test func aLeaderShowsResyncingMembersAndRefusesASixteenth() throws {
        let bench = try Bench { $0.members[1].address = "0.0.0.0:7000" }
        apply(voters: [1, 2, 3], learners: Array(4...15), addresses: [NodeID(2): "logged:1"], on: bench)
        bench.lead()
        expectLines([bench.ask("KV.MEMBER ADD new:1")], "-ERR a cluster has at most 15 members…")
        bench.receive(.resyncStatus(isResyncing: true), from: 3)
        expectLines(
            [bench.ask("KV.MEMBER LIST")],
            "…[id :2 state voting address logged:1 …[id :3 state returning …[id :4 state learning …")
    }

    @Test func aRestartGivesTheDriverTheAddressesOfAddedMembers() throws {
        let console = try Console(nodes: 3)
        console.cluster.severed = [(0, 3), (1, 3), (2, 3)]
        _ = try console.cluster.join()
        console.expect("KV.MEMBER ADD new:1 => :4")
        console.cluster.crash(Int(console.machine.id.rawValue) - 1)
        try console.cluster.start(console.machine)
        expectLines(console.machine.effects.addresses.map { "\($0.node) \($0.address)" }, "4 new:1")
    }

    @Test func onlyVotersClocksDecideTheClustersTime() throws {
        // Each row has the voters, the clocks of nodes 1, 3 and 4, and the time that node 2 uses; all relative to its own clock.
        let rows: [(voters: [UInt32], clocks: [Int64], used: Int64)] = [
            ([1, 2, 3], [5000, 300, 0], 300), ([1, 2, 3], [900, 0, 900], 0), ([1, 3, 4], [0, 900, 900], 900),
        ]
        for (voters, clocks, used) in rows {
            let bench = try Bench()
            let start: Now = bench.context.now
            apply(voters: voters, learners: [1, 2, 3, 4].filter { !voters.contains($0) }, on: bench)
            bench.components.replication.time.set(start)
            for (peer, ahead) in zip(bench.transport.peers, clocks) {
                let offset: Int64 = ClusterClock.offset(start.wall, at: start.instant) + ahead * 1000
                peer.clock = .init(offsets: offset...offset, takenAt: start.instant)
            }
            bench.components.replication.time.compareClocks()
            expectEqual(bench.context.now.wall.milliseconds - start.wall.milliseconds, used)
        }
    }
}
