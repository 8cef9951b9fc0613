import Base
import Consensus
import Database
import RESP
import Storage

/// A state file of another node takes the place of this node's state (paper, Figure 13).
///
/// What the node hosts goes on: its proposals keep their numbers, and the state says how many of them were executed. But it says nothing
/// of their replies. So a connection that waits for one of those is closed, its outcome unknown (docs/design.md, 4.5); a
/// connection whose commands all come later notices nothing.
extension Group {
    /// Frees the old keys, in steps, before the new ones are loaded: a node needs memory for one state, not two. True when they are gone.
    ///
    /// The node's own files and log stay until the installation, so a crash in between loses nothing.
    func freeStateForInstall() -> Bool {
        if resync == nil {
            // What is known to be committed is still answered.
            applyCommitted()
            beginResync()
        }
        // A snapshot part that is being written would keep the keys alive anyway.
        if machine.openRecords > 0 { return false }
        resync?.freeKeys(of: machine)
        machine.freeDropped()
        if machine.hasDropped { node.isTurnWanted = true }
        return !machine.hasDropped
    }

    /// Whether Raft can move its applied index to `index` now. A resyncing node keeps replicating, so its log may have passed the file.
    func canInstall(through index: LogIndex) -> Bool {
        if index > raft.commitIndex { return raft.role != .leader }
        return index <= min(raft.durableIndex, committed.last?.index ?? .zero)
    }

    func install(_ fetching: IncomingStateFile, _ machine: StateMachine) {
        guard let file = fetching.file else { unreachable("what is installed is whole") }
        files.fetching = nil
        let outcome = raft.installed(
            index: file.index, term: file.term,
            configuration: isPlanted("installWithoutMembers") ? nil : fetching.writer?.header.configuration, now: node.now)
        switch outcome {
        case .notNeeded:
            // The log has the file's entries, but the state that they were to be applied to is gone.
            raft.applied(through: file.index)
            raft.compact(through: file.index)
            node.log.compact(group: id, through: file.index, term: file.term)
        case .kept: node.log.compact(group: id, through: file.index, term: file.term)
        case .restarted: node.log.restart(group: id, behind: file.index, term: file.term)
        }
        // After the log's new base: from then on no start can use the diverged files.
        node.log.append(isDiverged: false)
        node.restsSince = node.now.instant
        if isDiverged { node.log(.notice, "this node has resynced and serves clients again") }
        let took = (node.now.instant - fetching.began).rawValue / 1_000_000
        node.log(
            .notice,
            "installed the state file of node \(fetching.from) through entry \(file.index): \(file.byteCount >> 10) KiB, \(took) ms"
        )
        node.statistics.stateFilesInstalled += 1
        replaceState(with: machine)
        // Earlier files have no log behind them any more.
        files.toDiscard += files.files.map(\.name) + files.unusable.filter { $0 != file.name }
        files.files = [file]
        files.failure = nil
        files.unusable.removeAll()
        files.logMark = node.log.writtenBytes
        files.changesAtSave = machine.changes
        node.isTurnWanted = true
    }

    /// A file of its own state is of no use to a node that is about to get another state.
    func abandonForInstall() {
        guard let job = files.writing else { return }
        meets("installUnderOwnFile")
        job.record.cancel()
        files.writing = nil
        files.toDiscard.append(job.writer.name)
    }

    private func replaceState(with machine: StateMachine) {
        let old = self.machine
        check(machine.appliedIndex == raft.appliedIndex, "the state is the one that consensus knows of")
        committed.removeAll { $0.index <= machine.appliedIndex }
        let refusal = "ERR a state file of the leader took the place of the state; try again"
        endSelfCheck(refusal)
        files.isWanted = false
        node.answerSave { node.replyError($0, refusal) }
        self.machine = machine
        resync = nil
        node.adoptStateMachine()
        // What has changed meanwhile was not seen here.
        if !isPlanted("installStopsTracking") { machine.tellsOfChanges = old.tellsOfChanges }
        if !isPlanted("installKeepsCaches") { node.invalidateAll() }
        old.abandon()
        files.retired.append(old)
        expiryEntry = nil
        while let oldest = proposedAt.first, oldest.index <= machine.appliedIndex { _ = proposedAt.popFirst() }
        closeUnknown()
        node.followUsers()
        node.sendMissed(after: isPlanted("installSkipsMissed") ? machine.changes : old.changes)
        noteOwnProgress()
    }

    /// Closes the connections whose commands were executed in what this node did not see.
    private func closeUnknown() {
        if isPlanted("keepUnknown") { return }
        guard let last = machine.lastApplied(of: node.id), last.incarnation == node.incarnation else { return }
        let blocked = node.clients.values.filter { ($0.isBlocked || $0.claimed != nil) && !node.stillWaits($0) }.map(
            \.id.rawValue)
        let waiting = Set(proposals.connections(through: last.number) + blocked).ordered()
        var closed = 0
        for number in waiting {
            guard let connection = node.clients[number], !connection.isClosing else { continue }
            if node.stillWaits(connection) {
                if !connection.isBlocked { node.beginBlocked(connection) }
                continue
            }
            // Later replies would come in the place of those that are not known.
            connection.repliesAreOff = true
            connection.isClosing = true
            node.effects.closeClients.append((connection.id, afterOutput: true))
            meets("repliesUnknown")
            closed += 1
        }
        node.statistics.clientsClosedForUnknown += UInt64(closed)
        if closed > 0 {
            node.log(
                .warning,
                "closed \(closed) clients: their commands were executed while this node was behind, their replies are not known here"
            )
        }
    }
}

extension ProposalQueue {
    /// The connections that have commands among the first that are not seen applied, up to `number`; ascending, each once.
    func connections(through number: UInt64) -> [UInt64] {
        var found: Set<UInt64> = []
        let arguments = Arguments()
        for position in 0..<batches.count {
            let frame = batches[position]
            if frame.firstNumber > number { break }
            frame.bytes.withView { bytes in
                var reader = ByteReader(bytes)
                guard CommandBatch.batchHeader(&reader) != nil else {
                    unreachable("a frame of this node's own is whole")
                }
                for item in frame.firstNumber...frame.lastNumber {
                    arguments.removeAll(over: bytes)
                    guard let next = CommandBatch.item(&reader, end: bytes.count, arguments: arguments) else {
                        unreachable("a frame of this node's own is whole")
                    }
                    if item > appliedThrough && item <= number { found.insert(next.connection) }
                }
            }
        }
        return found.ordered()
    }
}
