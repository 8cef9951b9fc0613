import Base
import Consensus
import Database
import Storage

/// State files on their way from node to node (paper, section 7): a node that is so far behind that the leader has no entries for it
/// any more asks for the leader's state file, piece by piece. It asks for the next pieces as earlier ones come, so that no
/// more than a few are on the link, between which heartbeats and entries pass; and it goes on where it was when the link was lost.
extension Group {
    // MARK: the one that sends

    func takeStateFileRequest(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        let served = files.serving.count { $0.link == link.id }
        guard let request = StateFileRequest(payload), served < Group.servedPiecesMax else {
            node.log(.warning, "closed the link with node \(peer): a request for a state file is malformed, or one too many")
            return node.closeLink(link)
        }
        if request.count == 0 { return stateFileIsDamaged(request.fileID, says: peer) }
        let found = files.files.last { request.fileID == 0 ? $0.index >= request.index : $0.fileID == request.fileID }
        if found == nil && request.fileID == 0 { prepareStateFile(through: request.index) }
        guard let file = found, request.offset < file.byteCount, !isDiverged else {
            // Not there (any more). The leader says what there is when it is asked again.
            return sendPiece(StateFilePiece(fileID: 0, byteCount: 0, offset: 0), .empty, to: peer, on: link)
        }
        let count = min(request.count, file.byteCount - request.offset)
        files.servedIndex = file.index
        files.servedUntil = node.now.instant + node.options.stateFiles.retryDelay
        let number = node.log.emit(.read(name: file.name, offset: request.offset, count: count), into: &node.effects.disk)
        files.serving.append(
            OutgoingPiece(
                operation: number, link: link.id, file: file.name,
                piece: StateFilePiece(fileID: file.fileID, byteCount: file.byteCount, offset: request.offset)))
    }

    private static let servedPiecesMax = 16

    /// A resyncing node needs a newer file than any here, and asks again soon.
    private func prepareStateFile(through index: LogIndex) {
        guard canServe, files.writing == nil else { return }
        if machine.appliedIndex >= index { files.isWanted = true } else if raft.lastIndex < index { wantsEntry = true }
        node.isTurnWanted = true
    }

    /// Takes the bytes of a read; false when it was not for a state file.
    func stateFileRead(_ number: UInt64, _ bytes: ByteView) -> Bool {
        guard let position = files.serving.firstIndex(where: { $0.operation == number }) else { return false }
        files.serving[position].bytes = bytes.array
        node.isTurnWanted = true
        sendServed()
        return true
    }

    /// A piece for another node can't be read: it is told that there is no such file, which is so from now on.
    func servedReadRefused(_ number: UInt64, _ reason: String) -> Bool {
        guard let position = files.serving.firstIndex(where: { $0.operation == number }) else { return false }
        if let file = files.files.first(where: { $0.name == files.serving[position].file }) {
            node.log(.error, "\(file.name) can't be read: \(reason)")
            noteDamage(to: file)
        }
        files.serving[position].piece = StateFilePiece(fileID: 0, byteCount: 0, offset: 0)
        files.serving[position].bytes = []
        sendServed()
        return true
    }

    private func sendServed() {
        // In the order in which they were asked for: a link's pieces arrive in order.
        while let first = files.serving.first, let content = first.bytes {
            files.serving.removeFirst()
            guard let link = node.links[first.link.rawValue], link.isOpen, let peer = link.peer else { continue }
            content.withView { sendPiece(first.piece, $0, to: peer, on: link) }
        }
    }

    private func sendPiece(_ piece: StateFilePiece, _ bytes: ByteView, to peer: NodeID, on link: PeerLink) {
        let start = node.beginFrame(.stateFilePiece, to: peer, on: link)
        piece.encode(into: link.output)
        link.output.append(bytes)
        node.endFrame(start, on: link)
    }

    /// Another node could not use a file of this one: there must soon be a newer one.
    private func stateFileIsDamaged(_ fileID: UInt64, says peer: NodeID) {
        guard let position = files.files.firstIndex(where: { $0.fileID == fileID }) else { return }
        node.log(.error, "node \(peer) says that \(files.files[position].name) is damaged")
        noteDamage(to: files.files[position])
    }

    /// A state file can't be used: another one takes its place as soon as there is anything new.
    func noteDamage(to file: StateFile) {
        meets("stateFileGivenUp")
        files.files.removeAll { $0 == file }
        files.unusable.append(file.name)
        files.isWanted = true
        // For an entry, and so another name.
        if wouldReplaceOnlyFile { tell(.nodeBack) }
        node.isTurnWanted = true
    }

    // MARK: the one that fetches

    /// The leader has a state file for this node, which is further behind than the log reaches.
    func fetchStateFile(_ install: RaftEffects.Install) {
        if let fetching = files.fetching {
            // Any node's file will do, as long as it covers enough and its node can be reached.
            let isEnough = (fetching.coveredIndex ?? fetching.index) >= install.index
            if isPlanted("fetchFromGoneLeader"), isEnough { return }
            if isEnough && (fetching.isWhole || fetching.from == install.from || node.openLink(to: fetching.from) != nil) {
                return
            }
            endFetching()
        }
        if node.now.instant < files.fetchRetryAt { return raft.installFailed(index: install.index) }
        node.log(.info, "fetches a state file of node \(install.from): the log there begins behind entry \(install.index)")
        files.fetching = IncomingStateFile(
            from: install.from, index: install.index, clusterID: node.options.clusterID, began: node.now.instant)
        node.isTurnWanted = true
    }

    /// Asks for more, writes what came, and installs what is whole.
    func continueFetching() {
        guard let fetching = files.fetching else { return }
        let isBeingPublished = fetching.publication != nil && fetching.readBack == nil
        let isOvertaken = fetching.coveredIndex ?? fetching.index <= raft.commitIndex || raft.role == .leader
        if isOvertaken, resync == nil, !isBeingPublished {
            // Entries came after all, and further.
            meets("fetchOvertaken")
            node.log(.info, "needs no state file any more")
            return endFetching()
        }
        if let file = fetching.readBack { return load(file, of: fetching) }
        if fetching.isWhole { return publishFetched(fetching) }
        if fetching.fileID == 0 && isGivenUp(from: fetching.index) { return }
        guard let link = node.openLink(to: fetching.from) else { return }
        if fetching.link != link.id {
            if fetching.received > 0 { meets("fetchResumed") }
            fetching.link = link.id
            if !isPlanted("fetchOnOldLink") { fetching.requested = fetching.received }
        }
        // The first piece tells which file it is, and how long.
        let limit = fetching.fileID == 0 ? node.options.stateFiles.pieceBytes : fetching.byteCount
        let window = node.options.stateFiles.pieceBytes * node.options.stateFiles.piecesMax
        while fetching.requested < limit, fetching.requested - fetching.received < window,
            fetching.underWay.count <= node.options.stateFiles.operationsMax
        {
            ask(
                StateFileRequest(
                    fileID: fetching.fileID, index: fetching.index, offset: fetching.requested,
                    count: node.options.stateFiles.pieceBytes), of: fetching.from, link)
            fetching.requested += node.options.stateFiles.pieceBytes
        }
    }

    private func ask(_ request: StateFileRequest, of peer: NodeID, _ link: PeerLink) {
        let start = node.beginFrame(.stateFileRequest, to: peer, on: link)
        request.encode(into: link.output)
        node.endFrame(start, on: link)
    }

    func takeStateFilePiece(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let piece = StateFilePiece(&reader), piece.offset + reader.remaining <= piece.byteCount || piece.fileID == 0 else {
            node.log(.warning, "closed the link with node \(peer): a piece of a state file is malformed")
            return node.closeLink(link)
        }
        guard let fetching = files.fetching, fetching.from == peer, fetching.link == link.id, !fetching.isWhole else { return }
        node.isTurnWanted = true
        if piece.fileID == 0 {
            meets("fetchedFileGone")
            return fetchFailed("node \(peer) has not got it any more", retries: true)
        }
        // What was asked for on behalf of an earlier attempt.
        guard piece.fileID == fetching.fileID || fetching.fileID == 0, piece.offset == fetching.received else { return }
        var isAhead = false
        do throws(StorageError) {
            try fetching.take(piece, payload.dropFirst(reader.offset)) { header throws(StorageError) in
                isAhead = header.term > raft.term
                return try writer(for: header, of: fetching)
            }
        } catch {
            // Nothing is wrong with the file: this node has still to hear of its term, from the leader, who then says again what is needed.
            if isAhead { return fetchFailed("it ends in a term that this node has not heard of yet", retries: true) }
            ask(StateFileRequest(fileID: fetching.fileID, index: fetching.index, offset: 0, count: 0), of: peer, link)
            return fetchFailed("\(error)", retries: false)
        }
        fetching.underWay += emit(fetching.takeOperations())
    }

    private func writer(for header: StateFileHeader, of fetching: IncomingStateFile) throws(StorageError) -> StateFileWriter {
        guard header.group == id, header.nodeID == fetching.from, header.index >= fetching.index,
            header.term <= raft.term
        else {
            throw .wrongIdentity(
                file: "the state file of node \(fetching.from)",
                reason:
                    "it is of node \(header.nodeID), group \(header.group), and ends with entry \(header.index) of term \(header.term)"
            )
        }
        let own = stateFileHeader(
            index: header.index, term: header.term, time: header.time, configuration: header.configuration)
        return StateFileWriter(
            name: StateFileFormat.fileName(group: id, index: header.index), header: own,
            chunkBytes: node.options.stateFiles.chunkBytes)
    }

    private func publishFetched(_ fetching: IncomingStateFile) {
        if fetching.publication != nil { return }
        guard let writer = fetching.writer else { unreachable("a whole file was written") }
        // One file is written under a name at a time.
        if files.writing != nil { abandonForInstall() }
        let number = node.log.emit(writer.publish, into: &node.effects.disk)
        fetching.publication = number
        fetching.underWay.append(number)
    }

    /// Takes the end of a disk operation; false when it was not for the file that is fetched.
    func fetchStepDone(_ number: UInt64) -> Bool {
        guard let fetching = files.fetching, let position = fetching.underWay.firstIndex(of: number) else { return false }
        fetching.underWay.remove(at: position)
        if fetching.publication == number, let writer = fetching.writer { fetching.readBack = readBack(writer, keeps: true) }
        node.isTurnWanted = true
        return true
    }

    /// Loads the next bytes of the file that came, from this node's own disk. Nobody is served before it is done: so as fast as can be, but with
    /// heartbeats in between.
    private func load(_ file: FileReadBack, of fetching: IncomingStateFile) {
        guard freeStateForInstall(), canInstall(through: fetching.coveredIndex ?? fetching.index) else { return }
        do throws(StorageError) {
            if try file.advance(budgetBytes: node.options.stateFiles.idleTurnBytes) == .whole {
                return install(fetching, try file.finish().machine)
            }
            readOn(file)
            if file.canAdvance { node.isTurnWanted = true }
        } catch {
            // What came is what the other node has: if that can't be loaded, it is to be told.
            if file.isContentWrong, let link = node.openLink(to: fetching.from) {
                ask(
                    StateFileRequest(fileID: fetching.fileID, index: fetching.index, offset: 0, count: 0), of: fetching.from,
                    link)
            }
            fetchFailed(wrongFile(file, error), retries: false)
        }
    }

    func fetchRefused(_ number: UInt64, _ reason: String) {
        guard let fetching = files.fetching, fetching.underWay.contains(number) else { return }
        fetchFailed(reason, retries: false)
    }

    private func fetchFailed(_ reason: String, retries: Bool) {
        guard let fetching = files.fetching else { return }
        // A resyncing node polls until the leader has written a file.
        let level: LogLine.Level = !retries ? .error : resync == nil ? .info : .debug
        node.log(level, "can't use the state file of node \(fetching.from): \(reason)")
        endFetching()
        if !retries { files.fetchRetryAt = node.now.instant + node.options.stateFiles.retryDelay }
        raft.installFailed(index: fetching.index)
    }

    /// Gives up the file that is fetched.
    func endFetching() {
        guard let fetching = files.fetching else { return }
        files.fetching = nil
        if let writer = fetching.writer, !isPlanted("givenUpFetchStays") { files.toDiscard.append(writer.name) }
    }
}
