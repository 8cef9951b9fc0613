import Base
import Database
import RESP

/// Group commit for MSET, DEL and UNLINK across shards (docs/internals/cross-shard-commands.md).
///
/// A transaction costs about eight log entries, whatever its size. So while many such writes are in flight, this node holds further
/// ones back, and then sends them as one transaction. If that is refused, each takes its own route.
final class WriteGroups: NodeComponent {
    /// A transaction that may have been answered since it was sent.
    private struct Sent {
        /// Its first write's connection, and the `RequestQueue.answeredCount` of that.
        let connection: ConnectionID
        let position: UInt64
        let writeCount: Int
        let instant: Instant
    }

    /// A read that has met a lock while writes were in flight. Further writes wait until it is answered, or else it would meet theirs.
    final class Precedence {
        fileprivate let connection: ConnectionID
        fileprivate let position: UInt64
        fileprivate var latest: Instant

        fileprivate init(_ connection: ClientConnection, until latest: Instant) {
            self.connection = connection.id
            position = connection.requests.answeredCount
            self.latest = latest
        }

        func end() { latest = Instant(nanoseconds: 0) }
    }

    /// It counts each argument with `MemoryBudget.overheadBytes`.
    private static let writeBytesMax: Int = 64 << 10
    private static let holdMax: Nanoseconds = .milliseconds(20)
    /// After a refusal, no write is held for this many times as long as the group has taken.
    private static let pauseFactor: UInt64 = 10
    private static let pauseMax: Nanoseconds = .milliseconds(3_000)
    /// The next group waits for one write for each of this many reads that the last writes have stopped.
    private static let readsPerAwaitedWrite: Int = 4

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let responder: Responder
    private let shards: ShardEndpoints
    private let bounced: BouncedCommands
    private let sender: TransactionSender
    private var held: [WriteGroup.Write] = []
    private var heldBytes: Int = 0
    /// The time and `Topology.changes` when the first of them arrived.
    private var heldSince: (instant: Instant, mapChanges: UInt64) = (Instant(nanoseconds: 0), 0)
    private var sent: [Sent] = []
    /// Until then the writes probably share hot keys with reads, so a second transaction would only keep those locked for longer.
    private var contendedUntil: Instant = Instant(nanoseconds: 0)
    private var precedences: RingBuffer<Precedence> = RingBuffer()
    /// The clients of an answered group usually send their next writes at once. The next group waits for this many, until then.
    private var expected: (count: Int, until: Instant) = (0, Instant(nanoseconds: 0))
    private var pauseEnd: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientComponents, _ sender: TransactionSender) {
        self.context = context
        self.replica = replica
        self.clients = clients.table
        responder = clients.responder
        shards = clients.endpoints
        bounced = clients.bounced
        self.sender = sender
    }

    // MARK: holding

    /// Whether a request across shards may be part of a group. NOLOOP needs to know which client has changed a key.
    func suits(_ request: Request, of connection: ClientConnection) -> Bool {
        request.isNew && !request.isBlock && request.command.isSplitWrite(argumentCount: request.arguments.count)
            && request.byteCount + request.arguments.count * MemoryBudget.overheadBytes <= WriteGroups.writeBytesMax
            && connection.tracking == nil && context.now.instant >= pauseEnd && canBeHome
    }

    /// This node's shard coordinates its groups, so that no write depends on a shard that only another write has chosen.
    private var canBeHome: Bool {
        replica.leader != nil && !replica.isSuspended && replica.shardState?.record.status == .member
            && !shards.own.isCongested(forBytes: 0) && shards.own.refusal(bytes: 0, isWrite: true, mayGrow: true) == nil
    }

    /// Takes a waiting request that `suits`. Returns false if the caller must send it now, because the node is not busy.
    func hold(_ command: Command, _ request: StoredRequest, in all: [ShardID], of connection: ClientConnection) -> Bool {
        if held.isEmpty {
            sent = sent.filter(isBusy)
            heldSince = (context.now.instant, context.topology.changes)
            if releaseTime <= context.now.instant {
                noteSent(writeCount: 1, of: connection)
                return false
            }
        }
        for session in all.compactMap(shards.session) { connection.shardRouting.noteWrite(in: session) }
        held.append(WriteGroup.Write(command: command, request: request, shards: all, connection: connection))
        heldBytes += request.words.reduce(0) { $0 + $1.count + MemoryBudget.overheadBytes }
        if heldBytes >= context.options.limits.groupBytesMax && heldSince.mapChanges == context.topology.changes { release() }
        return true
    }

    private func noteSent(writeCount: Int, of connection: ClientConnection) {
        let position: UInt64 = connection.requests.answeredCount
        sent.append(Sent(connection: connection.id, position: position, writeCount: writeCount, instant: context.now.instant))
    }

    /// An older transaction probably waits for a lock or a failed shard, and must not delay the writes of other clients.
    private func isBusy(_ transaction: Sent) -> Bool {
        context.now.instant < transaction.instant + WriteGroups.holdMax
            && clients.open(transaction.connection.rawValue)?.requests.answeredCount == transaction.position
    }

    /// When the writes in flight stop counting as such, unless they are answered first; nil if there are none.
    var busyUntil: Instant? { sent.last(where: isBusy).map { $0.instant + WriteGroups.holdMax } }

    func givePrecedence(to connection: ClientConnection) -> Precedence {
        let precedence: Precedence = Precedence(connection, until: context.now.instant + WriteGroups.holdMax)
        precedences.append(precedence)
        contendedUntil = precedence.latest
        return precedence
    }

    /// Call when the writes that have stopped this many reads are answered. The next write would stop as many, so it is worth a wait
    /// for more writes to share its locks.
    func noteResumed(reads: Int, after wait: Nanoseconds) {
        let (now, count): (Instant, Int) = (context.now.instant, reads / WriteGroups.readsPerAwaitedWrite)
        if count < 2 { return }
        let until: Instant = now + min(WriteGroups.holdMax, Nanoseconds(2 &* wait.rawValue))
        expected = now < expected.until ? (max(expected.count, count), max(expected.until, until)) : (count, until)
    }

    private func holds(_ precedence: Precedence) -> Bool {
        context.now.instant < precedence.latest
            && clients.open(precedence.connection.rawValue)?.requests.answeredCount == precedence.position
    }

    /// When the held writes are sent, unless another one arrives or is answered first.
    private var releaseTime: Instant {
        if context.lifecycle.isStopping || heldSince.mapChanges != context.topology.changes { return context.now.instant }
        let latest: Instant = heldSince.instant + WriteGroups.holdMax
        if let first = (0..<precedences.count).first(where: { holds(precedences[$0]) }) {
            return min(latest, precedences[first].latest)
        }
        let inFlight: Int = sent.reduce(0) { isBusy($1) ? $0 + $1.writeCount : $0 }
        if inFlight >= context.options.limits.ungroupedWritesMax { return latest }
        if inFlight > 0 && context.now.instant < contendedUntil { return min(latest, contendedUntil) }
        return held.count < expected.count ? min(latest, expected.until) : context.now.instant
    }

    func beforeProposing() {
        while let first = precedences.first, !holds(first) { _ = precedences.popFirst() }
        if !held.isEmpty && releaseTime <= context.now.instant { release() }
    }

    var activeDeadline: Instant { held.isEmpty ? .never : releaseTime }

    var leak: String? { held.isEmpty ? nil : "writes in groups" }

    // MARK: sending

    private func release() {
        let writes: [WriteGroup.Write] = exchange(&held, with: [])
        check(!writes.isEmpty && heldBytes > 0, "only held writes are released")
        heldBytes = 0
        expected.count = 0
        // The keys may be in shards now that have not been checked.
        if heldSince.mapChanges != context.topology.changes || takesRareBranch("writeGroupDissolved") {
            return sendOneByOne(writes)
        }
        var groups: [WriteGroup] = []
        for write in writes {
            if let position = groups.firstIndex(where: { $0.admits(write) }) {
                groups[position].writes.append(write)
            } else {
                groups.append(WriteGroup(writes: [write]))
            }
        }
        for group in groups { send(group) }
    }

    private func send(_ group: WriteGroup) {
        let (home, all, arguments): (ShardID, [ShardID], Arguments) = (shards.own.shard, group.shards, Arguments())
        let (stored, bytes): (StoredRequest, Int) = (group.request(from: home), sender.workBytes(of: all))
        sender.encode(
            stored, limit: AnnouncedLimit(workBytes: bytes, replica.crossShard),
            options: TransactionOptions(workBytes: bytes, home: home, isGroup: true), among: all, into: arguments)
        noteSent(writeCount: group.writes.count, of: group.writes[0].connection)
        context.statistics.writeGroups += 1
        let request: Request = Request(command: group.writes[0].command, arguments: arguments, item: stored.item)
        sender.send(request, to: home, among: all, for: group.writes[0].connection) {
            [unowned self, sentAt = context.now.instant] outcome in
            finish(group, outcome, after: context.now.instant - sentAt)
        }
    }

    private func finish(_ group: WriteGroup, _ outcome: TransactionOutcome, after duration: Nanoseconds) {
        let now: Instant = context.now.instant
        if outcome.isRefusalOfBlock {
            context.statistics.writeGroupFallbacks += 1
            pauseEnd = now + min(WriteGroups.pauseMax, Nanoseconds(WriteGroups.pauseFactor &* duration.rawValue))
            return sendOneByOne(group.writes)
        }
        context.statistics.crossShardTransactions += UInt64(group.writes.count)
        if group.writes.count >= context.options.limits.ungroupedWritesMax {
            let earlier: Int = max(held.count, now < expected.until ? expected.count : 0)
            expected = (earlier + group.writes.count, now + min(WriteGroups.holdMax, Nanoseconds(duration.rawValue / 3)))
        }
        guard case .reply(let reply, _) = outcome, let replies = group.replies(in: reply) else {
            for write in group.writes { responder.giveUp(on: write.connection.id) }
            return
        }
        for (write, reply) in zip(group.writes, replies) {
            responder.endShardWait(of: write.connection.id) { $0.preformatted(reply) }
        }
    }

    /// They are checked again, because a shard may have failed meanwhile.
    private func sendOneByOne(_ writes: [WriteGroup.Write]) {
        for write in writes where clients.open(write.connection.id.rawValue) != nil {
            bounced.submitAttempt(write.request, of: write.connection)
        }
    }
}
