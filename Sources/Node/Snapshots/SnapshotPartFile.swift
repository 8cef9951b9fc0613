import Base
import Database
import DistributedSnapshot
import Storage
import Structures

/// A node's part of a distributed snapshot, read from its file, for checkers and tools. Every byte is verified during reading,
/// and the sections are checked against each other at the end.
package struct SnapshotPartFile {
    package let header: StateFileHeader
    package internal(set) var state: LocalState
    /// The database at the moment of recording.
    package let machine: StateMachine
    package internal(set) var part: SnapshotPart

    /// Loads a part file chunk by chunk.
    package struct Loader {
        private var loader: StateFileLoader

        /// - Parameters:
        ///   - file: the file's name in error messages.
        ///   - survey: if given, the database is verified but not built.
        package init(file: String, clusterID: ClusterID, nodeID: NodeID?, commands: CommandTable, survey: StateSurvey? = nil) {
            loader = StateFileLoader(
                file: file, kind: .snapshotPart, others: [.group, .channels], clusterID: clusterID, nodeID: nodeID,
                commands: commands, buildsState: survey == nil, survey: survey)
        }

        /// Takes the next bytes.
        ///
        /// - Throws: `damaged`, `wrongIdentity`, `unsupportedVersion`, naming the file.
        package mutating func append(_ bytes: ByteView) throws(StorageError) { try loader.load(bytes) }

        /// Call after the last bytes.
        ///
        /// - Throws: the errors of `append`, also if the sections contradict each other.
        package mutating func finish() throws(StorageError) -> SnapshotPartFile {
            let (header, machine, digest) = try loader.finish()
            return try SnapshotPartFile(
                file: loader.file, header, state: loader.section(.group), machine, digest: digest,
                channels: loader.section(.channels))
        }
    }

    package init(_ header: StateFileHeader, _ state: LocalState, _ machine: StateMachine, _ part: SnapshotPart) {
        self.header = header
        self.state = state
        self.machine = machine
        self.part = part
    }

    /// Assembles a part from the sections of its file.
    ///
    /// - Parameter digest: the state's digest, computed from the bytes that were read.
    /// - Throws: `damaged` or `unsupportedVersion` if a section can't be read or the sections contradict each other.
    init(
        file: String, _ header: StateFileHeader, state: ByteView, _ machine: StateMachine, digest: Digest, channels: ByteView
    ) throws(StorageError) {
        let (state, part): (LocalState, SnapshotPart) = try Self.decode(file: file, header, state: state, channels: channels)
        guard digest.high ^ digest.low == part.summary.stateDigest, header.index == machine.appliedIndex,
            header.term == machine.appliedTerm
        else {
            throw .damaged(file: file, offset: StateFileFormat.headerBytes, reason: "its database does not match its summary")
        }
        self.init(header, state, machine, part)
    }

    /// Decodes the sections other than the database, and checks them against the header.
    package static func decode(
        file: String, _ header: StateFileHeader, state: ByteView, channels: ByteView
    ) throws(StorageError) -> (LocalState, SnapshotPart) {
        func damaged(_ reason: String) -> StorageError {
            .damaged(file: file, offset: StateFileFormat.headerBytes, reason: reason)
        }
        if let version = unknownVersion(state, magic: LocalState.magic, known: LocalState.version...LocalState.version)
            ?? SnapshotPart.unknownVersion(of: channels)
        {
            throw .unsupportedVersion(file: file, version: version)
        }
        guard let state = LocalState(decoding: state) else { throw damaged("its Raft group section can't be read") }
        guard let part = SnapshotPart(decoding: channels) else {
            throw damaged("its channel section can't be read, or a channel's checksum does not match")
        }
        guard state.appliedIndex == header.index, header.snapshot == part.id.rawValue,
            state.nodeIncarnation == part.nodeIncarnation,
            header.nodeID == part.nodeIncarnation.node
        else { throw damaged("its sections are from different points in time or different nodes") }
        return (state, part)
    }
}
