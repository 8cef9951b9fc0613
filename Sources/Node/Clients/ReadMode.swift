import Base
import Database

/// A connection's choice of read consistency (KV.CONSISTENCY).
struct ReadMode {
    /// Nil follows `read-consistency`.
    var consistency: ReadConsistency?
    /// Nil follows `read-max-staleness-ms`.
    var stalenessMilliseconds: Int?
    /// Whether its unanswered reads are in the queue of local reads (`ReadIndexQueue`).
    var isQueuedLocally: Bool = false
}
