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
    func install(_ fetching: IncomingStateFile, _ machine: StateMachine) {
        guard let file = fetching.file else { return check(false, "what is installed is whole") }
        // What is known to be committed is still answered.
        applyCommitted()
        files.fetching = nil
        let outcome = raft.installed(
            index: file.index, term: file.term,
            configuration: isPlanted("installWithoutMembers") ? nil : fetching.writer?.header.configuration, now: node.now)
        switch outcome {
        case .notNeeded:
            files.toDiscard.append(file.name)
            node.log(.info, "needs no state file any more")
            return
        case .kept: node.log.compact(group: id, through: file.index, term: file.term)
        case .restarted: node.log.restart(group: id, behind: file.index, term: file.term)
        }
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
        check(committed.isEmpty || old.isSuspended, "nothing is applied to a state that is gone")
        check(machine.appliedIndex == raft.appliedIndex, "the state is the one that consensus knows of")
        leaveSuspended()
        abandonForInstall()
        endSelfCheck("ERR a state file of the leader took the place of the state; try again")
        files.isWanted = false
        node.answerSave { node.replyError($0, "ERR a state file of the leader took the place of the state; try again") }
        self.machine = machine
        _ = followVersion()
        node.timeScripts(of: machine)
        machine.loadLibraries()
        machine.awaitOrders(afterEach: node.options.scriptStretch)
        if !isPlanted("installWithoutAudience") { machine.execution.deliveries.audience = (node.id, node.incarnation) }
        machine.execution.deliveries.showsCalls = !node.monitors.isEmpty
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
        if node.options.stateFiles.faults.contains(.keepUnknown) { return }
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
                    return check(false, "a frame of this node's own is whole")
                }
                for item in frame.firstNumber...frame.lastNumber {
                    arguments.removeAll(over: bytes)
                    guard let next = CommandBatch.item(&reader, end: bytes.count, arguments: arguments) else {
                        return check(false, "a frame of this node's own is whole")
                    }
                    if item > appliedThrough && item <= number { found.insert(next.connection) }
                }
            }
        }
        return found.ordered()
    }
}
