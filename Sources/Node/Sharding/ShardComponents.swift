import Base
import Database

/// Creates and owns the components for sharding (docs/internals/sharding.md). They do nothing until the cluster is sharded.
final class ShardComponents {
    private let topology: Topology
    let links: ShardLinks
    let directory: ShardDirectory
    let forwarder: Forwarder
    let reads: GuestReads
    let host: GuestHost
    let outbox: OutboxSender
    let requests: ShardRequests
    let clusterWide: ClusterWideCommands
    let channels: SubscriptionRequests
    let killSender: ScriptKillSender
    let killReceiver: ScriptKillReceiver
    let router: ShardRouter
    let resender: Resender
    let mover: SlotMover
    let guestInterests: GuestInterests
    let remoteInterests: RemoteInterests
    let waits: CrossShardWaits
    let frames: ShardFrameRouter

    init(
        _ context: NodeContext, _ links: ShardLinks, _ replica: Replica, _ entries: EntryBuilder, _ proposer: Proposer,
        _ readIndex: ReadIndexQueue, _ absentNodes: AbsentNodeTracker, _ membership: Membership, _ space: DiskSpace,
        _ clients: ClientTable, _ recorder: CommandRecorder, _ subscribers: Subscribers, _ blocked: BlockedClients,
        _ bounced: BouncedCommands, _ events: SubscriptionEvents,
        _ deliveries: DeliveryRouter, _ misses: MissedKeys, _ writes: WriteSubmitter, _ scripts: ScriptSupervisor,
        _ raft: RaftDriver, _ snapshots: SnapshotCoordinator, _ tracker: KeyTracker
    ) {
        (topology, self.links) = (context.topology, links)
        directory = ShardDirectory(context, replica, proposer, links, membership, absentNodes, space, scripts)
        let replies: ForwardedReplies = ForwardedReplies(context, clients, recorder, subscribers, blocked, bounced, events)
        forwarder = Forwarder(context, replica, links, space, clients, recorder, blocked, replies)
        reads = GuestReads(context, replica, readIndex, misses, deliveries)
        host = GuestHost(context, replica, entries, links, directory, reads)
        outbox = OutboxSender(context, replica, proposer, links, directory, forwarder)
        requests = ShardRequests(context, replica, proposer, space, clients, recorder, writes, forwarder, reads)
        clusterWide = ClusterWideCommands(context, replica, space, clients, links, requests, bounced)
        channels = SubscriptionRequests(context, replica, proposer, clients, subscribers, events, forwarder, requests)
        let sources: ScriptSources = ScriptSources(context, replica, proposer, forwarder)
        let watches: ShardWatches = ShardWatches(context, replica, proposer, clients, writes, forwarder, requests)
        guestInterests = GuestInterests(context, replica, links, tracker)
        remoteInterests = RemoteInterests(context, replica, clients, tracker, links, forwarder)
        waits = CrossShardWaits(context, replica, clients, recorder, blocked, requests, bounced, remoteInterests)
        let crossShard: CrossShardCommands = CrossShardCommands(
            context, replica, space, clients, blocked, forwarder, requests, sources, watches, bounced, waits)
        killSender = ScriptKillSender(context, clients, recorder, links, requests)
        killReceiver = ScriptKillReceiver(context, replica, scripts, links)
        let destinations: Destinations = Destinations(context, replica, clients, links)
        resender = Resender(
            context, replica, proposer, space, clients, recorder, subscribers, writes, bounced, destinations, forwarder, requests,
            clusterWide, crossShard, watches, sources, channels)
        mover = SlotMover(context, replica, proposer, directory, forwarder)
        router = ShardRouter(
            context, replica, clients, recorder, channels, writes, destinations, forwarder,
            clusterWide, crossShard, watches, sources, killSender, waits, remoteInterests)
        frames = ShardFrameRouter(
            context, links, directory, host, forwarder, killSender, killReceiver, raft, snapshots, guestInterests, remoteInterests
        )
        remoteInterests.didChange = { [unowned waits] in waits.noteChange(of: $0) }
        blocked.interceptsReply = { [unowned waits] in waits.takesReply($0, for: $1) }
        tracker.didChange = { [unowned guestInterests, unowned waits] key in
            guestInterests.noteChange(of: key)
            waits.noteChange(of: key)
        }
        links.transport.delegate = frames
        topology.didChange = { [unowned self, unowned context] wasSharded in
            if wasSharded != topology.isSharded { context.traits.setSharded(topology.isSharded) }
            self.links.followTopology()
            router.followTopology(hasBecomeSharded: !wasSharded, hasLostShard: forwarder.followTopology())
        }
    }

    /// The directory decides whether this node leads before the others act on that. Messages follow their session's attachment.
    @inline(__always)
    func forEach(_ visitor: inout some ComponentVisitor) {
        if !topology.hasLinks {
            if requests.hasOwnWrites { visitor.visit(requests) }
            return
        }
        visitor.visit(directory)
        visitor.visit(links)
        visitor.visit(reads)
        visitor.visit(host)
        visitor.visit(guestInterests)
        visitor.visit(waits)
        visitor.visit(resender)
        visitor.visit(channels)
        visitor.visit(mover)
        visitor.visit(remoteInterests)
        visitor.visit(forwarder)
        visitor.visit(outbox)
        visitor.visit(killReceiver)
        visitor.visit(killSender)
        visitor.visit(requests)
        visitor.visit(clusterWide)
    }

    /// The bytes of the writes that other shards have not applied yet.
    var queuedBytes: Int { forwarder.sessions.reduce(0) { $0 + $1.queue.bytes } }

    /// Whether a stopping node has nothing more to wait for from other shards.
    var isDrained: Bool { forwarder.isDrained }
}
