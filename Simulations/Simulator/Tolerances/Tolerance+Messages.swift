extension Tolerance {
    /// Pub/sub, keyspace events and invalidations.
    static let messages: [Tolerance] = [
        gapAfterStateFile, gapInReplay, gapForLateReplay, gapAfterMove, repeatedMessage, missedWithoutHistory,
        lostVolatileMessage, repeatedExpiryEvent, droppedEvent, cacheFlush, evictedTrackedKey, lostChanges, evictedChanges,
    ]

    static let gapAfterStateFile: Tolerance = Tolerance(
        "gapAfterStateFile", when: "The node has installed a state file whose history may lack the skipped messages.",
        page: "internals/pubsub.md", says: "the missed messages from the history in the file, and reports any gaps")
    static let gapInReplay: Tolerance = Tolerance(
        "gapInReplay",
        when: "The client's name has subscribed before, and the history may have lost messages. No new message is excused.",
        page: "guides/subscriptions.md", says: "If some missed messages are no longer retained")
    static let gapForLateReplay: Tolerance = Tolerance(
        "gapForLateReplay",
        when: "The subscription has had a message, and an earlier one of its name and topic was not known to have ended when "
            + "it was sent. No new message is excused.", page: "internals/pubsub.md",
        says: "A replay that would follow a newer message becomes a [gap message]")
    static let gapAfterMove: Tolerance = Tolerance(
        "gapAfterMove",
        when: "The shard channel has been in a move or a rule change, and no new message has arrived yet. The client's name has "
            + "subscribed before, or time has jumped.", page: "internals/pubsub.md",
        says: "after a gap message if it may lack an earlier one")
    static let repeatedMessage: Tolerance = Tolerance(
        "repeatedMessage",
        when: "A named subscriber gets a message again on another connection: after a fault, a lost link or an end without "
            + "QUIT, before its departure was logged, or after the history was off.", page: "guides/subscriptions.md",
        says: "the messages of about the last 300 ms may arrive again on the new connection")
    static let missedWithoutHistory: Tolerance = Tolerance(
        "missedWithoutHistory", when: "A named subscriber has missed messages, and the history has been turned off.",
        page: "guides/subscriptions.md", says: "A connection that subscribes meanwhile can't resume.")
    static let lostVolatileMessage: Tolerance = Tolerance(
        "lostVolatileMessage", when: "A state file has skipped the entry with a message of a volatile channel.",
        page: "guides/subscriptions.md", says: "Messages on matching channels arrive at most once")
    static let repeatedExpiryEvent: Tolerance = Tolerance(
        "repeatedExpiryEvent", when: "`expired` arrives again for a key that has been in a move or a rule change.",
        page: "reference/shard-differences.md", says: "`expired` or `hexpired` may arrive twice")
    static let droppedEvent: Tolerance = Tolerance(
        "droppedEvent", when: "A keyspace event is missing in a run in which the nodes have a small, fixed memory limit.",
        page: "reference/limits.md", says: "keyspace events are dropped above half of the limit")
    static let lostChanges: Tolerance = Tolerance(
        "lostChanges", when: "A change stream has `lost` or omits a value, and the run limits the memory of its nodes.",
        page: "guides/change-streams.md", says: "those omit their values, and then one `lost` entry stands for them")
    static let evictedChanges: Tolerance = Tolerance(
        "evictedChanges", when: "A change stream may lack its beginning, because the run evicts keys without a TTL.",
        page: "guides/change-streams.md", says: "The stream can be evicted like any key")
    static let cacheFlush: Tolerance = Tolerance(
        "cacheFlush", when: "A whole cache is invalidated: the node has installed a state file, or had no leader for 1 s.",
        page: "internals/notifications.md", says: "The node invalidates a client's whole cache in these cases")
    static let evictedTrackedKey: Tolerance = Tolerance(
        "evictedTrackedKey", when: "An unchanged key is invalidated, and the tracking table has a lowered limit.",
        page: "internals/notifications.md", says: "When it is full, the node drops the oldest keys and invalidates them.")
}
