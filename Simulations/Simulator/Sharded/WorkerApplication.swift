import Base
import Database

/// Workers that block on the queues of all shards at once, as Celery's and Sidekiq's do (docs/internals/cross-shard-waits.md).
/// An acknowledged task is received or still stored, unless a reply was lost on its way to a worker.
final class WorkerApplication: Application {
    override class var name: String { "workers" }

    private struct PushedTask {
        let token: String
        let queue: String
        var isAcknowledged: Bool = false
        var isRefused: Bool = false
        /// The incarnations from which workers have popped it.
        var senders: [(machine: Int, generation: UInt64)] = []
    }

    private var tasks: [PushedTask] = []
    private var numbers: [String: Int] = [:]
    private var workers: [Client] = []
    /// Each of these pops may have taken one task.
    private var unansweredPops: Int = 0
    private var unblocker: Client?
    /// By connection: the CLIENT UNBLOCK commands for it that may still explain an error.
    private var openUnblocks: [Int: Int] = [:]
    private var queues: [String] { tags.map { "tasks" + $0 } }
    private var archives: [String] { otherTags.map { "taken" + $0 } }

    override func addClients() {
        workers = addClients(3)
        addClients(1)
        unblocker = addClient(waitsForever: true)
    }

    override func pause(of client: Client) -> Nanoseconds { client === unblocker ? .milliseconds(150) : super.pause(of: client) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if workers.contains(where: { $0 === client }) { return work(client, link, to: buffer) }
        if client === unblocker { return unblockWorker(client, link, to: buffer) }
        let (number, task): (Int, PushedTask) = (
            tasks.count, PushedTask(token: client.nextToken(), queue: client.random.choice(of: queues))
        )
        tasks.append(task)
        numbers[task.token] = number
        send(["LPUSH", task.queue, task.token], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            if let reply, reply.wholeNumber == nil { throw unexpected(reply, to: "LPUSH") }
            (tasks[number].isAcknowledged, tasks[number].isRefused) = (reply != nil, reply == nil)
        }
    }

    private func work(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard case .server(let machine, let generation, _) = link.ends[1] else { return client.send("PING", .any, to: buffer) }
        let timeout: String = client.random.choice(of: phase == .safety ? ["0.001", "0.02", "0.2", "1.5"] : ["0.02", "0.2"])
        var keys: [String] = queues
        client.random.permute(&keys)
        link.awaitsPushes = true
        client.leavesEarly = phase == .safety && client.random.chance(1, in: 30)
        if client.random.chance(1, in: 6) {
            let words: [String] = ["BLMOVE", keys[0], client.random.choice(of: archives), "RIGHT", "LEFT", timeout]
            return send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
                guard let reply, try hasTask(reply, on: link) else { return }
                if reply.text.flatMap({ numbers[$0] }).map({ tasks[$0].queue }) != words[1] {
                    throw unexpected(reply, to: "BLMOVE")
                }
            }
        }
        unansweredPops += 1
        let isCounted: Bool = client.random.chance(1, in: 4)
        let pop: [String] = isCounted ? ["BLMPOP", timeout, "\(keys.count)"] + keys + ["RIGHT"] : ["BRPOP"] + keys + [timeout]
        send(pop, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            unansweredPops -= 1
            guard let reply, try hasTask(reply, on: link) else { return }
            let words: [String] = (reply.texts ?? []) + (isCounted ? reply.items.last?.texts ?? [] : [])
            guard words.count == 2, let number = numbers[words[1]], tasks[number].queue == words[0]
            else { throw unexpected(reply, to: pop[0]) }
            try checkNoEarlierDelivery(of: tasks[number])
            tasks[number].senders.append((machine, generation))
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

    private func hasTask(_ reply: Reply, on link: Link) throws(Violation) -> Bool {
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

    /// Call when a task turns up. Every node that delivered it before must have failed, or been unreachable for the requeue timeout.
    private func checkNoEarlierDelivery(of task: PushedTask) throws(Violation) {
        if world.statistics.faults > 0 && world.monotonicTime.nanoseconds > options.deliveryRequeueTimeout.rawValue { return }
        guard let sender = task.senders.first(where: { machines[$0.machine].generation == $0.generation }) else { return }
        throw Violation(
            .delivery,
            "task \(task.token) is duplicated, although node \(machines[sender.machine].id) delivered it and still runs")
    }

    override func checkFinalState() throws(Violation) {
        var stored: Set<String> = []
        for token in (queues + archives).flatMap(world.finalList) {
            guard let number = numbers[token], stored.insert(token).inserted else {
                throw Violation(.delivery, "task \(token) is stored twice, or was never pushed")
            }
            try checkNoEarlierDelivery(of: tasks[number])
        }
        func exists(_ task: PushedTask) -> Bool { !task.senders.isEmpty || stored.contains(task.token) }
        if let task = tasks.first(where: { $0.isRefused && exists($0) }) {
            throw Violation(.exactlyOnce, "task \(task.token) was refused, but pushed")
        }
        let missing: [PushedTask] = tasks.filter { $0.isAcknowledged && !exists($0) }
        if missing.count <= unansweredPops { return }
        throw Violation(
            .delivery, "\(missing.count) tasks such as \(missing[0].token) are gone, but only \(unansweredPops) pops had no reply"
        )
    }
}
