import Base
import Commands
import Database
import RESP

/// A job queue in each shard, with consumers that block in BLPOP and BLMOVE (docs/internals/blocking.md). An acknowledged job is
/// written to a consumer's socket or is still in a list. It is in two places only if a node failed before it confirmed a delivery.
final class QueueApplication: Application {
    override class var name: String { "queues" }

    private struct Job {
        let token: String
        var isAcknowledged: Bool = false
        var isRefused: Bool = false
        /// A node has written it to a socket.
        var wasSent: Bool = false
        var deliveries: [Delivery] = []
    }

    /// A blocked consumer, and a list of its command that is about to be locked or to move away.
    private struct Race {
        let consumer: Client
        let shard: ShardID
        let key: String
        let leader: Machine
        let endsAt: Instant
    }

    private var race: Race?
    /// By consumer: its last command.
    private var waits: [Int: (shard: ShardID, isMove: Bool)] = [:]
    /// By producer: the queue that it was woken for.
    private var nextShards: [Int: ShardID] = [:]
    private var producers: [Client] = []
    private var jobs: [Job] = []
    private var numbers: [String: Int] = [:]
    private var consumers: [Client] = []
    /// By link: the incarnation of its node, and whether its last command has no timeout.
    private var consumerLinks: [Int: (generation: UInt64, waitsForever: Bool)] = [:]

    override func addClients() {
        consumers = addClients(4)
        producers = addClients(2)
    }

    override func pause(of client: Client) -> Nanoseconds {
        consumers.contains { $0 === client } ? Nanoseconds(options.thinkTime.rawValue / 2) : options.thinkTime
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if let shard = nextShards.removeValue(forKey: client.index) { return push(to: shard, from: client, to: buffer) }
        let shard: ShardID = client.random.choice(of: options.shards)
        if consumers.contains(where: { $0 === client }) { return consume(in: shard, client, link, to: buffer) }
        if client.random.chance(2, in: 3) { return push(to: shard, from: client, to: buffer) }
        let consumer: Client = client.random.choice(of: consumers)
        guard let wait = waits[consumer.index], beginRace(with: consumer) else {
            return move(to: shard, isDone: client.random.chance(1, in: 2), from: client, to: buffer)
        }
        if !wait.isMove { push(to: wait.shard, from: client, to: buffer) }
        move(to: wait.shard, isDone: wait.isMove, from: client, to: buffer)
    }

    /// Returns false if the consumer is not blocked, or another race is in progress. The reply to BLPOP is delayed, so that its job
    /// stays pending.
    private func beginRace(with consumer: Client) -> Bool {
        guard race?.endsAt ?? time <= time, !consumer.waiting.isEmpty, let (shard, isMove) = waits[consumer.index] else {
            return false
        }
        let key: String = isMove ? "done" + otherTags[shard.rawValue] : "jobs" + tags[shard.rawValue]
        guard let leader = leader(ofKey: key) else { return false }
        race = Race(consumer: consumer, shard: shard, key: key, leader: leader, endsAt: time + commits(20))
        if !isMove { delay(from: leader, to: origin(of: consumer), by: commits(20)) }
        return true
    }

    /// Once the list is locked or gone, BLMOVE gets a job for it, or the client of BLPOP leaves so that its job must go back.
    override func observeLeader(_ machine: Machine, _ state: StateMachine) {
        guard let race, time < race.endsAt else { return raceWithMove(in: state) }
        if machine !== race.leader { return }
        let arguments: Arguments = Arguments()
        arguments.replace(with: [Array("LLEN".utf8), Array(race.key.utf8)])
        guard case .command(let command) = CommandTable.standard.resolve(arguments), state.isLocked(command, arguments) else {
            return
        }
        if race.key.hasPrefix("done") {
            if let producer = wake(oneOf: producers) { nextShards[producer.index] = race.shard }
        } else {
            guard let origin = origin(of: race.consumer), state.hasPendingDeliveries(origin.id) else { return }
            connections.disconnect(race.consumer)
        }
        self.race = nil
    }

    private func raceWithMove(in state: StateMachine) {
        // The freeze may be a few commits away at the start of a move, and near its end.
        guard let move = state.outgoingMove,
            move.phase == .catchingUp || move.phase == .copying && !(1..<800).contains(state.moveProgress)
        else { return }
        for consumer in consumers {
            guard let (shard, isMove) = waits[consumer.index], !isMove,
                move.slots.contains(state.slot(of: Array(("jobs" + tags[shard.rawValue]).utf8))), beginRace(with: consumer)
            else { continue }
            if let producer = wake(oneOf: producers) { nextShards[producer.index] = shard }
        }
    }

    private func push(to shard: ShardID, from client: Client, to buffer: ByteBuffer) {
        let token: String = client.nextToken()
        send(["RPUSH", "jobs" + tags[shard.rawValue], token], from: client, to: buffer, addJob(token))
    }

    /// LMOVE across shards replaces the whole list, and so would drop what a blocked command or a requeue has changed under its lock.
    private func move(to shard: ShardID, isDone: Bool, from client: Client, to buffer: ByteBuffer) {
        let (name, tags): (String, [String]) = isDone ? ("done", otherTags) : ("jobs", tags)
        let words: [String] = ["LMOVE", name + client.random.choice(of: tags), name + tags[shard.rawValue], "LEFT", "RIGHT"]
        // The push makes sure that there is something to move.
        let token: String = client.nextToken()
        sendTransaction([["RPUSH", words[1], token], words], from: client, to: buffer, addJob(token))
    }

    /// Returns the check for the reply of the command that pushes the job.
    private func addJob(_ token: String) -> (Reply?) throws(Violation) -> Void {
        let number: Int = jobs.count
        jobs.append(Job(token: token))
        numbers[token] = number
        return { [unowned self] reply throws(Violation) in
            if let reply, (reply.elements?.first ?? reply).wholeNumber == nil { throw unexpected(reply, to: "RPUSH") }
            (jobs[number].isAcknowledged, jobs[number].isRefused) = (reply != nil, reply == nil)
        }
    }

    private func consume(in shard: ShardID, _ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let tag: String = tags[shard.rawValue]
        guard case .server(let machine, let generation, _) = link.ends[1] else { return client.send("PING", .any, to: buffer) }
        let timeout: String = client.random.choice(of: phase == .safety ? ["0.02", "0.2", "1", "0"] : ["0.02", "0.2"])
        link.awaitsPushes = true
        consumerLinks[link.number] = (generation, timeout == "0")
        client.leavesEarly = phase == .safety && client.random.chance(1, in: 12)
        let isMove: Bool = client.random.chance(1, in: 4)
        waits[client.index] = (shard, isMove)
        if isMove {
            return send(
                ["BLMOVE", "jobs" + tag, "done" + otherTags[shard.rawValue], "LEFT", "RIGHT", timeout], from: client, to: buffer
            ) {
                [unowned self] reply throws(Violation) in
                if let reply, reply != .null, reply.text.flatMap({ numbers[$0] }) == nil { throw unexpected(reply, to: "BLMOVE") }
            }
        }
        let delivery: Delivery = Delivery(machine: machine, generation: generation, requestedAt: world.monotonicTime)
        send(["BLPOP", "jobs" + tag, timeout], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply, reply != .null || timeout == "0" else { return }
            guard let number = job(in: reply), reply.texts?.first == "jobs" + tag else { throw unexpected(reply, to: "BLPOP") }
            try checkNoEarlierDelivery(of: jobs[number])
            world.statistics.given += 1
            jobs[number].deliveries.append(delivery)
        }
    }

    /// The job in a reply to BLPOP.
    private func job(in reply: Reply) -> Int? { reply.texts.flatMap { $0.count == 2 ? numbers[$0[1]] : nil } }

    private func checkNoEarlierDelivery(of job: Job) throws(Violation) {
        if !job.deliveries.isEmpty { world.statistics.redelivered += 1 }
        try checkRedelivery(of: "job \(job.token)", after: job.deliveries)
    }

    func noteSent(_ bytes: [UInt8], on link: Link) {
        if consumerLinks[link.number] == nil { return }
        bytes.withView { link.departed.append($0) }
        while case .reply(let reply) = link.departed.next() { if let number = job(in: reply) { jobs[number].wasSent = true } }
    }

    /// A consumer without a timeout gives up, because no job may ever come.
    override func releaseBlockedClients() {
        for client in consumers
        where !client.waiting.isEmpty && client.link.flatMap({ consumerLinks[$0.number] })?.waitsForever == true {
            connections.disconnect(client)
        }
    }

    override func checkFinalState() throws(Violation) {
        var stored: Set<String> = []
        for token in (tags.map { "jobs" + $0 } + otherTags.map { "done" + $0 }).flatMap(world.finalList) {
            guard let number = numbers[token], stored.insert(token).inserted else {
                throw Violation(.delivery, "job \(token) is stored twice, or was never pushed")
            }
            try checkNoEarlierDelivery(of: jobs[number])
        }
        for job in jobs {
            let exists: Bool = job.wasSent || stored.contains(job.token)
            if exists && job.isRefused { throw Violation(.exactlyOnce, "job \(job.token) was refused, but pushed") }
            if !exists && job.isAcknowledged { try checkPendingDelivery(of: "job \(job.token)") }
        }
    }
}
