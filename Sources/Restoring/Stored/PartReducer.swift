import Base
import Database
import Node
import Storage

/// Verifies a part's checksums, and keeps its sections other than the database.
struct PartSections {
    private(set) var hasDatabase: Bool = false
    private var reader: StateFileReader
    private var sections: [StateFileSection: ByteBuffer] = [:]

    init(file: String, clusterID: ClusterID, nodeID: NodeID?) {
        reader = StateFileReader(file: file, kind: .snapshotPart, clusterID: clusterID, nodeID: nodeID)
    }

    subscript(section: StateFileSection) -> ByteView { sections[section]?.view ?? .empty }

    mutating func append(_ bytes: ByteView) throws(StorageError) {
        reader.append(bytes)
        while let item = try reader.next() {
            switch item {
            case .header, .end: break
            case .chunk(.database, _): hasDatabase = true
            case .chunk(let section, let content):
                if sections[section] == nil { sections[section] = ByteBuffer() }
                sections[section]?.append(content)
            }
        }
    }

    mutating func skip(_ byteCount: Int) throws(StorageError) { try reader.skip(byteCount) }

    func finish() throws(StorageError) -> StateFileHeader {
        try reader.finish()
        guard let header = reader.header else { unreachable("a complete file has a header") }
        return header
    }
}

/// Turns the part that a node serves into the file of a `StoredPart`, in which a `Derivation` replaces the database.
package struct PartReducer {
    private var sections: PartSections
    private var derivation: Derivation
    private let survey: StateSurvey = StateSurvey()
    /// Only for a database that differs from the stored one, and whose node has no outline.
    private var loader: SnapshotPartFile.Loader?

    /// - Parameters:
    ///   - file: the part's name in error messages.
    ///   - outline: the node's own. With it, the database may be skipped.
    package init(
        file: String, _ header: StateFileHeader, _ derivation: Derivation, outline: StateOutline? = nil, commands: CommandTable
    ) {
        sections = PartSections(file: file, clusterID: header.clusterID, nodeID: header.nodeID)
        self.derivation = derivation
        if derivation.entries.isEmpty { return }
        self.derivation.outline = outline
        if outline != nil { return }
        loader = SnapshotPartFile.Loader(file: file, clusterID: header.clusterID, nodeID: nil, commands: commands, survey: survey)
    }

    package mutating func append(_ bytes: ByteView) throws(StorageError) {
        try sections.append(bytes)
        try loader?.append(bytes)
    }

    /// Leaves out the database, which must come next.
    package mutating func skipDatabase(byteCount: Int) throws(StorageError) {
        check(loader == nil, "a database is skipped only if its outline is known")
        try sections.skip(byteCount)
    }

    /// Returns the new file's bytes, in order.
    package mutating func finish() throws(StorageError) -> [DiskBlock] {
        let header: StateFileHeader = try sections.finish()
        if let machine = try loader?.finish().machine { derivation.outline = StateOutline(survey, ShardOutline(machine)) }
        loader = nil
        let encoded: ByteBuffer = ByteBuffer()
        derivation.encode(into: encoded)
        var writer: StateFileWriter = StateFileWriter(name: StoredPart.fileName(of: header.nodeID), header: header)
        writer.append(sections[.group], to: .group)
        withExtendedLifetime(encoded) { writer.append(encoded.view, to: Derivation.section) }
        writer.append(sections[.channels], to: .channels)
        writer.finish()
        return writer.takeOperations().compactMap { if case .extend(_, _, let block) = $0 { block } else { nil } }
    }
}
