import Base
import Commands
import Consensus
import Node
import Storage

/// Three nodes in one process, with instant and reliable links and disks. Every run is identical.
final class Exchange {
    /// A node and its pending effects.
    final class Member {
        let node: Node
        var effects = NodeEffects()

        init(_ id: UInt32, now: Now) throws {
            let cluster = ClusterID(high: 1, low: 2)
            let members = (1...3).map { NodeOptions.Member(id: NodeID($0), address: "127.0.0.1:710\($0)") }
            node = try Node(
                options: NodeOptions(id: NodeID(id), clusterID: cluster, members: members, commands: .standard),
                identity: NodeIdentity(clusterID: cluster, nodeID: NodeID(id), salt: 7), recovering: EmptyDisk(), now: now,
                entropy: UInt64(id), into: &effects)
        }
    }

    private final class EmptyDisk: RecoverySource {
        func list() -> [FileName] { [] }
        func size(of name: FileName) -> Int { 0 }
        func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) {}
    }

    private var now = Now(instant: Instant(nanoseconds: 1), wall: WallTime(microseconds: 1_700_000_000_000_000))
    private(set) var members: [Member] = []
    /// The member whose instructions are counted.
    var counted: Member?
    /// The replies that all clients have received.
    let replies = ByteBuffer()
    /// The most bytes that a node receives at once.
    var readBytes: Int = .max
    private let wire: ByteBuffer = ByteBuffer()

    init() throws {
        members = try (1...3).map { try Member($0, now: now) }
        for _ in 0..<5000 { turn(microseconds: 200) }
    }

    func deliver(_ event: NodeEvent, to member: Member) {
        if member === counted { return countedWork(event, member) }
        member.node.handle(event, now: now, into: &member.effects)
    }

    func deliver(_ bytes: ByteView, to member: Member, as event: (ByteView) -> NodeEvent) {
        for offset in stride(from: 0, to: bytes.count, by: readBytes) {
            deliver(event(bytes.slice(offset, min(readBytes, bytes.count - offset))), to: member)
        }
    }

    /// Callgrind counts only inside this function, which it finds by name.
    @inline(never)
    func countedWork(_ event: NodeEvent, _ member: Member) { member.node.handle(event, now: now, into: &member.effects) }

    /// Runs one turn of each node. A link's id is the id of the node at its other end.
    func turn(microseconds: UInt64) {
        now.instant = now.instant + .microseconds(microseconds)
        now.wall.microseconds += Int64(microseconds)
        for member in members {
            deliver(.turnEnded, to: member)
            let back = PeerLinkID(UInt64(member.node.id.rawValue))
            for link in member.effects.peerOutput {
                guard let output = member.node.output(of: link) else { continue }
                wire.truncate(to: 0)
                output.take { wire.append($0) }
                deliver(wire.view, to: members[Int(link.rawValue) - 1]) { .peerBytes(back, $0) }
            }
            for client in member.effects.clientOutput {
                guard let output = member.node.output(of: client) else { continue }
                replies.append(output.view)
                output.consume(output.count)
            }
            let (operations, dials) = (member.effects.disk.map(\.number), member.effects.dial)
            member.effects.removeAll()
            for number in operations { deliver(.diskCompleted(number: number), to: member) }
            for peer in dials {
                deliver(.peerAccepted(back, address: "127.0.0.1:1"), to: members[Int(peer.rawValue) - 1])
                deliver(.peerDialled(PeerLinkID(UInt64(peer.rawValue)), to: peer), to: member)
            }
        }
    }
}
