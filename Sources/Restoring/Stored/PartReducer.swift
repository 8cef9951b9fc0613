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
    /// Only for a database that differs from the stored one, whose outline can't be read there.
    private var loader: SnapshotPartFile.Loader?

    /// - Parameter file: the part's name in error messages.
    package init(file: String, _ header: StateFileHeader, _ derivation: Derivation, commands: CommandTable) {
        sections = PartSections(file: file, clusterID: header.clusterID, nodeID: header.nodeID)
        self.derivation = derivation
        if derivation.entries.isEmpty { return }
        loader = SnapshotPartFile.Loader(file: file, clusterID: header.clusterID, nodeID: nil, commands: commands, survey: survey)
    }

    package mutating func append(_ bytes: ByteView) throws(StorageError) {
        try sections.append(bytes)
        try loader?.append(bytes)
    }

    /// Returns the new file's bytes, in order.
    package mutating func finish() throws(StorageError) -> [DiskBlock] {
        let header: StateFileHeader = try sections.finish()
        if let machine = try loader?.finish().machine { derivation.outline = StateOutline(survey, machine) }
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
