import Base
import Database

/// What applications need to aim a command at work that is in progress. Most of that work lasts a few commits, and clients pause for
/// hundreds, so it would rarely meet a command by chance.
extension Application {
    /// The time of that many commits without faults.
    final func commits(_ count: UInt64) -> Nanoseconds {
        Nanoseconds(
            count
                * (2 * options.delay.upperBound.rawValue + options.disk.write.upperBound.rawValue
                    + options.turn.upperBound.rawValue))
    }

    /// Makes the first idle client send its next batch within `span`, and returns it.
    @discardableResult
    final func wake(oneOf clients: [Client], within span: Nanoseconds = Nanoseconds(0)) -> Client? {
        guard phase == .safety, let client = clients.first(where: { $0.link != nil && $0.waiting.isEmpty }) else { return nil }
        connections.schedule(client, after: client.random.duration(in: Nanoseconds(0)...span))
        return client
    }

    /// After the healing: ends the long pauses of clients that mostly wait to be woken.
    final func endPauses(of clients: [Client]) {
        for client in clients where client.link != nil && client.waiting.isEmpty && !client.isRetired {
            connections.schedule(client, after: Nanoseconds(0))
        }
    }

    /// Delays by `span` what one node sends to another during the next `span`, if the run allows that.
    final func delay(from sender: Machine?, to receiver: Machine?, by span: Nanoseconds) {
        guard let sender, let receiver, sender !== receiver, options.allowsExtraFaults, options.delaysRaces,
            activeFaults.mayInjectFault,
            sender.slowLink?.until ?? time <= time
        else { return }
        let span: Nanoseconds = min(span, .milliseconds(100))
        note("node \(sender.id) reaches node \(receiver.id) \(span.rawValue / 1_000) µs later")
        sender.slowLink = (receiver.index, span, min(time + span, world.phases.endOfSafety))
    }

    final func origin(of client: Client) -> Machine? { client.link?.machines[1].map { machines[$0] } }

    /// The leader of the key's shard, as far as shard 0 knows.
    final func leader(ofKey key: String) -> Machine? {
        world.leader()?.node.flatMap { world.leader(of: world.owner(of: Array(key.utf8), in: [$0.machine])) }
    }
}

extension StateMachine {
    /// The move whose source this shard is, while it can still be aborted.
    var outgoingMove: SlotMove? { shard.flatMap { !$0.moves.isIdle && $0.moves.move.isOutgoing ? $0.moves.move : nil } }

    func slot(of key: [UInt8]) -> Int { World.slot(of: key, internals.rules.all) }
}
