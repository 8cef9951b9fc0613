import Base
import Database
import RESP

/// Sets a key in every shard to one value, deletes them, and flushes and swaps their databases. The keys of a database are always equal.
final class FlushApplication: Application {
    override class var name: String { "flushes" }

    /// No other client uses them.
    static let databases: ClosedRange<Int> = 6...7

    private enum Kind { case flush, swap, delete, set, read }

    private static let kinds: [Kind] = [.flush, .swap, .delete, .set, .set, .set, .set] + Array(repeating: .read, count: 6)

    private var members: [Client] = []
    /// By client: the command that it was woken for.
    private var nextKinds: [Int: Kind] = [:]
    private lazy var keys: [String] = Self.keys(world)

    private static func keys(_ world: World) -> [String] { world.options.shards.map { "same" + world.tag(in: $0, number: 4) } }

    /// Every shard stays locked if shard 0 fails during a flush.
    override func addClients() { if options.availabilityCheck != .outages { members = addClients(3) } }

    /// Aims another client of the same database at a command. A read is delayed on its way to one shard, so that a whole write fits
    /// between its parts. A write is delayed between two shards, so that a read fits between their commits.
    private func race(_ client: Client, isRead: Bool) {
        let others: [Client] = members.filter { $0 !== client && $0.index % 2 == client.index % 2 }
        guard let rival = wake(oneOf: others, within: commits(isRead ? 1 : 20)) else { return }
        nextKinds[rival.index] = isRead ? client.random.choice(of: [.flush, .swap, .delete, .delete, .set, .set]) : .read
        delay(
            from: isRead ? origin(of: client) : world.leader(), to: leader(ofKey: client.random.choice(of: keys)),
            by: commits(isRead ? 12 : 8))
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if link.pipes[0].isUnused {
            return client.send("SELECT \(Self.databases.lowerBound + client.index % 2)", .setup, to: buffer)
        }
        let aimed: Kind? = nextKinds.removeValue(forKey: client.index)
        let kind: Kind = aimed ?? client.random.choice(of: Self.kinds)
        if aimed == nil && client.random.chance(1, in: kind == .read ? 2 : 4) { race(client, isRead: kind == .read) }
        let words: [String]
        switch kind {
        case .flush: words = ["FLUSHDB"]
        case .swap: words = ["SWAPDB"] + Self.databases.map(String.init)
        case .delete: return send(["DEL"] + keys, from: client, to: buffer) { _ in }
        case .set:
            let value: String = client.nextToken()
            words = ["MSET"] + keys.flatMap { [$0, value] }
        case .read:
            return send(["MGET"] + keys, from: client, to: buffer) { reply throws(Violation) in
                if let reply { try Self.checkEqual(reply.elements ?? []) }
            }
        }
        send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            if let reply, reply != .ok { throw unexpected(reply, to: words[0]) }
        }
    }

    static func checkEqual(_ values: [Reply]) throws(Violation) {
        if values.isEmpty || values.contains(where: { $0 != values[0] }) {
            throw Violation(.transaction, "keys that are only changed together have the values \(values)")
        }
    }

    override class func checkCut(_ states: [StateMachine], _ world: World) throws(Violation) {
        for database in databases {
            try checkEqual(keys(world).map { world.reader(of: $0, in: states).ask("GET \($0)", in: database) })
        }
    }

    override func checkFinalState() throws(Violation) { try Self.checkCut(world.finalStates, world) }
}
