import RESP

/// The in-memory indexes of the system keys, and the buffers for encoding and decoding those keys. Each `SystemTable` rebuilds
/// its index when a state is loaded. The subscription and history indexes are value types and live in `PubSubState`.
struct SystemIndexes {
    let waiters: WaiterIndex
    let pendingDeliveries: PendingDeliveries = PendingDeliveries()
    let watches: WatchTable
    /// The watches that only this node has. They have no system keys.
    let localWatches: WatchTable
    let onceReplies: OnceReplyStore = OnceReplyStore()
    let placement: PlacementStore = PlacementStore()
    let namedSubscribers: NamedSubscribers = NamedSubscribers()
    let sizes: SystemMemory = SystemMemory()
    let directory: SystemKeyDirectory = SystemKeyDirectory()
    let replyAllowances: ReplyAllowances = ReplyAllowances()
    let unconfirmedReplies: UnconfirmedReplies = UnconfirmedReplies()
    let bounces: Bounces = Bounces()
    let changeCapture: ChangeCapture = ChangeCapture()
    let changeQueues: ChangeQueues = ChangeQueues()
    let encoder: SystemKeyEncoder = SystemKeyEncoder()
    /// The arguments of a stored command: a blocked one that is retried, or one that undoes a pop.
    let storedArguments: Arguments = Arguments()

    init(seed: UInt64) {
        waiters = WaiterIndex(seed: seed)
        watches = WatchTable(seed: seed)
        localWatches = WatchTable(seed: seed)
    }
}

extension Execution {
    /// The blocked commands.
    @inline(__always) package var waiters: WaiterIndex { indexes.waiters }
    @inline(__always) var systemKeys: SystemKeyEncoder { indexes.encoder }
}
