/// A deliberate bug that one particular checker must find. A run with such a fault uses options that favour it.
///
/// Faults in the simulated world work in every build. Faults in the product need their `mutants`, which only the mutated copy of
/// the tree has (`Simulations/Scripts/catalogue`).
package enum PlantedFault: String, CaseIterable, Sendable {
    // Bugs in consensus.
    /// A leader commits entries of older terms by counting replicas (paper, Figure 8).
    case commitOlderTermByCounting
    /// Votes and acknowledgements are sent before they are durable.
    case acknowledgeBeforeSync
    /// A node forgets its vote when it crashes.
    case skipVotePersistence
    /// A node that lost data votes and counts towards quorums as if it had lost nothing.
    case trustForgetful
    /// A membership change is committed by the old quorum.
    case countWithOldQuorum
    /// Two membership changes are in progress at once.
    case changeAtOnce
    /// A node that was removed is elected.
    case stayAfterRemoval

    // Bugs in distributed snapshots.
    /// Markers are lost, and the colours of frames are ignored.
    case loseMarkers
    /// A new channel does not begin with the markers of open snapshots.
    case noMarkersAtOpening
    /// The recording of a channel stops too soon.
    case stopRecordingEarly

    // Bugs in state files.
    /// The log is trimmed as if no state file could be damaged.
    case trimTooFar
    /// Connections stay open although the outcome of their pending commands is unknown.
    case keepUnknown
    /// Files are trusted without being read back.
    case trustUnread

    // Bugs in collections.
    /// A list keeps an empty chunk in front of a large element, and is stored incompletely.
    case keepEmptyChunk

    // Bugs in blocking commands and transactions.
    /// A new leader forgets the blocked clients.
    case forgetWaiters
    /// A blocked client is served twice.
    case serveTwice
    /// The client that blocked last is served first.
    case serveLast
    /// An element popped for a client that has disconnected is not put back.
    case keepHandovers
    /// A watched key that was changed and changed back counts as unchanged.
    case missReturn
    /// A named subscriber that reconnects does not get the messages that it missed.
    case skipAtReturn

    // Bugs in scripts.
    /// A script reads the clock of the node that runs it.
    case scriptClock
    /// A client sees the state in the middle of a script.
    case readWithinScript

    // Bugs in restoring a snapshot.
    /// Entries that are committed but not applied are left out.
    case restoreWithoutTail
    /// The part with the lowest commit index is used.
    case restoreLowestCommit
    /// Incarnations of the old cluster's nodes are mistaken for those of the new cluster's.
    case restoreOldRuns

    // Bugs in the simulated world.
    /// State files are renamed into place without an fsync.
    case unsyncedStateFiles
    /// The simulator reports a follower as a leader to the checkers.
    case secondLeader
    /// Disks forget writes that they had reported as durable.
    case forgetWrites
    /// One node's state differs a little.
    case otherState
    /// A node closes a client's connection for no reason.
    case dropConnection
    /// A read is refused although its node has a leader.
    case refuseWithoutCause
    /// Two replies leave in the wrong order.
    case swapReplies
    /// A read returns an older value of the key.
    case staleRead
    /// A command is executed twice.
    case executeTwice
    /// A client retries a command without its KV.ONCE id.
    case sendAgainPlain
    /// A subscriber misses a message.
    case loseMessage
    /// A subscriber gets a message before it is committed.
    case deliverUncommitted
    /// A tracking client misses an invalidation.
    case loseInvalidation
    /// A reply is lost.
    case loseReply
    /// A node receives nothing from its peers, even after the faults have healed.
    case deafNode
    /// Keys with a TTL expire too early.
    case expireEarly
    /// A leader timestamps entries with its own clock and ignores the clocks of its peers.
    case trustOwnClock
    /// An isolated leader's clock runs at half speed while the others jump ahead, which breaks the drift bound of lease reads.
    case driftBeyondBound
    /// A page of a scan lacks an element.
    case hideScanned
    /// A node writes to a file that does not exist.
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
    var needsMembershipChanges: Bool { [.countWithOldQuorum, .changeAtOnce, .stayAfterRemoval].contains(self) }

    /// Whether the bug is in taking a snapshot.
    var isInSnapshots: Bool { [.loseMarkers, .noMarkersAtOpening, .stopRecordingEarly].contains(self) }

    /// Whether the bug is in restoring a snapshot.
    var isInRestoring: Bool { [.restoreWithoutTail, .restoreLowestCommit, .restoreOldRuns].contains(self) }

    /// Whether the bug shows only when nodes write state files.
    var needsStateFiles: Bool { [.unsyncedStateFiles, .trimTooFar, .keepUnknown, .trustUnread, .keepEmptyChunk].contains(self) }

    /// The features of the composed workload that are needed to trigger the bug.
    var features: [String] {
        switch self {
        case .forgetWaiters, .serveTwice, .serveLast, .keepHandovers: [BlockingFeature.name]
        case .missReturn: [TransactionFeature.name]
        case .sendAgainPlain: [OnceFeature.name]
        case .loseMessage, .deliverUncommitted, .skipAtReturn: [PubSubFeature.name]
        case .loseInvalidation: [CachingFeature.name]
        case .scriptClock: [ScriptFeature.name, OnceFeature.name]
        case .readWithinScript: [ScriptFeature.name, DataFeature.name]
        default: []
        }
    }

    /// The checks that may be the first to fail because of the bug.
    package var breaks: [Violation.Kind] {
        switch self {
        case .acknowledgeBeforeSync, .forgetWrites, .trustForgetful:
            // A follower that lost acknowledged entries gets no more entries. The cluster stalls once it needs that follower.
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
        // DEBUG RELOAD may detect it first.
        case .trustUnread: [.recovery, .cut, .stateDigest]
        // Later replies are mistaken for the ones that never arrive, or the node keeps the connection after its client has left.
        case .keepUnknown: [.liveness, .reply, .linearizability, .exactlyOnce, .expiry, .convergence]
        case .restoreWithoutTail, .restoreLowestCommit, .restoreOldRuns: [.restoration]
        case .forgetWaiters: [.liveness, .stateDigest, .model]
        case .serveTwice, .serveLast: [.model, .exactlyOnce, .convergence, .stateDigest]
        // Putting an element back also invalidates its key.
        case .keepHandovers: [.model, .exactlyOnce, .convergence, .stateDigest, .caching]
        case .missReturn: [.model, .stateDigest]
        case .scriptClock: [.stateDigest]
        case .readWithinScript, .sendAgainPlain: [.model]
        case .loseMessage, .deliverUncommitted, .skipAtReturn: [.channel, .convergence]
        case .loseInvalidation: [.caching, .convergence]
        case .otherState: [.stateDigest]
        case .keepEmptyChunk: [.stateDigest, .recovery]
        case .dropConnection: [.droppedConnection]
        case .refuseWithoutCause: [.availability]
        // A swapped reply may look like a valid reply to the other command.
        case .swapReplies: [.reply, .linearizability, .exactlyOnce, .expiry, .stateDigest]
        // If the final read is the stale one, the writes that it misses look lost.
        case .staleRead: [.linearizability, .exactlyOnce]
        case .executeTwice: [.exactlyOnce, .linearizability]
        case .loseReply: [.liveness, .reply]
        case .deafNode: [.liveness, .convergence]
        case .expireEarly, .trustOwnClock: [.expiry]
        case .driftBeyondBound: [.linearizability]
        case .hideScanned: [.scan]
        case .strayWrite: [.diskContract]
        }
    }
}
