import Base
import Database

/// Workers that block on the queues of all shards at once, as Celery's and Sidekiq's do (docs/internals/cross-shard-waits.md).
/// The queues are lists and sorted sets. An acknowledged task is written to a worker's socket or is still stored, and no worker stays
/// blocked while one of its queues has a task. A second, mostly idle tenant uses the same names in another database.
final class WorkerApplication: Application {
    override class var name: String { "workers" }

    private struct PushedTask {
        let token: String
        let queue: String
        let database: Int
        var isAcknowledged: Bool = false
        var isRefused: Bool = false
        /// A node has written it to a socket.
        var wasSent: Bool = false
        var deliveries: [Delivery] = []
    }

    private var tasks: [PushedTask] = []
    private var numbers: [String: Int] = [:]
    private var workers: [Client] = []
    /// The second tenant: its producer, and then its workers.
    private var neighbours: [Client] = []
    private var workerLinks: Set<Int> = []
    private var endlessWaits: EndlessWaits = EndlessWaits()
    private var unblocker: Client?
    /// By connection: the CLIENT UNBLOCK commands for it that may still explain an error.
    private var openUnblocks: [Int: Int] = [:]
    private var queues: [String] { tags.map { "tasks" + $0 } }
    private var sortedQueues: [String] { tags.map { "tasks:sorted" + $0 } }
    private var archives: [String] { otherTags.map { "taken" + $0 } }

    override func addClients() {
        workers = addClients(3)
        addClients(1)
        unblocker = addClient(waitsForever: true)
        neighbours = (0..<3).map { _ in addClient(waitsForever: true) }
        for client in workers + neighbours.dropFirst() { chooseNextNode(of: client) }
    }

    /// The busy tenant's, and then the idle one's.
    private var databases: [Int] { options.seed / 2 % 2 == 0 ? [0, 12] : [12, 0] }

    private func database(of client: Client) -> Int { databases[neighbours.contains { $0 === client } ? 1 : 0] }

    /// Only the waits of one node share its lines, so the workers prefer the same node.
    private func chooseNextNode(of client: Client) {
        if client.random.chance(2, in: 3) { client.nextMachine = Int(options.seed / 4 % UInt64(machines.count)) }
    }

    override func pause(of client: Client) -> Nanoseconds { client === unblocker ? .milliseconds(150) : super.pause(of: client) }

    override func releaseBlockedClients() { endlessWaits.release(connections) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if client === unblocker { return unblockWorker(client, link, to: buffer) }
        let isWorker: Bool = (workers + neighbours.dropFirst()).contains { $0 === client }
        if isWorker {
            link.awaitsPushes = true
            workerLinks.insert(link.number)
        }
        let database: Int = database(of: client)
        if link.pipes[0].isUnused {
            if isWorker { chooseNextNode(of: client) }
            return client.send("SELECT \(database)", .setup, to: buffer)
        }
        if endlessWaits.holdsBack(client, world) || client === neighbours[0] && !client.random.chance(1, in: 12) {
            return client.send("PING", .any, to: buffer)
        }
        if isWorker { return work(client, link, to: buffer) }
        let isSorted: Bool = client.random.chance(1, in: 2)
        let queue: String = client.random.choice(of: isSorted ? sortedQueues : queues)
        // Several tasks at once must wake several workers.
        let added: Range<Int> = tasks.count..<tasks.count + client.random.choice(of: [1, 1, 2, 3])
        var words: [String] = [isSorted ? "ZADD" : "LPUSH", queue]
        for number in added {
            tasks.append(PushedTask(token: client.nextToken(), queue: queue, database: database))
            numbers[tasks[number].token] = number
            words += (isSorted ? ["\(number)"] : []) + [tasks[number].token]
        }
        send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            if let reply, reply.wholeNumber == nil { throw unexpected(reply, to: words[0]) }
            for number in added { (tasks[number].isAcknowledged, tasks[number].isRefused) = (reply != nil, reply == nil) }
        }
    }

    private func work(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard case .server(let machine, let generation, _) = link.ends[1] else { return client.send("PING", .any, to: buffer) }
        let database: Int = database(of: client)
        let timeout: String = client.random.choice(
            of: phase == .safety ? ["0.001", "0.02", "0.2", "1.5", "0"] : ["0.02", "0.2"])
        let isSorted: Bool = client.random.chance(1, in: 2)
        var keys: [String] = isSorted ? sortedQueues : queues
        client.random.permute(&keys)
        client.leavesEarly = phase == .safety && client.random.chance(1, in: 30)
        let isMove: Bool = !isSorted && client.random.chance(1, in: 4)
        if isMove || client.random.chance(1, in: 6) { keys = [keys[0]] }
        if timeout == "0" {
            endlessWaits.add(client, link) { [unowned self, keys] in
                keys.contains { world.currentEntry(of: $0, in: database) != nil }
            }
        }
        if isMove {
            let words: [String] = ["BLMOVE", keys[0], client.random.choice(of: archives), "RIGHT", "LEFT", timeout]
            return send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply, try hasTask(reply, on: link, timeout: timeout) else { return }
                let task: PushedTask? = reply.text.flatMap { numbers[$0] }.map { tasks[$0] }
                if task?.queue != words[1] || task?.database != database { throw unexpected(reply, to: "BLMOVE") }
            }
        }
        let (pop, count): ([String], Int) = drawPop(from: keys, isSorted: isSorted, timeout: timeout, client)
        let delivery: Delivery = Delivery(machine: machine, generation: generation, requestedAt: world.monotonicTime)
        send(pop, from: client, to: buffer) { [unowned self, keys] reply throws(Violation) in
            guard let reply, try hasTask(reply, on: link, timeout: timeout) else { return }
            let popped: [Int] = taskNumbers(in: reply)
            guard let queue = reply.items.first?.text, keys.contains(queue), (1...count).contains(popped.count),
                popped.allSatisfy({ tasks[$0].queue == queue && tasks[$0].database == database })
            else { throw unexpected(reply, to: pop[0]) }
            for number in popped {
                try checkRedelivery(of: "task \(tasks[number].token)", after: tasks[number].deliveries)
                tasks[number].deliveries.append(delivery)
            }
        }
    }

    /// Returns the command, and how many tasks it may take.
    private func drawPop(from keys: [String], isSorted: Bool, timeout: String, _ client: Client) -> ([String], Int) {
        if client.random.chance(2, in: 3) {
            return ([client.random.choice(of: isSorted ? ["BZPOPMIN", "BZPOPMAX"] : ["BLPOP", "BRPOP"])] + keys + [timeout], 1)
        }
        let end: String = client.random.choice(of: isSorted ? ["MIN", "MAX"] : ["LEFT", "RIGHT"])
        let count: Int = 1 + client.random.index(below: 3)
        return ([isSorted ? "BZMPOP" : "BLMPOP", timeout, "\(keys.count)"] + keys + [end, "COUNT", "\(count)"], count)
    }

    /// The tasks in the reply of a pop.
    private func taskNumbers(in reply: Reply) -> [Int] {
        reply.items.flatMap { (item: Reply) in item.text.flatMap { numbers[$0] }.map { [$0] } ?? taskNumbers(in: item) }
    }

    func noteSent(_ bytes: [UInt8], on link: Link) {
        if !workerLinks.contains(link.number) { return }
        bytes.withView { link.departed.append($0) }
        while case .reply(let reply) = link.departed.next() {
            for number in taskNumbers(in: reply) { tasks[number].wasSent = true }
        }
    }

    /// Ends a worker's wait, which must not cost a task. Simulated connection ids name shard 0, so other shards would reject them.
    private func unblockWorker(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let targets: [Link] = workers.compactMap(\.link).filter { $0.ends[1].machine.map { machines[$0].shard } == .first }
        guard phase == .safety, let target = targets.first(where: { $0.machines[1] == link.machines[1] }),
            let id = target.clientID
        else {
            return send(["PING"], from: client, to: buffer) { [unowned self, unowned client] _ in
                guard phase == .safety, let machine = targets.first?.machines[1] else { return }
                client.nextMachine = machine
                connections.disconnect(client)
            }
        }
        openUnblocks[target.number, default: 0] += 1
        send(["CLIENT", "UNBLOCK", "\(id.connection)", "ERROR"], from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            if reply == .integer(1) { return }
            if let reply, reply != .integer(0) { throw unexpected(reply, to: "CLIENT UNBLOCK") }
            try closeUnblock(of: target)
        }
    }

    private func hasTask(_ reply: Reply, on link: Link, timeout: String) throws(Violation) -> Bool {
        if reply == .null && timeout == "0" { throw unexpected(reply, to: "a pop without a timeout") }
        guard reply.isError("UNBLOCKED client unblocked via") else { return reply != .null }
        try closeUnblock(of: link)
        return false
    }

    private func closeUnblock(of link: Link) throws(Violation) {
        guard let count = openUnblocks[link.number], count > 0 else {
            throw Violation(.reply, "connection \(link.number) was unblocked without a successful CLIENT UNBLOCK")
        }
        openUnblocks[link.number] = count - 1
    }

    private func storedTokens(in database: Int) -> [String] {
        let reads: [(key: String, command: String)] =
            (queues + archives).map { ($0, "LRANGE") } + sortedQueues.map { ($0, "ZRANGE") }
        return reads.flatMap {
            world.reader(of: $0.key, in: world.finalStates).ask("\($0.command) \($0.key) 0 -1", in: database).texts ?? []
        }
    }

    override func checkFinalState() throws(Violation) {
        var stored: Set<String> = []
        for (token, database) in databases.flatMap({ database in storedTokens(in: database).map { ($0, database) } }) {
            guard let number = numbers[token], tasks[number].database == database, stored.insert(token).inserted else {
                throw Violation(.delivery, "task \(token) is stored twice, or was never pushed in database \(database)")
            }
            try checkRedelivery(of: "task \(token)", after: tasks[number].deliveries)
        }
        for task in tasks {
            let exists: Bool = task.wasSent || stored.contains(task.token)
            if exists && task.isRefused { throw Violation(.exactlyOnce, "task \(task.token) was refused, but pushed") }
            if !exists && task.isAcknowledged { try checkPendingDelivery(of: "task \(task.token)") }
        }
    }
}
