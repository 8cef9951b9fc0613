import Base
import Database

/// Keeps a client's messages in order. One that a script or transaction publishes outside shard 0 is still in that shard's outbox when
/// the client gets its reply. So the client's next command that may publish elsewhere waits until shard 0 has the message.
final class RelayBarrier: NodeComponent {
    /// One shard's messages for shard 0, by their numbers in its outbox.
    final class Relays {
        fileprivate let shard: ShardID
        /// The last one that a client of this node has published, and the last one that shard 0 is known to have.
        fileprivate var published: UInt64 = 0
        fileprivate var applied: UInt64 = 0
        /// Since when shard 0 lacks one, and has reported no progress.
        fileprivate var since: Instant
        /// Clients don't wait until shard 0 reports progress again.
        fileprivate var isOverdue: Bool = false
        /// The `InternalCommand.relayQuery` in flight, and when the next one is due.
        fileprivate var query: (endpoint: any ShardEndpoint, number: UInt64)?
        fileprivate var queryDue: Instant = .never

        fileprivate init(_ shard: ShardID, since: Instant) {
            self.shard = shard
            self.since = since
        }
    }

    /// A command that changes nothing. Once a shard has applied it, this node has had that shard's earlier reports.
    private struct Probe {
        let routing: ConnectionRouting
        let endpoint: any ShardEndpoint
        let number: UInt64
        let deadline: Instant
    }

    private let context: NodeContext
    private let clients: ClientTable
    private let shards: ShardEndpoints
    /// By shard.
    private var all: NumberMap<Relays> = NumberMap()
    /// Oldest first.
    private var probes: [Probe] = []

    init(_ context: NodeContext, _ clients: ClientTable, _ shards: ShardEndpoints) {
        self.context = context
        self.clients = clients
        self.shards = shards
    }

    // MARK: events

    func noteRelayed(_ number: UInt64, in shard: ShardID, by connection: ClientConnection) {
        // The numbers begin again when either shard is replaced.
        if let old = all[UInt64(shard.rawValue)], number <= old.published { end(old) }
        let relays: Relays = all[UInt64(shard.rawValue)] ?? Relays(shard, since: context.now.instant)
        all[UInt64(shard.rawValue)] = relays
        relays.published = number
        relays.queryDue = min(relays.queryDue, context.now.instant)
        connection.shardRouting.relayed.removeAll { $0.relays.shard == shard }
        connection.shardRouting.relayed.append((relays, number))
    }

    /// Call when a transaction has run scripts in these shards. Its reply comes from the home, and may overtake their reports.
    func awaitReports(of others: [ShardID], for connection: ClientConnection) {
        if context.lifecycle.hasEndedIncarnation { return }
        for shard in others {
            let endpoint: any ShardEndpoint = shards[shard]
            endpoint.propose(.relayQuery, [])
            probes.append(
                Probe(
                    routing: connection.shardRouting, endpoint: endpoint, number: endpoint.lastNumber,
                    deadline: context.now.instant + context.options.noLeaderGrace))
            connection.shardRouting.probeCount += 1
            context.isTurnWanted = true
        }
    }

    func noteApplied(through number: UInt64, of shard: ShardID) {
        guard let relays = all[UInt64(shard.rawValue)] else { return }
        if number >= relays.published { return end(relays) }
        guard number > relays.applied else { return }
        relays.applied = number
        relays.since = context.now.instant
        relays.isOverdue = false
        clients.capacityIsFree()
    }

    private func end(_ relays: Relays) {
        relays.applied = relays.published
        _ = all.removeValue(forKey: UInt64(relays.shard.rawValue))
        clients.capacityIsFree()
    }

    // MARK: requests

    func holds(_ request: Request, to destination: Destination, of connection: ClientConnection) -> Bool {
        guard let routing = routing(ofPublisher: connection), request.isBlock || request.command.mayPublish else { return false }
        return mayOvertake(in: destination, routing)
    }

    /// The scripts within one run are not ordered, because only per-slot order has runs with scripts.
    func holds(_ run: CommandRun, of connection: ClientConnection) -> Bool {
        guard let routing = routing(ofPublisher: connection) else { return false }
        return run.entries.contains { $0.command.mayPublish && mayOvertake(in: .shard($0.shard), routing) }
    }

    /// Nil if shard 0 has all of the connection's messages.
    private func routing(ofPublisher connection: ClientConnection) -> ConnectionRouting? {
        guard let routing = connection.routing, routing.probeCount > 0 || !routing.relayed.isEmpty else { return nil }
        routing.relayed.removeAll { $0.number <= $0.relays.applied || $0.relays.isOverdue }
        return routing
    }

    private func mayOvertake(in destination: Destination, _ routing: ConnectionRouting) -> Bool {
        routing.probeCount > 0 || routing.relayed.contains { destination != .shard($0.relays.shard) }
    }

    // MARK: the end of a turn

    /// Runs before `Forwarder` sends the commands.
    func afterProposing() {
        if !probes.isEmpty { endProbes() }
        if !all.isEmpty { for relays in all.values { advance(relays) } }
    }

    private func endProbes() {
        probes.removeAll { probe in
            if probe.endpoint.appliedThrough < probe.number && context.now.instant < probe.deadline { return false }
            check(probe.routing.probeCount > 0, "a connection counts each of its probes")
            probe.routing.probeCount -= 1
            clients.capacityIsFree()
            return true
        }
    }

    private func advance(_ relays: Relays) {
        let (first, now): (any ShardEndpoint, Instant) = (shards[.first], context.now.instant)
        if !relays.isOverdue && (now >= relays.since + context.options.noLeaderGrace || first.outage != nil) {
            relays.isOverdue = true
            clients.capacityIsFree()
        }
        if let query = relays.query {
            if query.endpoint === first && first.appliedThrough < query.number { return }
            relays.query = nil
            // The pauses grow while the shard has no leader that could send the messages.
            relays.queryDue = min(relays.queryDue, now + Nanoseconds((now - relays.since).rawValue / 4))
        }
        if relays.queryDue > now { return }
        relays.queryDue = .never
        if context.lifecycle.hasEndedIncarnation { return }
        first.propose(.relayQuery, [UInt64(relays.shard.rawValue)])
        relays.query = (first, first.lastNumber)
        if first === shards.own { context.isTurnWanted = true }
    }

    var activeDeadline: Instant {
        all.values.reduce(probes.first?.deadline ?? Instant.never) { deadline, relays in
            let timeout: Instant = relays.isOverdue ? .never : relays.since + context.options.noLeaderGrace
            return min(deadline, timeout, relays.query == nil ? relays.queryDue : .never)
        }
    }
}

extension Command {
    fileprivate var mayPublish: Bool { runsScript || kind == .once || flags.contains(.pubsub) }
}
