import Base
import Database
import RESP

/// Sends this node's commands to the other shards, with backpressure, and keeps each `ShardSession` attached to its leader.
final class Forwarder: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let blocked: BlockedClients
    private let replies: ForwardedReplies
    /// By shard; nil for this node's own.
    private var byShard: [ShardSession?] = []
    private(set) var sessions: [ShardSession] = []
    private var unflushed: [ShardSession] = []
    /// `ShardLinks.changes` and `ShardState.directoryChanges`, when the sessions last followed them.
    private var followed: (links: UInt64, directory: UInt64, generation: UInt64) = (0, 0, 0)
    private var timersDue: Instant = Instant(nanoseconds: 0)
    private var hasEndedIncarnation: Bool = false

    init(
        _ context: NodeContext, _ replica: Replica, _ links: ShardLinks, _ space: DiskSpace, _ clients: ClientTable,
        _ recorder: CommandRecorder, _ blocked: BlockedClients, _ replies: ForwardedReplies
    ) {
        (self.context, self.replica, self.links, self.space) = (context, replica, links, space)
        (self.clients, self.recorder, self.blocked, self.replies) = (clients, recorder, blocked, replies)
        followTopology()
    }

    /// Nil for this node's own shard, and for one that the cluster doesn't have.
    subscript(shard: ShardID) -> ShardSession? { shard.rawValue < byShard.count ? byShard[shard.rawValue] : nil }

    /// Gives every other shard a session. Returns whether a shard has been removed.
    @discardableResult func followTopology() -> Bool {
        let earlier: [ShardSession] = sessions
        byShard = links.slots.shards.map { shard in
            if shard == context.id.shard || !context.topology.isSharded { return nil }
            let identity: UInt64? = replica.shardState?.members(of: shard)?.identity
            // A state file may skip a shard's removal and the addition of another with its number.
            let session: ShardSession =
                self[shard].flatMap { $0.identity ?? identity == identity ? $0 : nil } ?? makeSession(shard)
            session.identity = identity
            return session
        }
        sessions = byShard.compactMap { $0 }
        let removed: [ShardSession] = earlier.filter { self[$0.shard] !== $0 }
        for session in removed {
            session.detach()
            replies.giveUp(on: session)
            clients.capacityIsFree()
        }
        return !removed.isEmpty
    }

    private func makeSession(_ shard: ShardID) -> ShardSession {
        let session: ShardSession = ShardSession(context, links, shard: shard)
        session.wantsFlush = { [unowned self, unowned session] in unflushed.append(session) }
        return session
    }

    // MARK: taking commands

    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, to session: ShardSession) -> Dispatch
    {
        let routing: ConnectionRouting = connection.shardRouting
        // A script may have to write or to wait, so it always goes through the log. As on this node, a read follows its
        // connection's writes through the log, and PUBSUB follows everyone's.
        let isRead: Bool =
            command.scope(of: arguments) == .read && !command.runsScript && routing.readsInFlight == connection.proposalsInFlight
            && !(command.flags.contains(.pubsub) && !session.queue.isEmpty)
        if let wait = wait(for: session, connection, isRead: isRead, mayReplyLarge: command.repliesWithStoredData(arguments)) {
            return wait
        }
        let isWrite: Bool = command.scope(of: arguments) == .write
        if let error = refusal(
            by: session, bytes: arguments.byteCountBound, isWrite: isWrite, mayGrow: space.mayGrow(command, arguments))
        {
            return clients.refuseInOrder(connection, error)
        }
        recorder.noteDispatched(command, arguments, from: connection)
        if isRead {
            read(command, arguments, from: connection, in: session)
            return .taken
        }
        if command.flags.contains(.blocking) && blocked.mayBlock(command, arguments) {
            connection.awaitsOutcome = true
            routing.noteState(in: session)
        }
        if command.changesSubscriptions { noteSubscriber(connection, in: session) }
        if command.categories.contains(.transaction) {
            connection.isWatching = command.kind == .watch
            routing.noteState(in: session)
        }
        write(.command, command, arguments, from: connection, in: session)
        return .taken
    }

    /// Nil if the connection's next command may go to the shard now.
    func wait(for session: ShardSession, _ connection: ClientConnection, isRead: Bool, mayReplyLarge: Bool) -> Dispatch? {
        if connection.isIdle {
            connection.shardRouting.window.beginRound()
        } else {
            guard let routing = connection.routing, routing.session === session, isRead || routing.readsInFlight == 0,
                connection.proposalsInFlight < context.options.limits.clientProposalsMax
            else { return .mustWait }
            let ahead: Int = connection.proposalsInFlight
            if mayReplyLarge,
                ahead * connection.recentReplyBytesMax > clients.aheadBytesMax
                    || !routing.window.admits(ahead)
            {
                return .mustWait
            }
        }
        if session.unavailableSince != nil { return nil }
        if mayReplyLarge && session.expectsTooMuch {
            session.holdsCommands = true
            return .noCapacity
        }
        return isFull(session) ? .noCapacity : nil
    }

    /// Whether the node has just started, and a shard may still answer in time. `ClientTable.capacityIsFree` follows a change.
    var isStarting: Bool {
        context.now.instant - context.startedAt < context.options.noLeaderGrace
            && sessions.contains { $0.unavailableSince != nil }
    }

    func isFull(_ session: ShardSession) -> Bool { session.bytes > context.options.limits.proposalBytesMax }

    /// The error if the shard can't take a command now; otherwise nil.
    func refusal(by session: ShardSession, bytes: Int, isWrite: Bool, mayGrow: @autoclosure () -> Bool) -> String? {
        if session.unavailableSince != nil {
            if session.isRefusingCommands { return session.refusal }
            if isFull(session) {
                return ErrorText.forwardingQueueFull(
                    for: session.shard, bytes: session.bytes, limit: context.options.limits.proposalBytesMax)
            }
        }
        if session.isBusy {
            return ErrorText.busy(in: session.shard)
        }
        if !isWrite && bytes <= context.options.limits.unfragmentedBytesMax { return nil }
        guard let status = session.leaderStatus else { return nil }
        if isWrite, status.role.refusedWrites == .all || status.role.refusedWrites == .growing && mayGrow() {
            return status.diskError
        }
        let spare: Int = min(MemoryBudget.commandBytesMax(workBytes: status.workBytes), context.account.shareBytes)
        if bytes <= max(context.options.limits.unfragmentedBytesMax, spare) { return nil }
        return ErrorText.commandTooLarge(bytes: bytes, limit: spare, forwardedTo: session.shard)
    }

    func noteSubscriber(_ connection: ClientConnection, in session: ShardSession) {
        let routing: ConnectionRouting = connection.shardRouting
        let rules: [UInt8] = replica.machine.users[id: connection.login.user]?.line ?? []
        routing.subscriberRules = connection.maySubscribeInOtherShards && routing.subscriberRules != rules ? [] : rules
        routing.subscribesThrough = connection.nextPosition + 1
        connection.maySubscribe = true
        routing.noteState(in: session)
    }

    func write(
        _ kind: CommandBatch.ItemKind, _ command: Command, _ arguments: Arguments, from connection: ClientConnection,
        in session: ShardSession
    ) {
        session.addWrite(kind, arguments, begin(command, from: connection, in: session), of: connection)
    }

    func read(
        _ command: Command, _ arguments: Arguments, from connection: ClientConnection, in session: ShardSession,
        options: GuestReadOptions = []
    ) {
        session.addRead(
            arguments, begin(command, from: connection, in: session), of: connection, version: connection.version,
            options: options)
        connection.shardRouting.readsInFlight += 1
    }

    private func begin(_ command: Command, from connection: ClientConnection, in session: ShardSession) -> ShardSession.Request {
        check(connection.login.isAccepted, "only an authenticated client's commands are forwarded")
        var request: ShardSession.Request = ShardSession.Request(
            connection: connection.id, command: command, taken: context.now.instant)
        request.discards = connection.skipsNextReply
        connection.skipsNextReply = false
        connection.shardRouting.session = session
        connection.proposalsInFlight += 1
        recorder.noteBypassedLog()
        context.statistics.commandsForwardedToShards += 1
        return request
    }

    // MARK: frames from leaders

    /// Call when a node's status or link has changed. A leader that has stepped down has dropped the attachment, even if it leads
    /// again by the end of this turn.
    func noteChange(of shard: ShardID) {
        guard let session = self[shard] else { return }
        let leader: RemoteNode? = links[shard].leader
        session.isBusy = leader?.status?.role.isBusy == true
        guard let attachment = session.attachment else { return }
        if leader?.link !== attachment.link || leader?.status?.role.term != attachment.term { session.detach() }
    }

    func receiveFeed(_ payload: ByteView, from shard: ShardID, on link: PeerLink) -> Bool {
        guard let session = self[shard], session.attachment?.link === link else { return true }
        let wasFull: Bool = session.bytes > context.options.limits.proposalBytesMax / 2
        // A transaction waits until all its shards have answered.
        if session.unavailableSince != nil { clients.capacityIsFree() }
        defer { noteProgress(of: session, wasFull: wasFull) }
        return replies.takeFeed(payload, of: session)
    }

    func receiveReplies(_ payload: ByteView, from shard: ShardID, on link: PeerLink) -> Bool {
        guard let session = self[shard], session.attachment?.link === link else { return true }
        let wasFull: Bool = session.bytes > context.options.limits.proposalBytesMax / 2
        defer { noteProgress(of: session, wasFull: wasFull) }
        return replies.takeReadReplies(payload, of: session)
    }

    private func noteProgress(of session: ShardSession, wasFull: Bool) {
        timersDue = min(timersDue, session.confirmationDue)
        if session.holdsCommands && !session.expectsTooMuch {
            session.holdsCommands = false
            clients.capacityIsFree()
        }
        if wasFull && session.bytes <= context.options.limits.proposalBytesMax / 2 { clients.capacityIsFree() }
    }

    // MARK: the end of a turn

    func afterProposing() {
        let state: ShardState? = replica.shardState
        if followed != (links.changes, state?.directoryChanges ?? 0, replica.generation) {
            followed = (links.changes, state?.directoryChanges ?? 0, replica.generation)
            for session in sessions { session.followLeader(from: state?.record) }
            timersDue = context.now.instant
        }
        if state?.record.status == .left && clients.count > 0 { closeClientsOfRemovedShard() }
        if timersDue <= context.now.instant { runTimers() }
        if context.lifecycle.hasEndedIncarnation && !hasEndedIncarnation { endIncarnation() }
        for session in unflushed { session.flush() }
        unflushed.removeAll(keepingCapacity: true)
    }

    var activeDeadline: Instant { unflushed.isEmpty ? timersDue : context.now.instant }

    private func runTimers() {
        timersDue = .never
        for session in sessions {
            if session.confirmationDue <= context.now.instant { session.confirmFeed() }
            timersDue = min(timersDue, session.confirmationDue)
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
            for session in sessions { session.propose(.incarnationEnds, []) }
        }
    }

    /// Whether a stopping node has nothing more to wait for from the shards that have a leader.
    var isDrained: Bool {
        hasEndedIncarnation && sessions.allSatisfy { $0.isIdle || $0.attachment == nil && $0.writes.isEmpty && $0.reads.isEmpty }
    }

    var leak: String? {
        sessions.first { !$0.isIdle || !$0.writes.isEmpty || !$0.parked.isEmpty }.map { "commands for shard \($0.shard)" }
    }
}
