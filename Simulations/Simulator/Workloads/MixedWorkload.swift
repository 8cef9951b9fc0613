import Base
import Database
import Node

/// The step that a reply to a mixed client belongs to.
enum MixedStep {
    /// A pop under KV.ONCE, by the number in its id.
    case pop(Int)
    /// A read of a database's tag and queue.
    case audit
    /// A read of a watched key, and the transaction that depends on it, with the value that was read.
    case watched(String)
    case underWatch(Reply)
}

/// Mixed clients combine features which other clients use separately. They block under shared KV.ONCE ids, swap the
/// databases that they block in, and watch keys that expire, appear and disappear.
final class MixedWorkload: Component {
    private let connections: ClientConnections
    private var oncePops = OncePops()

    init(_ world: World, connections: ClientConnections) {
        self.connections = connections
        super.init(world)
    }

    static let database = 5

    /// A database gets a tag with its first element, and each element begins with the tag.
    private static let pushScript =
        "redis.call('setnx',KEYS[1],ARGV[1]);redis.call('rpush',KEYS[2],redis.call('get',KEYS[1])..'#'..ARGV[1])"

    func addClients() { for index in 0..<options.mixedClientCount { world.addClient(.mixed, waitsForever: index == 0) } }

    func sendMixed(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let (tag, queue, lease) = (
            world.uniqueName("tag"), world.uniqueName("juggled"), "\(world.uniqueName("lease")).\(client.index)"
        )
        func transaction(_ commands: [String], _ step: MixedStep) {
            for command in ["MULTI"] + commands { send(command, .queued) }
            send("EXEC", .mixed(step))
        }
        func watch(_ key: String) {
            send("WATCH \(key)", .setup)
            send("GET \(key)", .mixed(.watched(key)))
        }
        if let (key, value) = client.watched { return transaction(["GET \(key)"], .underWatch(value)) }
        let choice = client.random.index(below: 11)
        if choice < 5 { transaction(["GET \(tag)", "LRANGE \(queue) 0 9"], .audit) }
        switch choice {
        case 0...2:
            // Before cluster version 2, a returned element does not follow SWAPDB (docs/internals/stored-formats.md).
            guard machines.contains(where: { $0.node?.machine.clusterVersion ?? .first >= .second }) else { return }
            send("EVAL \(Self.pushScript) 2 \(tag) \(queue) \(client.nextToken())", .any)
        case 3...4:
            // Usually the first id that no client has a reply for.
            let number = max(0, oncePops.nextID - (client.random.chance(1, in: 4) ? 1 : 0))
            send("KV.ONCE \(queue).\(number) BLPOP \(queue) 0.1", .mixed(.pop(number)))
        case 5...6:
            send("BLPOP \(queue) 0.05", .any)
            // Another client sends SWAPDB. On this connection it would wait for the pop's reply.
            let idle = clients.first { if case .mixed = $0.role { $0.link != nil && $0.waiting.isEmpty } else { false } }
            if let idle, phase == .safety {
                connections.sendExtra([["SWAPDB", "\(Self.database)", "\(Self.database + 1)"]], idle)
            }
        case 7:
            send("SET \(lease) held PX \(1 + client.random.index(below: 40))", .any)
            watch(lease)
        case 8:
            let flag = world.uniqueName("flag")
            send(client.random.chance(1, in: 2) ? "SET \(flag) \(client.nextToken())" : "DEL \(flag)", .any)
        default: watch(world.uniqueName("flag"))
        }
    }

    func takeMixed(_ step: MixedStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index) mixed: \(step) → \(reply)")
        client.watched = nil
        // Reconnect, because a WATCH may still be active.
        if world.isRefusal(reply) { return connections.disconnect(client) }
        if reply.isError { throw Violation(.reply, "\(step) of client \(client.index) is answered with \(reply)") }
        switch step {
        case .pop(let number): try oncePops.note(reply, for: number)
        case .audit:
            guard case .array(let parts) = reply, case .array(let elements) = parts.last else {
                throw Violation(.transaction, "a transaction without WATCH is answered with \(reply)")
            }
            for case .bulk(let element) in elements where .bulk(Array(element.prefix { $0 != UInt8(ascii: "#") })) != parts[0] {
                throw Violation(.exactlyOnce, "\(abbreviated(element)) is in the wrong database, which has the tag \(parts[0])")
            }
        case .watched(let key): client.watched = (key, reply)
        case .underWatch(let value):
            if reply == .null || reply == .array([value]) { return }
            throw Violation(
                .transaction, "client \(client.index) watched a key with \(value), but its transaction executed with \(reply)"
            )
        }
    }
}
