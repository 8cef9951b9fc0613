import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// What a node derives from its state machine and keeps outside of it. It is the same on all nodes at the same applied index, whether
/// they got there by applying entries, by starting or by installing a state file. The simulator compares it.
package struct DerivedState: Equatable, Sendable {
    /// The nodes with a session whose clients this node would clean up after as leader.
    package let trackedNodes: [NodeID]
    package let version: ClusterVersion
}

/// What the simulator's checkers and the tests look at or set up, between events.
extension Node {
    /// A copy of the Raft state.
    package var raft: Raft { components.replica.raft }
    package var machine: StateMachine { components.replica.machine }
    /// Whether the cluster still has its first members, as far as this node knows.
    package var hasFirstMembers: Bool { components.replica.raft.configuration.newestID == NodeID(0) }
    /// Whether the state machine is unusable until a state file replaces it, and whether that is because it has diverged.
    package var isResyncing: Bool { components.replica.resync != nil }
    package var isDiverged: Bool { components.replica.isDiverged }
    package var hasSeenDigestsDiffer: Bool { components.digests.mismatchCount > 0 || components.digests.conflict != nil }
    /// Whether a restart would find no mark of data loss.
    package var isHealthyOnDisk: Bool { !components.disk.log.isResyncing && components.disk.log.isIdle }

    /// Nil while the node waits for a state file.
    package var derivedState: DerivedState? {
        if isResyncing { return nil }
        let tracked: [NodeID] = [id] + components.transport.peers.map(\.id) + components.absentNodes.removed.map(\.id)
        return DerivedState(
            trackedNodes: machine.nodesWithSessions.filter(tracked.contains), version: components.replica.followedVersion)
    }

    /// Something that the node still holds although everything is applied and no client waits; nil if there is nothing.
    package var leak: String? {
        var first = FirstLeak()
        components.forEach(&first)
        return first.leak
    }

    /// The files that the node knows of, except for its identity file. Any other file is a leak.
    package var fileNames: [FileName] {
        components.disk.log.fileNames + components.store.files.map(\.name) + components.store.unusable
            + components.archive.items.flatMap(\.files)
    }

    // MARK: peers

    package func knownState(of peer: NodeID) -> KnownPeerState { components.disk.log.knownState(of: peer) }

    /// Whether this node would detect a peer that restarted without its current incarnation, or as it was in an earlier one.
    package func knowsIncarnation(of node: NodeID, after earlier: Incarnation = Incarnation(0)) -> Bool {
        components.transport[node].map { $0.knownState.incarnation == $0.incarnation && $0.knownState.incarnation > earlier }
            ?? false
    }

    /// Sends a frame as part of the channel to a peer, between two events. False if no link to it is open.
    package func send(_ type: PeerFrameType, _ payload: [UInt8], to peer: NodeID, into effects: inout NodeEffects) -> Bool {
        guard let link = components.transport.openLink(to: peer) else { return false }
        swap(&context.effects, &effects)
        defer { swap(&context.effects, &effects) }
        components.transport.sendCounted(type, to: peer, on: link) { $0.append(payload) }
        return true
    }

    // MARK: clients

    /// Gives a new connection the state that it has after a read index, so that a scenario controls the turn of its first command.
    package func confirmUsers(for connection: ConnectionID) { components.clients[connection]?.login.confirmed = .max }

    package var hasSubscribers: Bool { !components.subscribers.all.isEmpty }
    package var unknownBlockedClient: ConnectionID? { components.blocked.unknownBlockedClient }
    package var trackedKeyCount: Int { components.tracker.keys.keyCount }
    /// Clients that were closed because the outcome of their commands was not known here.
    package var clientsClosedForUnknownOutcome: UInt64 { context.statistics.clientsClosedForUnknownOutcome }

    /// While it is not nil: when each batch of reads was taken, and the index that it was served at.
    package var readsServed: [(since: Instant, from: LogIndex)]? {
        _read { yield components.readServer.served }
        _modify { yield &components.readServer.served }
    }

    // MARK: files and snapshots

    package var stateFilesWritten: UInt64 { components.saver.history.count }
    package var stateFilesInstalled: UInt64 { context.statistics.stateFilesInstalled }
    /// Files that are on the disk as they were written, and can't be loaded.
    package var invalidFilesWritten: UInt64 { context.statistics.invalidFilesWritten }
    package var openSnapshots: [SnapshotID] { components.snapshots.openIDs }
    package func newestIncarnation(of peer: NodeID) -> Incarnation { components.snapshots.newestIncarnation(of: peer) }

    /// While it is not nil: what happens on the channels.
    package var channelEvents: [ChannelEvent]? {
        _read { yield context.channelEvents }
        _modify { yield &context.channelEvents }
    }
}
