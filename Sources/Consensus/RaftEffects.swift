import Base

/// The actions that a `Raft` asks its caller to perform. The caller collects them at the end of its turn with
/// `Raft.drain(into:)`, which reuses the arrays.
///
/// The caller must keep this order:
/// 1. `messages` may be sent immediately, before or during any write.
/// 2. `persist` is written atomically, after every earlier `persist`. The caller reports it with `Raft.persisted(_:)` once it is
///    durable. Only then does `Raft` release the votes and acknowledgements that depend on it.
/// 3. `committed` is applied in order.
package struct RaftEffects: Sendable {
    /// Messages that may be sent immediately.
    package var messages: [Message] = []
    /// The hard state and entries to write to disk, or nil.
    package var persist: Persist?
    /// Newly committed entries, contiguous. The caller applies them and then calls `Raft.applied(through:)`.
    package var committed: [Entry] = []
    /// Reads that may be served once their index is applied.
    package var readable: [ReadGrant] = []
    /// The ids of read requests that failed because there is no leader, the leadership ended or the request was lost. The caller
    /// retries them when a leader is known.
    package var failedReads: [UInt64] = []
    /// Peers whose next entries are no longer in the log cache. The caller reads the entries from disk and calls
    /// `Raft.loaded(for:entries:)` or `Raft.loadFailed(for:)`.
    package var loads: [Load] = []
    /// State files that the leader offers instead of entries. The caller fetches any file that covers at least the offered index,
    /// and calls `Raft.installed` or `Raft.installFailed`.
    package var installs: [Install] = []
    /// Role, term or known leader changed since the last drain.
    package var statusChanged = false
    /// This node became the leader since the last drain. Its no-op entry is in `persist`.
    package var becameLeader = false
    /// `Raft.configuration` or `Raft.peerIDs` changed. The caller calls `Raft.peerReset` for each new peer once its link is open.
    package var membersChanged = false
    /// This member has finished resyncing after data loss. The caller writes that fact after `persist`.
    package var isResyncComplete = false
    /// An entry that is committed here but that the leader lacks. The caller must exit, because continuing would lose data.
    package var conflictingCommit: LogIndex?

    package init() {}

    /// Clears all effects and keeps the arrays' capacity.
    package mutating func removeAll() {
        messages.clear()
        persist = nil
        committed.clear()
        readable.clear()
        failedReads.clear()
        loads.clear()
        installs.clear()
        statusChanged = false
        becameLeader = false
        membersChanged = false
        isResyncComplete = false
        conflictingCommit = nil
    }

    /// One ordered write. The hard state goes into the WAL first, followed by the entries.
    package struct Persist: Equatable, Sendable {
        /// Writes are numbered consecutively from 1 within an incarnation.
        package var sequence: UInt64
        /// The hard state, when it changed.
        package var hardState: HardState?
        /// New entries, contiguous. The first one may lie at or below the last index written before: then the log from there
        /// on is replaced (paper, Figure 2, AppendEntries step 3).
        package var entries: [Entry]
        /// The current commit index. It is a hint for recovery, which may apply the entries through it immediately.
        package var commitHint: LogIndex
        package init(sequence: UInt64, hardState: HardState?, entries: [Entry], commitHint: LogIndex) {
            self.sequence = sequence
            self.hardState = hardState
            self.entries = entries
            self.commitHint = commitHint
        }
    }

    /// A read that may be served once `index` is applied.
    package struct ReadGrant: Equatable, Sendable {
        package var id: UInt64
        package var index: LogIndex
        /// The leader's wall clock at the confirmation (see `Message.Body.readIndexResponse`).
        package var wall: WallTime
        package init(id: UInt64, index: LogIndex, wall: WallTime) {
            self.id = id
            self.index = index
            self.wall = wall
        }
    }

    /// A state file to be fetched from `from`, covering everything through `index` at least.
    package struct Install: Equatable, Sendable {
        package var from: NodeID
        package var index: LogIndex
        /// The term of the entry at `index`.
        package var term: Term
        package init(from: NodeID, index: LogIndex, term: Term) {
            self.from = from
            self.index = index
            self.term = term
        }
    }

    /// A request to read entries for `peer` from disk, starting at `from`: at most `bytesMax` bytes, but at least one entry.
    package struct Load: Equatable, Sendable {
        package var peer: NodeID
        package var from: LogIndex
        package var bytesMax: Int
        package init(peer: NodeID, from: LogIndex, bytesMax: Int) {
            self.peer = peer
            self.from = from
            self.bytesMax = bytesMax
        }
    }
}
