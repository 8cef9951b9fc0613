import Base
import Consensus
import Database
import Node

/// Producers that push elements, and consumers that block on them.
final class BlockingWorkload: Component {
    /// Nil in runs without blocking consumers.
    private var work: WorkRecord?
    private var waitingOrder: WaitingOrder

    override init(_ world: World) {
        waitingOrder = WaitingOrder(machines: world.options.machinesMax)
        super.init(world)
    }

    func buildWorkers() {
        guard options.consumerCount > 0 else { return }
        work = WorkRecord(name: world.ownName("work"), places: options.workPlaces)
        for index in 0..<options.producerCount { world.addClient(.producer, isPatient: index == 0) }
        for index in 0..<options.consumerCount { world.addClient(.consumer, isPatient: index % 2 == 0) }
    }

    // MARK: producing

    func sendPuts(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        guard var record = work else { return }
        defer { work = record }
        for _ in 0..<1 + client.random.index(below: 3) {
            switch client.random.index(below: 12) {
            case 0:
                // Push and pop in one transaction: no other client may see the element.
                let numbers = record.putting(1, .list, at: time)
                let key = record.places[client.random.index(below: 2)].key
                send("MULTI", .queued)
                send("RPUSH \(key) \(record.word(numbers[0]))", .queued)
                send("RPOP \(key)", .queued)
                send("EXEC", .puts(numbers, areNone: true))
            case 1...2:
                var all: [Int] = []
                send("MULTI", .queued)
                for _ in 0..<2 {
                    let (put, numbers) = drawPut(client, &record)
                    send(put, .queued)
                    all += numbers
                }
                send("EXEC", .puts(all, areNone: false))
            default:
                let (put, numbers) = drawPut(client, &record)
                send(put, .puts(numbers, areNone: false))
            }
        }
    }

    private func drawPut(_ client: Client, _ record: inout WorkRecord) -> (command: String, numbers: [Int]) {
        let place = client.random.choice(of: record.places)
        let numbers = record.putting(place.kind == .stream ? 1 : 1 + client.random.index(below: 3), place.kind, at: time)
        let elements = numbers.map { record.word($0) }
        switch place.kind {
        case .list:
            let command = client.random.chance(1, in: 2) ? "RPUSH" : "LPUSH"
            return ("\(command) \(place.key) \(elements.joined(separator: " "))", numbers)
        case .sortedSet:
            let scored = elements.map { "\(client.random.index(below: 9)) \($0)" }
            return ("ZADD \(place.key) \(scored.joined(separator: " "))", numbers)
        case .stream: return ("XADD \(place.key) * \(elements[0]) 1", numbers)
        }
    }

    func takePuts(_ numbers: [Int], areNone: Bool, _ reply: Reply) throws(Violation) {
        if world.isRefusal(reply) {
            work?.without(numbers)
            return
        }
        switch reply {
        case .integer, .bulk: break
        case .array(let replies) where !replies.contains(where: \.isError): break
        default: throw Violation(.reply, "elements that are put in are answered with \(reply)")
        }
        if areNone { work?.without(numbers) } else { work?.put(numbers) }
    }

    // MARK: blocking

    /// Creates the consumer groups at the start of each consumer connection.
    func sendGroups(_ send: (String, Client.Expectation) -> Void) {
        for place in work?.places ?? [] where place.kind == .stream { send("XGROUP CREATE \(place.key) g 0 MKSTREAM", .any) }
    }

    func sendTakes(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        guard let record = work else { return }
        for _ in 0..<(client.random.chance(1, in: 4) ? 2 : 1) {
            let bound = client.random.choice(of: [50, 500, 2_000])
            let milliseconds = client.random.chance(1, in: 3) ? 0 : 1 + client.random.index(below: bound)
            let (command, source) = drawTake(client, record, milliseconds)
            note("client \(client.index) asks: \(command)")
            send(command, .take(milliseconds: milliseconds, sentAt: time, source: source))
            // A command pipelined after a blocking one must wait too.
            if client.random.chance(1, in: 4) {
                let token = client.nextToken()
                send("ECHO \(token)", .echo(Array(token.utf8)))
            }
        }
    }

    /// Draws a blocking command. For a move, also returns the index of the source key.
    private func drawTake(_ client: Client, _ record: WorkRecord, _ milliseconds: Int) -> (command: String, source: Int?) {
        let first = client.random.index(below: record.places.count)
        let kind = record.places[first].kind
        let others = record.places.indices.filter { record.places[$0].kind == kind && $0 != first }
        let other = others.isEmpty ? first : client.random.choice(of: others)
        let both = other != first && client.random.chance(1, in: 3)
        let (from, to) = (record.places[first].key, record.places[other].key)
        let keys = both ? "\(from) \(to)" : from
        let timeout = Double(milliseconds) / 1000
        let count = 1 + client.random.index(below: 3)
        let choice = client.random.index(below: 6)
        switch kind {
        case .stream:
            let marks = both ? "> >" : ">"
            return ("XREADGROUP GROUP g c\(client.index) COUNT \(count) BLOCK \(milliseconds) STREAMS \(keys) \(marks)", nil)
        case .list:
            switch choice {
            case 0:
                let ends = [client.random.choice(of: ["LEFT", "RIGHT"]), client.random.choice(of: ["LEFT", "RIGHT"])]
                return ("BLMOVE \(from) \(to) \(ends[0]) \(ends[1]) \(timeout)", first)
            case 1: return ("BRPOPLPUSH \(from) \(to) \(timeout)", first)
            case 2: return ("BLMPOP \(timeout) \(both ? 2 : 1) \(keys) LEFT COUNT \(count)", nil)
            case 3: return ("BRPOP \(keys) \(timeout)", nil)
            default: return ("BLPOP \(keys) \(timeout)", nil)
            }
        case .sortedSet:
            switch choice {
            case 0...1: return ("BZMPOP \(timeout) \(both ? 2 : 1) \(keys) MIN COUNT \(count)", nil)
            case 2: return ("BZPOPMAX \(keys) \(timeout)", nil)
            default: return ("BZPOPMIN \(keys) \(timeout)", nil)
            }
        }
    }

    /// Checks the reply that a consumer reads. Its elements were already checked when the node sent them (`noteGiven`).
    func takeTaken(_ milliseconds: Int, sentAt: Instant, _ reply: Reply) throws(Violation) {
        switch reply {
        case .null:
            if milliseconds == 0 { throw Violation(.reply, "a command that waits for ever has ended without an element") }
            let end = sentAt + .milliseconds(UInt64(milliseconds))
            if let wallSlack = world.wallSlack, time + wallSlack + .milliseconds(2) < end {
                throw Violation(.expiry, "a command that was to wait until \(seconds(end)) has ended without an element")
            }
        case .bulk, .array: break
        default:
            if world.isRefusal(reply) || reply.isError("NOGROUP") { return }
            throw Violation(.reply, "a command that waits is answered with \(reply)")
        }
    }

    // MARK: deliveries

    /// Called when a node sends bytes to a consumer. The elements in complete replies count as delivered.
    func noteGiven(_ bytes: [UInt8], on link: Link) {
        guard let machine = link.machines[1], case .server(_, let run, _) = link.ends[1] else { return }
        bytes.withView { link.departed.append($0) }
        while case .reply(let reply) = link.departed.next(), let asked = link.asked.popFirst() {
            link.repliedAt = time
            guard case .take(_, _, let source) = asked else { continue }
            let place = reply == .null ? nil : source ?? work?.place(in: reply)
            judgeOvertaking(link, servedFrom: place)
            link.served = place
            // A moved element is still in a list.
            if source != nil { continue }
            if let place, work?.places[place].kind != .stream, !hasHandover(to: link, at: machines[machine]) {
                work?.fail("a reply for connection \(link.number) counts as handed over before it has left node \(machine + 1)")
            }
            for number in work?.elements(in: reply) ?? [] {
                note("element \(number) is given to connection \(link.number)")
                work?.give(number, WorkRecord.Giving(link: link.number, machine: machine, run: run, at: time))
            }
        }
    }

    /// Whether the node's state has a pending delivery for the client, which would be put back if the client disconnected now.
    private func hasHandover(to link: Link, at machine: Machine) -> Bool {
        guard let node = machine.node, case .server(_, _, let id) = link.ends[1] else { return true }
        return node.machine.hasHandover(
            to: ClientReference(owner: machine.id, incarnation: node.incarnation, connection: id.rawValue))
    }

    /// Checks that a client was not served ahead of its place in the queue. While a reply is held for a snapshot, the next
    /// command may block and time out, which looks the same. So the check fails only if no command of the batch ended without an
    /// element.
    private func judgeOvertaking(_ link: Link, servedFrom place: Int?) {
        guard let place else {
            (link.overtook, link.suspected) = ([], nil)
            return
        }
        if link.overtook.contains(place) { link.suspected = place }
        if (0..<link.asked.count).contains(where: { if case .take = link.asked[$0] { true } else { false } }) { return }
        if let suspected = link.suspected { work?.fail(overtaking(suspected, link)) }
        link.overtook = []
    }

    private func overtaking(_ place: Int, _ link: Link) -> String {
        "connection \(link.number) got an element of place \(place), for which somebody had waited longer"
    }

    /// Called when an incarnation ends. Its last deliveries may be put back, unless the cluster has recorded them as delivered.
    func noteEndOfRun(_ machine: Machine) {
        guard work != nil, let node = machine.node,
            let furthest = machines.compactMap(\.node).max(by: { $0.machine.appliedIndex < $1.machine.appliedIndex })
        else { return }
        // Prefer this node on a tie: it may be in the middle of the next entry, in a suspended script.
        let newest = furthest.machine.appliedIndex > node.machine.appliedIndex ? furthest : node
        work?.runEnds(machine: machine.index, run: machine.run) { number in
            guard let index = machine.connections.firstIndex(where: { $0.number == number }) else { return false }
            return newest.machine.hasHandover(
                to: ClientReference(owner: machine.id, incarnation: node.incarnation, connection: UInt64(index + 1)))
        }
    }

    // MARK: wait queues

    /// Checks the queues of blocked clients after a node has applied entries.
    func observeWaiting(_ machine: Machine, _ node: Node) throws(Violation) {
        guard let record = work else { return }
        // A node that is stopping has already told the cluster that its clients are gone.
        if !machine.isStopping, let forgotten = node.forgottenClient {
            let link = machine.connections[Int(forgotten.rawValue) - 1]
            throw Violation(.liveness, "connection \(link.number) waits at node \(machine.id), whose state does not know of it")
        }
        let places = record.places.indices.filter { record.places[$0].kind != .stream }
        var lines: [[ClientReference]] = []
        for place in places {
            let key = record.places[place].key
            let line = Array(key.utf8).withView {
                node.machine.line(
                    for: $0, record.places[place].kind == .list ? .list : .sortedSet, in: World.sharedDatabase)
            }
            lines.append(line)
            if line.isEmpty || StateReader(node.machine).ask("EXISTS \(key)", in: World.sharedDatabase) == .integer(0) {
                continue
            }
            throw Violation(.exactlyOnce, "\(line.count) clients wait for \(key) at node \(machine.id), where there is something")
        }
        let overtakers = waitingOrder.look(machine.index, run: machine.run, appliedIndex: node.machine.appliedIndex, lines) {
            node.machine.isWaiting($0)
        }
        // A node may have been declared absent and returned within a single entry.
        if !overtakers.isEmpty && mayTellOfAbsence(node) { return }
        for (line, client) in overtakers where client.owner == machine.id && client.incarnation == node.incarnation {
            let (place, link) = (places[line], machine.connections[Int(client.connection) - 1])
            if link.repliedAt != time {
                link.overtook.append(place)
            } else if link.served == place {
                work?.fail(overtaking(place, link))
            }
        }
    }

    /// Whether the last applied entry declares a node absent. Also true if the entry is not in memory.
    private func mayTellOfAbsence(_ node: Node) -> Bool {
        let index = node.machine.appliedIndex
        guard let entry = node.raft.entries(from: index, through: index)?.first else { return true }
        // The encoded item: five arguments, their lengths, and the first argument (`CommandBatch.appendItem`).
        let notice = [5, 1, 8, 8, 8, 8, Notice.nodeAbsent.rawValue]
        return entry.payload.indices.contains { entry.payload[$0...].starts(with: notice) }
    }

    /// After the healing, no consumer may stay blocked during many pushes, because there are only a few keys and consumers.
    func lookForForgotten() throws(Violation) {
        guard let puts = work?.puts, let newest = machines.compactMap({ $0.node?.machine.appliedIndex }).max() else { return }
        for client in clients where !client.waiting.isEmpty {
            guard case .consumer = client.role else { continue }
            // A lagging node cannot reply to its clients yet, and the clients of a stopping node have left their queues.
            if let machine = client.link?.machines[1], let node = machines[machine].node,
                node.machine.appliedIndex.rawValue + 10 < newest.rawValue || machines[machine].isStopping
            {
                client.putsBefore = puts
            }
            if puts <= client.putsBefore + 500 { continue }
            throw Violation(
                .liveness,
                "client \(client.index) waits since \(seconds(client.sentAt)), and \(puts - client.putsBefore) times something was put in"
            )
        }
    }

    // MARK: final checks

    /// Whether no client is blocked and no delivery is pending.
    var workIsOver: Bool {
        if work == nil { return true }
        for node in machines.compactMap(\.node) {
            for machine in machines where machine.isUp && node.machine.hasWaiting(machine.id) {
                world.unsettled = "node \(node.id) knows of clients of node \(machine.id) that wait or are being given something"
                return false
            }
        }
        return true
    }

    func judgeWork() throws(Violation) {
        guard let record = work, let node = machines.compactMap(\.node).first else { return }
        let reader = StateReader(node.machine)
        func ask(_ command: String) -> Reply { reader.ask(command, in: World.sharedDatabase) }
        var remains = WorkRecord.Remains()
        remains.isPartial = machines.contains { !$0.isUp }
        for place in record.places {
            switch place.kind {
            case .list: remains.add(record.elements(in: ask("LRANGE \(place.key) 0 -1")))
            case .sortedSet: remains.add(record.elements(in: ask("ZRANGE \(place.key) 0 -1")))
            case .stream:
                guard case .array(let entries) = ask("XRANGE \(place.key) - +"),
                    case .array(let pending) = ask("XPENDING \(place.key) g - + 1000000")
                else { continue }
                remains.add(entries, pending: pending) { record.elements(in: $0) }
            }
        }
        try record.judge(remains)
        world.statistics.given = record.given
        world.statistics.givenAgain = record.givenAgain
        world.statistics.served = waitingOrder.left
    }

    var pushCount: Int { work?.puts ?? 0 }

    /// A check that failed while a node was sending replies.
    var deliveryViolation: Violation? { work?.violation }
}
