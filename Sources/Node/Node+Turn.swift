import Base
import Consensus
import Storage

/// The end of a turn: what the turn before committed is applied, what gathered is proposed, consensus is drained, effects
/// are complete.
extension Node {
    /// Rounds within one turn: what was answered may let stalled clients go on, whose commands gather again. What is left after
    /// that waits for the next turn, so that the sockets get theirs.
    private static let roundsMax = 4

    func endTurn() {
        isTurnWanted = false
        (mayAskForPulses, hasAskedForPulses) = (true, false)
        defer { mayAskForPulses = false }
        closeSilentLinks()
        wakeSleepers()
        endPause()
        group.applyCommitted()
        if group.digests.hasFindings { group.actOnDigests() }
        if !group.awaitingScript.isEmpty || group.reload != nil { group.goOnBehindScript() }
        if group.machine.isSuspended { group.noteScript() }
        if !group.ordering.enders.isEmpty { group.answerEnders() }
        if maySpeak {
            dialPeers()
            keepLinksAlive()
            group.lookAfterAbsentNodes()
            if group.machine.isSuspended { group.allowNextStretch() }
            tellReached()
            if !access.hasBegun { beginAccess() }
            wakeLogins()
            governMemory()
            var rounds = 0
            repeat {
                rounds += 1
                runRound()
            } while rounds < Node.roundsMax && hasGathered
            isTurnWanted = hasGathered || group.canApply
            group.refuseWaitingReads()
            letWaitingWritersGo()
            tellNewLeader()
            refuseOverdueProbes()
            group.continueSelfCheck()
            let slice = backgroundSlice()
            group.continueDigest(slice: slice)
            group.continueStateFiles(slice: slice)
            closeIdleClients()
            closeAnsweredClients()
            continueSnapshots(slice: slice)
            continueShutdown()
            freeDroppedAtRest()
            tellCopies()
            reportReads()
        }
        if caches.clientCount > 0 {
            endCachesWithoutLeader()
            limitTrackedKeys()
        }
        lookAfterRoom()
        sealAtRest()
        if let operation = log.flush(into: &effects.disk) { logWrite = (operation, now.instant) }
        finishOutput()
        statistics.turns += 1
        if activity.isDue(now.instant) { noteActivity() }
    }

    /// Frees what was dropped (FLUSHALL, UNLINK) also when no more entries come, whose ends otherwise do it.
    private func freeDroppedAtRest() {
        if isTurnWanted || hasGathered || !group.machine.hasDropped { return }
        group.machine.freeDropped()
        isTurnWanted = group.machine.hasDropped
    }

    /// Bytes of state that each file may go on by at the end of this turn.
    private func backgroundSlice() -> Int {
        let work = statistics.commandsTaken + statistics.entriesApplied + statistics.readRequests
        defer { workBefore = work }
        if work != workBefore { pace.noteWork(now.instant) }
        guard group.encodesState else { return 0 }
        let data: Int = group.machine.dataBytes
        let catchUp: Int = memory.gauge.report.catchUpBytes(held: group.machine.usedMemory - data, data: data)
        return max(pace.slice(now: now.instant), catchUp)
    }

    /// Whether commands wait to be proposed or requested at once.
    private var hasGathered: Bool {
        group.proposals.hasGathered || group.reads.gathering != nil || (group.isHeldBack && !group.gathersOn)
            || group.largeCommand?.lastNumber == 0
    }

    private func runRound() {
        if group.raftDeadline <= now.instant { group.raft.tick(now: now, random: random.next()) }
        group.noticeLeader()
        group.continueLargeCommand()
        group.routeProposals()
        group.propose()
        group.requestReads()
        group.drainRaft()
        resumeClients()
    }

    // MARK: disk

    /// A log that has come to rest is sealed: damage to its last frame could otherwise not be told from a torn write
    /// (docs/internals/log-format.md).
    private func sealAtRest() {
        guard let since = restsSince, log.isIdle, now.instant - since > .milliseconds(1000) else { return }
        log.append(commitHint: group.raft.commitIndex, group: group.id)
        log.seal()
        restsSince = nil
    }

    func diskCompleted(_ number: UInt64) {
        if let write = logWrite, write.operation == number {
            noteLatency("log-write", now.instant - write.since)
            logWrite = nil
        }
        if group.stateFileStepDone(number) || snapshotStepDone(number) { return }
        var durable: [WriteAheadLog.Durable] = []
        log.completed(number: number, durable: &durable)
        for item in durable {
            switch item {
            case .persist(let group, let sequence):
                check(group == self.group.id, "a write belongs to a group of this node")
                self.group.raft.persisted(sequence, now: now)
            case .incarnation(let started):
                if endsForNewRun {
                    effects.exit = 1
                    return
                }
                check(started == incarnation, "only this run's start is written in this run")
                isIncarnationDurable = true
                isTurnWanted = true
                resumeAllClients()
                resumeLinks()
            case .standing: standingIsDurable()
            }
        }
    }

    func diskRead(_ number: UInt64, _ bytes: ByteView) {
        if group.stateFileRead(number, bytes) || snapshotRead(number, bytes) || group.fileReadBack(number, bytes) { return }
        if group.selfCheckRead(number, bytes) { return }
        guard let position = group.loading.firstIndex(where: { $0.number == number }) else { return }
        let peer = group.loading.remove(at: position).peer
        do throws(StorageError) {
            let read = try log.entriesRead(number: number, bytes: bytes)
            if read.entries.isEmpty {
                group.raft.loadFailed(for: peer)
            } else {
                group.raft.loaded(for: peer, entries: read.entries, now: now)
            }
        } catch {
            group.raft.loadFailed(for: peer)
            group.noteLogDamage("\(error)")
        }
    }

    // MARK: output

    private func finishOutput() {
        if holdsReplies {
            withholdReplies()
        } else if !awaitedOutput.isEmpty {
            for id in awaitedOutput {
                guard let connection = clients[id.rawValue] else { continue }
                effects.awaitOutput.append((id, through: connection.handovers.first?.end ?? .max))
                if connection.handsOverForGood { effects.awaitArrival.append(id) }
            }
            awaitedOutput.removeAll(keepingCapacity: true)
        }
        for (connection, afterOutput) in effects.closeClients where afterOutput {
            clients[connection.rawValue]?.isLeaving = true
        }
        for id in effects.peerOutput { links[id.rawValue]?.isListedForOutput = false }
        for id in effects.clientOutput { clients[id.rawValue]?.isListedForOutput = false }
    }

    func log(_ level: LogLine.Level, _ message: String) { effects.log.append(LogLine(level, message)) }
}
