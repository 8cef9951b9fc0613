import Base
import Consensus
import Database
import DistributedSnapshot
import Health
import Storage

/// State that a node derives from its state machine and keeps outside of it. It must be equal on all nodes at the same applied
/// index, whether they got there by applying entries, restarting or installing a state file. The simulator checks that.
package struct DerivedState: Equatable, Sendable {
    /// The nodes with a session that this node tracks. As leader, it would clean up their clients if they became absent.
    package let trackedNodes: [NodeID]
    package let version: ClusterVersion
}

/// Accessors for the simulator's checkers and for tests. Use them only between events.
/// What a node knows of another shard.
package struct ShardContact: Equatable, Sendable {
    package let shard: ShardID
    /// Whether the leader to which the node sends its commands has answered.
    package let isAttached: Bool
    package let version: ClusterVersion
}

extension Node {
    package func hasConnection(_ id: ConnectionID) -> Bool { components.clients.table[id] != nil }
    /// A copy of the Raft state. It retains every array in it, so code that runs in each turn reads the single fields below.
    package var raft: Raft { components.replication.replica.raft }
    package var raftRole: Role { components.replication.replica.raft.role }
    package var raftLeader: NodeID? { components.replication.replica.raft.leader }
    package var lastIndex: LogIndex { components.replication.replica.raft.log.lastIndex }
    package var isRaftResyncing: Bool { components.replication.replica.raft.isResyncing }
    package var machine: StateMachine { components.replication.replica.machine }
    /// Whether the cluster still has its initial members, according to this node's configuration.
    package var hasFirstMembers: Bool { components.replication.replica.raft.configuration.newestID == NodeID(0) }
    /// Whether the state machine is unusable until a state file replaces it, and whether that is because it has diverged.
    package var isResyncing: Bool { components.replication.replica.resync != nil }
    package var isStopping: Bool { context.lifecycle.isStopping }
    package var isDiverged: Bool { components.replication.replica.isDiverged }
    package var hasSeenDigestsDiffer: Bool {
        components.replication.digests.mismatchCount > 0 || components.replication.digests.conflict != nil
    }
    /// Whether the log on disk has no data-loss mark, so that the node would restart as healthy.
    package var isHealthyOnDisk: Bool { !components.replication.disk.log.isResyncing && components.replication.disk.log.isIdle }

    /// Nil while the node waits for a state file.
    package var derivedState: DerivedState? {
        if isResyncing { return nil }
        let tracked: [NodeID] = machine.nodesWithSessions.filter { node in
            components.replication.absentNodes.isMember(node)
                || components.replication.absentNodes.removed.contains { $0.id == node }
        }
        return DerivedState(trackedNodes: tracked, version: components.replication.replica.followedVersion)
    }

    /// Describes a resource that the node still holds although everything is applied and no client waits; nil if there is none.
    package var leak: String? {
        var first = FirstLeak()
        components.forEach(&first)
        return first.leak
    }

    /// Names the components that want another turn at once. It is empty if only `NodeContext.isTurnWanted` is set.
    package var dueComponents: [String] {
        var due: DueComponents = DueComponents(isActive: context.lifecycle.isActive, now: context.now.instant)
        components.forEach(&due)
        return due.names
    }

    /// What `kvctl health` would get. Unlike KV.STATUS, it does not probe the disk.
    package var healthReport: NodeReport { components.view.report }

    /// The files that the node knows of, except for its identity file. Any other file is a leak.
    package var fileNames: [FileName] {
        components.replication.disk.log.fileNames + components.replication.store.files.map(\.name)
            + components.replication.store.unusable
            + components.replication.archive.items.flatMap(\.files)
    }

    // MARK: peers

    package func knownState(of peer: NodeID) -> KnownPeerState { components.replication.disk.log.knownState(of: peer) }

    /// Whether this node knows the peer's current incarnation, and that is later than `earlier`. It would then detect a restart
    /// of the peer from an older copy of its disk.
    package func knowsIncarnation(of node: NodeID, after earlier: Incarnation = Incarnation(0)) -> Bool {
        components.replication.transport[node].map {
            $0.knownState.incarnation == $0.incarnation && $0.knownState.incarnation > earlier
        }
            ?? false
    }

    /// Sends a frame as part of the channel to a peer, between two events. False if no link to it is open.
    package func send(_ type: PeerFrameType, _ payload: [UInt8], to peer: NodeID, into effects: inout NodeEffects) -> Bool {
        guard let link = components.replication.transport.openLink(to: peer) else { return false }
        swap(&context.effects, &effects)
        defer { swap(&context.effects, &effects) }
        components.replication.transport.sendCounted(type, to: peer, on: link) { $0.append(payload) }
        return true
    }

    package var shardContacts: [ShardContact] {
        components.clients.endpoints.sessions.map {
            ShardContact(shard: $0.shard, isAttached: $0.unavailableSince == nil, version: $0.clusterVersion)
        }
    }

    // MARK: clients

    /// Marks a new connection's users as confirmed without a read index, so that a scenario controls the turn of its first
    /// command. Below the floor, the wait for the login is what keeps clients' commands out of the log.
    package func confirmUsers(for connection: ConnectionID) { components.clients.table[connection]?.login.confirmed = .max }

    /// What CONFIG SET cluster-version does, without a client. The driver must run a turn afterwards.
    package func finalizeUpgrade(into effects: inout NodeEffects) {
        swap(&context.effects, &effects)
        defer { swap(&context.effects, &effects) }
        _ = components.replication.upgrader.finalize(at: context.options.release.newest)
    }

    package var hasSubscribers: Bool {
        components.clients.table.all.contains { !$0.isClosing && components.clients.subscribers.isSubscribed($0) }
    }
    package var unknownBlockedClient: ConnectionID? { components.clients.blocked.unknownBlockedClient }
    package var trackedKeyCount: Int { components.clients.tracker.keys.keyCount }
    /// Clients that were closed because the outcome of their commands was not known here.
    package var clientsClosedForUnknownOutcome: UInt64 { context.statistics.clientsClosedForUnknownOutcome }

    /// Recorded unless nil: the steps on the read path.
    package var readEvents: ReadEventLog? {
        get { context.readEvents }
        set { context.readEvents = newValue }
    }

    // MARK: files and snapshots

    package var isLowOnDisk: Bool { components.replication.space.own.level != .sufficient || components.replication.disk.isStuck }
    package var stateFilesWritten: UInt64 { components.files.saver.history.count }
    package var stateFilesInstalled: UInt64 { context.statistics.stateFilesInstalled }
    /// Installed state files, and rebuilds from this node's own files.
    package var stateReplacements: UInt64 { components.replication.replica.generation }
    /// The number of files that were read back exactly as written but can't be loaded.
    package var invalidFilesWritten: UInt64 { context.statistics.invalidFilesWritten }
    package var openSnapshots: [SnapshotID] { components.snapshots.coordinator.openIDs }
    package func newestIncarnation(of peer: NodeID) -> Incarnation {
        components.snapshots.coordinator.newestIncarnation(of: peer)
    }

    /// Recorded unless nil: the events on the peer channels.
    package var channelEvents: [ChannelEvent]? {
        _read { yield context.channelEvents }
        _modify { yield &context.channelEvents }
    }
}
