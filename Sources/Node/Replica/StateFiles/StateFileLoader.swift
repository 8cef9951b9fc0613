import Base
import Database
import Storage

/// A state file, or a node's part of a snapshot, read from its bytes as they come: every chunk is verified, the database put together or only read, the
/// other sections kept. Whatever reads such a file whole does so with this.
package struct StateFileLoader {
    /// The file is what was written, and what was written can't be loaded.
    private(set) var isContentWrong = false
    private var reader: StateFileReader
    private let database: StateLoader
    /// What may be in the file besides the database.
    private let others: [StateFileSection]
    private var sections: [StateFileSection: ByteBuffer] = [:]
    /// What is left of the chunk that is being decoded.
    private var chunk = ByteView.empty

    /// - Parameters:
    ///   - file: what messages call it.
    ///   - nodeID: whose it must be; nil for anybody's of the cluster.
    ///   - keeps: whether the state is put together. If not, it takes the memory of its largest element.
    package init(
        file: String, kind: StateFileKind = .state, others: [StateFileSection] = [], clusterID: ClusterID, nodeID: NodeID?,
        commands: CommandTable, keeps: Bool = true
    ) {
        reader = StateFileReader(file: file, kind: kind, clusterID: clusterID, nodeID: nodeID)
        database = StateLoader(table: commands, keeps: keeps)
        self.others = others
    }

    var file: String { reader.file }
    /// Bytes that came in.
    var received: Int { reader.received }
    var header: StateFileHeader? { reader.header }
    /// Whether some of a chunk is still to be decoded.
    var isInChunk: Bool { !chunk.isEmpty }

    /// Takes the next bytes and decodes all that they make whole.
    ///
    /// - Throws: `damaged`, `wrongIdentity`, `unsupportedVersion`, naming the file.
    package mutating func load(_ bytes: ByteView) throws(StorageError) {
        append(bytes)
        var budget = Int.max
        while try advance(&budget) {}
    }

    /// Takes the next bytes; `advance` decodes them.
    mutating func append(_ bytes: ByteView) {
        check(chunk.isEmpty, "a chunk is decoded before more comes")
        reader.append(bytes)
    }

    /// Decodes about so many bytes; false when more must come first.
    mutating func advance(_ budgetBytes: inout Int) throws(StorageError) -> Bool {
        while budgetBytes > 0 {
            if !chunk.isEmpty {
                let piece = chunk.slice(0, min(budgetBytes, chunk.count))
                do throws(StateFormatError) { try database.load(piece) } catch { throw wrong(error) }
                chunk = chunk.dropFirst(piece.count)
                budgetBytes -= piece.count
                continue
            }
            switch try reader.next() {
            case .header, .end: break
            case .chunk(.database, let content): chunk = content
            case .chunk(let section, let content):
                if !others.contains(section) { throw wrong("it contains an unexpected section \(section)") }
                let bytes = sections[section] ?? ByteBuffer()
                sections[section] = bytes
                bytes.append(content)
                budgetBytes -= content.count
            case nil: return false
            }
        }
        return true
    }

    /// The bytes of a section that is not the database.
    func section(_ section: StateFileSection) -> ByteView { sections[section]?.view ?? .empty }

    /// To be called when no more bytes come.
    ///
    /// - Throws: `damaged` when the file is not whole.
    func end() throws(StorageError) { try reader.finish() }

    /// What the whole file holds: its header, its state (without keys where those were not kept), and the digest of all of it.
    package mutating func finish() throws(StorageError) -> (header: StateFileHeader, machine: StateMachine, digest: Digest) {
        try end()
        guard let header = reader.header else { throw wrong("it has no header") }
        let machine: StateMachine
        do throws(StateFormatError) { machine = try database.finish() } catch { throw wrong(error) }
        guard let digest = database.digest, machine.appliedIndex == header.index, machine.appliedTerm == header.term else {
            throw wrong("its state is at entry \(machine.appliedIndex), but its header says \(header.index)")
        }
        return (header, machine, digest)
    }

    /// What was written by a newer release is whole, though it can't be read here.
    private mutating func wrong(_ error: StateFormatError) -> StorageError {
        if case .unknownVersion(let version) = error.reason { return .unsupportedVersion(file: file, version: version) }
        return wrong(error.text)
    }

    /// Notes that the file's content is not what it should be.
    mutating func wrong(_ reason: String) -> StorageError {
        isContentWrong = true
        return .damaged(file: reader.file, offset: reader.offset, reason: reason)
    }
}
