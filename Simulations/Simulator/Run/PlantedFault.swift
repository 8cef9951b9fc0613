/// A deliberate bug that one particular checker must find. A run with such a fault uses options that favour it.
///
/// Faults in the simulated world work in every build. Faults in the product need their `mutants`, which only the mutated copy of
/// the tree has (`Tests/simulation/catalogue`).
package enum PlantedFault: String, CaseIterable, Sendable {
    // In consensus.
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

    // In distributed snapshots.
    /// Markers are lost, and the colours of frames are not looked at.
    case loseMarkers
    /// A new channel does not begin with the markers of open snapshots.
    case noMarkersAtOpening
    /// The recording of a channel stops too soon.
    case stopRecordingEarly

    // In state files.
    /// The log is trimmed as if no state file could be damaged.
    case trimTooFar
    /// Connections that wait for replies which nobody knows are not closed.
    case keepUnknown
    /// Files are relied on without having been read back.
    case trustUnread

    // In collections.
    /// A list keeps an empty chunk in front of a large element, and is not stored whole.
    case keepEmptyChunk

    // In commands that wait and transactions.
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

    // In restorations of cuts.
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

    /// The mutants (files in `Simulations/Mutants`) that must be active during the run.
    package var mutants: [String] {
        switch self {
        case .commitOlderTermByCounting: ["countOlderTerm", "raftChecksOff"]
        // Without `trustForgetful`, the peers would tell the node what it lost.
        case .acknowledgeBeforeSync, .skipVotePersistence: [rawValue, "trustForgetful", "raftChecksOff"]
        case .trustForgetful, .forgetWrites: ["trustForgetful", "raftChecksOff"]
        case .countWithOldQuorum, .changeAtOnce, .stayAfterRemoval: [rawValue, "raftChecksOff"]
        case .loseMarkers: [rawValue, "ignoreColours"]
        case .restoreWithoutTail, .restoreLowestCommit, .restoreOldRuns: [rawValue, "restoreUnchecked"]
        case .noMarkersAtOpening, .stopRecordingEarly, .trimTooFar, .keepUnknown, .trustUnread, .keepEmptyChunk, .forgetWaiters,
            .serveTwice, .serveLast, .keepHandovers, .missReturn, .skipAtReturn, .scriptClock:
            [rawValue]
        default: []
        }
    }

    /// Whether the bug shows only when the membership changes.
    var isOfMembers: Bool { [.countWithOldQuorum, .changeAtOnce, .stayAfterRemoval].contains(self) }

    /// Whether the bug is in taking a snapshot.
    var isOfSnapshots: Bool { [.loseMarkers, .noMarkersAtOpening, .stopRecordingEarly].contains(self) }

    /// Whether the bug is in restoring a snapshot.
    var isOfRestoring: Bool { [.restoreWithoutTail, .restoreLowestCommit, .restoreOldRuns].contains(self) }

    /// Whether the bug shows only when nodes write state files.
    var needsStateFiles: Bool { [.unsyncedStateFiles, .trimTooFar, .keepUnknown, .trustUnread, .keepEmptyChunk].contains(self) }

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
