import Base

/// Log compaction, and installing a state file (a Raft snapshot) from the leader (paper, section 7).
///
/// The caller writes, reads and transfers state files. This file handles only their effect on the log.
extension Raft {
    /// The effect of a state file from the leader on this member's log.
    package enum InstallOutcome: Equatable, Sendable {
        /// None: its entries are already committed here, or this member is the leader. The caller must not use the file.
        case notNeeded
        /// The log has the state file's last entry, so the entries after it are kept (paper, Figure 13, step 6).
        case kept
        /// The log was discarded and continues after the state file (paper, Figure 13, step 7).
        case restarted
    }

    /// Discards the entries through `index`, which a durable state file covers.
    package mutating func compact(through index: LogIndex) {
        check(index <= appliedIndex, "only applied entries are compacted")
        check(index <= durableIndex, "only durable entries are compacted")
        guard index > log.baseIndex else { return }
        log.compact(through: index)
        check(commitIndex >= log.baseIndex && emittedIndex >= log.baseIndex, "compacted entries were committed")
    }

    /// The caller has made a state file from the leader durable and loaded it. It holds the state after entry `index` of term
    /// `entryTerm`. The caller must write the outcome to the log before any write of a later drain.
    ///
    /// - Parameter configuration: the membership at that entry, as stored in the state file.
    package mutating func installed(
        index: LogIndex, term entryTerm: Term, configuration: Configuration? = nil, now: Now
    ) -> InstallOutcome {
        advance(now)
        check(entryTerm <= term, "a state file is not newer than the term of the leader that sent it")
        guard index > commitIndex, role != .leader else {
            acknowledgeInstall(through: min(index, commitIndex))
            return .notNeeded
        }
        if !writes.isEmpty { markCoverage("installUnderWrites") }
        let isKept = log.term(at: index) == entryTerm
        if isKept {
            log.compact(through: index)
            for position in writes.indices { writes[position].lastIndex = max(writes[position].lastIndex, index) }
            durableIndex = max(durableIndex, index)
            writtenIndex = max(writtenIndex, index)
        } else {
            if log.lastIndex >= index { markCoverage("installOverLongerLog") }
            log.restart(after: index, term: entryTerm)
            // The entries of pending writes are no longer in the log, and the state file is durable.
            for position in writes.indices { writes[position].lastIndex = index }
            durableIndex = index
            writtenIndex = index
        }
        commitIndex = index
        emittedIndex = index
        appliedIndex = index
        if isKept {
            if configurations.dropSuperseded(through: index) { followConfigurations() }
        } else {
            configurations = ConfigurationHistory(
                .init(
                    index: index,
                    configuration: configuration ?? self.configuration))
            followConfigurations()
        }
        check(
            durableIndex <= writtenIndex && writtenIndex <= log.lastIndex,
            "durable entries are written, and written entries are in the log")
        check(log.baseIndex == index && log.baseTerm == entryTerm, "the log's base is the installed state file")
        check(durableIndex >= index, "the installed index is durable")
        acknowledgeInstall(through: index)
        return isKept ? .kept : .restarted
    }

    /// Reports to the leader that its state file could not be fetched. The leader retries later.
    package mutating func installFailed(index: LogIndex) {
        guard role == .follower, let leader else { return }
        send(.installStateFileResponse(index: index, succeeded: false), to: leader)
    }

    /// The leader has compacted the entries that this member needs, and offers a state file.
    mutating func receiveInstall(_ index: LogIndex, _ entryTerm: Term, from leader: NodeID) {
        check(role == .follower && self.leader == leader, "state files come from the current leader")
        // If this entry matches the leader's, all earlier ones match too and are committed. No transfer is needed.
        if log.term(at: index) == entryTerm { commit(through: index) }
        if index <= commitIndex {
            acknowledgeInstall(through: index)
        } else {
            pending.installs.append(.init(from: leader, index: index, term: entryTerm))
        }
    }

    private mutating func acknowledgeInstall(through index: LogIndex) {
        guard role == .follower, let leader else { return }
        if !mayAcknowledge {
            withheldIndex = max(index, withheldIndex ?? .zero)
            return
        }
        sendWhenDurable(.installStateFileResponse(index: index, succeeded: true), to: leader, through: index)
    }
}
