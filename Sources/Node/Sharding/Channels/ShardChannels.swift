import Base
import Database

/// The shard channels of one connection to the ordinary port of a sharded cluster, and where each is subscribed.
final class ShardChannels {
    enum Place: Comparable {
        case shard(ShardID)
        /// The source of this move has ended the subscription, and the target has not resumed it yet.
        case moving(epoch: UInt64)
    }

    /// A request that a shard has not answered. A connection has at most one.
    struct Sent {
        let request: SubscriptionRequest
        let endpoint: any ShardEndpoint
        let number: UInt64

        var shard: ShardID { endpoint.shard }
    }

    /// The SSUBSCRIBE or SUNSUBSCRIBE that the client waits for.
    struct Change {
        let subscribes: Bool
        var unconfirmed: ArraySlice<[UInt8]>
        var error: String?
    }

    let connection: ConnectionID
    private var places: [[UInt8]: Place] = [:]
    private var counts: [ShardID: Int] = [:]
    /// The channels that have moved, oldest first. Some may have been resumed or unsubscribed since.
    private var moved: RingBuffer<[UInt8]> = RingBuffer()
    /// Until the first change, the node's own shard may also have subscriptions from before the cluster was sharded.
    var isComplete: Bool = false
    var change: Change?
    var sent: Sent?
    /// How often in a row a request has not found the owner, and since when.
    var attempts: Int = 0
    var since: Instant = Instant(nanoseconds: 0)
    var notBefore: Instant = Instant(nanoseconds: 0)
    /// It is in `SubscriptionEvents.busy`.
    var isListed: Bool = false

    init(_ connection: ConnectionID) { self.connection = connection }

    subscript(channel: [UInt8]) -> Place? {
        get { places[channel] }
        set {
            if case .shard(let old) = places[channel] { counts[old, default: 0] -= 1 }
            if case .shard(let new) = newValue { counts[new, default: 0] += 1 }
            if case .moving = newValue { moved.append(channel) }
            places[channel] = newValue
        }
    }

    var count: Int { places.count }
    func count(in shard: ShardID) -> Int { counts[shard] ?? 0 }

    /// Grouped by shard, so that few requests cover them all.
    var names: [[UInt8]] {
        places.ordered { $0.value != $1.value ? $0.value < $1.value : $0.key.lexicographicallyPrecedes($1.key) }.map(\.key)
    }

    /// The first channels that wait to be resumed after the same move.
    func nextMoved(countMax: Int) -> (epoch: UInt64, channels: [[UInt8]])? {
        while let first = moved.first {
            if case .moving(let epoch) = places[first] {
                return (epoch, (0..<min(moved.count, countMax)).map { moved[$0] }.filter { places[$0] == .moving(epoch: epoch) })
            }
            _ = moved.popFirst()
        }
        return nil
    }

    /// Whether a user may have these subscriptions, and those that are on their way.
    func areAllowed(for user: User) -> Bool {
        let wanted: ArraySlice<[UInt8]> = change.flatMap { $0.subscribes ? $0.unconfirmed : nil } ?? []
        return (names + wanted).allSatisfy { user.maySubscribe(to: $0, .shard) }
    }
}
