import Base
import Consensus
import Database
import Storage

/// Fetches another node's state file, when the leader no longer has the entries that this node needs or this node must resync (Raft paper,
/// section 7).
///
/// It keeps only a few chunks in flight, so that heartbeats and entries can pass between them, and it resumes after a broken link.
final class StateFileFetcher: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let store: StateFileStore
    private let saver: StateFileSaver
    private let installer: StateInstaller
    /// After a failure, no fetch begins before this instant.
    private var retryAt: Instant = Instant(nanoseconds: 0)
    private var rebuildAt: Instant = Instant(nanoseconds: 0)
    private var transferAt: Instant = Instant(nanoseconds: 0)
    private var reportAt: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ saver: StateFileSaver, _ installer: StateInstaller) {
        self.context = context
        disk = replication.disk
        transport = replication.transport
        replica = replication.replica
        store = replication.store
        self.saver = saver
        self.installer = installer
    }

    func afterProposing() {
        installer.freeRetiredState()
        if replica.resync != nil && store.fetching?.isComplete != true { rebuildIfElected() }
        if replica.resync != nil { continueResync() }
        if let fetching = store.fetching { advance(fetching) }
    }

    // MARK: starting

    /// Starts a fetch, because the leader has reported that this node needs a state file.
    func fetch(_ install: RaftEffects.Install) {
        if let fetching = store.fetching {
            // Keep the current fetch, from any node, if its file covers the index and that node is reachable.
            let isEnough: Bool = (fetching.coveredIndex ?? fetching.index) >= install.index
            if isEnough && canComplete(fetching, leader: install.from) { return }
            store.cancelFetching()
        }
        if context.now.instant < retryAt { return replica.installFailed(index: install.index) }
        context.log(.info, "fetching a state file from node \(install.from): its log starts after entry \(install.index)")
        begin(from: install.from, index: install.index)
        context.isTurnWanted = true
    }

    private func canComplete(_ fetching: IncomingStateFile, leader: NodeID) -> Bool {
        fetching.isComplete || fetching.from == leader || transport.openLink(to: fetching.from) != nil
    }

    private func begin(from peer: NodeID, index: LogIndex) {
        store.beginFetching(
            IncomingStateFile(from: peer, index: index, clusterID: context.options.clusterID, began: context.now.instant))
    }

    /// The other nodes of the quorum may have no usable state either. Each of them passes the leadership on, so it gets here.
    private func rebuildIfElected() {
        if installer.finishRebuild() { return fail("this node has rebuilt its state", retriesAtOnce: true) }
        if replica.raft.role == .leader, context.now.instant >= rebuildAt, installer.beginRebuild() {
            rebuildAt = context.now.instant + context.options.stateFiles.retryDelay
        }
    }

    /// Gives up leadership, and keeps asking the leader for a state file.
    private func continueResync() {
        if replica.raft.role == .leader { return transferLeadershipToAnyPeer() }
        guard let leader = replica.raft.leader else { return }
        if let fetching = store.fetching {
            if canComplete(fetching, leader: leader) { return }
            store.cancelFetching()
        }
        guard context.now.instant >= retryAt, replica.takeDueResyncRequest() else { return }
        // Requiring a later index also ensures that the file's name differs from those of this node's own files.
        begin(from: leader, index: replica.appliedIndex.next)
    }

    /// The successor is random, or two resyncing nodes could pass the leadership back and forth.
    private func transferLeadershipToAnyPeer() {
        if context.now.instant < transferAt { return }
        let peers: [NodeID] = replica.raft.peerIDs
        let first: Int = Int(context.random.next() >> 32)
        for offset in peers.indices {
            if case .started = replica.transferLeadership(to: peers[(first + offset) % peers.count]) {
                transferAt = context.now.instant + Resync.retryInterval
                context.isTurnWanted = true
                return
            }
        }
    }

    // MARK: transferring

    private func advance(_ fetching: IncomingStateFile) {
        let isBeingPublished: Bool = fetching.publication != nil && fetching.readBack == nil
        let isOvertaken: Bool =
            fetching.coveredIndex ?? fetching.index <= replica.raft.commitIndex || replica.raft.role == .leader
        if isOvertaken, replica.resync == nil, !isBeingPublished {
            markCoverage("fetchOvertaken")
            context.log(.info, "the state file is no longer needed")
            return store.cancelFetching()
        }
        if let file = fetching.readBack { return load(file, of: fetching) }
        if fetching.isComplete { return publish(fetching) }
        if fetching.fileID == 0 && store.isDiscardPending(from: fetching.index) { return }
        guard let link = transport.openLink(to: fetching.from) else { return }
        if fetching.link != link.id {
            if fetching.received > 0 { markCoverage("fetchResumed") }
            fetching.link = link.id
            fetching.requested = fetching.received
        }
        let options: StateFileOptions = context.options.stateFiles
        // Request only the first chunk until it has arrived: it carries the file's id and size.
        let limit: Int = fetching.fileID == 0 ? options.fetchChunkBytes : fetching.byteCount
        while fetching.requested < limit,
            fetching.requested - fetching.received < options.fetchChunkBytes * options.fetchRequestsMax,
            fetching.operationsInFlight.count <= options.operationsMax
        {
            request(fetching, offset: fetching.requested, count: options.fetchChunkBytes, on: link)
            fetching.requested += options.fetchChunkBytes
        }
    }

    private func request(_ fetching: IncomingStateFile, offset: Int, count: Int, on link: PeerLink) {
        let request = StateFileRequest(fileID: fetching.fileID, index: fetching.index, offset: offset, count: count)
        transport.sendCounted(.stateFileRequest, to: fetching.from, on: link) { request.encode(into: $0) }
    }

    /// An empty request tells the sender that its file is damaged.
    private func reportDamage(_ fetching: IncomingStateFile, on link: PeerLink) {
        request(fetching, offset: 0, count: 0, on: link)
    }

    func receiveChunk(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let chunkHeader = StateFileChunk(&reader),
            chunkHeader.offset + reader.remaining <= chunkHeader.byteCount || chunkHeader.fileID == 0
        else {
            return transport.close(link, malformed: "state file chunk")
        }
        guard let fetching = store.fetching, fetching.from == peer, fetching.link == link.id, !fetching.isComplete else { return }
        context.isTurnWanted = true
        if chunkHeader.fileID == 0 {
            markCoverage("fetchedFileGone")
            return fail("node \(peer) no longer has it", retriesAtOnce: true)
        }
        // Ignore a chunk that answers a request of an earlier attempt.
        guard chunkHeader.fileID == fetching.fileID || fetching.fileID == 0, chunkHeader.offset == fetching.received else {
            return
        }
        var hasNewerTerm: Bool = false
        do throws(StorageError) {
            try fetching.take(chunkHeader, payload.dropFirst(reader.offset)) { header throws(StorageError) in
                hasNewerTerm = header.term > replica.raft.term
                return try writer(for: header, of: fetching)
            }
        } catch {
            // The file is fine. This node will learn the term from the leader, which then asks it to fetch again.
            if hasNewerTerm { return fail("its last term is newer than this node's term", retriesAtOnce: true) }
            reportDamage(fetching, on: link)
            return fail("\(error)", retriesAtOnce: false)
        }
        fetching.operationsInFlight += disk.emit(fetching.takeOperations())
    }

    private func writer(for header: StateFileHeader, of fetching: IncomingStateFile) throws(StorageError) -> StateFileWriter {
        guard header.group == replica.id, header.nodeID == fetching.from, header.index >= fetching.index,
            header.term <= replica.raft.term
        else {
            throw .wrongIdentity(
                file: "the state file of node \(fetching.from)",
                reason:
                    "it belongs to node \(header.nodeID), group \(header.group), and ends with entry \(header.index) of term \(header.term)"
            )
        }
        return StateFileWriter(
            name: StateFileFormat.fileName(group: replica.id, index: header.index),
            header: store.header(index: header.index, term: header.term, time: header.time, configuration: header.configuration),
            chunkBytes: context.options.stateFiles.chunkBytes)
    }

    // MARK: finishing

    private func publish(_ fetching: IncomingStateFile) {
        if fetching.publication != nil { return }
        guard let writer = fetching.writer else { unreachable("a complete file was written") }
        // The saver's file could have the same name.
        saver.cancelForInstall()
        let operation: UInt64 = disk.emit(writer.publish)
        fetching.publication = operation
        fetching.operationsInFlight.append(operation)
    }

    func diskCompleted(_ operation: UInt64) -> Bool {
        guard let fetching = store.fetching, let position = fetching.operationsInFlight.firstIndex(of: operation) else {
            return false
        }
        fetching.operationsInFlight.remove(at: position)
        if fetching.publication == operation, let writer = fetching.writer {
            fetching.readBack = disk.readBack(writer, buildsState: true)
            reportAt = nextReport
        }
        context.isTurnWanted = true
        return true
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard store.fetching?.operationsInFlight.contains(operation) == true else { return false }
        fail(reason, retriesAtOnce: false)
        return true
    }

    /// Loads the next slice of the fetched file from this node's disk. No client is served until that is done, so it runs at full speed, with
    /// turns in between for heartbeats.
    private func load(_ file: FileReadBack, of fetching: IncomingStateFile) {
        if file.canAdvance || file.requestedBytes == 0 { reportProgress(of: fetching) }
        guard installer.freeCurrentState(), installer.canInstall(through: fetching.coveredIndex ?? fetching.index) else { return }
        do throws(StorageError) {
            if try file.advance(budgetBytes: context.options.stateFiles.idleTurnBytes) == .complete {
                return installer.install(fetching, try file.finish().machine)
            }
            disk.readMore(file)
            if file.canAdvance { context.isTurnWanted = true }
        } catch {
            if file.isContentInvalid, let link = transport.openLink(to: fetching.from) { reportDamage(fetching, on: link) }
            fail(disk.noteFailure(of: file, error), retriesAtOnce: false)
        }
    }

    private var nextReport: Instant { context.now.instant + Nanoseconds(context.options.stateFiles.retryDelay.rawValue / 4) }

    /// Loading can take minutes. A request beyond the end of the file makes the sender keep the log that this node needs next.
    private func reportProgress(of fetching: IncomingStateFile) {
        guard context.now.instant >= reportAt, let link = transport.openLink(to: fetching.from) else { return }
        reportAt = nextReport
        request(fetching, offset: fetching.byteCount, count: LogOptions.blockBytes, on: link)
    }

    private func fail(_ reason: String, retriesAtOnce: Bool) {
        guard let fetching = store.fetching else { return }
        // A resyncing node polls until the leader has written a file.
        let level: LogLine.Level = !retriesAtOnce ? .error : replica.resync == nil ? .info : .debug
        context.log(level, "can't use the state file of node \(fetching.from): \(reason)")
        store.cancelFetching()
        if !retriesAtOnce { retryAt = context.now.instant + context.options.stateFiles.retryDelay }
        replica.installFailed(index: fetching.index)
    }
}
