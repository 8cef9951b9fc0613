import Base
import Database
import RESP

/// Gives a script without declared keys the same random numbers in each shard that it is sent to.
///
/// Such a script starts again if its first key is in another shard. With new numbers it would favour the outcomes that need no
/// other shard (docs/internals/read-path.md).
struct ScriptSeeds {
    let context: NodeContext
    let replica: Replica

    /// Whether a command is such a script, and its source mentions `random`.
    ///
    /// - Parameter otherSource: asked if this node's shard doesn't have the script.
    func isNeeded(_ command: Command, _ arguments: Arguments, otherSource: () -> [UInt8]? = { nil }) -> Bool {
        guard context.topology.isSharded, command.runsScript, parseInteger(arguments[2]) == 0 else { return false }
        func mayDraw(_ source: ByteView) -> Bool {
            source.firstIndex(of: UInt8(ascii: "r"), followedBy: ByteView("andom")) != nil
        }
        return replica.machine.scriptSource(command, arguments).map(mayDraw) ?? otherSource()?.withView(mayDraw) ?? false
    }

    /// The seed of the request that has `ahead` unanswered ones before it. A bounced request keeps its position.
    func seed(of connection: ClientConnection, ahead: Int) -> UInt64 {
        let position: UInt64 = connection.requests.answeredCount + UInt64(ahead)
        return [UInt64(context.id.rawValue), context.incarnation.rawValue, connection.id.rawValue, position]
            .reduce(replica.machine.seed) { seed, part in
                var generator: RandomGenerator = RandomGenerator(seed: seed ^ part)
                return generator.next()
            }
    }

    /// Call directly before the script goes into the shard's log.
    func propose(for connection: ClientConnection, ahead: Int, to shard: any ShardEndpoint) {
        shard.propose(.scriptSeed, [connection.id.rawValue, seed(of: connection, ahead: ahead)])
    }
}
