import Base
import Consensus
import Database
import Node

/// The subscriptions that an application's named connections have asked for. A later one of the same client and topic resumes
/// them (docs/internals/pubsub.md).
final class NamedSubscriptions: Component {
    /// What a new subscription may resume.
    struct Predecessors {
        var exist: Bool = false
        /// The end of one may be logged after the new subscription, and its replay would then be late.
        var mayEndLate: Bool = false
    }

    private struct Attempt {
        let client: Int
        let link: Link
        let topic: String
        /// Once it is confirmed: for each shard, an index by which its log has the subscription.
        var loggedBy: [LogIndex]?
    }

    private var attempts: [Attempt] = []

    /// Call when the client sends a subscription.
    ///
    /// - Parameter mayMove: the subscription follows its slot to other shards, so its absence from all of them proves nothing.
    func noteSent(_ topic: String, by client: Client, on link: Link, mayMove: Bool) -> Predecessors {
        guard link.isNamed else { return Predecessors() }
        let earlier: [Attempt] = attempts.filter { $0.client == client.index && $0.topic == topic }
        attempts.append(Attempt(client: client.index, link: link, topic: topic))
        return Predecessors(exist: !earlier.isEmpty, mayEndLate: earlier.contains { mayMove || !hasEnded($0) })
    }

    func noteConfirmed(_ topic: String, on link: Link) {
        guard let place = attempts.lastIndex(where: { $0.link === link && $0.topic == topic }) else { return }
        attempts[place].loggedBy = options.shards.map { shard in
            world.group(shard).reduce(.zero) { max($0, $1.furthest.commit, $1.node?.machine.appliedIndex ?? .zero) }
        }
    }

    private func hasEnded(_ attempt: Attempt) -> Bool {
        guard let loggedBy = attempt.loggedBy, let id = attempt.link.clientID else { return false }
        let client: ClientReference = ClientReference(
            owner: NodeID(UInt32(id.node)), incarnation: Incarnation(id.incarnation), connection: id.connection)
        return zip(options.shards, loggedBy).allSatisfy { shard, index in
            world.group(shard).contains { machine in
                guard let state = machine.node?.machine, state.appliedIndex >= index, !state.isSuspended else { return false }
                return state.subscriptionCounts(of: client) == SubscriptionCounts()
            }
        }
    }
}
