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
}
