import Base
import Commands
import Consensus
import DistributedSnapshot
import RESP
import Storage

@testable import Database
@testable import Node
@testable import StorageTestSupport

/// The components of one node of three, without a `Node`, peers or a disk. No turn runs: a test calls the component that it is about.
final class Bench: PeerTransportDelegate {
    let context: NodeContext
    let components: NodeComponents
    let disk: Disk
    let transport: PeerTransport
    let replica: Replica
    let entries: EntryBuilder
    let proposer: Proposer
    let clients: ClientTable
    let recovered: RecoveredNode
    /// Takes the place of the clients after `recordReplies`.
    let sink: RecordingSink = RecordingSink()
    /// Events reported by the transport.
    var frames: [PeerFrameType] = []
    var endedLinks: [NodeID] = []

    /// - Parameter isFounded: whether the empty state has a cluster version. That of a shard never has.
    init(id: UInt32 = 2, isFounded: Bool = true, configure: (inout NodeOptions) -> Void = { _ in }) throws {
        let members = (1...3).map { NodeOptions.Member(id: NodeID($0), address: "10.0.0.\($0):7000") }
        var options = NodeOptions(id: NodeID(id), clusterID: ClusterID(high: 1, low: 2), members: members, commands: .standard)
        configure(&options)
        let now = Now(instant: Instant(nanoseconds: 1_000_000_000), wall: WallTime(microseconds: 1_700_000_000_000_000))
        let identity = NodeIdentity(clusterID: options.clusterID, nodeID: options.id, salt: 7)
        recovered = try RecoveredNode(MemoryDisk(), options: options, identity: identity, marker: nil) { _, _ in }
        if isFounded && options.slots == nil {
            recovered.machine.setVersion(.newest)
            recovered.machine.nameHistory([1 << 63, HistoryID.noParent])
        }
        context = NodeContext(options: options, incarnation: Incarnation(10), now: now, random: RandomGenerator(seed: 1))
        context.lifecycle.isIncarnationDurable = true
        components = NodeComponents(context, recovered, marker: nil)
        (disk, transport, replica) = (
            components.replication.disk, components.replication.transport, components.replication.replica
        )
        (entries, proposer, clients) = (components.replication.entries, components.replication.proposer, components.clients.table)
        replica.configureNewMachine()
        replica.followClusterVersion()
        context.effects.log = []
        transport.delegate = self
        for member in members where member.id != options.id {
            let memory = disk.log.knownState(of: member.id)
            transport.add(
                Peer(
                    id: member.id, address: member.address, knownState: memory, now: now.instant, retryDelay: options.dialRetryMin
                ))
        }
    }

    func pass(milliseconds: UInt64) {
        context.now = Now(instant: context.now.instant + .milliseconds(milliseconds), wall: context.now.wall)
    }

    func connect(_ number: UInt64 = 1) -> ClientConnection {
        let connection = ClientConnection(
            id: ConnectionID(number), address: "10.9.9.9:\(number)", localAddress: "", openedAt: context.now.instant,
            parser: RequestParser())
        clients.add(connection)
        return connection
    }

    /// Opens a link as a completed handshake does.
    @discardableResult func link(to node: UInt32) -> PeerLink {
        let id = PeerLinkID(UInt64(node))
        transport.accepted(id, address: "10.0.0.\(node):1")
        guard let link = transport.links[id.rawValue], let peer = transport[NodeID(node)] else {
            unreachable("the bench has this peer")
        }
        transport.open(link, to: peer)
        return link
    }

    func command(_ line: String) -> (Command, Arguments) {
        let arguments = Arguments()
        arguments.replace(with: line.split(separator: " ").map { Array($0.utf8) })
        guard case .command(let command) = replica.table.resolve(arguments) else { unreachable("tests send valid commands") }
        return (command, arguments)
    }

    func canReceive(_ hello: PeerHello, on link: PeerLink) -> Bool { true }
    func take(_ frame: PeerFrame, on link: PeerLink) { frames.append(frame.type) }
    func linkEnded(_ link: PeerLink, to peer: Peer, isMember: Bool) { endedLinks.append(peer.id) }
    func colour(ofFrameTo peer: NodeID) -> SnapshotID { .none }
}
