import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ShardLinkTests {
    private let bench: GuestBench
    private var links: ShardLinks { bench.links }
    private var shard: ShardLinks.Shard { links[ShardID(1)] }

    init() throws { bench = try GuestBench() }

    private func changes(_ steps: () -> Void) -> UInt64 {
        let before: UInt64 = links.changes
        steps()
        return links.changes - before
    }

    private func hello(from sender: UInt32, to context: NodeContext) -> PeerHello {
        PeerHello(
            clusterID: context.options.clusterID, sender: NodeID(sender), receiver: context.id, incarnation: Incarnation(1),
            release: context.options.release)
    }

    @Test func onlyRolesMembersAndIdentitiesCountAsChanges() {
        let cases: [((inout ShardStatus) -> Void, UInt64)] = [
            ({ $0.stateBytes = 1 }, 0), ({ $0.role.isBusy = true }, 1), ({ $0.members = nil }, 1),
            ({ $0.receiverIdentity = 0 }, 1), ({ $0.role.settingsVersion += 1 }, 0),
        ]
        for (edit, expected) in cases {
            expectEqual(changes { bench.report(edit) }, expected)
            bench.report { _ in }
        }
        expectEqual(changes { bench.feed() }, 0)
        expectEqual(changes { bench.sharding.frames.closed(PeerLinkID(99)) }, 0)
        expectEqual(changes(links.followTopology), 1)
        expectEqual(links.shards.count, 3)
    }

    @Test func leaderWithTheHighestTermWinsAndItsNumbersOutliveIt() {
        let (unknown, term): (ShardLinks.Shard, UInt64) = (links[ShardID(3)], shard.term.rawValue)
        expectEqual(unknown.quorumReplicas, 0)
        expectEqual(unknown.settingsVersion, 0)
        let other: RemoteNode = links.add(NodeID(10_002))
        bench.report { $0.resources.replyBytes = 7 }
        expectEqual(links.sum(\.replyBytes), 7)
        bench.report(from: other) { ($0.role.term, $0.role.quorumReplicas) = (Term(term + 1), 2) }
        #expect(shard.leader === other)
        bench.forwarder.noteChange(of: ShardID(1))
        #expect(bench.session.attachment == nil)
        let client: ClientConnection = bench.client("INCR a")
        expectEqual(client.routing?.replicasMax, 2)
        bench.report { ($0.role.term, $0.role.settingsVersion) = (Term(term + 2), 5) }
        #expect(shard.leader === bench.remote)
        bench.report { $0.role.leads = false }
        expectEqual(shard.term, Term(term + 2))
        expectEqual(shard.settingsVersion, 5)
    }

    @Test func problemStaysUntilALeaderIsAccepted() {
        let other: RemoteNode = links.add(NodeID(10_002))
        bench.report { ($0.shardCount, $0.role.settingsVersion) = (3, 5) }
        #expect(bench.remote.attachment == nil)
        expectEqual(shard.settingsVersion, 0)
        bench.report(from: other) { $0.role.leads = false }
        #expect(bench.session.noLeaderError.contains("was created with --shards 3"))
        bench.report(from: other) { _ in }
        #expect(shard.problem == nil)
    }

    @Test func aGuestsTimeToAttachStartsWhenTheLeaderAnnouncesItself() {
        let (guest, replication) = (bench.cluster.machines[1], bench.components.replication)
        bench.cluster.send("BLPOP b 0\r\n", bench.cluster.connect(guest), guest)
        bench.cluster.run(milliseconds: 1)
        replication.replica.forgottenShard = ShardID(2)
        replication.replica.shardFault = .rolledBack
        bench.sharding.directory.afterProposing()
        expectEqual(replication.absentNodes.activeDeadline, .never)
        bench.pass(milliseconds: 300)
        replication.replica.forgottenShard = nil
        replication.replica.shardFault = nil
        bench.sharding.directory.afterProposing()
        expectEqual(replication.absentNodes.activeDeadline, bench.now + bench.context.options.absenceTimeout)
    }

    @Test func nodeIsListedOnceWhileItIsDetached() throws {
        expectEqual(changes { links.add(NodeID(30_001)) }, 1)
        let node: RemoteNode = try #require(links.detached.first)
        links.attach(node, RemoteNode.Attachment(id: 1, link: bench.link, position: .zero))
        #expect(links.detached.isEmpty)
        expectEqual(node.attachment?.appliedMessages, 0)
        for index: UInt64 in [900, 800] { node.noteFeedSent(through: LogIndex(index), appliedMessages: 0) }
        expectEqual(node.mayKnowThrough, LogIndex(900))
        bench.pass(milliseconds: 1)
        for _ in 0..<2 { links.followTopology() }
        expectEqual(links.detached.map(\.id), [node.id])
        expectEqual(node.detachedAt, bench.now)
        expectEqual(changes { links.remove(node) }, 1)
        #expect(links.detached.isEmpty)
        #expect(links.transport[node.id] == nil)
        #expect(links[node.id] == nil)
        expectEqual(changes { links.dialled(PeerLinkID(99), to: node.id) }, 1)
        expectEqual(bench.context.effects.closePeers, [PeerLinkID(99)])
        #expect(!links.isInCluster(links.add(NodeID(20_001))))
    }

    @Test func unansweredDialTimesOutAndARefusalIsLoggedOnce() {
        let node: RemoteNode = links.add(NodeID(10_002))
        let frames: UInt64 = bench.context.statistics.peerFramesOut + 1
        links.dialled(PeerLinkID(99), to: node.id)
        expectEqual(bench.context.statistics.peerFramesOut, frames)
        links.beforeProposing()
        bench.pass(milliseconds: 5_000)
        expectEqual(links.activeDeadline, bench.now)
        links.beforeProposing()
        expectEqual(bench.takeLog().last?.hasSuffix("no hello within 5 seconds"), true)
        for (type, lines): (PeerFrameType, Int) in [(.refusal, 1), (.refusal, 0), (.hello, 1), (.shardStatus, 1)] {
            links.dialled(PeerLinkID(99), to: node.id)
            let frame: [UInt8] = ByteBuffer.bytes { PeerFrame.encode(type, payload: ByteView("no"), into: $0) }
            expectEqual(changes { frame.withView { bench.sharding.frames.bytesArrived(PeerLinkID(99), $0) } }, 1)
            expectEqual(bench.takeLog().count, lines)
            #expect(node.peer.link == nil)
        }
        links.dialled(PeerLinkID(99), to: node.id)
        expectEqual(changes { bench.sharding.frames.closed(PeerLinkID(99)) }, 1)
    }

    @Test func helloMustComeFromTheExpectedAndAuthenticatedNode() {
        for (peer, proven, reason): (NodeID?, UInt32, String) in [
            (nil, 10_003, "it claims to be node 10002, but authenticated as node 10003"),
            (NodeID(10_003), 10_002, "node 10002 answers at the address of node 10003: check the list of peers"),
        ] {
            let link: PeerLink = PeerLink(id: PeerLinkID(99), isDialled: true, address: "h", peer: peer, openedAt: bench.now)
            link.authenticatedPeer = (NodeID(proven), .secret)
            expectEqual(changes { _ = links.take(hello(from: 10_002, to: bench.context), on: link) }, 1)
            expectEqual(bench.takeLog(), ["refused the peer at h: \(reason)"])
        }
    }

    @Test func crossingDialsKeepTheLinkOfTheLargerID() throws {
        for (index, sender, isOpen, keepsDialled): (Int, UInt32, Bool, Bool) in [
            (0, 10_002, false, false), (1, 2, false, true), (1, 3, true, false),
        ] {
            let node: Node = try #require(bench.cluster.machines[index].node)
            let links: ShardLinks = node.components.sharding.links
            let (dialled, accepted): (UInt64, UInt64) = (UInt64(sender) + 100, UInt64(sender) + 200)
            let remote: RemoteNode = links.add(NodeID(sender))
            links.dialled(PeerLinkID(dialled), to: remote.id)
            links.transport.accepted(PeerLinkID(accepted), address: "h")
            remote.peer.listeners = bench.remote.peer.listeners
            for id in isOpen ? [dialled, accepted] : [accepted] {
                _ = links.take(hello(from: sender, to: node.context), on: links.transport.links[id]!)
            }
            expectEqual(remote.peer.link, PeerLinkID(keepsDialled ? dialled : accepted))
            expectEqual(node.context.effects.closePeers.last, PeerLinkID(keepsDialled ? accepted : dialled))
            #expect(remote.peer.listeners.isEmpty != keepsDialled)
        }
    }

    @Test func announcedAddressIsReportedOnceAndOverridesTheConfiguredOne() {
        var listeners: ListenerAddresses = ListenerAddresses()
        listeners.announced.peer = ClientAddress(text: "h:1")
        bench.receive(.listeners, Array(listeners.text.utf8))
        expectEqual(bench.remote.peer.address, "h:1")
        links.setAddress("", of: bench.remote)
        links.noteChange()
        bench.sharding.directory.beforeProposing()
        expectEqual(bench.context.effects.addresses.map(\.address), ["h:1"])
    }

    @Test func onlyAMemberTeachesNewOwners() {
        let map: SlotMap = links.slots.assigning(SlotSet([0..<1]), to: ShardID(1), epoch: 1)
        let before: UInt64 = bench.context.topology.changes
        for (status, total): (ShardRecord.Status, UInt64) in [(.leaving, before), (.member, before + 1), (.member, before + 1)] {
            bench.report { $0.role.status = status }
            bench.receive(.slotMap, map.encoded)
            expectEqual(bench.context.topology.changes, total)
        }
        expectEqual(links.slots, map)
    }
}
