import Base
import Commands
import Consensus
import Database
import Node
import Storage

/// Checks the contents of state files. A value encoding counts as covered once a file with such a value has been read back.
extension Simulation {
    /// Reads a sample of the state files that a node has just written.
    func noticeStateFile(_ machine: Machine, _ node: Node) throws(Violation) {
        if fileSampler.samplesStateFile(of: machine.index, written: node.stateFilesWritten) { try readStateFile(of: machine) }
    }

    /// Reads a node's newest state file as a restart would. It must be intact and hold the state as of its last entry.
    func readStateFile(of machine: Machine) throws(Violation) {
        guard !machine.isSpoiled, !machine.hasRottenStateFile,
            // Skip files that the disk corrupted when they were written: the node does not rely on them.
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
        // Before the first membership change, a node uses the members that it was started with.
        if let known = membership.applied[state.appliedIndex], known.newestID != NodeID(0), known != header.configuration {
            throw Violation(.vote, "node \(machine.id) has a state file with other members than entry \(state.appliedIndex) had")
        }
        if isCorrupted(state) { return }
        let digest = state.digest()
        try digests.applied(machine.id, through: state.appliedIndex, digest: digest.high ^ digest.low)
        statistics.forms.formUnion(FormSurvey(state).forms)
    }
}
