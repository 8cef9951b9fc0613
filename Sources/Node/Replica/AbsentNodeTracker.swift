import Base
import Consensus
import Database

/// Handles the blocked clients and pending deliveries of nodes that have no link to the leader.
///
/// After `absenceTimeout` the leader declares such a node absent, and its blocked clients are skipped. An element that was popped
/// for them is requeued at once if the node can't know that its entry is committed. Other elements are requeued when the node
/// restarts, or after `deliveryRequeueTimeout`.
///
/// A node that turns out to be alive must not send a reply whose element was requeued. Two rules prevent that:
/// - The leader declares a node absent only while there is no link. The declaration includes the highest commit index that the
///   leader ever sent to the node.
/// - The declaration also includes the node's last applied command, and is void if a later one has been applied. So once a
///   command that the node sent on its current link is applied, all declarations from before that link are void
///   (`Proposer.holdsDeliveryLease`).
///
/// The same holds for a guest, with its attachment in place of the link and its feed in place of the commit index.
final class AbsentNodeTracker: NodeComponent {
    /// How long a declaration may take before it is proposed again.
    private static let retryInterval: Nanoseconds = .milliseconds(500)

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let reads: ReadIndexQueue
    private let links: ShardLinks
    private var guests: ShardLinks? { context.topology.isSharded ? links : nil }
    /// Nodes that are no longer members but still have a session in the state machine.
    private(set) var removed: [(id: NodeID, since: Instant)] = []
    private var declaredAt: [NodeID: Instant] = [:]
    /// The number of the last command in which this node reported that it is back.
    private var returnReportNumber: UInt64 = 0

    init(
        _ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ proposer: Proposer, _ reads: ReadIndexQueue,
        guests: ShardLinks
    ) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.proposer = proposer
        self.reads = reads
        links = guests
    }

    /// Updates `removed` from the state machine's sessions, because this node may never have seen those nodes in a configuration.
    func trackRemovedNodes() {
        let known: [(id: NodeID, since: Instant)] = removed
        removed = replica.machine.nodesWithSessions.filter { !isMember($0) }.map { node in
            if let entry = known.first(where: { $0.id == node }) { return entry }
            declaredAt[node] = nil
            return (node, context.now.instant)
        }
        declaredAt = declaredAt.filter { node, _ in isMember(node) || removed.contains { $0.id == node } }
    }

    /// Whether a session belongs to a member of any shard, or to a shard's messages.
    func isMember(_ node: NodeID) -> Bool {
        node == context.id || transport[node] != nil || guests.map { $0[node] != nil || node == node.shard.sender } ?? false
    }

    // MARK: on the node that may be absent

    /// Reports that this node is back if it was declared absent, and renews the delivery lease while clients are blocked here.
    func renewLiveness() {
        if replica.machine.isAbsent(context.id) || hasClientsOfEarlierIncarnation,
            proposer.queue.appliedThrough >= returnReportNumber
        {
            proposer.propose(.nodeReturned)
            returnReportNumber = proposer.lastNumber
        }
        if replica.sink.hasBlockedClients
            && context.now.instant - proposer.lease.contactAt > Nanoseconds(context.options.deliveryRequeueTimeout.rawValue / 4)
        {
            reads.open()
        }
    }

    /// Whether the state machine still has clients of this node's earlier incarnation. The first command of the new incarnation
    /// removes them.
    private var hasClientsOfEarlierIncarnation: Bool {
        let machine: StateMachine = replica.machine
        guard let last = machine.lastApplied(of: context.id)?.incarnation, last < context.incarnation else { return false }
        return machine.hasSubscribers(context.id) || machine.hasWaiting(context.id)
    }

    // MARK: on the leader

    func beforeProposing() {
        guard isAnyNodeAbsent, replica.canServe else { return }
        let now: Instant = context.now.instant
        for peer in transport.peers where absenceDue(peer.id, since: peer.unlinkedSince) <= now {
            let sent: LogIndex = replica.raft.peers.first { $0.peer == peer.id }?.highestCommitSent ?? .zero
            // Earlier leaders may have sent it any commit index before this term's first entry.
            declareAbsent(peer.id, mayKnowThrough: max(sent, replica.raft.termStart))
        }
        for guest in guests?.detached ?? [] where absenceDue(of: guest) <= now {
            declareAbsent(guest.id, mayKnowThrough: max(guest.mayKnowThrough, replica.raft.termStart))
        }
        for (node, since) in removed where absenceDue(node, since: since) <= now {
            declareAbsent(node, mayKnowThrough: replica.raft.commitIndex)
        }
        for (node, since) in removed where cleanupDue(node, since: since) <= now {
            declaredAt[node] = now
            proposer.propose(.nodeRemoved, UInt64(node.rawValue))
        }
    }

    var activeDeadline: Instant {
        var deadline: Instant = .never
        if !isAnyNodeAbsent || !replica.canServe { return deadline }
        for peer in transport.peers { deadline = min(deadline, absenceDue(peer.id, since: peer.unlinkedSince)) }
        for guest in guests?.detached ?? [] { deadline = min(deadline, absenceDue(of: guest)) }
        for (node, since) in removed { deadline = min(deadline, absenceDue(node, since: since), cleanupDue(node, since: since)) }
        return deadline
    }

    private var isAnyNodeAbsent: Bool { !removed.isEmpty || transport.hasUnlinkedPeer || guests?.detached.isEmpty == false }

    /// A guest needs time to attach to a new leader, which announces itself only once it has applied its first entry. If this
    /// node has just restarted, the guest may still wait to dial it again.
    private func absenceDue(of guest: RemoteNode) -> Instant {
        let dialedBy: Instant = context.startedAt + context.options.dialRetryMax
        return absenceDue(guest.id, since: links.acceptsGuestsSince.map { max(guest.detachedAt, $0, dialedBy) })
    }

    /// When to declare a node absent that has had no link since `since`, or to requeue its deliveries if it is absent already.
    /// Never if no client depends on it.
    private func absenceDue(_ node: NodeID, since: Instant?) -> Instant {
        guard let since else { return .never }
        let machine: StateMachine = replica.machine
        let isAbsent: Bool = machine.isAbsent(node)
        guard isAbsent ? machine.hasPendingDeliveries(node) : machine.hasWaiting(node) || machine.hasSubscribers(node) else {
            return .never
        }
        // A leader does not know how long earlier leaders had a link to the node.
        let due: Instant =
            isAbsent
            ? max(since, replica.leadsSince) + context.options.deliveryRequeueTimeout : since + context.options.absenceTimeout
        return max(due, retryAt(node))
    }

    /// When to drop the clients, the feed and the fragments of a removed node. Their pending deliveries are requeued first.
    private func cleanupDue(_ node: NodeID, since: Instant) -> Instant {
        let machine: StateMachine = replica.machine
        guard !machine.hasPendingDeliveries(node),
            machine.hasClients(of: node, before: Incarnation(.max)) || machine.feeds?[node] != nil
                || machine.hasFragments(of: node)
        else { return .never }
        return max(max(since, replica.leadsSince) + context.options.deliveryRequeueTimeout, retryAt(node))
    }

    private func retryAt(_ node: NodeID) -> Instant {
        (declaredAt[node] ?? Instant(nanoseconds: 0)) + AbsentNodeTracker.retryInterval
    }

    private func declareAbsent(_ node: NodeID, mayKnowThrough index: LogIndex) {
        declaredAt[node] = context.now.instant
        guard let last = replica.machine.lastApplied(of: node) else { return }
        let isNew: Bool = !replica.machine.isAbsent(node)
        if isNew { context.log(.notice, "no link to node \(node): its blocked clients are skipped", as: .nodeAbsent(node)) }
        // The nodes that saw its links close may have crashed too, or not have known its subscribers yet.
        // This comes first: once the node is absent, any old report counts as current and hides a new one.
        if isNew && replica.machine.hasSubscribers(node) {
            proposer.propose(.contactLost, UInt64(node.rawValue), last.incarnation.rawValue, 0)
        }
        proposer.propose(.nodeAbsent, UInt64(node.rawValue), last.incarnation.rawValue, last.number, isNew ? index.rawValue : 0)
    }
}
