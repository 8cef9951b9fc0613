import Base
import Consensus
import Storage

// What becomes of what recovery found; `Node.init` has the order of its steps.
extension Node {
    /// Takes over what recovery found of state files.
    func take(_ states: StateRecovery) {
        group.files.files = states.files
        group.files.savedAt = states.files.isEmpty ? now.wall : states.time
        group.files.changesAtSave = states.changes
        for (name, error) in states.unusable {
            log(.error, "\(error); it is passed over: recovery began with an older one and more of the log")
            meets("stateFilePassedOver")
            group.files.unusable.append(name)
        }
        while group.files.files.count > 2 { group.files.toDiscard.append(group.files.files.removeFirst().name) }
        for name in states.unfinished where !isPlanted("unfinishedFilesStay") {
            _ = log.emit(.remove(name: name), into: &effects.disk)
        }
        if let newest = group.files.newest {
            log(.notice, "state file through entry \(newest.index), \(newest.byteCount >> 10) KiB")
        }
        group.files.logMark = -log.bytes(behind: group.files.newest?.index ?? .zero, of: group.id)
    }

    /// Says what recovery found, for the operator.
    func describeRecovery(_ report: RecoveryReport) {
        log(
            .notice,
            "node \(id), run \(incarnation): log of \(report.segments) segments, \(report.frames) frames read; last entry \(group.raft.lastIndex), term \(group.raft.term), applied \(group.machine.appliedIndex)"
        )
        if let torn = report.tornTail { log(.notice, "\(torn)") }
    }
}
