extension Tolerance {
    /// Errors that say that a command was not executed. `RefusalCauses` judges them for all clients.
    static let refusals: [Tolerance] = [
        noLeader, shardWithoutLeader, deposedHost, resyncingHost, hostDiskFull, forwardingQueueFull, noClusterPort, stoppingNode,
        lockTimeout,
        valueExpiredInTransit,
        onceLookupFailed, shardQueueFull, loading, ownDiskFull, disksFull, busyScript, busyShard, justSharded, maxmemory,
        nodeMemory, crossShardBytes, earlierVersion, earlierVersionAtStart, unconfirmedChange, discardedTransaction,
        procedureRetry,
    ]

    private static let errors: String = "reference/errors.md"
    private static let namedCauses: String =
        "the text can also name an unavailable shard, a full queue, or a lock or slot move that took too long"

    static let noLeader: Tolerance = Tolerance(
        "noLeader",
        when: "CLUSTERDOWN: the node has had no leader for its grace period, or has none after the command has waited that long.",
        page: errors, says: "The node has had no leader for 5 s.")
    static let shardWithoutLeader: Tolerance = Tolerance(
        "shardWithoutLeader",
        when: "CLUSTERDOWN: the named shard's leader has not answered the node for the grace period, or never since its start.",
        page: errors, says: namedCauses)
    static let deposedHost: Tolerance = Tolerance(
        "deposedHost",
        when: "CLUSTERDOWN: a node of the named shard has no leader after a read has waited for the grace period or a script.",
        page: errors, says: namedCauses)
    static let resyncingHost: Tolerance = Tolerance(
        "resyncingHost",
        when: "CLUSTERDOWN: the named node of another shard has diverged or was resyncing while the read waited.",
        page: errors, says: namedCauses)
    static let hostDiskFull: Tolerance = Tolerance(
        "hostDiskFull", when: "CLUSTERDOWN for a node's full disk: some disk was full within the last 5 s.",
        page: "guides/troubleshooting.md", says: "Reads that other shards send to it get `CLUSTERDOWN`")
    static let forwardingQueueFull: Tolerance = Tolerance(
        "forwardingQueueFull", when: "CLUSTERDOWN: the node lacks the named shard's leader, and more than its limit is waiting.",
        page: "reference/limits.md", says: "clients wait; if the shard has no leader, they get `CLUSTERDOWN`")
    static let noClusterPort: Tolerance = Tolerance(
        "noClusterPort", when: "CLUSTERDOWN on the cluster port: the node lacks the named shard's leader.",
        page: "reference/shard-differences.md", says: "It answers `CLUSTERDOWN` for those slots")
    static let stoppingNode: Tolerance = Tolerance(
        "stoppingNode", when: "CLUSTERDOWN: the node is stopping.", page: "reference/shard-differences.md",
        says: "A stopping node answers `CLUSTERDOWN` to a subscription")
    static let lockTimeout: Tolerance = Tolerance(
        "lockTimeout",
        when: "CLUSTERDOWN: the command has waited for `cross-shard-timeout-ms`, less what the clocks differ or have jumped.",
        page: errors, says: namedCauses)
    static let valueExpiredInTransit: Tolerance = Tolerance(
        "valueExpiredInTransit", when: "CLUSTERDOWN: a lowered limit or a rare branch makes values travel in fragments.",
        page: "reference/across-shards.md", says: "A command gets `CLUSTERDOWN` if a value expires while it travels in fragments."
    )
    static let onceLookupFailed: Tolerance = Tolerance(
        "onceLookupFailed", when: "CLUSTERDOWN: the command is a KV.ONCE whose id could not be looked up.",
        page: "reference/guarantees.md", says: "Only `NOPERM` and errors after which you [repeat the request]")
    static let shardQueueFull: Tolerance = Tolerance(
        "shardQueueFull", when: "CLUSTERDOWN for a full outbox or lock queue: the nodes have a memory limit.", page: errors,
        says: namedCauses)
    static let loading: Tolerance = Tolerance(
        "loading", when: "LOADING: the node is resyncing or diverged, or lacks its first state, its users or the other shards.",
        page: errors,
        says:
            "resyncing after it lost data or diverged, or it has not received the cluster's version or users yet. A new shard, or a "
            + "snapshot, also waits until it reaches all shards.")
    static let ownDiskFull: Tolerance = Tolerance(
        "ownDiskFull", when: "DISKFULL this node: its disk is full, or it has not recovered from that yet.", page: errors,
        says: "This node's disk is full, so it can't replicate.")
    static let disksFull: Tolerance = Tolerance(
        "disksFull", when: "DISKFULL: that has held for some node within the last 5 s.", page: errors,
        says: "too many nodes are [low on disk space]")
    static let busyScript: Tolerance = Tolerance(
        "busyScript", when: "BUSY: a script has been suspended on the node for `busy-reply-threshold`.", page: errors,
        says: "for longer than `busy-reply-threshold`")
    static let busyShard: Tolerance = Tolerance(
        "busyShard", when: "BUSY: that has held within the last 5 s in the named shard or, without a name, in another one.",
        page: "reference/shard-differences.md", says: "makes only its own shard and that shard's nodes `BUSY`")
    static let justSharded: Tolerance = Tolerance(
        "justSharded", when: "TRYAGAIN: the node was not sharded yet while the command was in flight.", page: errors,
        says: "the cluster became sharded during a change of settings")
    static let maxmemory: Tolerance = Tolerance(
        "maxmemory", when: "OOM for `maxmemory`: a shard's keys have taken over a quarter of it within the last 5 s.",
        page: errors, says: "The keys have reached `maxmemory` or would exceed it, and nothing can be evicted.")
    static let nodeMemory: Tolerance = Tolerance(
        "nodeMemory", when: "Any other OOM: the nodes have a memory limit.", page: errors,
        says: "The nodes are near their memory limit.")
    static let crossShardBytes: Tolerance = Tolerance(
        "crossShardBytes",
        when: "A lowered `cross-shard-max-bytes` is exceeded by scripts.",
        page: "reference/across-shards.md", says: "the scripts from EVAL that it needs in other shards")
    static let earlierVersion: Tolerance = Tolerance(
        "earlierVersion",
        when: "The command needs a cluster version that a shard has lacked since the node's start. The node has not applied it, "
            + "or has not heard of it from that shard within 5 s or for lack of its leader.",
        page: "guides/upgrading.md", says: "A node returns that error until it has learned of the new version")
    static let earlierVersionAtStart: Tolerance = Tolerance(
        "earlierVersionAtStart", when: "The node answers the command itself, and has not applied the version that it needs.",
        page: "guides/upgrading.md", says: "After a restart, commands that the node answers itself can return it again")
    static let unconfirmedChange: Tolerance = Tolerance(
        "unconfirmedChange", when: "A change of settings, or CLIENT PAUSE, has waited in vain for other shards or nodes.",
        page: errors,
        says: "The named shards follow when they are available.")
    static let discardedTransaction: Tolerance = Tolerance(
        "discardedTransaction", when: "EXECABORT: a command of the block has got an error.", page: errors,
        says: "The transaction was discarded as a whole.")
    static let procedureRetry: Tolerance = Tolerance(
        "procedureRetry", when: "A procedure's command gets a temporary error. It is repeated, and must succeed in time.",
        page: errors, says: "The command was **not executed**, so you can safely retry it.")
}
