import Base

/// A message between two members of one group. `Node` encodes it into a frame.
package struct Message: Equatable, Sendable {
    package var from: NodeID
    package var to: NodeID
    /// The sender's term. (PreVote requests carry the term that the sender would campaign in; thesis, section 9.6.)
    package var term: Term
    package var body: Body

    package init(from: NodeID, to: NodeID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }

    package enum Body: Equatable, Sendable {
        case preVoteRequest(VoteRequest)
        case preVoteResponse(granted: Bool)
        case voteRequest(VoteRequest)
        case voteResponse(granted: Bool)
        case append(Append)
        case appendResponse(AppendResponse)
        /// Leader to follower, when there is nothing to append: proof of leadership, the commit index and a read round.
        case heartbeat(Heartbeat)
        case heartbeatResponse(readRound: UInt64)
        /// Follower to leader: asks for a read index. The follower chooses `id` and never reuses it within an incarnation.
        case readIndexRequest(id: UInt64)
        /// Leader to follower: the reads of request `id` are linearizable once `index` is applied. `wall` is the leader's clock
        /// at confirmation. It is used only to report remaining TTLs, never to decide anything.
        case readIndexResponse(id: UInt64, index: LogIndex, wall: WallTime)
        /// Leader to its chosen successor: campaign now (thesis, section 3.10).
        case timeoutNow
        /// Leader to a follower whose next entry was compacted away: fetch a state file that covers at least `index`. The file
        /// itself is transferred outside of Raft.
        case installStateFile(index: LogIndex, term: Term)
        /// Follower to leader: a state file made everything through `index` durable, or the installation failed.
        case installStateFileResponse(index: LogIndex, succeeded: Bool)
        /// To all peers: whether the sender lost data and is resyncing (`Raft+Resync`). Valid regardless of the term.
        case resyncStatus(isResyncing: Bool)
        /// Leader to a resyncing member: the entry at `index`, appended after the data loss was reported, is committed and is
        /// durable on that member.
        case readmission(index: LogIndex)
        /// Leader to voter: asks for a promise not to elect another leader (`Raft+Lease`).
        case leaseRequest(LeaseRequest)
        /// Voter to leader: the promise is made. `expiry` echoes the request.
        case leaseResponse(expiry: Instant)
        /// A `readIndexRequest` that the leader may grant under its lease.
        case leaseReadRequest(id: UInt64)

        /// Whether this is a response or a request to the leader. Only members may send these.
        var isResponse: Bool {
            switch self {
            case .preVoteResponse, .voteResponse, .appendResponse, .heartbeatResponse, .installStateFileResponse,
                .readIndexRequest, .leaseResponse, .leaseReadRequest:
                true
            default: false
            }
        }
    }

    package struct VoteRequest: Equatable, Sendable {
        package var lastIndex: LogIndex
        package var lastTerm: Term
        /// Set if the leader asked for this campaign. Members then vote even though they still hear from the leader.
        package var isTransfer: Bool
        package init(lastIndex: LogIndex, lastTerm: Term, isTransfer: Bool) {
            self.lastIndex = lastIndex
            self.lastTerm = lastTerm
            self.isTransfer = isTransfer
        }
    }

    /// The paper's AppendEntries request.
    package struct Append: Equatable, Sendable {
        package var previousIndex: LogIndex
        package var previousTerm: Term
        /// Contiguous, from `previousIndex + 1`. May be empty (probe).
        package var entries: [Entry]
        package var commitIndex: LogIndex
        /// The newest read round that this message also asks the follower to confirm; 0 for none.
        package var readRound: UInt64
        package init(
            previousIndex: LogIndex, previousTerm: Term, entries: [Entry], commitIndex: LogIndex, readRound: UInt64
        ) {
            self.previousIndex = previousIndex
            self.previousTerm = previousTerm
            self.entries = entries
            self.commitIndex = commitIndex
            self.readRound = readRound
        }
    }

    package struct AppendResponse: Equatable, Sendable {
        package enum Outcome: Equatable, Sendable {
            /// Everything through `matchIndex` is durable at the follower and equal to the leader's log.
            case accepted(matchIndex: LogIndex)
            /// `previousIndex` of the append did not match. The hint is the largest index at which the logs may agree
            /// and the follower's term there (paper, end of section 5.3).
            case rejected(previousIndex: LogIndex, hintIndex: LogIndex, hintTerm: Term)
        }
        package var outcome: Outcome
        /// Echo of the append's read round; 0 for none.
        package var readRound: UInt64
        package init(outcome: Outcome, readRound: UInt64) {
            self.outcome = outcome
            self.readRound = readRound
        }
    }

    package struct LeaseRequest: Equatable, Sendable {
        /// How long the promise lasts on the voter's clock, from when the voter makes it.
        package var duration: Nanoseconds
        /// Until when the leader will rely on it, on the leader's clock. The voter only echoes it.
        package var expiry: Instant
        package init(duration: Nanoseconds, expiry: Instant) {
            self.duration = duration
            self.expiry = expiry
        }
    }

    package struct Heartbeat: Equatable, Sendable {
        /// At most the follower's match index, so that the follower never commits an entry that it may not have.
        package var commitIndex: LogIndex
        package var readRound: UInt64
        package init(commitIndex: LogIndex, readRound: UInt64) {
            self.commitIndex = commitIndex
            self.readRound = readRound
        }
    }
}
