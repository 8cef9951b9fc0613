import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The dials of a node of shard 20 to the 60 nodes of the lower shards, which share three hosts.
@Suite struct DialPacerTests {
    private static let others: [NodeOptions.Member] = (0..<60).map { (index: UInt32) in
        NodeOptions.Member(
            id: NodeID(index / 3 * 10_000 + index % 3 + 1), address: "10.0.0.\(index % 3 + 1):\(7_000 + index / 3)")
    }

    private func node(_ id: UInt32 = 200_001) throws -> Bench {
        let bench: Bench = try Bench {
            $0.id = NodeID(id)
            $0.members = [NodeOptions.Member(id: NodeID(id), address: "10.0.0.1:7020")]
            $0.otherShards = Self.others
        }
        let links: ShardLinks = bench.components.replication.shardLinks
        for member in Self.others { links.setAddress(member.address, of: links.add(member.id)) }
        return bench
    }

    private func transport(of bench: Bench) -> PeerTransport { bench.components.replication.shardLinks.transport }
    private func host(of node: NodeID) -> UInt32 { node.rawValue % 10_000 }

    private func dials(of bench: Bench, after milliseconds: UInt64 = 0) -> [NodeID] {
        bench.pass(milliseconds: milliseconds)
        transport(of: bench).beforeProposing()
        return exchange(&bench.context.effects.dial, with: [])
    }

    @Test func aHostGetsFourDialsAtOnceAndASilentOneDelaysNoOther() throws {
        let bench: Bench = try node()
        var open: [NodeID] = dials(of: bench)
        expectEqual(open.map(host).ordered(), [1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3])
        var linked: Int = 0
        while let index = open.firstIndex(where: { host(of: $0) != 3 }) {
            linked += 1
            _ = transport(of: bench).dialled(PeerLinkID(UInt64(linked)), to: open.remove(at: index), address: "")
            open += dials(of: bench)
            #expect(open.count <= 12)
        }
        expectEqual([linked, open.count], [40, 4])
    }

    @Test func aDialStopsCountingAfterASecond() throws {
        let bench: Bench = try node()
        _ = dials(of: bench)
        expectEqual(transport(of: bench).activeDeadline, bench.context.now.instant + .milliseconds(1_000))
        expectEqual([dials(of: bench, after: 999).count, dials(of: bench, after: 1).count], [0, 12])
    }

    @Test func everyPeerIsTriedBeforeAFailedOneIsTriedAgain() throws {
        let bench: Bench = try node()
        var tried: [NodeID] = []
        for _ in 0..<5 {
            let round: [NodeID] = dials(of: bench, after: 500)
            for peer in round { transport(of: bench).dialFailed(to: peer, reason: "refused") }
            tried += round
        }
        expectEqual(tried.ordered(), Self.others.map(\.id))
    }

    @Test func nodesDialInDifferentOrdersAndRetryAtDifferentTimesButNeverLater() throws {
        var firstRounds: Set<[NodeID]> = []
        var delays: Set<Nanoseconds> = []
        for id: UInt32 in 200_001...200_003 {
            let bench: Bench = try node(id)
            let round: [NodeID] = dials(of: bench)
            firstRounds.insert(round.ordered())
            for _ in 0..<10 { transport(of: bench).dialFailed(to: round[0], reason: "refused") }
            delays.insert(try #require(transport(of: bench)[round[0]]).dialAt - bench.context.now.instant)
        }
        expectEqual([firstRounds.count, delays.count], [3, 3])
        #expect(delays.allSatisfy { $0 > .milliseconds(375) && $0 <= .milliseconds(500) })
    }

    @Test func everyNodeOfAnotherShardMayAwaitItsHelloAtOnce() throws {
        let bench: Bench = try node()
        for id: UInt64 in 1...125 { bench.transport.accepted(PeerLinkID(id), address: "") }
        expectEqual(bench.context.effects.closePeers.map(\.rawValue), [125])
    }
}
