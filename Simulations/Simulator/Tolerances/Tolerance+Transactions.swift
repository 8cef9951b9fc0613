extension Tolerance {
    /// Commands and transactions across shards.
    static let transactions: [Tolerance] = [
        watchedKeyMoved, localWatchLost, watchedWriteUndone, watchBrokenByCopy, modelledIDExpired,
        deliveredByFailedNode, deliveredByAbsentNode, pendingForAbsentNode, groupReplyLost,
    ]

    static let watchedKeyMoved: Tolerance = Tolerance(
        "watchedKeyMoved",
        when: "EXEC returns nil, and since WATCH a move or a change of the rules has frozen one of its keys, or the "
            + "client's node did not know the key's shard",
        page: "reference/shard-differences.md", says: "EXEC may return nil although the key has not changed.")

    static let localWatchLost: Tolerance = Tolerance(
        "localWatchLost",
        when: "EXEC returns nil, and its node was unsharded at WATCH and has since got shards or installed a state file",
        page: "reference/differences.md", says: "its node has installed a state file, or the cluster has become sharded")

    static let watchedWriteUndone: Tolerance = Tolerance(
        "watchedWriteUndone",
        when: "EXEC returns nil, and a write to a watched key was refused meanwhile, or undone by a rare branch",
        page: "reference/shard-differences.md", says: "command on a watched key was refused at a limit or timeout")

    static let watchBrokenByCopy: Tolerance = Tolerance(
        "watchBrokenByCopy",
        when: "EXEC returns nil after a script, or an XREADGROUP on copies, that may write to several watched keys",
        page: "reference/shard-differences.md",
        says: "also breaks watches and invalidates caches by a write without effect")

    static let modelledIDExpired: Tolerance = Tolerance(
        "modelledIDExpired",
        when: "time has jumped by the KV.ONCE window while a modelled KV.ONCE was in flight",
        page: "guides/retries.md", says: "The cluster remembers an id for ten minutes")

    static let deliveredByFailedNode: Tolerance = Tolerance(
        "deliveredByFailedNode",
        when: "a popped element turns up again, and the node that delivered it has stopped since",
        page: "internals/blocking.md", says: "The element is delivered and also requeued, so it is delivered twice.")

    static let deliveredByAbsentNode: Tolerance = Tolerance(
        "deliveredByAbsentNode",
        when: "a popped element turns up again after a fault, at least the requeue timeout after its command",
        page: "internals/blocking.md", says: "The node is paused or partitioned for more than 30 s at that moment.")

    static let pendingForAbsentNode: Tolerance = Tolerance(
        "pendingForAbsentNode",
        when: "a popped element is missing at the end, and a node that is down has pending deliveries",
        page: "internals/blocking.md", says: "Elements popped by earlier entries wait for the node, for up to 30 s.")

    static let groupReplyLost: Tolerance = Tolerance(
        "groupReplyLost",
        when: "no consumer has received a stream entry, and it is pending for one whose XREADGROUP got no reply",
        page: "internals/blocking.md", says: "The entry stays pending for its consumer")
}
