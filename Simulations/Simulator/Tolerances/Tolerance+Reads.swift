extension Tolerance {
    /// Replies that are older or less exact than those of a single server.
    static let reads: [Tolerance] = [
        staleLocalRead, overdueKey, jumpedClock, expiredInNewOwner, expiryByOtherClock, abortWithoutChange, forgottenScript,
        forgottenOnceID, droppedOnceReply, idsByOtherClock,
    ]

    static let staleLocalRead: Tolerance = Tolerance(
        "staleLocalRead", when: "A local read misses a value that was first seen within its staleness bound, plus 5 % for drift.",
        page: "reference/guarantees.md", says: "within their staleness bound")
    static let overdueKey: Tolerance = Tolerance(
        "overdueKey",
        when: "A read returns a key up to 100 ms after its expiry, plus the clock skew, and no later write was acknowledged.",
        page: "reference/guarantees.md", says: "An overdue key stays visible until the next log entry is committed.")
    static let jumpedClock: Tolerance = Tolerance(
        "jumpedClock", when: "A wall clock has jumped, so a read is not compared with the real time.",
        page: "reference/configuration.md", says: "It can shift expiry, but never affects durability or consistency.")
    static let expiredInNewOwner: Tolerance = Tolerance(
        "expiredInNewOwner",
        when: "A key has expired for a client but not in its node's state, which lacks a newer slot map or rule.",
        page: "reference/shard-differences.md", says: "Each shard follows its own clocks")
    static let expiryByOtherClock: Tolerance = Tolerance(
        "expiryByOtherClock", when: "Two states differ only in a key or in hash fields that are due by the later of their times.",
        page: "reference/shard-differences.md", says: "Equal expiry times in two shards are not one event.")
    static let idsByOtherClock: Tolerance = Tolerance(
        "idsByOtherClock", when: "Two copies of a stream store the same idempotent ids, and the later state tracks fewer.",
        page: "reference/shard-differences.md", says: "a stream's idempotent ids expire by the new shard's clocks")
    static let abortWithoutChange: Tolerance = Tolerance(
        "abortWithoutChange", when: "EXEC is aborted: the node has replaced its state since WATCH, or WATCH had no reply.",
        page: "reference/differences.md",
        says: "May also return null if the connection's only WATCH was refused, its node has installed a state file")
    static let forgottenScript: Tolerance = Tolerance(
        "forgottenScript", when: "EVALSHA after EVAL gets NOSCRIPT: the node has replaced its state, or the source is too long.",
        page: "reference/shard-differences.md",
        says: "EVALSHA can get `NOSCRIPT` if the node that received the EVAL has restarted, resynced or reached")
    static let forgottenOnceID: Tolerance = Tolerance(
        "forgottenOnceID", when: "A KV.ONCE executes again, and the clocks have skipped the day for which its id is kept.",
        page: "guides/retries.md", says: "After that, a retry executes the command again.")
    static let droppedOnceReply: Tolerance = Tolerance(
        "droppedOnceReply",
        when: "A retry of KV.ONCE learns only that it was executed, in a run with `once-max-replies` or a small quota.",
        page: "guides/retries.md", says: "or beyond `once-max-replies`, the cluster drops the oldest replies but keeps their ids")
}
