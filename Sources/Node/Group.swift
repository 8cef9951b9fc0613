import Base
import Consensus
import Database
import DistributedSnapshot

/// One Raft group on this node: consensus, the state machine, and what is on its way between them and the clients.
///
/// The way of a write is `Group+Proposals` (into an entry of the log), `Group+Consensus` (committed), `Group+Apply` (carried out, and answered where its
/// client is); that of a read `Group+Reads`. `StateFiles` has the files that make the log superfluous. Clients, links, the log's file and the turn
/// are the node's.
final class Group {
    /// The node that it is on: its clients, links, log and time.
    unowned(unsafe) var node: Node!
    let id: GroupID
    var raft: Raft
    /// Replaced as a whole when a state file of the leader is installed.
    var machine: StateMachine { willSet { newValue.execution.clock.continueReads(of: machine.execution.clock) } }
    var proposals: ProposalQueue
    /// The command of this node's clients that goes into the log in pieces.
    var largeCommand: LargeCommand?
    /// Reused by every drain.
    var raftEffects = RaftEffects()

    // As leader.
    /// The next entry: header and batches, complete but for its time.
    let payload = ByteBuffer(capacity: 1 << 16)
    /// Batches that did not fit into the next entry, in order.
    var waitingBatches = RingBuffer<[UInt8]>()
    /// Other nodes that have batches in it.
    var payloadOwners: [NodeID] = []
    /// Entries of this leadership that are not committed yet and have other nodes' commands in them.
    var proposedFor = RingBuffer<(index: LogIndex, node: NodeID)>()
    /// When the first batch of the next entry came.
    var payloadSince = Instant(nanoseconds: 0)
    /// The next entry waits for what is on its way (`gathersOn`).
    var isHeldBack = false
    /// Entries proposed and not yet applied, with the time of their proposal.
    var proposedAt = RingBuffer<(index: LogIndex, instant: Instant)>()
    /// Highest number per node that this leadership has put into an entry, in order of node.
    var proposedThrough: [(node: NodeID, incarnation: Incarnation, number: UInt64)] = []
    /// The newest time given to an entry in this leadership.
    var lastStamp = WallTime(microseconds: 0)
    /// An entry is to be proposed though there is nothing to put into it.
    var wantsEntry = false
    /// Index of the entry that carries time forward for due expiries, until it is applied.
    var expiryEntry: LogIndex?

    /// Since when this node leads.
    var leadsSince = Instant(nanoseconds: 0)
    /// The newest version that it has said to count, and in which term.
    var versionTold = (version: ClusterVersion.first, term: Term.zero)
    /// The cluster's version that the node goes by.
    var versionFollowed = ClusterVersion.first
    /// Whether the log has gone where this release can't follow.
    var isOutdated = false

    // As follower.
    /// At this moment, or later, a leader heard of this node, and all that was committed by then is applied.
    var contactAt = Instant(nanoseconds: 0)
    /// The leader that commands can be given to: none while this member can't be believed itself (`Raft+Returning`, `Resync`).
    var leader: NodeID? { raft.isReturning || isDiverged ? nil : raft.leader }
    /// Leader and term that `proposals.sentThrough` is about.
    var sentTo: (leader: NodeID, term: Term)?
    /// Own commands up to this number may have been taken before that leader led, or before the link with it was opened.
    var unprovenThrough: UInt64 = 0
    /// Since when no leader is known; nil while one is.
    var leaderlessSince: Instant?
    /// The clients that waited for the outcome of a command were let go in this time without a leader.
    var hasLetGo = false

    /// Reads of old entries for peers that lag: disk operation and peer.
    var loading: [(number: UInt64, peer: NodeID)] = []
    /// What was last logged.
    var describedLeader: (leader: NodeID?, term: Term) = (nil, .zero)

    // Reads.
    var reads = ReadQueue()

    /// Committed entries, to be applied at the beginning of the next turn's end, which follows without waiting. The first may have begun, and wait
    /// for a script.
    var committed: [Entry] = []
    var applyMarker: ApplyMarker?
    /// What this node has to do when the suspended script is over (`Group+Scripts`).
    var suspendedCommand: SuspendedCommand?
    var suspendedRead: SuspendedRead?
    /// Since when the script is at work, and its number.
    var scriptSince: Instant?
    var scriptSeen: UInt64 = 0
    /// Where the client of the script on the way of reads has reached this node.
    var scriptAddress = ""
    var ordering = ScriptOrdering()
    /// Clients that may have their postponed reads then.
    var awaitingScript: Set<ConnectionID> = []
    let files = StateFiles()
    /// Set while `machine` must not be used.
    var resync: Resync?
    let digests: DigestCheck
    /// DEBUG RELOAD in progress, or waiting for a state file that reaches this entry.
    var selfCheck: SelfCheck?
    var reload: (connection: ConnectionID, index: LogIndex)?
    /// Parts of distributed snapshots whose database is recorded when the entry at work is applied.
    var partsToRecord: [(id: SnapshotID, state: LocalState, part: SnapshotPart?)] = []
    /// Nodes whose commands were committed in this turn and who should hear of it at once.
    var toAnnounce: [NodeID] = []

    init(id: GroupID, raft: Raft, machine: StateMachine, proposals: ProposalQueue, digests: DigestCheck) {
        self.id = id
        self.raft = raft
        self.machine = machine
        self.proposals = proposals
        self.digests = digests
    }
}
