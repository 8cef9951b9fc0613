import Base
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

@Suite struct NewsTests {
    @Test(arguments: [SnapshotMessage.floor(SnapshotID(9)), .incarnations([NodeIncarnation(NodeID(4), Incarnation(7))])])
    func newFloorOrIncarnationIsPassedOnOnceToTheOtherPeers(news: SnapshotMessage) {
        let now: Instant = Instant(nanoseconds: 0)
        var participant = SnapshotParticipant(options: SnapshotOptions(node: NodeID(1), incarnation: Incarnation(1)), now: now)
        func receive(_ message: SnapshotMessage, from peer: NodeID) -> [SnapshotEffect] {
            message.encoded().withView { participant.messageArrived(from: peer, payload: $0, now: now) }
            return participant.takeEffects()
        }
        for peer in [NodeID(2), NodeID(3)] {
            participant.channelOpened(peer, incarnation: Incarnation(1), now: now)
            _ = receive(
                .opening(.init(channel: 1, colour: .none, floor: .none, open: [], ended: [], incarnations: [])), from: peer)
        }
        expectEqual(receive(news, from: NodeID(2)), [.send(to: NodeID(3), payload: news.encoded())])
        expectEqual(receive(news, from: NodeID(2)), [])
    }

    @Test func aChannelThatDefersNewsCarriesAllOfItBeforeItsNextFrameOrMessage() {
        let now: Instant = Instant(nanoseconds: 0)
        var participant = SnapshotParticipant(options: SnapshotOptions(node: NodeID(1), incarnation: Incarnation(1)), now: now)
        func open(_ node: UInt32) -> [SnapshotEffect] {
            participant.channelOpened(NodeID(node), incarnation: Incarnation(7), defersNews: true, now: now)
            return participant.takeEffects()
        }
        func news(_ nodes: UInt32...) -> [UInt8] {
            SnapshotMessage.incarnations(nodes.map { NodeIncarnation(NodeID($0), Incarnation(7)) }).encoded()
        }
        // Only the openings.
        expectEqual([2, 3, 4].map { open($0).count }, [1, 1, 1])
        expectEqual([2, 2, 4].map { participant.takeNews(for: NodeID($0)) }, [news(3, 4), nil, nil])
        participant.send(.floor(SnapshotID(9)), to: NodeID(3))
        expectEqual(
            participant.takeEffects(),
            [news(4), SnapshotMessage.floor(SnapshotID(9)).encoded()].map { .send(to: NodeID(3), payload: $0) })
        participant.channelOpened(NodeID(5), incarnation: Incarnation(7), now: now)
        #expect(participant.takeEffects().contains(.send(to: NodeID(4), payload: news(5))))
    }
}
