import Base
import DistributedSnapshot

/// Decides which of a run's snapshots another cluster continues from, and remembers where each cut lies in the clients' history.
struct ContinuationPlanner {
    private static let countMax = 4

    /// Separate from the run's other generators, so continuations do not change the run itself.
    var random: RandomGenerator
    /// How many continuations have started.
    private(set) var count = 0
    /// A bug in restoring is planted, so every snapshot is restored.
    private let restoresEveryCut: Bool
    /// Cuts with a part that was recorded during a script. The entries that let the script finish may be in no log of the cut, so
    /// such a cut can be restored but not resumed.
    private var cutsInScripts: [SnapshotID] = []
    private var recordMarks: [SnapshotID: (first: UInt64, last: UInt64)] = [:]

    init(random: RandomGenerator, restoresEveryCut: Bool) { (self.random, self.restoresEveryCut) = (random, restoresEveryCut) }

    /// Notes that a node recorded its state when the history was at `mark`.
    mutating func noteRecord(_ id: SnapshotID, at mark: UInt64, isInScript: Bool) {
        if isInScript { cutsInScripts.append(id) }
        recordMarks[id] = (recordMarks[id]?.first ?? mark, mark)
    }

    /// The positions in the history of a cut's first and last record.
    func marks(of id: SnapshotID) -> (first: UInt64, last: UInt64)? { recordMarks[id] }

    /// Draws whether a cluster continues from the snapshot that has just ended.
    mutating func drawWhetherToContinue() -> Bool {
        (restoresEveryCut || count < Self.countMax) && random.chance(1, in: restoresEveryCut ? 1 : 3)
    }

    /// Draws whether the same nodes resume from a complete cut. Otherwise it is restored into a new cluster.
    mutating func drawWhetherToResume(_ id: SnapshotID) -> Bool {
        !restoresEveryCut && !cutsInScripts.contains(id) && random.chance(1, in: 2)
    }

    mutating func noteStarted() { count += 1 }
}
