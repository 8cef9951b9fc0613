import Base
import Database

/// On a leader: takes the commands of guests, and sends them their feeds.
final class GuestHost: NodeComponent {
    private static let frameBytesMax: Int = 4 << 20

    private let context: NodeContext
    private let replica: Replica
    private let entries: EntryBuilder
    private let links: ShardLinks
    private let directory: ShardDirectory
    private let reads: GuestReads
    /// Guests that have just attached. The first frame of the feed is their answer.
    private var unanswered: [RemoteNode] = []
    /// Guests that have sent their shard's messages, and the number of the last one.
    private var senders: [(node: RemoteNode, last: UInt64)] = []
    private var keepalives: UInt64 = 0

    init(
        _ context: NodeContext, _ replica: Replica, _ entries: EntryBuilder, _ links: ShardLinks, _ directory: ShardDirectory,
        _ reads: GuestReads
    ) {
        (self.context, self.replica, self.entries) = (context, replica, entries)
        (self.links, self.directory, self.reads) = (links, directory, reads)
    }

    // MARK: frames from guests; each returns false if the frame is malformed

    func receiveAttach(_ payload: ByteView, from node: RemoteNode, on link: PeerLink) -> Bool {
        guard let request = GuestAttach(payload) else { return false }
        links.detach(node)
        if node.status == nil || !links.isInCluster(node) { return true }
        // Otherwise the guest learns from the next status that this node does not lead.
        guard directory.role.leads, directory.role.term == request.term else { return true }
        if let known = replica.machine.lastApplied(of: node.id)?.incarnation, known > node.peer.incarnation {
            context.log(
                .error,
                "ignoring node \(node.id): its incarnation \(node.peer.incarnation) is older than \(known); check its clock and restart it"
            )
            return true
        }
        links.attach(node, RemoteNode.Attachment(id: request.id, link: link, position: request.position))
        unanswered.append(node)
        return true
    }

    /// Takes a batch of the guest's commands, or of its shard's messages.
    func receiveProposals(_ payload: ByteView, from node: RemoteNode) -> Bool {
        guard let batch = ForwardedBatch(payload) else { return false }
        let isMessages: Bool = batch.header.owner == node.id.shard.sender
        guard isMessages || batch.header.owner == node.id else { return false }
        // Once a batch is dropped, all later ones must be dropped too, until the guest attaches again and resends them.
        if node.attachment == nil { return true }
        entries.add(batch)
        if isMessages {
            senders.removeAll { $0.node === node }
            senders.append((node, batch.lastNumber))
        }
        return true
    }

    func receiveReads(_ payload: ByteView, from node: RemoteNode, on link: PeerLink) -> Bool {
        var reader: ByteReader = ByteReader(payload)
        guard var number = reader.integer(UInt64.self), GuestReads.areWellFormed(payload.dropFirst(8)) else { return false }
        if node.attachment == nil { return true }
        let request: GuestReads.Request = GuestReads.Request(
            items: payload.dropFirst(8).array, replyBytesMax: node.status?.resources.replyBytes ?? MemoryReport.workBytesMin,
            unsentBytes: { node.link === link ? link.output.count : nil },
            answer: { [unowned self] replies, count in
                links.sendCounted(.guestReplies, on: link) { output in
                    output.append(integer: number)
                    output.append(replies)
                }
                number &+= UInt64(count)
            })
        reads.submit(request, of: node.id)
        return true
    }

    // MARK: feeds

    func afterProposing() {
        guard directory.role.leads, let feeds = replica.machine.feeds else { return unanswered.clear() }
        feeds.takeChanged { feed in if let node = links[feed.guest] { sendFeed(to: node, feeds) } }
        for node in unanswered { sendFeed(to: node, feeds) }
        unanswered.clear()
        if !senders.isEmpty { acknowledgeMessages(feeds) }
        if keepalives == directory.keepalives { return }
        keepalives = directory.keepalives
        // This advances the positions of idle guests. An old position would look like a gap to the next leader.
        for node in links.all { sendFeed(to: node, feeds) }
    }

    private func appliedMessages(of shard: ShardID) -> UInt64 { replica.machine.lastApplied(of: shard.sender)?.number ?? 0 }

    private func acknowledgeMessages(_ feeds: GuestFeeds) {
        for (node, _) in senders where node.attachment?.appliedMessages ?? .max < appliedMessages(of: node.id.shard) {
            sendFeed(to: node, feeds)
        }
        senders.removeAll { $0.node.attachment?.appliedMessages ?? .max >= $0.last }
    }

    private func sendFeed(to node: RemoteNode, _ feeds: GuestFeeds) {
        guard let attachment = node.attachment else { return }
        let feed: GuestFeed? = feeds[node.id].flatMap { $0.incarnation == node.peer.incarnation ? $0 : nil }
        var header: FeedHeader = FeedHeader(
            attachID: attachment.id, through: max(replica.machine.appliedIndex, attachment.position),
            appliedNumber: feed?.appliedNumber ?? 0, appliedMessages: appliedMessages(of: node.id.shard))
        header.followsGap = attachment.position < feed?.droppedThrough ?? feeds.startIndex
        var records: ByteView = feed?.records(after: attachment.position) ?? .empty
        // The feed keeps the records, and its own limit applies, while the guest does not take what it was sent.
        if attachment.link.output.count > context.options.limits.feedBytesMax { return }
        repeat {
            let part: ByteView = records.slice(0, min(records.count, GuestHost.frameBytesMax))
            records = records.dropFirst(part.count)
            header.continues = !records.isEmpty
            links.sendCounted(.guestFeed, on: attachment.link) { output in
                header.encode(into: output)
                output.append(part)
            }
        } while !records.isEmpty
        node.noteFeedSent(through: header.through, appliedMessages: header.appliedMessages)
    }

    /// A guest without a link can't confirm. Its feed stays until it returns or leaves its shard (`AbsentNodeTracker`).
    var leak: String? {
        let feed: GuestFeed? = links.all.lazy.filter { $0.link != nil }.compactMap { self.replica.machine.feeds?[$0.id] }.first {
            !$0.records(after: .zero).isEmpty
        }
        return feed.map { "unconfirmed replies for node \($0.guest)" }
    }
}
