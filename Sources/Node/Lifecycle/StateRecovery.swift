import Base
import Consensus
import Database
import Storage

/// Finds and loads a group's newest intact state file. A damaged file is skipped, which is safe only if the log reaches back to
/// an older file. `requireNoGap` checks that after the log is read.
package struct StateRecovery {
    private let source: any RecoverySource
    private let identity: NodeIdentity
    private let group: GroupID
    private let commands: CommandTable
    private let report: (Int, Int) -> Void
    /// The state from the loaded file; nil if there is none.
    package private(set) var machine: StateMachine?
    /// The group's members in the loaded file.
    private(set) var configuration: Configuration?
    /// The state machine's change count in the loaded file, before log replay.
    private(set) var changes: UInt64 = 0
    /// The usable files, ascending by index. The last one is loaded; for the others, only the header is verified.
    private(set) var files: [StateFile] = []
    /// The log time of the loaded file's state.
    private(set) var time = WallTime(microseconds: 0)
    /// The damaged files, newest first.
    private(set) var unusable: [(name: FileName, error: StorageError)] = []
    /// Leftover temporary files that were never finished.
    private(set) var unfinished: [FileName] = []

    package init(
        _ source: any RecoverySource, identity: NodeIdentity, group: GroupID, commands: CommandTable,
        progress: @escaping (Int, Int) -> Void
    ) {
        self.source = source
        self.identity = identity
        self.group = group
        self.commands = commands
        report = progress
    }

    /// - Throws: the errors of `source`, and an error for a file of another node, cluster or version. Damaged files go to
    ///   `unusable` instead.
    package mutating func run() throws(StorageError) {
        var names: [(name: FileName, index: LogIndex)] = []
        for name in try source.list() {
            if let found = StateFileFormat.stateFile(name), found.group == group {
                names.append((name, found.index))
            } else if StateFileFormat.isUnfinished(name) {
                unfinished.append(name)
            }
        }
        names = names.ordered { $0.index > $1.index }
        unfinished = unfinished.ordered { $0.text < $1.text }
        for (name, index) in names {
            do throws(StorageError) {
                files.insert(try machine == nil ? load(name, index) : readHeader(name, index), at: 0)
            } catch {
                guard case .damaged = error else { throw error }
                unusable.append((name, error))
            }
        }
    }

    private func readHeader(_ name: FileName, _ index: LogIndex) throws(StorageError) -> StateFile {
        var reader = StateFileReader(file: name.text, clusterID: identity.clusterID, nodeID: identity.nodeID)
        let buffer = ByteBuffer(capacity: StateFileFormat.headerBytes)
        try source.read(name, offset: 0, count: StateFileFormat.headerBytes, into: buffer)
        reader.append(buffer.view)
        guard case .header(let header) = try reader.next() else {
            throw .damaged(file: name.text, offset: buffer.count, reason: "it ends inside its header")
        }
        guard header.group == group, header.index == index else {
            throw .damaged(
                file: name.text, offset: 0,
                reason: "it is the state file of group \(header.group) through entry \(header.index), under another name")
        }
        return StateFile(
            name: name, fileID: header.fileID, index: header.index, term: header.term, byteCount: try source.size(of: name))
    }

    private static let chunkBytes = 1 << 20

    private mutating func load(_ name: FileName, _ index: LogIndex) throws(StorageError) -> StateFile {
        let found = try readHeader(name, index)
        var loader = StateFileLoader(file: name.text, clusterID: identity.clusterID, nodeID: identity.nodeID, commands: commands)
        let buffer = ByteBuffer(capacity: StateRecovery.chunkBytes)
        var offset = 0
        while offset < found.byteCount {
            buffer.removeAll(keeping: StateRecovery.chunkBytes)
            try source.read(name, offset: offset, count: min(StateRecovery.chunkBytes, found.byteCount - offset), into: buffer)
            if buffer.isEmpty { break }
            offset += buffer.count
            try loader.load(buffer.view)
            report(offset, found.byteCount)
        }
        let loaded = try loader.finish()
        machine = loaded.machine
        configuration = loaded.header.configuration
        changes = loaded.machine.changes
        time = loaded.header.time
        return found
    }

    /// Throws if the log starts after the newest usable state file, which leaves a gap.
    package func requireNoGap(base: LogIndex) throws(StorageError) {
        let reached = files.last?.index ?? .zero
        if base <= reached { return }
        let lack = "the log starts after entry \(base), and no other state file reaches it"
        for (_, error) in unusable {
            if case .damaged(let file, let offset, let reason) = error {
                throw .damaged(file: file, offset: offset, reason: "\(reason); \(lack)")
            }
        }
        throw .damaged(
            file: StateFileFormat.fileName(group: group, index: base).text, offset: 0,
            reason: "a state file through entry \(base) or later is missing: the log starts after it"
                + (reached > .zero ? ", and the newest one here ends with entry \(reached)" : ""))
    }
}
