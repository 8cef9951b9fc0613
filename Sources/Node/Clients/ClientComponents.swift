/// The connections and their requests: replies, access control, waits, subscriptions, and the endpoint of each shard.
///
/// These components parse no input and know no route. `CommandComponents` and `ShardComponents` build on them.
struct ClientComponents {
    let table: ClientTable
    let gate: ReplyGate
    let monitors: MonitorFeed
    let profiler: Profiler
    let recorder: CommandRecorder
    let responder: Responder
    let pause: ClientPause
    let replicaWaits: ReplicaWaits
    let messageBatches: MessageBatches
    let subscribers: Subscribers
    let describer: ClientDescriber
    let tracker: KeyTracker
    let users: UserDirectory
    let denials: DenialRecorder
    let authenticator: Authenticator
    let large: LargeCommands
    let callbacks: CallbackWrites
    let guestReads: GuestReads
    let own: OwnShard
    let endpoints: ShardEndpoints
    let orders: ClientOrders
    let blocked: BlockedClients
    let bounced: BouncedCommands
    let deferred: DeferredCommands
    let channelEvents: SubscriptionEvents
    let deliveries: DeliveryRouter
    let volatileChannels: VolatileChannels
    let announcer: LeaderAnnouncer
    let outage: OutageDisconnects
    let reserve: ClientReserve
    let watch: RequestWatch
    let localWatches: LocalWatches

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        table = ClientTable(context)
        gate = ReplyGate(context, table)
        monitors = MonitorFeed(context, replication.replica, table, gate)
        profiler = Profiler(context, replication, table)
        recorder = CommandRecorder(context, replication, monitors, profiler.log)
        responder = Responder(context, table, recorder, profiler)
        pause = ClientPause(context, replication.replica, table, responder)
        replicaWaits = ReplicaWaits(context, replication.transport, replication.replica, table, responder)
        messageBatches = MessageBatches(context, replication.replica, table)
        subscribers = Subscribers(context, replication.replica, replication.proposer, table, gate, messageBatches)
        describer = ClientDescriber(context, replication.replica, subscribers)
        tracker = KeyTracker(context, replication.replica, replication.proposer, table, subscribers)
        users = UserDirectory(context, replication.replica, replication.proposer)
        denials = DenialRecorder(context, replication.replica, table, describer)
        authenticator = Authenticator(
            context, replication, clients: table, subscribers: subscribers, users: users, denials: denials)
        large = LargeCommands(context, replication.replica, replication.proposer, table, subscribers)
        callbacks = CallbackWrites(context, replication.replica)
        guestReads = GuestReads(context, replication.replica, replication.readIndex, replication.misses, profiler)
        own = OwnShard(context, replication, subscribers: subscribers, large: large, callbacks: callbacks, guestReads: guestReads)
        endpoints = ShardEndpoints(context, own, replication.replica, replication.shardLinks, replication.space)
        let follower: OrderFollower = OrderFollower(
            context, replication.replica, clients: table, subscribers: subscribers, describer: describer, pause: pause)
        orders = ClientOrders(
            context, replication, clients: table, responder: responder, pause: pause, shards: endpoints, follower: follower)
        blocked = BlockedClients(context, replication.replica, table, responder, endpoints)
        bounced = BouncedCommands(context, table, endpoints, callbacks)
        deferred = DeferredCommands(
            context, replication.replica, clients: table, recorder: recorder, responder: responder, tracker: tracker,
            denials: denials)
        channelEvents = SubscriptionEvents(context, replication.replica, table, subscribers, endpoints)
        deliveries = DeliveryRouter(
            context, replication, clients: table, recorder: recorder, subscribers: subscribers, blocked: blocked,
            tracker: tracker, denials: denials, authenticator: authenticator, bounced: bounced, channels: channelEvents,
            orders: orders)
        volatileChannels = VolatileChannels(context, replication, recorder, deliveries, responder)
        localWatches = LocalWatches(
            context, replication, clients: table, recorder: recorder, responder: responder, deliveries: deliveries, own: own)
        announcer = LeaderAnnouncer(context, replication, table, subscribers, deliveries)
        outage = OutageDisconnects(context, replication.replica, table, subscribers)
        reserve = ClientReserve(context, table)
        watch = RequestWatch(context, replication, table, endpoints)
    }
}
