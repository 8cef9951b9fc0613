import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

/// A computer with its clock and disk, and the node that runs on it while it is up: what the real driver keeps for a node.
final class Machine {
    /// What waits for the node's next turn.
    enum Input {
        case clientOpened(Link)
        case peerDialled(Link, to: NodeID)
        case peerDialFailed(to: NodeID, reason: String)
        case peerAccepted(Link)
        case bytes(Link, side: Int, [UInt8])
        case closed(Link, side: Int)
        /// The end of a peer connection that the node closed itself; it may be told, or not.
        case closedByItself(PeerLinkID)
        case diskDone(number: UInt64)
        case diskRefused(number: UInt64, reason: String)
        case diskRead(number: UInt64, [UInt8])
        case writable(Link, side: Int)
        /// All output has left that the node asked about.
        case outputLeft(Link)
        case shutdown
    }

    /// What the checkers saw of the node last.
    struct Seen {
        var term = Term.zero
        var commitIndex = LogIndex.zero
        var appliedIndex = LogIndex.zero
        var baseIndex = LogIndex.zero
        var lastTerm = Term.zero
        var isInScript = false
        var ledTerm = Term.zero
        var role = Role.follower
        /// Kept only while there is a trace.
        var traced: (hardState: HardState, last: Inside.Position, installs: UInt64)?
    }

    let index: Int
    let id: NodeID
    let identity: NodeIdentity
    let disk: SimulatedDisk
    var clock: SimulatedClock
    var random: RandomGenerator

    /// The node, while the machine is up.
    var node: Node?
    /// Counts starts and ends of the node, so that what was meant for an earlier run is not taken for this one.
    var run: UInt64 = 0
    var inbox: [Input] = []
    /// When the node is told next what room its disk has.
    var roomToldAt = Instant(nanoseconds: 0)
    var effects = NodeEffects()
    /// When the next turn is scheduled.
    var turnAt: Instant?
    /// The node is at work until then.
    var busyUntil = Instant(nanoseconds: 0)
    /// The node does not run until then.
    var pausedUntil = Instant(nanoseconds: 0)
    /// In a run that is timed, its disk is slow until then.
    var slowUntil = Instant(nanoseconds: 0)
    /// The earliest scheduled look at the node's deadline.
    var wakeAt = Instant.never
    /// Turns in a row that had no input and whose deadline had passed again at their end.
    var restlessTurns = 0
    var restlessSince = Instant(nanoseconds: 0)
    /// The connections of this run by number, from 1.
    var connections: [Link] = []
    var peerLinks: [Link] = []
    var seen = Seen()
    var inside = Inside()
    /// The highest term and commit index that its node had in any run.
    var furthest = (term: Term.zero, commit: LogIndex.zero)
    var digestCache: DigestCache?
    /// It goes down when the node gets there.
    var trap: CrashPoint?
    /// What it sends to that machine takes so much longer, until then.
    var slowLink: (to: Int, delay: Nanoseconds, until: Instant)?
    /// All connections of this run, those included that the node has not taken in yet.
    var openLinks: [Link] = []

    /// Whom a node that joined is started with, itself included; empty for those of the beginning.
    var firstMembers: [NodeID] = []
    /// The nodes whose address its driver has in this run: no others can be dialled.
    var addressed: [NodeID] = []
    /// Its node was removed from the cluster, knows it and has ended.
    var isGone = false
    /// Whether it has the next release.
    var isUpgraded = false
    /// The last run in which its disk was full.
    var lackedRoomIn: UInt64 = 0

    /// So many of its next starts end in another crash.
    var startsToFail = 0
    /// After its next crash it is back within milliseconds.
    var startsSoon = false
    /// Its disk has lost data: the node may refuse to start, and then stays out.
    var isSpoiled = false
    /// It came back with less than it had, and has not been given back yet what was committed by then.
    var hasForgotten = false
    var forgotThrough = LogIndex.zero
    /// Its node is returning, or may be at its next start. A new one that came late is, too, without having lost anything.
    var lacksVote = false
    var hasLostTail = false
    /// Parts of snapshots went with it.
    var hasLostFiles = false
    /// Snapshots whose parts the node dropped to free disk space.
    var droppedParts: [SnapshotID] = []
    /// Its log has had an entry: whoever talks to it knows that the cluster is not new.
    var hasLog = false
    /// What its disk held at some earlier moment.
    var copy: [FileName: [UInt8]]?
    /// The run in which it was made.
    private(set) var copyRun = Incarnation(0)

    /// Keeps a copy of the disk, to be put back later.
    func copyDisk() {
        copy = disk.contents
        copyRun = node?.incarnation ?? copyRun
    }
    /// One of its state files has lost data, at a time when there were two of them.
    var hasRottenStateFile = false
    /// Clients that the node closed because it can't know their replies, as far as that was seen.
    var closedForUnknown: UInt64 = 0
    /// The node refused to start, with a reason.
    var refusal: StorageError?
    /// Asked to stop in order.
    var isStopping = false

    init(index: Int, identity: NodeIdentity, disk: SimulatedDisk, clock: SimulatedClock, random: RandomGenerator) {
        self.index = index
        id = identity.nodeID
        self.identity = identity
        self.disk = disk
        self.clock = clock
        self.random = random
    }

    var isUp: Bool { node != nil }
}

extension Machine.Input {
    /// The connection that it is about, by its number; 0 for the disk and all else.
    func source(on machine: Machine) -> Int {
        switch self {
        case .clientOpened(let link), .peerDialled(let link, _), .peerAccepted(let link), .bytes(let link, _, _),
            .closed(let link, _),
            .writable(let link, _), .outputLeft(let link):
            link.number
        case .closedByItself(let id): machine.peerLinks[Int(id.rawValue) - 1].number
        case .peerDialFailed, .diskDone, .diskRefused, .diskRead, .shutdown: 0
        }
    }
}
