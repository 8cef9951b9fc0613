/// The node's start-up and shutdown state.
struct Lifecycle {
    var isIncarnationDurable: Bool = false
    /// WAL records that must be durable before the node sends anything more (`RejoinGuard`).
    var awaitedRecords: Int = 0
    /// Another directory has served this node's id since this one, and no member has dialled this node yet (`Handshake`).
    var mayBeReplaced: Bool = false
    /// A graceful shutdown has begun.
    var isStopping: Bool = false
    /// The state machine has been told that this incarnation's connections are closing.
    var hasEndedIncarnation: Bool = false
    /// Nil if the driver has no memory that outlives the process.
    var crashHistory: CrashHistory?

    /// Whether the node may send to peers and take commands.
    var isActive: Bool { isIncarnationDurable && awaitedRecords == 0 }
}
