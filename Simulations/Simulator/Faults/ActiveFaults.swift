import Base
import Consensus

/// A period in which every new leader fails soon after its election (`FaultKind.huntLeaders`).
struct Hunt {
    var until: Instant
    /// The longest time that a leader survives.
    var grace: Nanoseconds
    /// Whether each leader is isolated (until the next one is) instead of crashed, which makes logs diverge.
    var isolates: Bool
}

/// The faults that last for a while or wait for a trigger. They are kept together because some of them suspend or cancel the
/// others.
final class ActiveFaults: Component {
    var armed = ArmedFaults()
    var hunt: Hunt?
    var plot: Plot?
    /// The deposed leader of `FaultKind.exileLeader` and the members that it knows. It stays down until it forms a quorum with
    /// newer members, or for three seconds.
    var exile: (machine: Machine, known: [NodeID])?
    var calm: Calm?

    /// Whether a fault may strike now. Scripted scenarios and liveness phases must not be disturbed.
    var maySpring: Bool { phase == .safety && plot == nil && calm == nil }

    /// Disks corrupt files and delay or fail reads only while faults are being injected.
    func setDiskFaults(_ disk: SimulatedDisk) {
        let mayFail = phase == .safety && calm == nil
        disk.losesFilesOneIn = mayFail ? options.filesLostOneIn : 0
        disk.speed.lateReadsOneIn = mayFail ? options.disk.lateReadsOneIn : 0
        disk.speed.failedReadsOneIn = mayFail ? options.disk.failedReadsOneIn : 0
    }
}
