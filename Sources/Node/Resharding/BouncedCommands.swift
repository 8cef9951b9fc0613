import Base
import Database
import RESP

/// A connection's commands that a shard has sent back. They still count in `ClientConnection.proposalsInFlight`, so later commands
/// and queued replies wait for them.
final class BounceQueue {
    struct Entry {
        let bounce: Bounce
        /// The shard that has bounced it.
        let shard: ShardID
        /// CLIENT REPLY SKIP applies to it.
        let discards: Bool
        /// For a MULTI block: the shards in which it watches keys.
        let watched: [ShardID]
    }

    /// What has come back since the last commands were sent. It precedes `waiting`.
    var returned: [Entry] = []
    var waiting: RingBuffer<Entry> = RingBuffer()
    /// The shard that bounces the connection's commands until it is told to stop.
    var host: (any DeliveryHost)?
    /// The first command has been given to `ShardRequests`.
    var isDeferred: Bool = false
    /// It is in `BouncedCommands.connections`.
    var isListed: Bool = false
    /// How often the first command has come back again, since when, and `ClientConnection.answeredCount` by which it is recognized.
    var attempts: Int = 0
    var since: Instant = Instant(nanoseconds: 0)
    var position: UInt64?
    /// The next attempt is made then, or when `Topology.changes` is no longer `mapChanges`.
    var notBefore: Instant = Instant(nanoseconds: 0)
    var mapChanges: UInt64 = 0

    var count: Int { returned.count + waiting.count }
}

/// Collects the commands that shards send back, for `Resender`.
final class BouncedCommands {
    private let context: NodeContext
    private let proposer: Proposer
    private let clients: ClientTable
    private let blocked: BlockedClients
    /// The connections that have bounced commands, in the order of their first.
    var connections: [(id: ConnectionID, queue: BounceQueue)] = []

    init(_ context: NodeContext, _ proposer: Proposer, _ clients: ClientTable, _ blocked: BlockedClients) {
        (self.context, self.proposer, self.clients, self.blocked) = (context, proposer, clients, blocked)
    }

    /// Takes a bounce from this node's own shard.
    func takeOwn(_ bytes: ByteView, number: UInt64) {
        guard let bounce = Bounce(bytes) else { unreachable("a bounce that this node encoded is well-formed") }
        take(
            bounce, of: ConnectionID(bounce.item.connection), number: number, by: proposer, in: context.id.shard, discards: false)
    }

    func take(_ bounce: Bounce, of id: ConnectionID, number: UInt64, by host: any DeliveryHost, in shard: ShardID, discards: Bool)
    {
        guard let connection = clients.open(id.rawValue) else { return host.propose(.clientResumed, [id.rawValue]) }
        let isSkipped: Bool = connection.skippedProposal == number
        if isSkipped { connection.skippedProposal = 0 }
        let watches: Bool = bounce.item.kind == .transaction && (bounce.words.last?.first ?? 0) & TransactionItem.watches != 0
        let queue: BounceQueue = add(
            BounceQueue.Entry(bounce: bounce, shard: shard, discards: discards || isSkipped, watched: watches ? [shard] : []),
            to: connection)
        guard bounce.wasBlocked else {
            queue.host = host
            return
        }
        blocked.unblock(connection)
        (connection.deferredCommand, queue.position) = (nil, nil)
    }

    /// Takes back the command of a connection that waits for `ShardRequests`.
    func retry(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], database: Int, watched: [ShardID], of id: ConnectionID) {
        guard let connection = clients.open(id.rawValue) else { return }
        let item: CommandBatch.Item = CommandBatch.Item(
            kind: kind, database: database, connection: id.rawValue, version: connection.version, user: connection.login.user,
            tracksAccess: !connection.isNoTouch)
        let entry: BounceQueue.Entry = BounceQueue.Entry(
            bounce: Bounce(item, words), shard: context.id.shard, discards: connection.skipsReply, watched: watched)
        if !exchange(&add(entry, to: connection).isDeferred, with: false) { connection.proposalsInFlight += 1 }
        (connection.waiting, connection.deferredCommand) = (nil, nil)
    }

    func list(_ queue: BounceQueue, of id: ConnectionID) {
        if !exchange(&queue.isListed, with: true) { connections.append((id, queue)) }
    }

    private func add(_ entry: BounceQueue.Entry, to connection: ClientConnection) -> BounceQueue {
        let routing: ConnectionRouting = connection.shardRouting
        let queue: BounceQueue = routing.bounces ?? BounceQueue()
        routing.bounces = queue
        list(queue, of: connection.id)
        queue.returned.append(entry)
        connection.awaitsOutcome = true
        // Their read index is older than the command that they must follow.
        routing.readsForLog = connection.readsInFlight
        context.isTurnWanted = true
        return queue
    }
}
