import Base
import Database

/// A bank in each shard, and one with an account in every shard. Clients move money with WATCH and MULTI, with a plain MULTI, or with
/// a script, which may declare only other keys with the accounts' tags. The balances of a bank always add up to 0.
final class BankApplication: Application {
    override class var name: String { "banks" }

    private static let script: String =
        "redis.call('DECRBY',KEYS[1],ARGV[1]) redis.call('INCRBY',KEYS[2],ARGV[1]) return redis.call('MGET',unpack(KEYS))"

    /// Its last key gets a value above the lowest limit of `LimitsApplication`, so the home may have to stage its results.
    private static let scriptWithReceipt: String = "redis.call('SET',table.remove(KEYS),string.rep('r',800),'PX',20) " + script

    /// These get the accounts in ARGV. The first call names them all, so a refusal precedes the writes.
    private static let undeclaredRead: String = "return redis.call('MGET',unpack(ARGV,2))"
    private static let undeclaredTransfer: String =
        "redis.call('MGET',unpack(ARGV,2)) redis.call('DECRBY',ARGV[2],ARGV[1]) redis.call('INCRBY',ARGV[3],ARGV[1]) "
        + undeclaredRead

    private lazy var banks: [[String]] = Self.banks(world)
    /// By connection: the accounts that it watches, and their balances.
    private var watched: [Int: (accounts: [String], balances: [Int64])] = [:]

    /// The last one spans the shards.
    private static func banks(_ world: World) -> [[String]] {
        let shards: [ShardID] = world.options.shards
        return shards.map { shard in (0..<3).map { "account:\($0)" + world.tag(in: shard) } }
            + [shards.map { "shared" + world.tag(in: $0) } + ["shared" + world.tag(in: shards[1], number: 1)]]
    }

    override func addClients() { addClients(4) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let amount: Int64 = Int64(1 + client.random.index(below: 100))
        if let (accounts, balances) = watched.removeValue(forKey: client.connection) {
            return transfer(amount, accounts, balances, from: client, to: buffer)
        }
        // Most transfers are in one bank, so that they conflict.
        var accounts: [String] = client.random.chance(2, in: 3) ? banks[banks.count - 1] : client.random.choice(of: banks)
        client.random.permute(&accounts)
        let count: Int = accounts.count
        switch client.random.index(below: 5) {
        case 4:
            useUndeclared(accounts, amount, from: client, to: buffer)
        case 0:
            let keys: [String] = accounts + (client.random.chance(1, in: 3) ? ["receipt" + client.random.choice(of: tags)] : [])
            send(
                ["EVAL", keys.count > count ? Self.scriptWithReceipt : Self.script, "\(keys.count)"] + keys + ["\(amount)"],
                from: client, to: buffer
            ) {
                reply throws(Violation) in
                if let reply { _ = try Self.balances(in: reply, count: count) }
            }
        case 1:
            let commands: [[String]] = [
                ["DECRBY", accounts[0], "\(amount)"], ["INCRBY", accounts[1], "\(amount)"], ["MGET"] + accounts,
            ]
            sendTransaction(commands, from: client, to: buffer) { reply throws(Violation) in
                if let reply { _ = try Self.balances(in: reply.elements?.last ?? reply, count: count) }
            }
        default: watch(accounts, from: client, to: buffer)
        }
    }

    /// Each declared key only continues the name of an account, so it has that account's tag under any rules.
    private func useUndeclared(_ accounts: [String], _ amount: Int64, from client: Client, to buffer: ByteBuffer) {
        let call: [String] =
            client.random.chance(1, in: 2) ? ["EVAL", Self.undeclaredTransfer] : ["EVAL_RO", Self.undeclaredRead]
        let keys: [String] = accounts.map { $0 + ":lock" }
        send(call + ["\(keys.count)"] + keys + ["\(amount)"] + accounts, from: client, to: buffer) {
            reply throws(Violation) in
            guard let reply else { return }
            _ = try Self.balances(in: reply, count: accounts.count)
        }
    }

    private func watch(_ accounts: [String], from client: Client, to buffer: ByteBuffer) {
        for keys in client.random.chance(1, in: 2) ? [[accounts[0], accounts[1]]] : [[accounts[0]], [accounts[1]]] {
            send(["WATCH"] + keys, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
                // A refusal doesn't tell whether the node counts the connection as watching now.
                guard let reply else { return connections.disconnect(client) }
                if reply != .ok { throw unexpected(reply, to: "WATCH") }
            }
        }
        send(["MGET"] + accounts, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return connections.disconnect(client) }
            watched[client.connection] = (accounts, try Self.balances(in: reply, count: accounts.count))
        }
    }

    private func transfer(_ amount: Int64, _ accounts: [String], _ balances: [Int64], from client: Client, to buffer: ByteBuffer)
    {
        let pairs: [[String]] = [[accounts[0], "\(balances[0] - amount)"], [accounts[1], "\(balances[1] + amount)"]]
        let commands: [[String]] = client.random.chance(1, in: 2) ? pairs.map { ["SET"] + $0 } : [["MSET"] + pairs.joined()]
        sendTransaction(commands, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return connections.disconnect(client) }
            if reply != .null && reply != .array(commands.map { _ in .ok }) { throw unexpected(reply, to: "EXEC") }
            world.statistics.transactions += 1
            if reply == .null { world.statistics.lostWatches += 1 }
        }
    }

    private static func balances(in reply: Reply, count: Int) throws(Violation) -> [Int64] {
        let balances: [Int64] = reply.elements?.compactMap { $0 == .null ? 0 : $0.wholeNumber } ?? []
        if balances.count != count { throw Violation(.reply, "the balances of a bank are read as \(reply)") }
        if balances.reduce(0, +) != 0 {
            throw Violation(.transaction, "the balances of a bank are \(balances), and don't add up to 0")
        }
        return balances
    }

    override class func checkCut(_ states: [StateMachine], _ world: World) throws(Violation) {
        for accounts in banks(world) {
            let values: [Reply] = accounts.map { world.reader(of: $0, in: states).ask("GET \($0)", in: 0) }
            _ = try balances(in: .array(values), count: accounts.count)
        }
    }

    override func checkFinalState() throws(Violation) { try Self.checkCut(world.finalStates, world) }
}
