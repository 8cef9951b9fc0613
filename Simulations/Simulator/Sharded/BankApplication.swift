import Base

/// A bank in each shard, whose accounts share a hash tag. Clients move money with WATCH and MULTI, or with a script. The balances
/// of a bank always add up to 0.
final class BankApplication: Application {
    override class var name: String { "banks" }

    private static let script: String =
        "redis.call('DECRBY',KEYS[1],ARGV[1]) redis.call('INCRBY',KEYS[2],ARGV[1]) return redis.call('MGET',unpack(KEYS))"

    /// By connection: the accounts that it watches, and their balances.
    private var watched: [Int: (accounts: [String], balances: [Int64])] = [:]

    private func accounts(_ tag: String) -> [String] { (0..<3).map { "account:\($0)\(tag)" } }

    override func addClients() { addClients(3) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let amount: Int64 = Int64(1 + client.random.index(below: 100))
        if let (accounts, balances) = watched.removeValue(forKey: client.connection) {
            return transfer(amount, accounts, balances, from: client, to: buffer)
        }
        // Most transfers are in one bank, so that they conflict.
        var accounts: [String] = accounts(client.random.chance(2, in: 3) ? tags[tags.count - 1] : client.random.choice(of: tags))
        client.random.permute(&accounts)
        if client.random.chance(1, in: 3) {
            return send(["EVAL", Self.script, "3"] + accounts + ["\(amount)"], from: client, to: buffer) {
                [unowned self] reply throws(Violation) in
                if let reply { _ = try balances(in: reply) }
            }
        }
        send(["WATCH", accounts[0], accounts[1]], from: client, to: buffer) {
            [unowned self, unowned client] reply throws(Violation) in
            // A refusal doesn't tell whether the node counts the connection as watching now.
            guard let reply else { return connections.disconnect(client) }
            if reply != .ok { throw unexpected(reply, to: "WATCH") }
        }
        send(["MGET"] + accounts, from: client, to: buffer) { [unowned self, unowned client, accounts] reply throws(Violation) in
            guard let reply else { return connections.disconnect(client) }
            watched[client.connection] = (accounts, try balances(in: reply))
        }
    }

    private func transfer(_ amount: Int64, _ accounts: [String], _ balances: [Int64], from client: Client, to buffer: ByteBuffer)
    {
        let commands: [[String]] = [
            ["SET", accounts[0], "\(balances[0] - amount)"], ["SET", accounts[1], "\(balances[1] + amount)"],
        ]
        sendTransaction(commands, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return connections.disconnect(client) }
            if reply != .null && reply != .array([.ok, .ok]) { throw unexpected(reply, to: "EXEC") }
            world.statistics.transactions += 1
            if reply == .null { world.statistics.lostWatches += 1 }
        }
    }

    private func balances(in reply: Reply) throws(Violation) -> [Int64] {
        let balances: [Int64] = reply.elements?.compactMap { $0 == .null ? 0 : $0.wholeNumber } ?? []
        if balances.count != 3 { throw unexpected(reply, to: "MGET") }
        if balances.reduce(0, +) != 0 {
            throw Violation(.transaction, "the balances of a bank are \(balances), and don't add up to 0")
        }
        return balances
    }

    override func checkFinalState() throws(Violation) {
        for (shard, tag) in zip(options.shards, tags) {
            _ = try balances(
                in: StateReader(world.finalState(of: shard)).ask("MGET " + accounts(tag).joined(separator: " "), in: 0))
        }
    }
}
