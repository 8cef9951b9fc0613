import Consensus
import Database
import DistributedSnapshot
import Node

/// A bug planted on purpose, to prove that a checker is not blind: in the node itself, or in the simulated world in the place
/// of one that a node could have.
package enum PlantedFault: String, CaseIterable, Sendable {
    // In consensus; see `RaftFaults`.
    /// A leader commits entries of older terms by counting replicas (paper, Figure 8).
    case commitOlderTermByCounting
    /// Votes and acknowledgements leave before they are on disk.
    case acknowledgeBeforeSync
    /// A node forgets its vote when it crashes.
    case skipVotePersistence
    /// A node that came back with less than it had votes and counts as if nothing had been.
    case trustForgetful
    /// A change of the members is committed by the quorum of before.
    case countWithOldQuorum
    /// Two changes of the members are on their way at once.
    case changeAtOnce
    /// A node that was removed is elected.
    case stayAfterRemoval

    // In distributed snapshots; see `SnapshotFaults`.
    /// Markers are lost, and the colours of frames are not looked at.
    case loseMarkers
    /// A new channel does not begin with the markers of open snapshots.
    case noMarkersAtOpening
    /// The recording of a channel stops too soon.
    case stopRecordingEarly

    // In state files; see `StateFileFaults`.
    /// The log is trimmed as if no state file could be damaged.
    case trimTooFar
    /// Connections that wait for replies which nobody knows are not closed.
    case keepUnknown
    /// Files are relied on without having been read back.
    case trustUnread

    // In collections; see `StructureFaults`.
    /// A list keeps an empty chunk in front of a large element, and is not stored whole.
    case keepEmptyChunk

    // In commands that wait and transactions; see `ExecutionFaults`.
    /// A new leader knows of nobody who waits.
    case forgetWaiters
    /// Who waits is served twice.
    case serveTwice
    /// Who came last is served first.
    case serveLast
    /// What was taken out for a client that is gone does not go back.
    case keepHandovers
    /// A watched key that was changed and changed back counts as unchanged.
    case missReturn
    /// A client that comes back under its name does not get the messages that it has missed.
    case skipAtReturn

    // In scripts.
    /// A script reads the clock of the node that runs it.
    case scriptClock
    /// A client sees the state in the middle of a script.
    case readWithinScript

    // In restorations of cuts; see `RestorationFaults`.
    /// What is committed and not applied is left out.
    case restoreWithoutTail
    /// The part that knows least is taken.
    case restoreLowestCommit
    /// The runs of the old cluster's nodes are taken for those of the new one's.
    case restoreOldRuns

    // In the world.
    /// State files get their names without having been synced.
    case unsyncedStateFiles
    /// The driver takes a follower for a leader.
    case secondLeader
    /// Disks forget writes that they had reported as durable.
    case forgetWrites
    /// One node's state differs a little.
    case otherState
    /// A node closes a client's connection for no reason.
    case dropConnection
    /// Two replies leave in the wrong order.
    case swapReplies
    /// A read returns what the key held before.
    case staleRead
    /// A command is executed twice.
    case executeTwice
    /// A client sends a command again without the id that makes it happen once.
    case sendAgainPlain
    /// A message does not reach one who listens.
    case loseMessage
    /// Who listens gets a message before it is committed.
    case deliverUncommitted
    /// A client that keeps what it has read is not told of a change.
    case loseInvalidation
    /// A reply never leaves.
    case loseReply
    /// A node never hears from the others again.
    case deafNode
    /// Keys with a time to live are gone too soon.
    case expireEarly
    /// A leader stamps entries by its own clock, whatever the others show.
    case trustOwnClock
    /// A page of a scan lacks an element.
    case hideScanned
    /// A node asks for a block of a file that does not exist.
    case strayWrite

    /// The bugs to plant in consensus.
    var raftFaults: RaftFaults {
        switch self {
        case .commitOlderTermByCounting: .commitOlderTermByCounting
        // The others would tell the node what it forgot.
        case .acknowledgeBeforeSync: [.acknowledgeBeforeSync, .trustForgetful]
        case .skipVotePersistence: [.skipVotePersistence, .trustForgetful]
        case .trustForgetful, .forgetWrites: .trustForgetful
        case .countWithOldQuorum: .countWithOldQuorum
        case .changeAtOnce: .changeAtOnce
        case .stayAfterRemoval: .stayAfterRemoval
        default: []
        }
    }

    /// Whether the bug shows only where members come and go.
    var isOfMembers: Bool { [.countWithOldQuorum, .changeAtOnce, .stayAfterRemoval].contains(self) }

    /// The bugs to plant in distributed snapshots.
    var snapshotFaults: SnapshotFaults {
        switch self {
        case .loseMarkers: [.loseMarkers, .ignoreColours]
        case .noMarkersAtOpening: .noMarkersAtOpening
        case .stopRecordingEarly: .stopRecordingEarly
        default: []
        }
    }

    /// The bugs to plant in state files.
    var stateFileFaults: StateFileFaults {
        switch self {
        case .trimTooFar: .trimTooFar
        case .keepUnknown: .keepUnknown
        case .trustUnread: .trustUnread
        default: []
        }
    }

    /// The bugs to plant in collections.
    var structureFaults: StructureFaults { self == .keepEmptyChunk ? .keepEmptyChunk : [] }

    /// The bugs to plant in commands that wait and in transactions.
    var executionFaults: ExecutionFaults {
        switch self {
        case .forgetWaiters: .forgetWaiters
        case .serveTwice: .serveTwice
        case .serveLast: .serveLast
        case .keepHandovers: .keepHandovers
        case .missReturn: .missReturn
        case .skipAtReturn: .skipAtReturn
        default: []
        }
    }

    /// The bugs to plant in restorations.
    var restorationFaults: RestorationFaults {
        switch self {
        case .restoreWithoutTail: [.ignoreTail]
        case .restoreLowestCommit: [.lowestCommit]
        case .restoreOldRuns: [.keepRuns]
        default: []
        }
    }

    /// Whether the bug shows only where there are state files.
    var needsStateFiles: Bool { self == .unsyncedStateFiles || !stateFileFaults.isEmpty || !structureFaults.isEmpty }

    /// The clients of the crowd that may meet the bug.
    var crowd: Crowd {
        switch self {
        case .forgetWaiters, .serveTwice, .serveLast, .keepHandovers: .workers
        case .missReturn, .sendAgainPlain, .scriptClock, .readWithinScript: .bankers
        case .loseMessage, .deliverUncommitted, .skipAtReturn: .listeners
        case .loseInvalidation: .keepers
        default: []
        }
    }

    /// What a run that meets the bug may break first.
    package var breaks: [Violation.Kind] {
        switch self {
        case .acknowledgeBeforeSync, .forgetWrites, .trustForgetful:
            // A follower that lost what it acknowledged is sent nothing more: the cluster stands still once it can't do without it.
            [
                .committedEntryChanged, .leaderCompleteness, .linearizability, .exactlyOnce, .electionSafety, .stateDigest,
                .logMatching, .progress, .recovery, .liveness, .convergence,
            ]
        case .commitOlderTermByCounting:
            [
                .committedEntryChanged, .leaderCompleteness, .linearizability, .exactlyOnce, .electionSafety, .stateDigest,
                .logMatching, .progress,
            ]
        case .countWithOldQuorum, .changeAtOnce, .stayAfterRemoval:
            [
                .electionSafety, .committedEntryChanged, .leaderCompleteness, .linearizability, .exactlyOnce, .stateDigest,
                .logMatching,
                .progress, .recovery, .liveness, .convergence,
            ]
        case .skipVotePersistence, .secondLeader: [.electionSafety, .logMatching, .committedEntryChanged, .leaderCompleteness]
        case .loseMarkers, .noMarkersAtOpening, .stopRecordingEarly: [.cut]
        case .trimTooFar, .unsyncedStateFiles: [.recovery]
        // DEBUG RELOAD may see it first.
        case .trustUnread: [.recovery, .cut, .stateDigest]
        // Later replies take the place of those that never come.
        case .keepUnknown: [.liveness, .reply, .linearizability, .exactlyOnce, .expiry]
        case .restoreWithoutTail, .restoreLowestCommit, .restoreOldRuns: [.restoration]
        // A node that starts anew carries out its log before the bug is planted in it.
        case .forgetWaiters: [.liveness, .stateDigest]
        case .serveTwice, .serveLast, .keepHandovers: [.exactlyOnce, .convergence, .stateDigest]
        case .missReturn: [.transaction, .stateDigest]
        case .scriptClock: [.stateDigest]
        case .readWithinScript: [.transaction]
        case .sendAgainPlain: [.exactlyOnce]
        case .loseMessage, .deliverUncommitted, .skipAtReturn: [.channel, .convergence]
        case .loseInvalidation: [.caching, .convergence]
        case .otherState: [.stateDigest]
        case .keepEmptyChunk: [.stateDigest, .recovery]
        case .dropConnection: [.droppedConnection]
        // Whoever asked something else may take the reply for an answer.
        case .swapReplies: [.reply, .linearizability, .exactlyOnce, .expiry, .stateDigest]
        // Where the last read is the stale one, what it lacks counts as lost.
        case .staleRead: [.linearizability, .exactlyOnce]
        case .executeTwice: [.exactlyOnce, .linearizability]
        case .loseReply: [.liveness, .reply]
        case .deafNode: [.liveness, .convergence]
        case .expireEarly, .trustOwnClock: [.expiry]
        case .hideScanned: [.scan]
        case .strayWrite: [.diskContract]
        }
    }
}
