import Base

/// Tracks what is durable, and holds back the messages that depend on it (docs/design.md, 4.1 and 4.2).
///
/// Writes form one ordered stream, numbered from 1. When one is durable, so are all earlier ones. A completion is therefore just
/// a number, and this file tracks which entries of the *current* log it covers. Term and index alone cannot tell that, because
/// the log may be truncated while a write is pending:
///
/// 1. Entry 5 of term 2 is written as write 1.
/// 2. A leader of term 3 replaces it: entry 5 of term 3 is write 2.
/// 3. A leader of term 4, which has entry 5 of term 2, replaces it again: write 3 holds what write 1 held.
/// 4. Write 1 completes. Its term and index match the log, but write 2 reaches the disk next. After a crash, entry 5 may be the
///    one of term 3.
///
/// So a truncation at 5 clamps every pending write to index 4, and only write 3 makes entry 5 durable.
extension Raft {
    /// A pending write, and the last entry of the current log that it makes durable.
    struct Write: Sendable {
        var sequence: UInt64
        var lastIndex: LogIndex
    }

    /// A message that waits for a write.
    struct DeferredMessage: Sendable {
        var sequence: UInt64
        var message: Message
    }

    /// The write `sequence` and all before it are durable.
    package mutating func persisted(_ sequence: UInt64, now: Now) {
        advance(now)
        check(sequence <= lastSequence, "only an issued write completes")
        completeWrites(through: sequence)
    }

    /// The hard state that the next write would store.
    private var hardStateToSave: HardState { HardState(term: term, vote: vote) }

    /// The write that must be durable before this member may send a message that relies on its term, its vote and its log through
    /// `index`. 0 if all of that is durable.
    private func sequenceNeeded(through index: LogIndex) -> UInt64 {
        if hardStateToSave != savedHardState || index > writtenIndex { return lastSequence + 1 }
        var needed = hardStateSequence
        if index > durableIndex {
            for write in writes where write.lastIndex >= index {
                needed = max(needed, write.sequence)
                break
            }
        }
        return needed > durableSequence ? needed : 0
    }

    /// Sends a message once term, vote and the log through `index` are durable, or immediately if they already are. A message to
    /// this member itself is delivered at that point.
    mutating func sendWhenDurable(_ body: Message.Body, to peer: NodeID, through index: LogIndex) {
        let message = Message(from: options.id, to: peer, term: term, body: body)
        let sequence = sequenceNeeded(through: index)
        if sequence == 0 {
            release(message)
        } else {
            // Deferred messages are released in order, so none may wait for an earlier write than its predecessor.
            let latest = deferredMessages.last?.sequence ?? 0
            deferredMessages.append(DeferredMessage(sequence: max(sequence, latest), message: message))
        }
    }

    /// Whether a message that relies on the term, the vote and the log through `index` must wait for a write.
    func mustWait(through index: LogIndex) -> Bool { sequenceNeeded(through: index) != 0 }

    /// Releases a message whose required state is durable.
    private mutating func release(_ message: Message) {
        check(message.term == term && savedHardState.term == term, "a message that waited for the disk has the persisted term")
        switch message.body {
        case .appendResponse(let response):
            guard case .accepted(let index) = response.outcome else { break }
            checkSafety(index <= durableIndex, "acknowledged entries are durable")
        case .installStateFileResponse(let index, _): checkSafety(index <= durableIndex, "acknowledged entries are durable")
        case .voteResponse:
            checkSafety(
                savedHardState.vote == message.to && hardStateSequence <= durableSequence, "a granted vote is durable")
        default: break
        }
        if message.to == options.id {
            check(message.body == .voteResponse(granted: true), "the only message that a member sends itself is its vote")
            selfVoteIsDurable()
        } else {
            pending.messages.append(message)
        }
    }

    /// Collects the new hard state and entries into one write.
    mutating func emitWrite() {
        let hardState = hardStateToSave
        let isHardStateNew = hardState != savedHardState
        guard isHardStateNew || writtenIndex < log.lastIndex else { return }
        check(pending.persist == nil, "a drain issues at most one write")
        var entries: [Entry] = []
        if writtenIndex < log.lastIndex { entries = log.slice(from: writtenIndex.next, bytesMax: .max) }
        check(entries.last.map { $0.index == log.lastIndex } ?? true, "a write reaches the end of the log")
        lastSequence += 1
        pending.persist = RaftEffects.Persist(
            sequence: lastSequence,
            hardState: isHardStateNew ? hardState : nil,
            entries: entries,
            commitHint: commitIndex)
        writes.append(Write(sequence: lastSequence, lastIndex: log.lastIndex))
        if isHardStateNew {
            savedHardState = hardState
            hardStateSequence = lastSequence
            hardStateWrittenAt = clock
        }
        writtenIndex = log.lastIndex
    }

    /// Marks writes as durable and releases the messages that waited for them. Messages of an older term are dropped; the peer
    /// will ask again.
    private mutating func completeWrites(through sequence: UInt64) {
        guard sequence > durableSequence else { return }
        if durableSequence < hardStateSequence, hardStateSequence <= sequence {
            extendTimeoutForDiskLatency(clock - hardStateWrittenAt)
        }
        durableSequence = sequence
        var completed = 0
        while completed < writes.count, writes[completed].sequence <= sequence { completed += 1 }
        check(completed > 0, "a completed write was in flight")
        let before = durableIndex
        durableIndex = max(durableIndex, writes[completed - 1].lastIndex)
        check(durableIndex <= writtenIndex, "durable entries were written")
        writes.removeFirst(completed)

        while !deferredMessages.isEmpty, deferredMessages[0].sequence <= sequence {
            let message: Message = deferredMessages.remove(at: 0).message
            if message.term == term { release(message) } else { markCoverage("promiseOutdated") }
        }
        if role == .leader, durableIndex > before { advanceCommit() }
    }

    /// Truncates the log and clamps the pending writes (see the example at the top of this file).
    mutating func truncateLog(from index: LogIndex) {
        checkSafety(index > commitIndex, "a committed entry is never removed")
        check(role == .follower, "only a follower's log is truncated")
        if durableIndex < writtenIndex, index <= writtenIndex { markCoverage("logCutUnderWrites") }
        log.truncate(from: index)
        let last = log.lastIndex
        writtenIndex = min(writtenIndex, last)
        durableIndex = min(durableIndex, last)
        for position in writes.indices {
            writes[position].lastIndex = min(writes[position].lastIndex, last)
        }
    }
}
