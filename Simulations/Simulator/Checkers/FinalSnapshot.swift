import Base
import DistributedSnapshot

/// The snapshot that a run takes after all faults have healed. It must be complete, within a few attempts.
struct FinalSnapshot {
    /// Nil until a node has accepted the latest request.
    private(set) var id: SnapshotID?
    private var attempts = 0
    private var requestedAt = Instant(nanoseconds: 0)

    var hasAttemptsLeft: Bool { attempts < 4 }

    func isRetryDue(at time: Instant) -> Bool { time >= requestedAt + .milliseconds(1_500) }

    mutating func noteRequest(at time: Instant) { (id, attempts, requestedAt) = (nil, attempts + 1, time) }

    mutating func noteAccepted(_ id: SnapshotID) { self.id = id }
}
