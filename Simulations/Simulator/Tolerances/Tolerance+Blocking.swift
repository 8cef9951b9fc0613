extension Tolerance {
    /// Blocking commands, queues and streams.
    static let blocking: [Tolerance] = [
        redeliveryAfterStop, redeliveryAfterAbsence, rewoundGroupWakesNoReader, rollbackWakesReader,
    ]

    static let redeliveryAfterStop: Tolerance = Tolerance(
        "redeliveryAfterStop", when: "an element was sent, and the log ends its node's incarnation before the confirmation",
        page: "internals/blocking.md", says: "The element is delivered and also requeued, so it is delivered twice.")
    static let redeliveryAfterAbsence: Tolerance = Tolerance(
        "redeliveryAfterAbsence",
        when: "an element was sent, and the leader gives up on its node after at least half of the requeue timeout",
        page: "internals/blocking.md", says: "The node is paused or partitioned for more than 30 s at that moment.")
    static let rewoundGroupWakesNoReader: Tolerance = Tolerance(
        "rewoundGroupWakesNoReader",
        when: "XREADGROUP stays blocked although it has data, and only the stream's groups have changed since its last write.",
        page: "internals/blocking.md", says: "XGROUP SETID wakes no client, as in Redis.")
    static let rollbackWakesReader: Tolerance = Tolerance(
        "rollbackWakesReader", when: "After a rollback, a stream has changed that already had entries for a blocked XREADGROUP.",
        page: "internals/blocking.md", says: "or when a rollback restores the key")
}
