import Base
import Database

/// Copies the numbers of this node's subscribers from shard 0 into the other shards, so that PUBLISH can count them in a script or
/// transaction (docs/internals/pubsub.md#several-shards).
///
/// A client that has changed its subscriptions gets no output until the shards have the new counts, or have taken too long.
final class SubscriberCountSender: NodeComponent {
    private typealias Name = SubscriberCount.Name

    /// What one shard has of the counts.
    private final class Copy {
        let endpoint: any ShardEndpoint
        /// The names whose counts differ, and the counts that the shard has for them. They don't grow while the shard is down
        /// and clients come and go.
        var unsent: OrderedSet<Name> = OrderedSet()
        var stored: [Name: Int] = [:]
        /// The command in flight, and the `version` that is complete with it.
        var sent: (number: UInt64, version: UInt64)?
        var version: UInt64 = 0
        var behindSince: Instant?

        init(_ endpoint: any ShardEndpoint) { self.endpoint = endpoint }

        func noteChange(of name: Name, from old: Int, to new: Int) {
            if unsent.insert(name) { stored[name] = old }
            guard stored[name] == new else { return }
            unsent.remove(name)
            stored[name] = nil
        }
    }

    /// How long clients wait for a shard. It covers a failover.
    private static let patience: Nanoseconds = .milliseconds(2_000)
    private static let commandBytesMax: Int = 64 << 10

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let shards: ShardEndpoints
    private var counts: [Name: Int] = [:]
    /// Counts the changes of `counts`.
    private var version: UInt64 = 0
    private var copies: [Copy] = []
    private var held: RingBuffer<(connection: ConnectionID, version: UInt64)> = RingBuffer()
    /// In shard 0: the `Replica.generation` from which the counts were read.
    private var generation: UInt64?
    private(set) var activeDeadline: Instant = .never

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ shards: ShardEndpoints) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.shards = shards
    }

    // MARK: changes in shard 0

    /// - Parameter number: the connection that has caused the change.
    func take(_ new: SubscriberCount, by number: UInt64) {
        set(new.name, to: new.count)
        guard context.topology.slots.shardCount > 1, let connection = clients.open(number) else { return }
        if connection.heldForVersion == nil { held.append((connection.id, version)) }
        connection.heldForVersion = version
    }

    /// Call when all subscribers in shard 0 have been closed, and its reports about them may be lost.
    func removeAll() { replaceCounts(with: [:]) }

    private func replaceCounts(with new: [Name: Int]) {
        for name in Set(counts.keys).union(new.keys).ordered() { set(name, to: new[name] ?? 0) }
    }

    private func set(_ name: Name, to count: Int) {
        for copy in copies { copy.noteChange(of: name, from: counts[name] ?? 0, to: count) }
        counts[name] = count == 0 ? nil : count
        version += 1
    }

    // MARK: the end of a turn

    /// Runs before `Forwarder` sends the commands.
    func afterProposing() {
        readOwnState()
        activeDeadline = .never
        if counts.isEmpty && copies.isEmpty && held.isEmpty { return }
        followShards()
        var complete: UInt64 = version
        for copy in copies {
            advance(copy)
            guard let due = waitEnd(for: copy), due > context.now.instant else { continue }
            complete = min(complete, copy.version)
            if !held.isEmpty { activeDeadline = min(activeDeadline, due) }
        }
        release(through: complete)
        if counts.isEmpty && copies.allSatisfy({ $0.version == version }) { copies = [] }
    }

    /// No event reports the subscriptions from before the cluster was sharded, or those in a state file.
    private func readOwnState() {
        guard generation != replica.generation, context.id.shard == .first, context.topology.isSharded, !replica.isSuspended
        else { return }
        generation = replica.generation
        replaceCounts(with: replica.machine.subscriberCounts(of: context.id, context.incarnation))
    }

    /// A shard that was added or replaced gets all counts.
    private func followShards() {
        let others: Range<Int> = 1..<context.topology.slots.shardCount
        if copies.count == others.count && others.allSatisfy({ copies[$0 - 1].endpoint === shards[ShardID($0)] }) { return }
        copies = others.map { number in
            let endpoint: any ShardEndpoint = shards[ShardID(number)]
            if number <= copies.count && copies[number - 1].endpoint === endpoint { return copies[number - 1] }
            let copy: Copy = Copy(endpoint)
            for name in counts.keys.ordered() { copy.noteChange(of: name, from: 0, to: counts[name] ?? 0) }
            return copy
        }
    }

    private func advance(_ copy: Copy) {
        if let sent = copy.sent, copy.endpoint.appliedThrough >= sent.number {
            copy.version = sent.version
            copy.sent = nil
            copy.behindSince = nil
        }
        if copy.sent == nil && copy.unsent.isEmpty { copy.version = version }
        copy.behindSince = copy.version == version ? nil : copy.behindSince ?? context.now.instant
        guard copy.sent == nil, !copy.unsent.isEmpty, takesCounts, !copy.endpoint.isCongested(forBytes: 0),
            copy.endpoint.refusal(bytes: 0, isWrite: true, mayGrow: false) == nil
        else { return }
        var words: [[UInt8]] = [[InternalCommand.subscriberCounts.rawValue]]
        var bytes: Int = 0
        let bytesMax: Int = takesRareBranch("subscriberCountSentAlone") ? 1 : SubscriberCountSender.commandBytesMax
        while bytes < bytesMax, let name = copy.unsent.first {
            copy.unsent.remove(name)
            copy.stored[name] = nil
            words.append(SubscriberCount(name, counts[name] ?? 0).encoded)
            bytes += name.bytes.count + 16
        }
        copy.endpoint.propose(words: words)
        copy.sent = (copy.endpoint.lastNumber, copy.unsent.isEmpty ? version : copy.version)
        if copy.endpoint === shards.own { context.isTurnWanted = true }
    }

    /// The shards have removed the counts of a node that is stopping.
    private var takesCounts: Bool { !context.lifecycle.hasEndedIncarnation }

    /// Until when clients wait for a shard; nil if they don't.
    private func waitEnd(for copy: Copy) -> Instant? {
        guard let since = copy.behindSince, takesCounts else { return nil }
        return min(since, (copy.endpoint as? ShardSession)?.unavailableSince ?? since) + SubscriberCountSender.patience
    }

    private func release(through complete: UInt64) {
        while let (id, first) = held.first, first <= complete {
            _ = held.popFirst()
            // A connection that has closed meanwhile may still be listed as waiting.
            clients.capacityIsFree()
            guard let connection = clients[id], let last = connection.heldForVersion else { continue }
            if last > complete {
                held.append((id, last))
            } else {
                connection.heldForVersion = nil
                clients.didReply(connection)
                if connection.flow.isSlowReader || connection.flow.awaitsReader || !connection.deliveries.isEmpty {
                    clients.awaitOutput(of: id)
                }
            }
        }
    }

    var leak: String? { held.isEmpty ? nil : "subscribers that wait for the shards' counts" }
}
