import Base

/// The events of a run. Machines, links and clients are identified by index, and `generation` is a machine's `Machine.generation`.
enum Event: Sendable {
    /// A node runs one iteration of its event loop.
    case turn(machine: Int)
    /// A node's timer may have expired.
    case wake(machine: Int, generation: UInt64)
    /// A disk operation completes.
    case disk(machine: Int, generation: UInt64, number: UInt64)
    /// The next chunk that `side` sent arrives, or the end of its stream.
    case arrive(link: Int, side: Int)
    /// An attempt to connect to a peer completes.
    case dialled(from: Int, generation: UInt64, to: Int)
    /// One side detects by timeout that its connection is broken.
    case broken(link: Int, side: Int)
    /// A connection breaks.
    case reset(link: Int)
    /// A client's timer.
    case client(Int, epoch: UInt64)
    /// A client's attempt to connect to a node completes.
    case clientDialled(Int, epoch: UInt64, machine: Int)
    case restart(machine: Int, generation: UInt64)
    /// A node is due to be restarted with the current release.
    case upgrade(machine: Int)
    case finalizeUpgrade
    /// The next fault is due.
    case fault
    /// A fault strikes that was triggered by a fork.
    case triggeredFault
    /// A fault strikes a node that has just entered the role that the fault waited for.
    case aimedFault(FaultKind, machine: Int)
    /// Checks whether a bare quorum has elected a leader (`LivenessPhase`).
    case livenessCheck
    /// An isolated leader crashes and stays down for a long time (`FaultKind.deposeLeader`).
    case crashDeposedLeader
    /// A partition heals, unless a newer one has replaced it.
    case heal(partition: UInt64)
    /// A disk returns to its normal speed.
    case diskRecovers(machine: Int)
    /// This disk becomes the slow one in a timed run.
    case diskSlows(machine: Int)
    /// A full disk has free space again.
    case diskSpaceFreed(machine: Int)
    case networkRecovers
    /// A slow client resumes reading.
    case readerRecovers(link: Int)
    /// A machine fails, as scheduled by an earlier fault.
    case fail(machine: Int, generation: UInt64)
    /// A machine loses power, and all data in flight on its peer connections is lost.
    case powerOff(machine: Int, generation: UInt64)
    /// Checks whether the current phase is over.
    case phase
}
