import Base

/// The follower's side of replication (paper, Figure 2, AppendEntries).
extension Raft {
    mutating func receiveAppend(_ append: Message.Append, from leader: NodeID) {
        check(role == .follower && self.leader == leader, "appends come from the current leader")
        let last = LogIndex(append.previousIndex.rawValue + UInt64(append.entries.count))
        check(append.entries.last.map { $0.index == last } ?? true, "an append's entries follow its previous index")
        // Committed entries, including compacted ones, match every leader's log (Leader Completeness) and need no check.
        if append.previousIndex >= commitIndex, log.term(at: append.previousIndex) != append.previousTerm {
            if append.previousIndex <= log.lastIndex { markCoverage("appendRefusedForTerm") }
            let limit = min(log.lastIndex, LogIndex(max(append.previousIndex.rawValue, 1) - 1))
            let hint = log.lastIndex(notAfter: limit, termAtMost: append.previousTerm)
            if hint < commitIndex {
                pending.conflictingCommit = commitIndex
                return
            }
            send(reject(append, hintIndex: hint, hintTerm: log.term(at: hint) ?? .zero), to: leader)
            return
        }
        guard take(append.entries) else { return }
        checkSafety(
            last <= commitIndex || log.term(at: last) == append.entries.last?.term ?? append.previousTerm,
            "the acknowledged part of the log matches the leader's")
        commit(through: min(append.commitIndex, last))
        acknowledge(through: last, round: append.readRound, to: leader)
    }

    /// Appends the entries that the log lacks, and truncates it at the first conflict (steps 3 and 4).
    ///
    /// - Returns: false if an entry conflicts with one that is committed here. A leader has every committed entry, so this means
    ///   that another node's disk lost data (docs/internals/standing.md).
    private mutating func take(_ entries: [Entry]) -> Bool {
        var position = 0
        var isGroupChanged = false
        while position < entries.count {
            let entry = entries[position]
            if entry.index > log.lastIndex { break }
            if entry.index > commitIndex, log.term(at: entry.index) != entry.term {
                truncateLog(from: entry.index)
                isGroupChanged = configurations.truncate(from: entry.index)
                break
            }
            if entry.index > log.baseIndex, log.term(at: entry.index) != entry.term {
                pending.conflictingCommit = entry.index
                return false
            }
            position += 1
        }
        if let last = entries.last, position == entries.count, last.index < log.lastIndex { markCoverage("appendWithinLog") }
        while position < entries.count {
            check(entries[position].term <= term, "an entry is not newer than its leader")
            log.append(entries[position])
            if entries[position].kind == .configuration {
                noteConfiguration(in: entries[position])
                isGroupChanged = true
            }
            position += 1
        }
        if isGroupChanged { followConfigurations() }
        return true
    }

    /// Acknowledges the log through `last` once it is durable. The read round is confirmed without waiting for the disk, because
    /// it only says that this member still follows the leader.
    private mutating func acknowledge(through last: LogIndex, round: UInt64, to leader: NodeID) {
        if !mayAcknowledge {
            markCoverage("acknowledgementWithheld")
            withheldIndex = max(last, withheldIndex ?? .zero)
            return send(.heartbeatResponse(readRound: 0), to: leader)
        }
        var echo = round
        if round > 0, mustWait(through: last) {
            send(.heartbeatResponse(readRound: round), to: leader)
            echo = 0
        }
        sendWhenDurable(
            .appendResponse(.init(outcome: .accepted(matchIndex: last), readRound: echo)), to: leader, through: last)
    }

    /// Builds a rejection with a hint where the logs may match.
    func reject(_ append: Message.Append, hintIndex: LogIndex, hintTerm: Term) -> Message.Body {
        .appendResponse(
            .init(
                outcome: .rejected(
                    previousIndex: append.previousIndex, hintIndex: hintIndex, hintTerm: hintTerm),
                readRound: mayAcknowledge ? append.readRound : 0))
    }
}
