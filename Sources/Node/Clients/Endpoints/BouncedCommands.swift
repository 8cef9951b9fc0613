import Base
import Database
import RESP

/// The attempts to resend a connection's bounced requests. The requests themselves stay in its `RequestQueue`.
final class Attempts {
    /// The shard that bounces the connection's commands until it is told to stop.
    var bouncingShard: (any ShardEndpoint)?
    /// A request has come back since the last attempt.
    var hasFailed: Bool = false
    /// It is in `BouncedCommands.connections`.
    var isListed: Bool = false
    /// How often the first request has come back again, since when, and the position by which it is recognized.
    var count: Int = 0
    var since: Instant = Instant(nanoseconds: 0)
    var position: UInt64?
    /// Since when its reply has been too large for this node, although the node holds little else.
    var oversizedSince: Instant?
    /// The next attempt is made then, or when `Topology.changes` is no longer `mapChanges`.
    var notBefore: Instant = Instant(nanoseconds: 0)
    var mapChanges: UInt64 = 0
}

/// Puts the requests that shards send back into their place in the connection's queue, for `Resender`.
final class BouncedCommands {
    private let context: NodeContext
    private let clients: ClientTable
    private let shards: ShardEndpoints
    private let callbacks: CallbackWrites
    /// The connections that have unrouted requests, in the order of their first.
    var connections: [(id: ConnectionID, attempts: Attempts)] = []

    init(_ context: NodeContext, _ clients: ClientTable, _ shards: ShardEndpoints, _ callbacks: CallbackWrites) {
        self.context = context
        self.clients = clients
        self.shards = shards
        self.callbacks = callbacks
    }

    /// Takes a bounce from this node's own shard.
    func takeOwn(_ bytes: ByteView, number: UInt64) {
        guard let bounce = Bounce(bytes) else { unreachable("a bounce that this node encoded is well-formed") }
        switch ItemClient(rawValue: bounce.item.connection) {
        case .connection(let id): take(bounce, of: id, from: shards.own)
        case .callback(let id):
            shards.own.propose(.clientResumed, [bounce.item.connection])
            if clients[id]?.takesBouncedParts == true { return bounce.complete { callbacks.complete(number, with: $0) } }
            // It is a setting that this node has sent as if the cluster were not sharded.
            encodedError(ErrorText.justSharded).withView { callbacks.complete(number, with: .reply($0)) }
        }
    }

    func take(_ bounce: Bounce, of id: ConnectionID, from shard: any ShardEndpoint) {
        guard let connection = clients.open(id.rawValue) else { return shard.propose(.clientResumed, [id.rawValue]) }
        if connection.deliveries.claimed != nil {
            return connection.deliveries.postponed.append { [unowned self] _ in take(bounce, of: id, from: shard) }
        }
        var item: CommandBatch.Item = bounce.item
        item.connection = id.rawValue
        let watches: Bool = item.kind == .transaction && (bounce.words.last?.first ?? 0) & TransactionItem.watches != 0
        // The watches stay in place, although the connection no longer counts as watching.
        if watches { shard.noteState(of: connection) }
        let request: StoredRequest = StoredRequest(
            item, bounce.words, watched: watches ? [shard.shard] : [], from: shard.shard,
            error: bounce.error.isEmpty ? nil : bounce.error)
        request.slot = bounce.slot
        request.awaitsMemory = bounce.awaitsMemory
        request.exceedsAllowance = bounce.exceedsAllowance
        if let slot = bounce.slot { connection.shardRouting.scriptSlot = slot }
        let attempts: Attempts = takeBack(request, from: bounce.wasBlocked ? .waiting : .logged, of: connection)
        // One that has only followed a blocked command or a handover of watches needs no pause.
        if context.topology.isSharded || bounce.awaitsMemory || bounce.wasBlocked { attempts.hasFailed = true }
        if bounce.wasBlocked { attempts.position = nil } else { attempts.bouncingShard = shard }
    }

    /// Takes back a request that waits for several shards, because a slot has moved or memory is short.
    func retry(_ request: StoredRequest, of id: ConnectionID) {
        if let connection = clients.open(id.rawValue) { takeBack(request, from: .waiting, of: connection).hasFailed = true }
    }

    /// Has a waiting request routed as the given command. It has not been bounced, so it needs no pause.
    func submitAttempt(_ request: StoredRequest, of connection: ClientConnection) {
        attemptAtOnce(takeBack(request, from: .waiting, of: connection))
    }

    /// Has a command of a run routed, which its shard has not executed.
    func submit(leftOver request: StoredRequest, of connection: ClientConnection) {
        connection.requests.append(bounced: request)
        attemptAtOnce(listedAttempts(of: connection))
    }

    private func attemptAtOnce(_ attempts: Attempts) {
        attempts.position = nil
        attempts.notBefore = context.now.instant
    }

    func list(_ attempts: Attempts, of id: ConnectionID) {
        if !exchange(&attempts.isListed, with: true) { connections.append((id, attempts)) }
    }

    private func takeBack(_ request: StoredRequest, from stage: RequestQueue.Stage, of connection: ClientConnection) -> Attempts {
        connection.requests.takeBack(request, from: stage)
        return listedAttempts(of: connection)
    }

    private func listedAttempts(of connection: ClientConnection) -> Attempts {
        let attempts: Attempts = connection.routing?.attempts ?? Attempts()
        connection.shardRouting.attempts = attempts
        list(attempts, of: connection.id)
        context.isTurnWanted = true
        return attempts
    }
}

extension ClientConnection {
    /// Whether the completion of a write expects `ShardReply.locked` for a bounce.
    var takesBouncedParts: Bool { requests.wait == .run || routing?.repeatsBouncedParts == true }
}

extension Bounce {
    /// Tells a run that its command was not executed. The shard may stop bouncing at once, because the run's later commands are
    /// already on their way, and none is sent again before all have been answered.
    func complete(_ completion: ShardEndpoint.Completion) {
        if error.isEmpty { return completion(.locked) }
        encodedError(error).withView { completion(.reply($0)) }
    }
}
