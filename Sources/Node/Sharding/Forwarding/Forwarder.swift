import Base
import Database
import RESP

/// Keeps each `ShardSession` attached to its leader, flushes it at the end of a turn, and takes the leader's frames.
final class Forwarder: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks
    private let clients: ClientTable
    private let replies: ForwardedReplies
    private let shards: ShardEndpoints
    /// `ShardLinks.changes` and `ShardState.directoryChanges`, when the sessions last followed them.
    private var followed: (links: UInt64, directory: UInt64, generation: UInt64) = (0, 0, 0)
    private var timersDue: Instant = Instant(nanoseconds: 0)
    private var hasEndedIncarnation: Bool = false

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ replies: ForwardedReplies) {
        self.context = context
        replica = replication.replica
        links = replication.shardLinks
        self.clients = clients.table
        self.replies = replies
        shards = clients.endpoints
    }

    /// Follows a change of the cluster's shards. Returns whether one has been removed.
    func followTopology() -> Bool {
        // Reads that waited for this entry are served before the end of the turn.
        if replica.shardState?.record.status == .left { closeClientsOfRemovedShard() }
        let removed: [ShardSession] = shards.followTopology()
        for session in removed {
            session.detach()
            replies.giveUp(on: session)
            clients.capacityIsFree()
        }
        return !removed.isEmpty
    }

    // MARK: frames from leaders

    /// Call when a node's status or link has changed. A leader that has stepped down has dropped the attachment, even if it leads
    /// again by the end of this turn.
    func noteChange(of shard: ShardID) {
        guard let session = shards.session(of: shard) else { return }
        let leader: RemoteNode? = links[shard].leader
        session.noteLeaderStatus()
        guard let attachment = session.attachment else { return }
        if leader?.link !== attachment.link || leader?.status?.role.term != attachment.term { session.detach() }
    }

    func receiveFeed(_ payload: ByteView, from shard: ShardID, on link: PeerLink) -> Bool {
        guard let session = shards.session(of: shard), session.attachment?.link === link else { return true }
        let wasFull: Bool = session.isHalfFull
        // A transaction waits until all its shards have answered.
        if session.unavailableSince != nil { clients.capacityIsFree() }
        defer { noteProgress(of: session, wasFull: wasFull) }
        return replies.takeFeed(payload, of: session)
    }

    func receiveReplies(_ payload: ByteView, from shard: ShardID, on link: PeerLink) -> Bool {
        guard let session = shards.session(of: shard), session.attachment?.link === link else { return true }
        let wasFull: Bool = session.isHalfFull
        defer { noteProgress(of: session, wasFull: wasFull) }
        return replies.takeReadReplies(payload, of: session)
    }

    private func noteProgress(of session: ShardSession, wasFull: Bool) {
        timersDue = min(timersDue, session.confirmationDue, session.subscribers.reportDue)
        if session.holdsCommands && !session.expectsTooMuch {
            session.holdsCommands = false
            clients.capacityIsFree()
        }
        if wasFull && !session.isHalfFull { clients.capacityIsFree() }
    }

    // MARK: the end of a turn

    func afterProposing() {
        let state: ShardState? = replica.shardState
        if followed != (links.changes, state?.directoryChanges ?? 0, replica.generation) {
            followed = (links.changes, state?.directoryChanges ?? 0, replica.generation)
            for session in shards.sessions { session.followLeader(from: state?.record) }
            timersDue = context.now.instant
        }
        if state?.record.status == .left && clients.count > 0 { closeClientsOfRemovedShard() }
        if timersDue <= context.now.instant { runTimers() }
        if context.lifecycle.hasEndedIncarnation && !hasEndedIncarnation { endIncarnation() }
        for session in shards.unflushed { timersDue = min(timersDue, session.sentDeliveries.due) }
        shards.flush()
    }

    var activeDeadline: Instant { shards.unflushed.isEmpty ? timersDue : context.now.instant }

    private func runTimers() {
        timersDue = .never
        for session in shards.sessions {
            if session.confirmationDue <= context.now.instant {
                session.confirmFeed(isBacklogged: clients.isBacklogged || takesRareBranch("feedConfirmedAsBacklogged"))
            }
            if session.subscribers.reportDue <= context.now.instant { session.reportSubscriberProgress(clients) }
            if session.sentDeliveries.due <= context.now.instant { session.confirmSentDeliveries() }
            timersDue = min(timersDue, session.confirmationDue, session.subscribers.reportDue, session.sentDeliveries.due)
            guard let since = session.unavailableSince, session.handledOutage != since else { continue }
            if session.isRefusingCommands {
                session.handledOutage = since
                replies.giveUp(on: session)
            } else {
                timersDue = min(timersDue, since + context.options.noLeaderGrace)
            }
            // Commands that wait for capacity are refused while the shard has no leader. Giving up may have emptied the queue.
            clients.capacityIsFree()
        }
    }

    /// A removed shard hears of no more changes, so it could check clients only against old users.
    private func closeClientsOfRemovedShard() {
        for connection in clients.ordered where !connection.isClosing {
            context.log(.notice, "closed client \(connection.address): shard \(context.id.shard) was removed; stop this node")
            clients.closeForUnknownOutcome(connection)
        }
    }

    /// Tells the other shards that this node's connections are closing, so that they pop no more elements for them.
    private func endIncarnation() {
        hasEndedIncarnation = true
        if clients.all.contains(where: { $0.routing?.hasHosts == true }) {
            for session in shards.sessions {
                session.reportSubscriberProgress(clients)
                session.propose(.incarnationEnds, [])
            }
        }
    }

    /// Whether a stopping node has nothing more to wait for from the shards that have a leader.
    var isDrained: Bool {
        hasEndedIncarnation
            && shards.sessions.allSatisfy { $0.isIdle || $0.attachment == nil && $0.writes.isEmpty && $0.reads.isEmpty }
    }

    var leak: String? {
        shards.sessions.first { !$0.isIdle || !$0.writes.isEmpty || !$0.parked.isEmpty }.map { "commands for shard \($0.shard)" }
    }
}
