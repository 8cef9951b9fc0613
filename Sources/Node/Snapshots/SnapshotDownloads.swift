import Base
import DistributedSnapshot
import RESP
import Storage

/// Reads chunks of snapshot files for KV.SNAPSHOT FETCH.
final class SnapshotDownloads: NodeComponent {
    private let disk: Disk
    private let clients: ClientTable
    private let archive: SnapshotArchive
    private let responder: Responder
    private var reads: [Read] = []

    private struct Read {
        let operation: UInt64
        let client: ConnectionID
        let fileBytes: Int
        /// Set if the read returns the last bytes of this snapshot's part.
        let endsPart: SnapshotID?
    }

    init(_ disk: Disk, _ clients: ClientTable, _ archive: SnapshotArchive, _ responder: Responder) {
        self.disk = disk
        self.clients = clients
        self.archive = archive
        self.responder = responder
    }

    var isIdle: Bool { reads.isEmpty }

    func read(_ name: FileName, offset: Int, count: Int, fileBytes: Int, for connection: ClientConnection) {
        var endsPart: SnapshotID?
        if case .part(let id)? = SnapshotFile(name), offset + count == fileBytes { endsPart = id }
        let operation: UInt64 = disk.emit(.read(name: name, offset: offset, count: count))
        reads.append(Read(operation: operation, client: connection.id, fileBytes: fileBytes, endsPart: endsPart))
        connection.requests.beginWait(for: .node)
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        answer(operation) { connection, read in
            connection.writer.array(2)
            connection.writer.integer(read.fileBytes)
            connection.writer.bulk(bytes)
            if let id = read.endsPart { archive.noteFetched(part: id) }
        }
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        answer(operation) { connection, _ in clients.replyError(connection, "ERR the file can't be read: \(reason)") }
    }

    private func answer(_ operation: UInt64, _ reply: (ClientConnection, Read) -> Void) -> Bool {
        guard let index = reads.firstIndex(where: { $0.operation == operation }) else { return false }
        let read = reads.remove(at: index)
        responder.endWait(of: read.client) { reply($0, read) }
        return true
    }
}
