import Base
import Consensus
import Storage

/// Answers a peer's requests for chunks of a state file (`StateFileFetcher`).
final class StateFileSender: NodeComponent {
    /// Outstanding requests per link.
    private static let requestsMax: Int = 16

    /// A peer that fetches a file, loads it, or catches up with the log after it.
    private struct Transfer {
        let peer: NodeID
        let file: StateFile
        /// Whether some chunks are still to be requested.
        var needsFile: Bool
        /// The peer needs the entries after this one.
        var index: LogIndex
        /// When the transfer counts as abandoned, unless it makes progress.
        var until: Instant
    }

    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private let store: StateFileStore
    private let space: DiskSpace
    /// Chunks that are being read, in the order of their requests.
    private(set) var chunks: [OutgoingChunk] = []
    private var transfers: [Transfer] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        self.context = context
        disk = replication.disk
        transport = replication.transport
        replica = replication.replica
        entries = replication.entries
        store = replication.store
        space = replication.space
    }

    /// The transfers that make progress need the log after this index.
    var recentlySentIndex: LogIndex? { transfers.filter { context.now.instant < $0.until }.map(\.index).min() }

    /// A large file can take longer to send than two newer ones take to write, so it is kept while there is room.
    func isReading(_ name: FileName) -> Bool {
        chunks.contains { $0.file == name }
            || transfers.contains { $0.needsFile && $0.file.name == name } && space.hasRoomForTransfers
    }

    private var progressDeadline: Instant { context.now.instant + context.options.stateFiles.retryDelay }

    /// Follows the peers that catch up, and ends transfers.
    func afterProposing() {
        if transfers.isEmpty { return }
        transfers = transfers.compactMap { (transfer: Transfer) -> Transfer? in
            if context.now.instant >= transfer.until || replica.resync != nil { return nil }
            guard !transfer.needsFile, replica.raft.role == .leader,
                let matched = replica.raft.peers.first(where: { $0.peer == transfer.peer })?.matchIndex, matched > transfer.index
            else { return transfer }
            if matched >= replica.appliedIndex { return nil }
            return Transfer(peer: transfer.peer, file: transfer.file, needsFile: false, index: matched, until: progressDeadline)
        }
    }

    func receiveRequest(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        guard let request = StateFileRequest(payload), chunks.count(where: { $0.link == link.id }) < StateFileSender.requestsMax
        else { return transport.close(link, because: "a state file request is malformed or over the limit") }
        if request.count == 0 { return receiveDamageReport(request.fileID, from: peer) }
        store.retryUnreadableFile()
        var found: StateFile? = store.files.last { request.fileID == 0 ? $0.index >= request.index : $0.fileID == request.fileID }
        if let position = transfers.firstIndex(where: { $0.peer == peer && $0.file.fileID == request.fileID }) {
            transfers[position].until = progressDeadline
            let transfer: Transfer = transfers[position]
            if transfer.needsFile, space.hasRoomForTransfers, store.toDiscard.contains(transfer.file.name) {
                found = transfer.file
            }
        }
        if found == nil && request.fileID == 0 { prepareFile(through: request.index) }
        if request.offset <= request.count && takesRareBranch("senderLosesStateFile") { found = nil }
        guard let file = found, request.offset < file.byteCount, !replica.isDiverged else {
            return send(StateFileChunk(fileID: 0, byteCount: 0, offset: 0), .empty, to: peer, on: link)
        }
        let count: Int = min(request.count, file.byteCount - request.offset)
        let needsFile: Bool = request.offset + count < file.byteCount
        transfers.removeAll { $0.peer == peer }
        transfers.append(Transfer(peer: peer, file: file, needsFile: needsFile, index: file.index, until: progressDeadline))
        chunks.append(
            OutgoingChunk(
                operation: disk.emit(.read(name: file.name, offset: request.offset, count: count)), link: link.id,
                file: file.name,
                chunkHeader: StateFileChunk(fileID: file.fileID, byteCount: file.byteCount, offset: request.offset)))
    }

    /// Starts a state file through `index` for a resyncing peer, which will repeat its request soon.
    private func prepareFile(through index: LogIndex) {
        guard replica.isEstablishedLeader, store.writing == nil else { return }
        if replica.appliedIndex >= index {
            store.scheduleFile()
        } else if replica.raft.lastIndex < index {
            entries.requestEmptyEntry()
        }
        context.isTurnWanted = true
    }

    private func receiveDamageReport(_ fileID: UInt64, from peer: NodeID) {
        transfers.removeAll { $0.file.fileID == fileID }
        guard let file = store.files.first(where: { $0.fileID == fileID }) else { return }
        context.log(.error, "node \(peer) says that \(file.name) is damaged")
        store.noteDamage(to: file)
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        guard let position = chunks.firstIndex(where: { $0.operation == operation }) else { return false }
        chunks[position].bytes = bytes.array
        context.isTurnWanted = true
        sendReadyChunks()
        return true
    }

    /// Marks an unreadable file as damaged, and tells the peer that the file no longer exists.
    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard let position = chunks.firstIndex(where: { $0.operation == operation }) else { return false }
        transfers.removeAll { $0.file.name == chunks[position].file }
        if let file = store.files.first(where: { $0.name == chunks[position].file }) {
            context.log(.error, "\(file.name) can't be read: \(reason)")
            store.noteDamage(to: file, isReadError: true)
        }
        chunks[position].chunkHeader = StateFileChunk(fileID: 0, byteCount: 0, offset: 0)
        chunks[position].bytes = []
        sendReadyChunks()
        return true
    }

    /// Chunks must arrive in the order of their requests.
    private func sendReadyChunks() {
        while let first = chunks.first, let content = first.bytes {
            chunks.removeFirst()
            guard let link = transport.links[first.link.rawValue], link.isOpen, let peer = link.peer else { continue }
            content.withView { send(first.chunkHeader, $0, to: peer, on: link) }
        }
    }

    private func send(_ chunkHeader: StateFileChunk, _ bytes: ByteView, to peer: NodeID, on link: PeerLink) {
        transport.sendCounted(.stateFilePiece, to: peer, on: link) { output in
            chunkHeader.encode(into: output)
            output.append(bytes)
        }
    }

    var leak: String? { chunks.isEmpty ? nil : "disk reads" }
}
