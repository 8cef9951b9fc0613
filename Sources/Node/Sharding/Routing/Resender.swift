import Base
import Database
import RESP

/// Decides when bounced requests take the route again: in their order, and once none of their connection's requests is in a shard.
///
/// While a slot is frozen, its commands keep coming back. They are then sent one at a time with short pauses, and at once when the
/// slot map changes. The same goes for commands that wait for other replies to be sent.
final class Resender: NodeComponent {
    /// Outlasts many rounds of consumers, which are served in no particular order.
    private static let memoryTimeout: Nanoseconds = .milliseconds(60_000)
    /// An application may read its other connections only once this one is answered. So the wait ends before those are closed as
    /// stalled, which would drop their replies.
    private static let backlogTimeout: Nanoseconds = .milliseconds(4_000)
    /// Lets the node measure its memory a few times, and announce a larger allowance.
    private static let oversizedTimeout: Nanoseconds = .milliseconds(2_000)

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let responder: Responder
    private let bounced: BouncedCommands
    private let watches: ShardWatches
    private let localWatches: LocalWatches
    private let router: Router
    private let arguments: Arguments = Arguments()
    /// When `ClientTable.isBacklogged` was first and last seen without interruption.
    private var backlog: (first: Instant, last: Instant)?

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ watches: ShardWatches,
        _ router: Router
    ) {
        self.context = context
        replica = replication.replica
        self.clients = clients.table
        responder = clients.responder
        bounced = clients.bounced
        localWatches = clients.localWatches
        self.watches = watches
        self.router = router
    }

    var isIdle: Bool { bounced.connections.isEmpty }

    func beforeProposing() {
        if bounced.connections.isEmpty { return }
        followBacklog()
        for (id, attempts) in exchange(&bounced.connections, with: []) {
            attempts.isListed = false
            guard let connection = clients.open(id.rawValue) else {
                attempts.bouncingShard?.propose(.clientResumed, [id.rawValue])
                continue
            }
            if due(attempts, of: connection) <= context.now.instant { attempt(attempts, of: connection) }
            if connection.requests.firstUnrouted != nil { bounced.list(attempts, of: id) }
        }
    }

    var activeDeadline: Instant {
        bounced.connections.reduce(.never) { deadline, one in
            min(deadline, clients.open(one.id.rawValue).map { due(one.attempts, of: $0) } ?? context.now.instant)
        }
    }

    var leak: String? { bounced.connections.isEmpty ? nil : "bounced commands" }

    // MARK: pacing

    private func followBacklog() {
        let now: Instant = context.now.instant
        let first: Instant? = backlog.flatMap { now - $0.last < Resender.backlogTimeout ? $0.first : nil }
        backlog = clients.isBacklogged ? (first ?? now, now) : nil
    }

    private func due(_ attempts: Attempts, of connection: ClientConnection) -> Instant {
        if connection.requests.currentShard != nil || connection.requests.wait != nil { return .never }
        return !attempts.hasFailed && attempts.mapChanges == context.topology.changes ? attempts.notBefore : context.now.instant
    }

    private func attempt(_ attempts: Attempts, of connection: ClientConnection) {
        // The state machine has dropped this node's watches, and must not store another blocked command for it.
        if context.lifecycle.hasEndedIncarnation && !context.topology.isSharded && connection.hasReplicatedState {
            return clients.close(connection, .afterOutput)
        }
        check(connection.requests.currentShard == nil, "requests are routed again only after all have come back")
        localWatches.decide(for: connection)
        attempts.bouncingShard.take()?.propose(.clientResumed, [connection.id.rawValue])
        if attempts.position != connection.requests.answeredCount {
            attempts.position = connection.requests.answeredCount
            attempts.count = 0
            attempts.since = context.now.instant
            attempts.oversizedSince = nil
        }
        let isOversized: Bool =
            connection.requests.firstUnrouted?.exceedsAllowance == true
            && context.account.usedBytes <= context.account.limitBytes / 4
        attempts.oversizedSince = isOversized ? attempts.oversizedSince ?? context.now.instant : nil
        let hasNewMap: Bool = attempts.mapChanges != context.topology.changes
        if exchange(&attempts.hasFailed, with: false) {
            if attempts.count > 0, let error = timeoutError(attempts, of: connection) {
                failFirst(of: connection, error)
                // A command that has waited behind it gets one attempt, and not another period.
                attempts.position = connection.requests.firstUnrouted == nil ? nil : connection.requests.answeredCount
            } else if !hasNewMap {
                return pause(attempts, of: connection)
            }
        }
        let mayPipeline: Bool = attempts.count <= 1 || hasNewMap
        // The new owner may bounce it once more, just before it takes the slot over.
        if hasNewMap { attempts.count = min(attempts.count, 2) }
        attempts.mapChanges = context.topology.changes
        attempts.notBefore = context.now.instant
        resend(of: connection, attempts, mayPipeline: mayPipeline)
    }

    /// Nil while the first request may wait longer.
    private func timeoutError(_ attempts: Attempts, of connection: ClientConnection) -> String? {
        if let since = attempts.oversizedSince, context.now.instant - since >= Resender.oversizedTimeout,
            connection.requests.firstUnrouted?.exceedsAllowance == true
        {
            return ErrorText.repliesWouldNotFit(limit: context.account.shareBytes)
        }
        let waited: Nanoseconds = context.now.instant - attempts.since
        if connection.requests.firstUnrouted?.awaitsMemory == true || !context.topology.isSharded {
            let isStuck: Bool = backlog.map { $0.last - $0.first >= Resender.backlogTimeout } ?? false
            return isStuck || waited >= Resender.memoryTimeout ? ErrorText.otherReplies(limit: replica.budget.workBytes) : nil
        }
        let milliseconds: Int = replica.crossShard.timeoutMilliseconds
        return waited >= .milliseconds(UInt64(milliseconds)) ? ErrorText.slotMoveTimeout(milliseconds: milliseconds) : nil
    }

    /// 1 ms at first, and 32 ms at most.
    static func pause(afterAttempts attempts: Int) -> Nanoseconds { .milliseconds(1 << min(attempts / 3, 5)) }

    /// Each attempt goes through a log, so a large command adds 1 ms per 16 KiB.
    private func pause(_ attempts: Attempts, of connection: ClientConnection) {
        let bytes: Int = connection.requests.firstUnrouted?.words.reduce(0) { $0 + $1.count } ?? 0
        attempts.notBefore =
            context.now.instant + Resender.pause(afterAttempts: attempts.count) + .milliseconds(UInt64(min(bytes >> 14, 1000)))
        attempts.count += 1
    }

    // MARK: resending

    /// Submits the first request, and those after it that can follow it into the same shard.
    private func resend(of connection: ClientConnection, _ attempts: Attempts, mayPipeline: Bool) {
        while let stored = connection.requests.firstUnrouted, !connection.isClosing, connection.requests.wait == nil {
            let isFirst: Bool = connection.requests.firstStage == .unrouted
            if !isFirst && !mayPipeline { return }
            do throws(Refusal) {
                let outcome: Dispatch = try router.submit(request(stored, of: connection), of: connection)
                guard outcome == .taken || outcome == .inFragments else {
                    if !isFirst { return }
                    if let error = timeoutError(attempts, of: connection) { throw Refusal(error) }
                    return pause(attempts, of: connection)
                }
                context.statistics.commandsResent += 1
                // A request for several shards may have come back already, and the fragments must precede the next command.
                if attempts.isListed || outcome == .inFragments { return }
            } catch {
                if !isFirst { return }
                failFirst(of: connection, error.text)
            }
        }
    }

    private func request(_ stored: StoredRequest, of connection: ClientConnection) throws(Refusal) -> Request {
        if let error = stored.error { throw Refusal(error) }
        arguments.replace(with: stored.words)
        let command: Command? =
            switch stored.item.kind {
            case .command: replica.table.command(for: arguments.views)?.takeUnretainedValue()
            case .transaction: replica.table.find(ByteView("exec"))
            default: nil
            }
        guard let command else { throw Refusal(ErrorText.justSharded) }
        stored.watched = watches.replacingRemoved(stored.watched, of: connection)
        return Request(command: command, arguments: arguments, item: stored.item, bounced: stored)
    }

    private func failFirst(of connection: ClientConnection, _ error: String) {
        guard let stored = connection.requests.firstUnrouted else { return }
        watches.release(stored.watched, of: connection.id)
        // The key is not watched, so the transaction that depends on it must abort.
        if stored.words[0].withView({ $0.equalsIgnoringCase("watch") }) { watches.breakWatch(in: stored.shard, of: connection) }
        responder.fail(.unrouted, of: connection, stored.item.kind == .transaction ? TransactionNeeds.abortError(error) : error)
    }
}
