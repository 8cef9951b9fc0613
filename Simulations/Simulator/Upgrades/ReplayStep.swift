import Base
import Consensus
import Database
import Node
import Restoring
import Storage

/// Consecutive entries of a log, as the data directory of a node that has yet to apply them, and the state that they must give.
///
/// The node is one of two voters. Without the other it is never elected, and so adds nothing to the log.
package struct ReplayStep {
    /// The lowest `--state-file-log-bytes`.
    private static let logBytesMin: Int = 64 << 10

    package let identity: NodeIdentity
    package let first: LogIndex
    package private(set) var last: LogIndex = .zero
    /// A state file of the state after `last`.
    package private(set) var expected: [UInt8] = []
    private let termBefore: Term
    private let directory: MemoryDirectory = MemoryDirectory()

    /// The data directory.
    package var files: [(name: FileName, bytes: [UInt8])] {
        directory.files.keys.ordered { $0.text < $1.text }.map { ($0, directory.files[$0] ?? []) }
    }

    /// The file that the node writes after it has applied the entries.
    package var resultName: FileName { StateFileFormat.fileName(group: .first, index: last) }

    init(from machine: StateMachine, _ identity: NodeIdentity) {
        self.identity = identity
        first = machine.appliedIndex.next
        termBefore = machine.appliedTerm
        directory.install(NodeIdentity.fileName, identity.encode())
        save(machine, to: directory)
    }

    /// - Parameter machine: the state after the entries.
    mutating func finish(with entries: [Entry], at machine: StateMachine) {
        last = machine.appliedIndex
        let result: MemoryDirectory = MemoryDirectory()
        save(machine, to: result)
        expected = result.files[resultName] ?? []

        // A node without a leader refuses SAVE. But it writes a state file if its log is longer than the last one, and this
        // uncommitted entry makes it so. The target of a move waits longer, by up to the size of its data.
        let paddingBytes: Int = 2 * max(Self.logBytesMin, directory.files.values.map(\.count).max() ?? 0) + machine.dataBytes
        let padding: Entry = Entry(
            term: machine.appliedTerm, index: last.next, kind: .command, payload: [UInt8](repeating: 0, count: paddingBytes))
        let log: WriteAheadLog = directory.createLog(of: identity, options: LogOptions(segmentBytes: 256 << 10))
        log.append(incarnation: Incarnation(1))
        if first.previous > .zero { log.restart(group: .first, after: first.previous, term: termBefore) }
        log.append(
            RaftEffects.Persist(
                sequence: 1, hardState: HardState(term: machine.appliedTerm), entries: entries + [padding], commitHint: last),
            group: .first)
        log.seal()
        directory.write(log)
    }

    private func save(_ machine: StateMachine, to directory: MemoryDirectory) {
        let voters: [NodeID] = [1, 2].map(identity.nodeID.shard.node)
        var stream: RestoredDirectory = RestoredDirectory(machine, identity: identity, voters: voters, fileID: 1)
        while case let actions = stream.next(), !actions.isEmpty { actions.forEach(directory.perform) }
    }
}
