import Base
import Commands
import Consensus
import Database
import Node
import Storage

/// What the state files hold: a form in which values are stored counts as met when a file with such a value was read back.
extension Simulation {
    /// Reads one in so many of the state files that a node has just written.
    func noticeStateFile(_ machine: Machine, _ node: Node) throws(Violation) {
        if fileSampler.samplesStateFile(of: machine.index, written: node.stateFilesWritten) { try readStateFile(of: machine) }
    }

    /// Reads a node's newest state file from its disk, as its next start would: it must be whole, and the state after its entry.
    func readStateFile(of machine: Machine) throws(Violation) {
        guard !machine.isSpoiled, !machine.hasRottenStateFile,
            // What the disk has lost is what the node does not rely on.
            let name = machine.disk.stateFiles.last(where: { !machine.disk.lost.contains($0) })
        else { return }
        var loader = StateFileLoader(
            file: name.text, clusterID: machine.identity.clusterID, nodeID: machine.id, commands: .standard)
        let state: StateMachine
        let header: StateFileHeader
        do {
            let bytes = ByteBuffer()
            try machine.disk.read(name, offset: 0, count: try machine.disk.size(of: name), into: bytes)
            try loader.load(bytes.view)
            (header, state, _) = try loader.finish()
        } catch {
            throw Violation(.recovery, "node \(machine.id) has a state file that can't be loaded: \(error)")
        }
        // Before the first change a node goes by the members of its start.
        if let known = membership.applied[state.appliedIndex], known.newestID != NodeID(0), known != header.configuration {
            throw Violation(.vote, "node \(machine.id) has a state file with other members than entry \(state.appliedIndex) had")
        }
        if isCorrupted(state) { return }
        let digest = state.digest()
        try digests.applied(machine.id, through: state.appliedIndex, digest: digest.high ^ digest.low)
        statistics.forms.formUnion(FormSurvey(state).forms)
    }
}
