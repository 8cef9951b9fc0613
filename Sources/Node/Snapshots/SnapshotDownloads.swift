import Base
import RESP
import Storage

/// Reads chunks of snapshot files for KV.SNAPSHOT FETCH.
final class SnapshotDownloads: NodeComponent {
    private let disk: Disk
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private var reads: [(operation: UInt64, client: ConnectionID, fileBytes: Int)] = []

    init(_ disk: Disk, _ clients: ClientTable, _ recorder: CommandRecorder) {
        self.disk = disk
        self.clients = clients
        self.recorder = recorder
    }

    var isIdle: Bool { reads.isEmpty }

    func read(_ name: FileName, offset: Int, count: Int, fileBytes: Int, for connection: ClientConnection) {
        reads.append((disk.emit(.read(name: name, offset: offset, count: count)), connection.id, fileBytes))
        connection.waiting = .file
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        answer(operation) { connection, fileBytes in
            connection.writer.array(2)
            connection.writer.integer(fileBytes)
            connection.writer.bulk(bytes)
        }
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        answer(operation) { connection, _ in clients.replyError(connection, "ERR the file can't be read: \(reason)") }
    }

    private func answer(_ operation: UInt64, _ reply: (ClientConnection, _ fileBytes: Int) -> Void) -> Bool {
        guard let index = reads.firstIndex(where: { $0.operation == operation }) else { return false }
        let read = reads.remove(at: index)
        guard let connection = clients[read.client] else { return true }
        reply(connection, read.fileBytes)
        recorder.noteDeferredReply(connection)
        clients.endWait(connection)
        return true
    }
}
