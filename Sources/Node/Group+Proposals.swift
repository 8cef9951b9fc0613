import Base
import Consensus
import Database

/// The way of a write (docs/design.md, sections 3 and 5): gathered in this turn's batch, given to the leader (perhaps this node),
/// put into one log entry with everybody else's, and executed when it is applied.
extension Group {
    /// Closes this turn's batch and gives what is unsent to the leader.
    func routeProposals() {
        proposals.seal(now: node.now.instant)
        let leader = leader
        let term = raft.term
        guard let leader else {
            sentTo = nil
            return
        }
        if sentTo?.leader != leader || sentTo?.term != term && (leader == node.id || !isPlanted("sameLeaderNoResend")) {
            if leader != node.id && node.openLink(to: leader) == nil { return }
            sentTo = (leader, term)
            leaderBegins()
            proposals.leaderChanged()
            dropGathered()
            if !isPlanted("keepProposedThrough") { proposedThrough.removeAll() }
            proposedFor.removeAll()
            expiryEntry = nil
            proposedAt.removeAll()
        }
        if leader == node.id {
            proposals.takeUnsent(windowBytes: node.options.limits.proposalWindowBytes) { addBatch($0.bytes) }
        } else if let link = node.openLink(to: leader) {
            proposals.takeUnsent(windowBytes: node.options.limits.proposalWindowBytes) { batch in
                let start = node.beginFrame(.proposals, to: leader, on: link)
                link.output.append(integer: term.rawValue)
                link.output.append(batch.bytes)
                node.endFrame(start, on: link)
                node.statistics.proposalsForwarded += UInt64(batch.count)
            }
        }
    }

    /// Puts a batch into the next entry, or behind those that wait for the one after.
    private func addBatch(_ batch: [UInt8]) {
        if fits(batch.count) {
            batch.withView { addToPayload($0) }
        } else {
            waitingBatches.append(batch)
        }
    }

    /// An entry takes one batch of any size, or several while it stays below its limit.
    private func fits(_ bytes: Int) -> Bool {
        waitingBatches.isEmpty && (payload.isEmpty || payload.count + bytes <= node.options.limits.entryBytesMax)
    }

    private func addToPayload(_ batch: ByteView) {
        if payload.isEmpty { beginPayload() }
        if let owner = header(of: batch)?.owner, owner != node.id, !payloadOwners.contains(owner) {
            payloadOwners.append(owner)
        }
        payload.append(batch)
    }

    /// Drops what gathered for an entry of a leadership that is over: its owners propose it again.
    private func dropGathered() {
        payload.removeAll()
        payloadOwners.removeAll()
        waitingBatches.removeAll()
    }

    /// Time and seed are filled in when the entry is proposed.
    private func beginPayload() {
        CommandBatch.beginPayload(time: WallTime(microseconds: 0), seed: 0, to: payload)
        payloadSince = node.now.instant
    }

    /// Takes a frame of commands that another node sent to this one as the leader of a term.
    func takeProposals(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let term = reader.integer(UInt64.self), let batch = reader.bytes(reader.remaining),
            CommandBatch.validateBatch(batch), let header = header(of: batch), header.owner == peer, header.count > 0
        else {
            node.log(.warning, "closed the link with node \(peer): a frame of commands is malformed")
            return node.closeLink(link)
        }
        // A frame for another leadership: its sender will learn of this one and send again.
        guard raft.role == .leader, raft.term.rawValue == term else { return meets("proposedToOldLeader") }
        let last = header.first + UInt64(header.count) - 1
        let known = proposedThrough.firstIndex { $0.node == peer }
        if let known, proposedThrough[known].incarnation == header.incarnation {
            // Sent again after a new link; it is in an entry of this leadership already.
            if last <= proposedThrough[known].number { return meets("proposedAgain") }
            // A gap is what an older leader's entries had, and its sender has seen applied meanwhile.
            proposedThrough[known].number = last
        } else if let known {
            if header.incarnation < proposedThrough[known].incarnation { return }
            proposedThrough[known] = (peer, header.incarnation, last)
        } else {
            proposedThrough.append((peer, header.incarnation, last))
        }
        if fits(batch.count) { addToPayload(batch) } else { waitingBatches.append(batch.array) }
    }

    /// On the leader: makes log entries of the gathered batches, one as a rule.
    func propose() {
        // Whoever does not lead any more holds nothing back: its turns would follow one another without end.
        isHeldBack = false
        guard raft.role == .leader, sentTo?.leader == node.id, sentTo?.term == raft.term else { return }
        if payload.isEmpty && (isExpiryDue || wantsEntry) { beginPayload() }
        wantsEntry = false
        isHeldBack = !payload.isEmpty && gathersOn
        if isHeldBack { return }
        while !payload.isEmpty && proposePayload() {
            while let next = waitingBatches.first,
                payload.isEmpty || payload.count + next.count <= node.options.limits.entryBytesMax
            {
                next.withView { addToPayload($0) }
                _ = waitingBatches.popFirst()
            }
        }
    }

    /// Whether an entry would have to wait for an answer before it could leave: what comes until then may as well be in it.
    var gathersOn: Bool {
        payload.count < node.options.limits.entryBytesMax && (inPlace(&raft) { $0.isWindowFull } ?? node.log.isWriting)
    }

    /// Proposes one entry; false when it can't be now.
    private func proposePayload() -> Bool {
        let stamp = max(node.now.wall, max(machine.time, lastStamp))
        CommandBatch.stamp(time: stamp, seed: node.random.next(), in: payload)
        let bytes = payload.count
        switch raft.propose(payload.view.array, now: node.now) {
        case .appended(let index, _):
            lastStamp = stamp
            if isExpiryDue { expiryEntry = index }
            payload.removeAll(keeping: 1 << 20)
            for node in payloadOwners { proposedFor.append((index, node)) }
            payloadOwners.removeAll(keepingCapacity: true)
            node.statistics.queueTime.record(node.now.instant - payloadSince)
            proposedAt.append((index, node.now.instant))
            node.statistics.entriesProposed += 1
            node.statistics.entryBytesProposed += UInt64(bytes)
            return true
        case .overloaded, .transferring:
            if isPlanted("dropWhenOverloaded") { dropGathered() }
            // The batches stay; they go into a later entry.
            return false
        case .notLeader:
            dropGathered()
            return false
        }
    }

    private func header(of batch: ByteView) -> CommandBatch.BatchHeader? {
        var reader = ByteReader(batch)
        return CommandBatch.batchHeader(&reader)
    }

    // MARK: expiry (docs/design.md, 4.7)

    /// Whether something in the database is due, and no entry that carries the time there is on its way.
    private var isExpiryDue: Bool {
        guard canServe, expiryEntry == nil, let deadline = machine.nextDeadline else { return false }
        return deadline <= node.now.wall
    }

    /// When the leader has to propose an entry for the next expiry. Nil too while what it proposed last was not taken: it
    /// stays, and carries the time when it is.
    var expiryProposalAt: Instant? {
        guard canServe, expiryEntry == nil, payload.isEmpty, let deadline = machine.nextDeadline
        else { return nil }
        if deadline <= node.now.wall { return node.now.instant }
        // A key may be set to live until the end of time, which does not fit into a span: look again every hour.
        return node.now.instant + .microseconds(UInt64(min(deadline.microseconds - node.now.wall.microseconds, 3_600_000_000)))
    }
}
