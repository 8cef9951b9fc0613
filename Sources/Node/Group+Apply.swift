import Base
import Consensus
import Database
import RESP

/// Applying committed entries. The node that owns a command's connection writes its reply here, at apply; on every other
/// node the same execution writes nothing.
extension Group {
    /// Applies what was committed in the turn before. Not in that turn: what its commits let go on its way (the next append,
    /// the log write) leaves first, and the peers and the disk work while this node applies.
    func applyCommitted() {
        machine.scriptSlice = node.options.scriptSlice
        if scriptSince != nil && !machine.isSuspended { scriptSince = nil }
        if suspendedRead != nil { goOnReading() }
        if committed.isEmpty || suspendedRead != nil || isOutdated || resync != nil { return }
        machine.hearOrders(among: committed)
        var entries: [Entry] = []
        swap(&entries, &committed)
        if !machine.isSuspended { node.changesBefore = machine.changes }
        let count = apply(entries)
        if count < entries.count {
            if count == 0 { swap(&entries, &committed) } else { committed = Array(entries[count...]) }
            return
        }
        node.marks.note(node.now.instant, changes: machine.changes)
        if node.caches.prefixes.hasChanges { node.broadcastChanges() }
        entries.removeAll(keepingCapacity: true)
        check(committed.isEmpty, "applying commits nothing")
        swap(&entries, &committed)
    }

    /// Applies entries until a script is suspended; returns how many are applied.
    private func apply(_ entries: [Entry]) -> Int {
        var count = 0
        let sessionCount = machine.sessionCount
        for entry in entries {
            if !apply(entry) { break }
            if entry.kind == .empty { raiseVersion() }
            count += 1
            if digests.isRequested { beginDigestRound() }
            if !partsToRecord.isEmpty { node.recordWaitingParts() }
            while let oldest = proposedAt.first, oldest.index <= entry.index {
                node.statistics.replicationTime.record(node.now.instant - oldest.instant)
                _ = proposedAt.popFirst()
            }
            if let expiry = expiryEntry, expiry <= entry.index { expiryEntry = nil }
        }
        node.statistics.entriesApplied += UInt64(count)
        raft.applied(through: machine.appliedIndex)
        if machine.sessionCount != sessionCount { node.followDeparted() }
        announceToAudience()
        noteOwnProgress()
        return count
    }

    /// Has the nodes told at once whose clients are to hear of what was applied: on the leader alone it does anything.
    private func announceToAudience() {
        let deliveries = machine.execution.deliveries
        if deliveries.awaitedBy.isEmpty && deliveries.copyKeepers.isEmpty { return }
        for node in deliveries.awaitedBy + deliveries.copyKeepers where !isPlanted("audienceToldLate") {
            raft.announceCommit(to: node)
        }
        deliveries.entriesApplied()
    }

    /// Applies an entry, or goes on with it; false where a script is suspended, or this release can't follow.
    private func apply(_ entry: Entry) -> Bool {
        // Each is counted once for the entry, not for every item.
        let node: Node = node
        let (machine, deliveries, nobody) = (machine, machine.execution.deliveries, node.discardingWriter)
        if !machine.isSuspended, let proposed = proposedAt.first, proposed.index == entry.index { noteContact(proposed.instant) }
        let isApplied = machine.apply(entry, marker: applyMarker, goingOn: goOn) {
            node.statistics.commandsApplied += 1
            let item = machine.current
            if item.owner == node.id && (item.incarnation == node.incarnation || isPlanted("answerEarlierRun")) {
                applyOwn(item, node, machine)
            } else {
                machine.execute(reply: nobody)
            }
            if machine.isSuspended { return true }
            if case .notice = item.kind {
                if !followVersion() { return false }
                digests.observe(machine.arguments, from: item.owner)
            }
            if !deliveries.isEmpty || !node.caches.readsWithin.isEmpty { node.deliver(by: item) }
            return true
        }
        if isApplied && !deliveries.isEmpty { node.deliver() }
        return isApplied
    }

    private func applyOwn(_ item: StateMachine.Item, _ node: Node, _ machine: StateMachine) {
        guard let connection = node.clients[item.connection] else {
            if item.kind == .notice, let taken = proposals.takenAt(item.number) { noteContact(taken) }
            // The client left before its answer; the command is executed all the same.
            return machine.execute(reply: node.discardingWriter)
        }
        check(connection.proposalsInFlight > 0, "a command is answered once")
        var writer = connection.writer
        if connection.skippedProposal == item.number {
            writer.discards = true
            connection.skippedProposal = 0
        }
        if connection.owesReplies { node.releaseReplies(connection, before: item.number) }
        if writer.discards, case .command(let command) = machine.resolution, command.changesListening, !connection.isClosing {
            writer = ReplyWriter(connection.output, version: connection.version)
        }
        let before = connection.output.count
        if let tracking = connection.tracking, case .command(let command) = machine.resolution {
            node.noteKeysRead(tracking, connection, command, machine.arguments)
        }
        // A write replies with no more than it removes, and that must not be lost.
        if !machine.isPlainWrite { node.limitReply(connection) }
        if case .transaction = item.kind {
            node.beginOwnTransaction(connection, item.number, discards: writer.discards)
            machine.execute(reply: writer, host: node)
        } else {
            machine.execute(reply: writer)
        }
        if machine.isSuspended { return suspend(connection, discards: writer.discards, from: before) }
        finishOwn(item, connection, discards: writer.discards, from: before)
    }

    /// A command of this node's client was carried out, whose reply stands in the output from `before` on.
    func finishOwn(_ item: StateMachine.Item, _ connection: ClientConnection, discards: Bool, from before: Int) {
        let (node, machine): (Node, StateMachine) = (node, machine)
        node.finishReply(connection, from: before, wasExecuted: true)
        if case .transaction = item.kind {
            node.endOwnTransaction()
        } else if let tracking = connection.tracking, case .command(let command) = machine.resolution {
            node.noteKeysOfScript(tracking, connection, command, machine.arguments, from: 0)
        }
        let taken = machine.commandIndex == nil ? nil : proposals.takenAt(item.number)
        if let taken { noteContact(taken) }
        if machine.isWaiting {
            if discards { connection.skippedProposal = item.number }
            return node.beginBlocked(connection)
        }
        if machine.handover != 0 && !node.handsOver(machine.handover, connection, from: before) { return }
        node.noteReply(connection, bytes: connection.output.count - before)
        if node.countErrorReply(connection, from: before), let index = machine.commandIndex {
            node.statistics.commandCounts[index].failed += 1
        }
        if let index = machine.commandIndex, let taken {
            node.noteAnswered(index, machine.arguments, connection, taken: taken)
        }
        connection.proposalsInFlight -= 1
        if !discards { node.answered(connection) }
        if connection.owesReplies && connection.proposalsInFlight == 0 { node.releaseReplies(connection, before: .max) }
        node.resumeWhenIdle(connection)
    }

    /// A leader heard of this node at `instant` or later, and what was committed by then is applied.
    @inline(__always)
    func noteContact(_ instant: Instant) { contactAt = max(contactAt, instant) }

    /// Tells the queue how far this run's commands are applied.
    func noteOwnProgress() {
        guard var last = machine.lastApplied(of: node.id) else { return }
        if last.incarnation < node.incarnation { return endEarlierRun() }
        // The state counts the suspended command, too.
        if suspendedCommand != nil { last.number -= 1 }
        if last.number > proposals.appliedThrough {
            proposals.applied(through: last.number)
            node.resumeForRoom()
        }
    }

    /// The first item of a run ends the one before: what was taken out for its clients goes back. If clients have nothing to say, the node says it.
    private func endEarlierRun() {
        if proposals.nextNumber == 1 && machine.hasClients(of: node.id, before: node.incarnation) { tell(.nodeBack, []) }
    }
}
