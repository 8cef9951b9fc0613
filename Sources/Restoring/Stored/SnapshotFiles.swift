import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage
import Structures

/// Reads the parts and states of a snapshot directory. Only `load` holds a database in memory.
package final class SnapshotFiles {
    /// A node's database in memory.
    package struct Loaded {
        package let machine: StateMachine
        /// Set if it was derived, and differs from the one that the node had.
        package let mismatch: StorageError?
    }

    /// A file with a database that has passed verification.
    private struct Surveyed {
        let header: StateFileHeader
        let digest: UInt64
        let outline: StateOutline
    }

    private static let stepBytes: Int = 1 << 18

    private let source: any RecoverySource
    private let path: String
    private let clusterID: ClusterID
    private let commands: CommandTable
    private let progress: (Int, Int) -> Void
    /// Several parts share a state file, which is read only once for them.
    private var surveyed: [FileName: Result<Surveyed, StorageError>] = [:]

    /// - Parameters:
    ///   - source: the directory. It must decompress its files.
    ///   - path: its name in error messages.
    ///   - progress: called with the bytes read of a file, and its size.
    package init(
        _ source: any RecoverySource, path: String, clusterID: ClusterID, commands: CommandTable,
        progress: @escaping (Int, Int) -> Void = { _, _ in }
    ) {
        self.source = source
        self.path = path
        self.clusterID = clusterID
        self.commands = commands
        self.progress = progress
    }

    /// Reads and verifies a `node-N.part`, but not the state file that it refers to.
    package func part(_ name: FileName) throws(StorageError) -> StoredPart {
        var sections: PartSections = PartSections(file: label(name), clusterID: clusterID, nodeID: nil)
        defer { withExtendedLifetime(sections) {} }
        try read(name) { (bytes) throws(StorageError) in
            try sections.append(bytes)
            return !sections.hasDatabase
        }
        if sections.hasDatabase {
            let (file, found): (SnapshotPartFile, Surveyed) = try survey(name)
            surveyed[name] = .success(found)
            return StoredPart(name: name, header: file.header, state: file.state, part: file.part, derivation: nil)
        }
        let header: StateFileHeader = try sections.finish()
        let (state, part): (LocalState, SnapshotPart) = try SnapshotPartFile.decode(
            file: label(name), header, state: sections[.group], channels: sections[.channels])
        if let version = unknownVersion(sections[Derivation.section], magic: Derivation.magic, known: 1...Derivation.version) {
            throw .unsupportedVersion(file: label(name), version: version)
        }
        guard let derivation = Derivation(decoding: sections[Derivation.section]) else {
            throw damaged(name, "it has no database, and no valid reference to one")
        }
        return StoredPart(name: name, header: header, state: state, part: part, derivation: derivation)
    }

    /// Verifies every key of the part's state file, and that the part's entries continue it.
    package func outline(of part: StoredPart) throws(StorageError) -> StateOutline {
        let name: FileName = part.stateFileName
        let result: Result<Surveyed, StorageError> =
            surveyed[name] ?? Result { () throws(StorageError) in try survey(name).found }
        surveyed[name] = result
        let base: Surveyed = try result.get()
        try requireBase(base.header, digest: base.digest, of: part)
        return part.derivation?.outline ?? base.outline
    }

    /// Loads the part's state file, and applies the part's entries to it.
    package func load(_ part: StoredPart) throws(StorageError) -> Loaded {
        let base: SnapshotPartFile = try stateFile(part.stateFileName, survey: nil)
        try requireBase(base.header, digest: base.part.summary.stateDigest, of: part)
        guard let entries = part.derivation?.entries, !entries.isEmpty else {
            return Loaded(machine: base.machine, mismatch: nil)
        }
        for entry in entries {
            let version: ClusterVersion = base.machine.clusterVersion
            if version > .newest { throw .unsupportedVersion(file: label(part.name), version: UInt32(version.rawValue)) }
            base.machine.apply([entry])
        }
        let digest: Digest = base.machine.digest()
        let reason: String = "applying its entries to \(part.stateFileName) does not give the digest that its node recorded"
        let matches: Bool = digest.high ^ digest.low == part.part.summary.stateDigest
        return Loaded(machine: base.machine, mismatch: matches ? nil : damaged(part.name, reason))
    }

    /// The part as its node recorded it, with a database of its own.
    package func wholePart(_ name: FileName) throws(StorageError) -> SnapshotPartFile {
        let stored: StoredPart = try part(name)
        let loaded: Loaded = try load(stored)
        if let mismatch = loaded.mismatch { throw mismatch }
        return SnapshotPartFile(stored.header, stored.state, loaded.machine, stored.part)
    }

    private func requireBase(_ base: StateFileHeader, digest: UInt64, of part: StoredPart) throws(StorageError) {
        guard let derivation = part.derivation else { return }
        guard base.snapshot == part.header.snapshot, base.nodeID == derivation.base else {
            throw damaged(part.stateFileName, "it is the state of node \(base.nodeID) in snapshot \(base.snapshot)")
        }
        guard derivation.leads(from: base, to: part.header),
            !derivation.entries.isEmpty || digest == part.part.summary.stateDigest
        else { throw damaged(part.name, "it does not continue \(part.stateFileName)") }
    }

    private func survey(_ name: FileName) throws(StorageError) -> (file: SnapshotPartFile, found: Surveyed) {
        let survey: StateSurvey = StateSurvey()
        let file: SnapshotPartFile = try stateFile(name, survey: survey)
        return (
            file,
            Surveyed(
                header: file.header, digest: file.part.summary.stateDigest,
                outline: StateOutline(survey, ShardOutline(file.machine)))
        )
    }

    private func stateFile(_ name: FileName, survey: StateSurvey?) throws(StorageError) -> SnapshotPartFile {
        var loader: SnapshotPartFile.Loader = SnapshotPartFile.Loader(
            file: label(name), clusterID: clusterID, nodeID: nil, commands: commands, survey: survey)
        try read(name) { (bytes) throws(StorageError) in
            try loader.append(bytes)
            return true
        }
        return try loader.finish()
    }

    /// Passes on a file's content until `take` returns false.
    private func read(_ name: FileName, _ take: (ByteView) throws(StorageError) -> Bool) throws(StorageError) {
        let buffer: ByteBuffer = ByteBuffer(capacity: Self.stepBytes)
        defer { withExtendedLifetime(buffer) {} }
        do throws(StorageError) {
            let size: Int = try source.size(of: name)
            for offset in stride(from: 0, to: size, by: Self.stepBytes) {
                buffer.truncate(to: 0)
                try source.read(name, offset: offset, count: Self.stepBytes, into: buffer)
                if try !take(buffer.view) { return }
                progress(offset + buffer.count, size)
            }
        } catch {
            switch error {
            // The source knows only the file's name.
            case .damaged(_, let offset, let reason): throw .damaged(file: label(name), offset: offset, reason: reason)
            // The shard's other files may still be usable.
            case .system(_, _, let reason): throw damaged(name, "it can't be read: \(reason)")
            default: throw error
            }
        }
    }

    private func label(_ name: FileName) -> String { "'\(path)/\(name)'" }

    private func damaged(_ name: FileName, _ reason: String) -> StorageError {
        .damaged(file: label(name), offset: 0, reason: reason)
    }
}
