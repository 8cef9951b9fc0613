import Base
import Database
import RESP

/// This node as a *guest* of another shard: its commands that the shard has not answered, and its position in its feed.
///
/// Writes are numbered and resent like a follower's (`ProposalQueue`), so each executes once. Reads are resent until they are answered.
final class ShardSession {
    /// A command that waits for its reply.
    struct Pending {
        var number: UInt64 = 0
        let connection: ConnectionID
        /// The command table keeps it alive.
        let command: Unmanaged<Command>
        let taken: Instant
        /// Set if the reply is not for the connection's output.
        let completion: ShardEndpoint.Completion?
        /// Set for a poll, and for a write that may be one the next time.
        var pollKey: PollPredictor.Key?
        /// The size of its item in `readItems` or in its batch; 0 for a write in fragments.
        fileprivate var itemBytes: Int = 0
        /// Where a write's item begins among the items of its batch.
        fileprivate var itemOffset: Int = 0

        init(_ command: Command, of connection: ConnectionID, _ taken: Instant, _ completion: ShardEndpoint.Completion?) {
            self.connection = connection
            self.command = .passUnretained(command)
            self.taken = taken
            self.completion = completion
        }
    }

    /// The leader that has been asked to take this node's commands.
    struct Attachment {
        let id: UInt64
        let link: PeerLink
        let term: Term
    }

    /// How long records stay unconfirmed below `NodeLimits.unconfirmedFeedBytesMax`.
    private static let confirmationDelay: Nanoseconds = .milliseconds(1_000)
    /// How often a node with too many unsent replies checks whether they have left.
    private static let backlogInterval: Nanoseconds = .milliseconds(10)

    let shard: ShardID
    let context: NodeContext
    let replica: Replica
    let space: DiskSpace
    let subscribers: GuestSubscribers
    private let links: ShardLinks
    private let buffer: BatchBuffer
    private(set) var queue: ProposalQueue
    private(set) var writes: RingBuffer<Pending> = RingBuffer()
    /// Writes that the shard has applied, and that wait there for locks or other shards.
    var parked: NumberMap<Pending> = NumberMap()
    private(set) var reads: RingBuffer<Pending> = RingBuffer()
    /// The items of `reads`, and how many of those reads and bytes were sent to the current leader.
    private let readItems: ByteBuffer = ByteBuffer()
    private var sent: (reads: Int, bytes: Int) = (0, 0)
    private var lastReadNumber: UInt64 = 0

    private(set) var attachment: Attachment?
    private var attachCount: UInt64 = 0
    /// Nil while the attached leader has answered.
    private(set) var unavailableSince: Instant?
    /// `ShardStatus.Role.isBusy` of the leader.
    var isBusy: Bool = false
    /// The feed's records are processed up to this entry.
    private var position: LogIndex = .zero
    /// Records whose frame continues (`FeedHeader.continues`).
    let partialRecords: ByteBuffer = ByteBuffer(capacity: 16)
    private var unconfirmedBytes: Int = 0
    private(set) var confirmationDue: Instant = .never
    /// The shard has applied the messages from this node's shard up to this number.
    private(set) var appliedMessages: UInt64 = 0
    private var lease: DeliveryLease = DeliveryLease()
    private(set) var sentDeliveries: DeferredConfirmations = DeferredConfirmations()
    /// The shard's identity, once it is known.
    var identity: UInt64?
    /// The start of the outage for which clients were disconnected.
    var handledOutage: Instant?
    private var allowance: AnnouncedAllowance = AnnouncedAllowance()
    var recentReply: RecentReplySize = RecentReplySize()
    /// A command waits because of `expectsTooMuch`.
    var holdsCommands: Bool = false
    var messages: OutboxSender.Progress = OutboxSender.Progress()
    /// Called when there is something to send.
    var wantsFlush: () -> Void = {}
    private var isFlushWanted: Bool = false

    init(_ context: NodeContext, _ replica: Replica, _ links: ShardLinks, _ space: DiskSpace, shard: ShardID) {
        self.context = context
        self.replica = replica
        self.links = links
        self.space = space
        self.shard = shard
        subscribers = GuestSubscribers(context)
        buffer = BatchBuffer(pool: context.payloads, limits: context.options.limits)
        queue = ProposalQueue(owner: context.id, incarnation: context.incarnation, buffer: buffer)
        unavailableSince = context.now.instant
        readItems.charge(to: context.account)
        partialRecords.charge(to: context.account)
    }

    /// The bytes of the commands that are not answered.
    var bytes: Int { queue.bytes + readItems.count }
    var isIdle: Bool { queue.isEmpty && reads.isEmpty && sentDeliveries.isEmpty }
    var quorumReplicas: Int { links[shard].quorumReplicas }

    var leaderStatus: ShardStatus? { links[shard].leader?.status }

    /// The cluster version that the shard is known to have reached.
    var clusterVersion: ClusterVersion { links[shard].clusterVersion }

    /// The error for a request that needs a later `clusterVersion`, if that is low only because no leader has reported it yet.
    var unknownVersionError: String? { links[shard].term == .zero ? noLeaderError : nil }

    func noteLeaderStatus() {
        isBusy = leaderStatus?.role.isBusy == true
    }

    /// Whether new commands are refused, because the shard has had no reachable leader for too long.
    var isRefusingCommands: Bool { unavailableSince.map { context.now.instant - $0 >= context.options.noLeaderGrace } ?? false }

    var noLeaderError: String {
        let reason: String = links[shard].problem ?? "a quorum of its nodes must be running and reachable from node \(context.id)"
        return ErrorText.noLeader(in: shard, reason: reason)
    }

    // MARK: memory for replies

    /// Whether the commands in flight may already return as much as this node and the shard can spare. Waiting for them avoids
    /// the errors that more commands would get.
    var expectsTooMuch: Bool {
        recentReply.bytes > 0
            && (writes.count + reads.count) * recentReply.bytes > min(
                context.account.shareBytes, leaderStatus?.workBytes ?? .max) / 4
    }

    /// Whether the shard admits the replies of transactions and scripts by this node's allowance.
    var admitsWholeReplies: Bool { leaderStatus?.workBytes != MemoryBudget.unlimited }

    func announceAllowance() {
        guard attachment != nil, let status = leaderStatus else { return }
        if let bytes = allowance.update(context.account, workBytes: status.workBytes) { propose(.replyAllowance, [bytes]) }
    }

    // MARK: adding commands

    /// Sends the oldest unanswered read through the log instead.
    func moveNextReadIntoLog() {
        var reader: ByteReader = ByteReader(readItems.view)
        let arguments: Arguments = Arguments()
        guard var request = reads.first, var item = CommandBatch.item(&reader, end: request.itemBytes, arguments: arguments)
        else {
            unreachable("a read that this node encoded is well-formed")
        }
        item.tracksAccess = !GuestReadOptions(rawValue: item.connection).contains(.noTouch)
        (item.connection, request.itemBytes) = (request.connection.rawValue, 0)
        addWrite(item, arguments, request)
        _ = takeRead()
    }

    /// Adds an item for the shard's log, in fragments if it is large.
    func addWrite(_ item: CommandBatch.Item, _ arguments: Arguments, _ pending: Pending) {
        var pending: Pending = pending
        if item.needsFragments(arguments, context.options.limits) {
            addFragments(item, arguments)
        } else {
            pending.itemOffset = queue.openBytes
            CommandBatch.appendItem(
                item.kind, database: item.database, connection: item.connection, version: item.version, user: item.user,
                tracksAccess: item.tracksAccess, arguments: arguments, to: queue.openBuffer)
            pending.itemBytes = queue.openBytes - pending.itemOffset
            itemAdded()
        }
        pending.number = lastNumber
        writes.append(pending)
    }

    private func addFragments(_ item: CommandBatch.Item, _ arguments: Arguments) {
        let bytesMax: Int = min(context.options.limits.fragmentBytesMax, context.options.limits.unfragmentedBytesMax)
        var large: CommandBatch.LargeItem = CommandBatch.LargeItem(item, arguments)
        while !large.isComplete {
            large.appendFragment(arguments, bytesMax: bytesMax, to: queue.openBuffer)
            itemAdded()
        }
    }

    func addRead(_ request: Request, options: GuestReadOptions, _ pending: Pending) {
        let start: Int = readItems.count
        GuestReads.appendItem(request, options: options, to: readItems)
        lastReadNumber += 1
        var pending: Pending = pending
        pending.number = lastReadNumber
        pending.itemBytes = readItems.count - start
        reads.append(pending)
        requestFlush()
    }

    func confirm(deliveries: [UInt64]) {
        sentDeliveries.add(deliveries, now: context.now.instant)
        if sentDeliveries.isFull || context.lifecycle.hasEndedIncarnation { return confirmSentDeliveries() }
        // `Forwarder` takes the deadline from the sessions that it flushes.
        requestFlush()
    }

    func confirmSentDeliveries() { propose(.deliveriesConfirmed, sentDeliveries.take()) }

    func propose(words: [[UInt8]]) {
        if let code = words.first?.first, sentDeliveries.mustPrecede(code) { confirmSentDeliveries() }
        let arguments: Arguments = Arguments()
        arguments.replace(with: words)
        CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: arguments, to: queue.openBuffer)
        itemAdded()
    }

    private func itemAdded() {
        _ = queue.noteAppended()
        if queue.openBytes >= context.options.limits.batchBytesMax { queue.seal(now: context.now.instant) }
        requestFlush()
    }

    // MARK: sending

    private func requestFlush() {
        if !isFlushWanted { wantsFlush() }
        isFlushWanted = true
    }

    /// Attaches to the shard's leader if that has changed, and resends everything that is not answered.
    ///
    /// - Parameter own: this node's shard. A leader ignores one that it has not added yet, or has removed.
    func followLeader(from own: ShardRecord?) {
        // A leader with another identity has lost the shard's data.
        var leader: RemoteNode? = links[shard].leader.flatMap { $0.status?.role.identity == identity ? $0 : nil }
        if let own, own.initialCount == 0 || own.status != .member, leader?.status?.receiverIdentity != own.identity {
            leader = nil
        }
        let term: Term? = leader?.status?.role.term
        if attachment?.link === leader?.link && attachment?.term == term { return }
        detach()
        guard let link = leader?.link, let term else { return }
        attachCount += 1
        attachment = Attachment(id: attachCount, link: link, term: term)
        links.sendCounted(.guestAttach, on: link) {
            GuestAttach(id: attachCount, term: term, position: position).encode(into: $0)
        }
        lease.interrupt(after: lastNumber)
        // This ends an absence, and removes the clients of this node's earlier incarnation.
        if !context.lifecycle.hasEndedIncarnation { propose(.nodeReturned, []) }
        allowance.repeatSoon()
        queue.leaderChanged()
        requestFlush()
    }

    func detach() {
        attachment = nil
        unavailableSince = unavailableSince ?? context.now.instant
        sent = (0, 0)
        partialRecords.removeAll()
    }

    /// The leader holds what all guests have sent, so each gets a part of its working memory. Shards usually have three nodes.
    private var windowBytes: Int {
        let limits: NodeLimits = context.options.limits
        if queue.bytes <= limits.fragmentWindowBytes { return limits.proposalWindowBytes }
        let part: Int = (leaderStatus?.workBytes ?? .max) / (6 * links.slots.shardCount)
        return min(limits.proposalWindowBytes, max(limits.fragmentWindowBytes, part))
    }

    /// Closes this turn's batch, and sends what the leader has not been sent.
    func flush() {
        if !sentDeliveries.isEmpty && queue.hasOpenBatch { confirmSentDeliveries() }
        isFlushWanted = false
        queue.seal(now: context.now.instant)
        buffer.finishCurrent()
        guard let attachment else { return }
        let link: PeerLink = attachment.link
        queue.takeUnsent(windowBytes: windowBytes) { batch in
            links.sendCounted(.proposals, on: link) { output in
                output.append(integer: attachment.term.rawValue)
                link.output.append(batch.slice)
            }
        }
        while sent.reads < reads.count {
            let (first, start): (UInt64, Int) = (reads[sent.reads].number, sent.bytes)
            while sent.reads < reads.count && sent.bytes - start < context.options.limits.readFrameBytesMax {
                sent = (sent.reads + 1, sent.bytes + reads[sent.reads].itemBytes)
            }
            links.sendCounted(.guestReads, on: link) { output in
                output.append(integer: first)
                output.append(readItems.view.slice(start, sent.bytes - start))
            }
        }
    }

    // MARK: progress

    /// Whether the number belongs to a command that has been sealed, so that the shard can have applied it.
    func isSealed(_ number: UInt64) -> Bool { number < queue.nextNumber - UInt64(queue.openCount) }

    func noteApplied(through number: UInt64) {
        if number <= queue.appliedThrough { return }
        if let taken = queue.takenAt(number) { lease.renew(from: taken) }
        queue.applied(through: number)
        // The window may have held batches back.
        if !queue.isEmpty { requestFlush() }
    }

    /// Removes the oldest unanswered write, if its number is at most `number`.
    func takeWrite(through number: UInt64) -> Pending? { writes.first?.number ?? .max <= number ? writes.popFirst() : nil }

    /// Appends the item of a write that `noteApplied` has not passed yet.
    func copyItem(ofWrite request: Pending, to output: ByteBuffer) {
        guard let position = (0..<queue.batches.count).first(where: { queue.batches[$0].lastNumber >= request.number }),
            queue.batches[position].firstNumber <= request.number
        else { return }
        queue.batches[position].slice.withView { batch in
            var reader: ByteReader = ByteReader(batch)
            check(CommandBatch.batchHeader(&reader) != nil, "a batch that this node encoded is well-formed")
            output.append(batch.slice(reader.offset + request.itemOffset, request.itemBytes))
        }
    }

    /// Appends the item of the oldest unanswered read, unless it is larger than an unfragmented write.
    func copyItemOfNextRead(to output: ByteBuffer) {
        guard let bytes = reads.first?.itemBytes, bytes <= context.options.limits.unfragmentedBytesMax else { return }
        output.append(readItems.view.slice(0, bytes))
    }

    func takeRead() -> Pending? {
        guard let read = reads.popFirst() else { return nil }
        readItems.consume(read.itemBytes)
        if readItems.isEmpty { readItems.removeAll() }
        if sent.reads > 0 { sent = (sent.reads - 1, sent.bytes - read.itemBytes) }
        return read
    }

    /// Call when a frame of the feed has been processed.
    func noteFeed(_ header: FeedHeader, recordBytes: Int) {
        unavailableSince = nil
        position = max(position, header.through)
        appliedMessages = max(appliedMessages, header.appliedMessages)
        unconfirmedBytes += recordBytes
        if recordBytes > 0 || header.followsGap {
            confirmationDue = min(confirmationDue, context.now.instant + ShardSession.confirmationDelay)
        }
        if unconfirmedBytes >= context.options.limits.unconfirmedFeedBytesMax {
            confirmFeed(isBacklogged: context.account.isTight)
        }
    }

    /// Call when a command waits for the confirmation.
    func confirmFeedSoon() { confirmationDue = context.now.instant }

    /// - Parameter isBacklogged: the shard may trim the feed, but its replies must still count (`UnconfirmedReplies`).
    func confirmFeed(isBacklogged: Bool = false) {
        if isBacklogged {
            if exchange(&unconfirmedBytes, with: 0) > 0 { propose(.feedReceived, [position.rawValue, 0]) }
            confirmationDue = context.now.instant + ShardSession.backlogInterval
            return
        }
        (unconfirmedBytes, confirmationDue) = (0, .never)
        propose(.feedReceived, [position.rawValue])
    }

    var holdsDeliveryLease: Bool { lease.isHeld(appliedThrough: queue.appliedThrough, context) }
}
