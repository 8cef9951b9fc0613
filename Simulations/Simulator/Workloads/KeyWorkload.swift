import Base
import Consensus
import Database
import Node

/// Commands on the modelled keys, and the history that is checked for linearizability.
final class KeyWorkload: Component {
    private(set) var history = History()
    private(set) var keys: KeySpace
    private(set) var initial: InitialState
    /// Called with the initial state of each shard once it is known (`startClientsIfDecided`).
    var onInitialState: (([StateMachine]) -> Void)?
    /// For `PlantedFault.staleRead`: the last reply to a read of each key.
    private var lastRead: [Int: Reply] = [:]

    override init(_ world: World) {
        keys = KeySpace(registers: world.options.registerCount, collections: world.options.collections)
        initial = InitialState(keys: keys.count, isInherited: world.startingPoint != nil)
        super.init(world)
    }

    func sendKeyCommands(_ client: Client, _ buffer: ByteBuffer) {
        let count = client.random.chance(1, in: 3) ? 1 + client.random.index(below: options.pipelineMax) : 1
        for _ in 0..<count {
            if count > 1, client.random.chance(1, in: 10) {
                let token = Array(client.nextToken().utf8)
                client.send([Array("ECHO".utf8), token], .echo(token), to: buffer)
                continue
            }
            if options.transactionsOneIn > 0, client.random.chance(1, in: options.transactionsOneIn) {
                sendTransaction(client, buffer)
                continue
            }
            let (key, command) = keys.draw(&client.random, token: client.nextToken())
            sendOperation(key, command, client, buffer)
            if options.planted == .executeTwice, case .increment = command, keys.uses[key] == .counter, world.triggersPlantedBug()
            {
                client.send(command.words(key: keys.name(key)), .planted, to: buffer)
            }
        }
        if options.clientsQuit, phase == .safety, client.random.chance(1, in: 12) {
            client.link?.hasQuit = true
            client.send("QUIT", .setup, to: buffer)
            client.waiting.append(.end)
        }
    }

    private func sendOperation(_ key: Int, _ command: KeyCommand, _ client: Client, _ buffer: ByteBuffer) {
        let number = history.invoke(connection: client.connection, key: key, command: command, at: time)
        client.send(command.words(key: keys.name(key)), .operation(number), to: buffer)
    }

    /// Sends a few commands in one transaction.
    private func sendTransaction(_ client: Client, _ buffer: ByteBuffer) {
        var numbers: [Int] = []
        client.send("MULTI", .queued, to: buffer)
        var shard: ShardID?
        for _ in 0..<1 + client.random.index(below: 3) {
            let (key, command) = keys.draw(&client.random, token: client.nextToken())
            shard = shard ?? world.owner(of: keys.name(key))
            if world.owner(of: keys.name(key)) != shard { continue }
            numbers.append(history.invoke(connection: client.connection, key: key, command: command, at: time))
            client.send(command.words(key: keys.name(key)), .queued, to: buffer)
        }
        client.send("EXEC", .transaction(numbers), to: buffer)
    }

    func sendKeyAudit(_ client: Client, _ buffer: ByteBuffer) {
        for key in 0..<keys.count {
            for command in keys.audit(key) { sendOperation(key, command, client, buffer) }
        }
    }

    /// Records the reply to an operation in the history. The reply is not a refusal.
    func recordReply(_ number: Int, _ reply: Reply, _ client: Client) throws(Violation) {
        if case .error = reply, !reply.isError("WRONGTYPE "), !reply.isError("ERR value is not an integer"),
            !reply.isError("ERR hash value is not an integer"),
            !reply.isError("ERR increment or decrement would overflow")
        {
            throw Violation(.reply, "\(history.operations[number]) is answered with \(reply)")
        }
        var seen = history.operations[number].command.canonical(reply)
        if options.planted == .staleRead, case .get = history.operations[number].command {
            let key = history.operations[number].key
            if let stale = lastRead[key], stale != reply, world.triggersPlantedBug() { seen = stale }
            lastRead[key] = reply
        }
        history.end(number, .reply(seen), at: time)
        note("client \(client.index): \(history.operations[number])")
    }

    /// Checks the client histories at the end of the run.
    func checkHistory() throws(Violation) {
        check(phase == .over, "the history is checked after the last phase")
        for key in 0..<keys.count {
            let operations = history.operations(on: key)
            let unknown = operations.count { $0.outcome == .unknown && !$0.command.isRead }
            note("key \(key): \(operations.count) operations, \(unknown) writes of unknown outcome")
            let checker = KeyChecker(name: keys.name(key), use: keys.uses[key], initial: initial.values[key])
            if try !checker.verify(operations) {
                note("key \(key): undecided")
                world.statistics.undecided += 1
            }
        }
    }

    /// Starts the clients once the initial state is known. Inherited entries that were not known to be committed may be committed
    /// or lost. Applying the first entry of a new term decides this, because that entry follows all that survive.
    func startClientsIfDecided(_ node: Node) throws(Violation) {
        guard let startingPoint else { return }
        var states: [StateMachine] = []
        for (shard, group) in zip(options.shards, startingPoint.groups) {
            // A transaction across shards that was open in the cut may still commit. A follower may not have seen it yet.
            guard let state = (options.isSharded ? world.leader(of: shard)?.node : node)?.machine,
                state.appliedTerm > group.entryTerm, !state.isSuspended, state.areTransactionsIdle
            else { return }
            states.append(state)
        }
        onInitialState?(states)
        let hasExpiringKeys: Bool = states.contains { $0.expiringKeyCount(0) != 0 }
        initial.decide(keys.fit { [world] in world.value(of: $0, in: states) }, hasExpiringKeys: hasExpiringKeys)
        note("the clients start after entry \(node.machine.appliedIndex)")
    }

    /// Call if a node is refusing commands when it learns that their client is gone.
    func noteUnseenRefusals(on link: Link) {
        world.tolerates(.unseenRefusal, if: link.unansweredOperations.count > 1)
        history.noteUnseenRefusals(of: link.unansweredOperations)
    }

    /// Ends operations that were refused or whose outcome is unknown.
    func end(_ numbers: [Int], as outcome: Operation.Outcome) { for number in numbers { history.end(number, outcome, at: time) } }
}
