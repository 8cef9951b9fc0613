import Base
import Database
import Node

/// Bank clients transfer amounts between accounts in transactions. The accounts start at 0, so they must always sum to 0. Each
/// account has a counter that every write to the account increments, even a write that leaves the balance unchanged.
final class BankWorkload: Component {
    private static let accounts = 4

    private func account(_ number: Int) -> String { "\(world.uniqueName("bank")).\(number)" }

    private func changes(_ number: Int) -> String { "\(world.uniqueName("bank")).\(number).changes" }

    private func ordinals(_ client: Client) -> String { "\(world.uniqueName("bank")).once.\(client.index)" }

    func addClients() {
        for index in 0..<options.bankClientCount { world.addClient(.bank, waitsForever: index % 2 == 0) }
    }

    // MARK: sending

    func sendBank(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        func transaction(_ commands: [String], _ step: BankStep, end: String = "EXEC") {
            send("MULTI", .queued)
            for command in commands { send(command, .queued) }
            send(end, .bank(step))
        }
        if let once = client.bank.once {
            // Send or retry it: an earlier attempt may have been refused, or its reply lost.
            let isPlain = options.planted == .sendAgainPlain && once.isSentAgain
            client.bank.once?.isSentAgain = true
            let id = "\(ordinals(client)).\(client.bank.ordinal)"
            return transaction(once.commands, .once, end: isPlain ? "EXEC" : "KV.ONCE \(id) EXEC")
        }
        if let watchedAccount = client.bank.watchedAccount {
            // Delay the transaction with more WATCH commands. They must not reset a watch that has already been triggered.
            if options.watchesInSteps, phase == .safety, client.random.chance(3, in: 4) {
                return send("WATCH \(world.uniqueName("bank")).terms", .any)
            }
            let (from, to) = (watchedAccount.account, other(than: watchedAccount.account, client))
            let amount = 1 + client.random.index(below: 9)
            let present = watchedAccount.replies.first.flatMap(\.wholeNumber) ?? 0
            let commands = [
                "GET \(account(from))", "GET \(changes(from))", "SET \(account(from)) \(present - Int64(amount))",
                "INCR \(changes(from))", "INCRBY \(account(to)) \(amount)", "INCR \(changes(to))",
            ]
            return transaction(commands, .committed)
        }
        switch client.random.index(below: 10) {
        case 0...1: transaction((0..<Self.accounts).map { "GET \(account($0))" }, .sum)
        case 2: send("MGET " + (0..<Self.accounts).map { account($0) }.joined(separator: " "), .bank(.sum))
        case 3...5:
            let watched = client.random.index(below: Self.accounts)
            client.bank.watchedAccount = BankState.WatchedAccount(account: watched)
            send("WATCH \(account(watched))", .bank(.watching))
            send("GET \(account(watched))", .bank(.seen))
            send("GET \(changes(watched))", .bank(.seen))
        case 6...7:
            client.bank.ordinal += 1
            client.bank.once = BankState.Once(commands: ["INCR \(ordinals(client))"] + drawTransfer(client))
            sendBank(client, send)
        case 8:
            // Change an account and change it back. This must still abort a transaction that watches it.
            let touched = client.random.index(below: Self.accounts)
            transaction(
                ["INCRBY \(account(touched)) 5", "DECRBY \(account(touched)) 5", "INCR \(changes(touched))"], .moved)
        default:
            if client.random.chance(1, in: 4) { return send("SCRIPT KILL", .bank(.ended)) }
            if client.random.chance(1, in: 3) { return transaction(drawTransfer(client), .moved) }
            sendBankScript(client, send)
        }
    }

    /// Sends a script that loops in the middle of a transfer or between two reads of the accounts, and is usually suspended
    /// there.
    private func sendBankScript(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let work = client.random.choice(of: [0, 100, 3_000])
        if client.random.chance(1, in: 4) {
            let keys = (0..<Self.accounts).map { account($0) }.joined(separator: " ")
            let command = client.bank.ordinal % 2 == 0 ? "EVAL_RO" : "EVAL"
            return send("\(command) \(Self.sumScript) \(Self.accounts) \(keys) \(work)", .bank(.sum))
        }
        let from = client.random.index(below: Self.accounts)
        let to = other(than: from, client)
        let keys = "\(account(from)) \(changes(from)) \(account(to)) \(changes(to)) \(world.uniqueName("bank")).time"
        send("EVAL \(Self.transferScript) 5 \(keys) \(1 + client.random.index(below: 9)) \(work)", .bank(.moved))
    }

    // The script has no spaces, because spaces separate the arguments of a command.
    private static let transferScript = [
        "redis.call('decrby',KEYS[1],ARGV[1])", "redis.call('incr',KEYS[2])", "for i=1,0+ARGV[2] do end",
        "redis.call('incrby',KEYS[3],ARGV[1])", "redis.call('incr',KEYS[4])", "redis.call('set',KEYS[5],redis.call('time')[2])",
        "return {1}",
    ].joined(separator: "\n").replacing(" ", with: "\t")

    private static let sumScript = [
        "local seen={}", "for i=1,#KEYS do for i=1,0+ARGV[1] do end seen[i]=redis.call('get',KEYS[i]) end", "return seen",
    ].joined(separator: "\n").replacing(" ", with: "\t")

    private func other(than one: Int, _ client: Client) -> Int {
        (one + 1 + client.random.index(below: Self.accounts - 1)) % Self.accounts
    }

    private func drawTransfer(_ client: Client) -> [String] {
        let from = client.random.index(below: Self.accounts)
        let to = other(than: from, client)
        let amount = 1 + client.random.index(below: 9)
        return [
            "DECRBY \(account(from)) \(amount)", "INCR \(changes(from))", "INCRBY \(account(to)) \(amount)",
            "INCR \(changes(to))",
        ]
    }

    // MARK: replies

    func takeBank(_ step: BankStep, _ reply: Reply, _ client: Client) throws(Violation) {
        if world.isRefusal(reply) {
            // A transaction must not depend on a WATCH or read that was refused.
            if case .once = step { return }
            client.bank.watchedAccount = nil
            return
        }
        if reply.isError("ERR Script killed by user with SCRIPT KILL") {
            // A killed script has transferred nothing.
            world.statistics.scriptsEnded += 1
            return
        }
        switch step {
        case .ended:
            if reply != .ok && !reply.isError("NOTBUSY ") && !reply.isError("UNKILLABLE ") {
                throw Violation(.reply, "SCRIPT KILL is answered with \(reply)")
            }
        case .watching:
            if reply != .ok { throw Violation(.reply, "WATCH is answered with \(reply)") }
        case .seen: client.bank.watchedAccount?.replies.append(reply)
        case .moved: _ = try results(reply)
        case .sum:
            var seen = try results(reply)
            if options.planted == .readWithinScript, let between = balancesWithinScript { seen = between }
            try requireZeroSum(seen, "client \(client.index) reads")
        case .committed:
            guard let watchedAccount = client.bank.watchedAccount else {
                unreachable("a watched account is remembered until EXEC is answered")
            }
            client.bank.watchedAccount = nil
            world.statistics.transactions += 1
            if reply == .null {
                world.statistics.lostWatches += 1
                return
            }
            let now = try results(reply)
            if Array(now.prefix(2)) != watchedAccount.replies {
                throw Violation(
                    .transaction,
                    "client \(client.index) watched account \(watchedAccount.account), read \(watchedAccount.replies), but its transaction executed with "
                        + "\(now.prefix(2))")
            }
        case .once:
            let now = try results(reply)
            if now.first != .integer(Int64(client.bank.ordinal)) {
                throw Violation(
                    .exactlyOnce,
                    "client \(client.index) retried its KV.ONCE transaction number \(client.bank.ordinal), and got \(now)")
            }
            client.bank.once = nil
            world.statistics.transactions += 1
        }
    }

    /// For `PlantedFault.readWithinScript`: the balances in the middle of a suspended script.
    private var balancesWithinScript: [Reply]? {
        guard let machine = machines.compactMap(\.node).first(where: { $0.machine.isSuspended })?.machine else { return nil }
        return (0..<Self.accounts).map { number in
            Array(account(number).utf8).withView { key in
                guard let entry = machine.execution.keyspace(at: Int64(World.sharedDatabase))?.find(key) else {
                    return .null
                }
                return .bulk(machine.execution.text(of: entry).array)
            }
        }
    }

    private func results(_ reply: Reply) throws(Violation) -> [Reply] {
        guard case .array(let results) = reply, !results.contains(where: \.isError) else {
            throw Violation(.transaction, "a transaction is answered with \(reply)")
        }
        return results
    }

    private func requireZeroSum(_ balances: [Reply], _ who: String) throws(Violation) {
        let sum = balances.reduce(0) { $0 + ($1.wholeNumber ?? 0) }
        if sum != 0 { throw Violation(.transaction, "\(who) balances that sum to \(sum) instead of 0: \(balances)") }
    }

    // MARK: final checks

    func checkBank() throws(Violation) {
        guard options.bankClientCount > 0, let node = machines.compactMap(\.node).first else { return }
        let reader = StateReader(node.machine)
        try requireZeroSum(
            (0..<Self.accounts).map { reader.ask("GET \(account($0))", in: World.sharedDatabase) },
            "the final state has")
        for client in clients {
            guard case .bank = client.role else { continue }
            let executedCount = reader.ask("GET \(ordinals(client))", in: World.sharedDatabase).wholeNumber ?? 0
            if executedCount != client.bank.ordinal {
                throw Violation(
                    .exactlyOnce,
                    "client \(client.index) sent \(client.bank.ordinal) transactions, and \(executedCount) were executed")
            }
        }
    }
}
