import Base
import Database

/// Clients of one node send MSET at the same moment, so that the node forms groups of writes. They also do so when a move freezes their
/// slots, which refuses a group. Each reads its own write, and another client reads the keys of the group in progress.
final class GroupApplication: Application {
    override class var name: String { "groups" }

    /// No other client uses them.
    private static let databases: [Int] = [10, 11]

    private var writers: [Client] = []
    private var readers: [Client] = []
    /// The writers that another one has woken.
    private var followers: Set<Int> = []
    /// By connection: the value of its keys.
    private var values: [Int: String] = [:]
    /// By source: the last move that it was aimed at.
    private var moves: [ShardID: UInt64] = [:]

    override func addClients() {
        writers = addClients(3)
        readers = addClients(1)
    }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(900) }
    override func releaseBlockedClients() { endPauses(of: writers + readers) }

    private func database(of client: Client) -> Int { Self.databases[client === writers[2] ? 1 : 0] }

    /// A write without a reply may be executed at any later time, so each connection has its own keys.
    private func keys(of client: Client) -> [String] { tags.suffix(2).map { "grouped:\(client.connection)" + $0 } }

    override func observeLeader(_ machine: Machine, _ state: StateMachine) {
        guard let writer = writers.first, let move = state.outgoingMove, move.phase != .copying,
            moves.updateValue(move.id, forKey: machine.shard) != move.id
        else { return }
        if keys(of: writer).contains(where: { move.slots.contains(state.slot(of: Array($0.utf8))) }) { wake(oneOf: writers) }
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let isFollower: Bool = followers.remove(client.index) != nil
        if link.pipes[0].isUnused { return client.send("SELECT \(database(of: client))", .setup, to: buffer) }
        if phase != .safety { return client.send("PING", .any, to: buffer) }
        if client === readers[0] {
            return send(["MGET"] + keys(of: writers[client.random.index(below: 2)]), from: client, to: buffer) {
                reply throws(Violation) in
                if let reply { try FlushApplication.checkEqual(reply.elements ?? []) }
            }
        }
        write(from: client, to: buffer)
        if isFollower { return }
        for other in writers where other.link != nil && other.waiting.isEmpty {
            if origin(of: other) === origin(of: client) {
                followers.insert(other.index)
                wake(oneOf: [other])
            } else {
                other.nextMachine = link.machines[1]
                connections.disconnect(other)
            }
        }
        wake(oneOf: readers, within: commits(5))
    }

    private func write(from client: Client, to buffer: ByteBuffer) {
        let keys: [String] = keys(of: client)
        let value: String = client.nextToken()
        let connection: Int = client.connection
        send(["MSET"] + keys.flatMap { [$0, value] }, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            if reply != .ok { throw unexpected(reply, to: "MSET") }
            values[connection] = value
        }
        send(["MGET"] + keys, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            let expected: Reply = values[connection].map { .text($0) } ?? .null
            guard let reply, reply != .array(keys.map { _ in expected }) else { return }
            throw Violation(.transaction, "the last MSET of \(keys) has set \(expected), but MGET reads \(reply)")
        }
    }
}
