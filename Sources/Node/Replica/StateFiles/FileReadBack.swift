import Base
import Database
import Storage

/// A file that this node has written, on its way back from the disk. Nothing relies on a file before it was read back, decoded whole, and
/// gave the digest that its record had: neither the log that it makes superfluous, nor the file whose place it takes, nor a snapshot.
///
/// The state in it is read without being put together, so it takes the memory of its largest element; or put together, where the state
/// is to be had.
final class FileReadBack {
    enum Progress {
        /// Bytes of the file must come.
        case waits
        case goesOn
        /// All of it was read, and every checksum fits.
        case whole
    }

    let name: FileName
    let byteCount: Int
    /// A read is on its way.
    private(set) var isReading = false
    /// Why the disk did not give the bytes.
    private var refusal: String?
    /// Bytes that were asked for.
    private(set) var asked = 0
    /// The file is what was written, and what was written can't be loaded.
    var isContentWrong: Bool { loader.isContentWrong }
    private var loader: StateFileLoader
    /// Bytes that came and are still to be verified.
    private let arrived = ByteBuffer()

    /// - Parameter keeps: whether the state is put together.
    init(
        _ name: FileName, byteCount: Int, kind: StateFileKind = .state, keeps: Bool, options: NodeOptions
    ) {
        self.name = name
        self.byteCount = byteCount
        loader = StateFileLoader(
            file: name.text, kind: kind, others: kind == .state ? [] : [.group, .channels, .manifest],
            clusterID: options.clusterID,
            nodeID: options.id, commands: options.commands, keeps: keeps)
    }

    /// What is to be read next; nil where enough has come, or is on its way.
    func nextPiece(max: Int) -> (offset: Int, count: Int)? {
        if isReading || !arrived.isEmpty || asked == byteCount { return nil }
        return (asked, min(max, byteCount - asked))
    }

    func asks(for count: Int) {
        asked += count
        isReading = true
    }

    /// Takes the bytes of a read.
    func take(_ bytes: ByteView) {
        isReading = false
        arrived.append(bytes)
    }

    /// The disk can't read what it has written.
    func refuse(_ reason: String) {
        isReading = false
        refusal = reason
    }

    /// Whether there is something to be decoded, or to be said.
    var canAdvance: Bool { loader.isInChunk || !arrived.isEmpty || refusal != nil || (asked == byteCount && !isReading) }

    /// Decodes about so many bytes more.
    ///
    /// - Throws: `damaged` and its like, naming the file: it can't be relied on.
    func advance(budgetBytes: Int) throws(StorageError) -> Progress {
        if let refusal { throw .damaged(file: name.text, offset: loader.received, reason: refusal) }
        var left = budgetBytes
        while left > 0 {
            if try loader.advance(&left) { continue }
            if arrived.isEmpty {
                if asked < byteCount || isReading { return .waits }
                try loader.end()
                return .whole
            }
            loader.append(arrived.view)
            arrived.removeAll()
        }
        return .goesOn
    }

    /// The bytes of a section that is not the database.
    func section(_ section: StateFileSection) -> ByteView { loader.section(section) }

    /// What the file holds, when it is whole (`StateFileLoader.finish`).
    func finish() throws(StorageError) -> (header: StateFileHeader, machine: StateMachine, digest: Digest) { try loader.finish() }

    func wrong(_ reason: String) -> StorageError { loader.wrong(reason) }
}
