import Base
import Consensus
import Database
import Node

/// Producers that push elements, and consumers that block on them.
final class BlockingWorkload: Component {
    /// Nil in runs without blocking consumers.
    private var deliveries: DeliveryChecker?
    private var waitingOrder: WaitingOrder

    override init(_ world: World) {
        waitingOrder = WaitingOrder(machines: world.options.machinesMax)
        super.init(world)
    }

    func addClients() {
        guard options.consumerCount > 0 else { return }
        deliveries = DeliveryChecker(name: world.uniqueName("work"), places: options.blockingKeyCount)
        for index in 0..<options.producerCount { world.addClient(.producer, waitsForever: index == 0) }
        for index in 0..<options.consumerCount { world.addClient(.consumer, waitsForever: index % 2 == 0) }
    }

    // MARK: producing

    func sendPushes(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        guard var checker = deliveries else { return }
        defer { deliveries = checker }
        for _ in 0..<1 + client.random.index(below: 3) {
            switch client.random.index(below: 12) {
            case 0:
                // Push and pop in one transaction: no other client may see the element.
                let numbers = checker.beginPush(1, .list, at: time)
                let key = checker.places[client.random.index(below: 2)].key
                send("MULTI", .queued)
                send("RPUSH \(key) \(checker.word(numbers[0]))", .queued)
                send("RPOP \(key)", .queued)
                send("EXEC", .pushes(numbers, arePoppedAtOnce: true))
            case 1...2:
                var all: [Int] = []
                send("MULTI", .queued)
                for _ in 0..<2 {
                    let (put, numbers) = drawPush(client, &checker)
                    send(put, .queued)
                    all += numbers
                }
                send("EXEC", .pushes(all, arePoppedAtOnce: false))
            default:
                let (put, numbers) = drawPush(client, &checker)
                send(put, .pushes(numbers, arePoppedAtOnce: false))
            }
        }
    }

    private func drawPush(_ client: Client, _ checker: inout DeliveryChecker) -> (command: String, numbers: [Int]) {
        let place = client.random.choice(of: checker.places)
        let numbers = checker.beginPush(place.kind == .stream ? 1 : 1 + client.random.index(below: 3), place.kind, at: time)
        let elements = numbers.map { checker.word($0) }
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

    func takePushReply(_ numbers: [Int], arePoppedAtOnce: Bool, _ reply: Reply) throws(Violation) {
        if world.isRefusal(reply) {
            deliveries?.without(numbers)
            return
        }
        switch reply {
        case .integer, .bulk: break
        case .array(let replies) where !replies.contains(where: \.isError): break
        default: throw Violation(.reply, "a push is answered with \(reply)")
        }
        if arePoppedAtOnce { deliveries?.without(numbers) } else { deliveries?.put(numbers) }
    }

    // MARK: blocking

    /// Creates the consumer groups at the start of each consumer connection.
    func sendGroups(_ send: (String, Client.Expectation) -> Void) {
        for place in deliveries?.places ?? [] where place.kind == .stream {
            send("XGROUP CREATE \(place.key) g 0 MKSTREAM", .any)
        }
    }

    func sendBlockingPops(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        guard let checker = deliveries else { return }
        for _ in 0..<(client.random.chance(1, in: 4) ? 2 : 1) {
            let bound = client.random.choice(of: [50, 500, 2_000])
            let milliseconds = client.random.chance(1, in: 3) ? 0 : 1 + client.random.index(below: bound)
            let (command, source) = drawBlockingPop(client, checker, milliseconds)
            note("client \(client.index) sends: \(command)")
            send(command, .take(milliseconds: milliseconds, sentAt: time, source: source))
            // A command pipelined after a blocking one must wait too.
            if client.random.chance(1, in: 4) {
                let token = client.nextToken()
                send("ECHO \(token)", .echo(Array(token.utf8)))
            }
        }
    }

    /// Draws a blocking command. For a move, also returns the index of the source key.
    private func drawBlockingPop(_ client: Client, _ checker: DeliveryChecker, _ milliseconds: Int) -> (
        command: String, source: Int?
    ) {
        let first = client.random.index(below: checker.places.count)
        let kind = checker.places[first].kind
        let others = checker.places.indices.filter { checker.places[$0].kind == kind && $0 != first }
        let other = others.isEmpty ? first : client.random.choice(of: others)
        let both = other != first && client.random.chance(1, in: 3)
        let (from, to) = (checker.places[first].key, checker.places[other].key)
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

    /// Checks the reply that a consumer reads. Its elements were already checked when the node sent them (`noteDelivered`).
    func takePopReply(_ milliseconds: Int, sentAt: Instant, _ reply: Reply) throws(Violation) {
        switch reply {
        case .null:
            if milliseconds == 0 { throw Violation(.reply, "a blocking command without a timeout has timed out") }
            let end = sentAt + .milliseconds(UInt64(milliseconds))
            if let wallSlack = world.wallSlack, time + wallSlack + .milliseconds(2) < end {
                throw Violation(.expiry, "a blocking command has timed out before \(seconds(end))")
            }
        case .bulk, .array: break
        default:
            if world.isRefusal(reply) || reply.isError("NOGROUP") { return }
            throw Violation(.reply, "a blocking command is answered with \(reply)")
        }
    }

    // MARK: deliveries

    /// Called when a node sends bytes to a consumer. The elements in complete replies count as delivered.
    func noteDelivered(_ bytes: [UInt8], on link: Link) {
        guard let machine = link.machines[1], case .server(_, let generation, _) = link.ends[1] else { return }
        bytes.withView { link.departed.append($0) }
        while case .reply(let reply) = link.departed.next(), let asked = link.asked.popFirst() {
            link.repliedAt = time
            guard case .take(_, _, let source) = asked else { continue }
            let place = reply == .null ? nil : source ?? deliveries?.place(in: reply)
            checkOvertaking(link, servedFrom: place)
            link.served = place
            // A moved element is still in a list.
            if source != nil { continue }
            if let place, deliveries?.places[place].kind != .stream, !hasPendingDelivery(to: link, at: machines[machine]) {
                deliveries?.fail(
                    "a reply for connection \(link.number) counts as delivered before it has left node \(machine + 1)")
            }
            for number in deliveries?.elements(in: reply) ?? [] {
                note("element \(number) is delivered to connection \(link.number)")
                deliveries?.deliver(
                    number, DeliveryChecker.Delivery(link: link.number, machine: machine, generation: generation, at: time))
            }
        }
    }

    /// Whether the node's state has a pending delivery for the client, which would be put back if the client disconnected now.
    private func hasPendingDelivery(to link: Link, at machine: Machine) -> Bool {
        guard let node = machine.node, case .server(_, _, let id) = link.ends[1] else { return true }
        return node.machine.hasPendingDelivery(
            to: ClientReference(owner: machine.id, incarnation: node.incarnation, connection: id.rawValue))
    }

    /// Checks that a client was not served ahead of its place in the queue. While a reply is held for a snapshot, the next
    /// command may block and time out, which looks the same. So the check fails only if no command of the batch ended without an
    /// element.
    private func checkOvertaking(_ link: Link, servedFrom place: Int?) {
        guard let place else {
            (link.overtook, link.suspected) = ([], nil)
            return
        }
        if link.overtook.contains(place) { link.suspected = place }
        if (0..<link.asked.count).contains(where: { if case .take = link.asked[$0] { true } else { false } }) { return }
        if let suspected = link.suspected { deliveries?.fail(overtaking(suspected, link)) }
        link.overtook = []
    }

    private func overtaking(_ place: Int, _ link: Link) -> String {
        "connection \(link.number) got an element of key \(place), although another client blocked on it earlier"
    }

    /// Called when an incarnation ends. Its last deliveries may be put back, unless the cluster has recorded them as delivered.
    func noteEndOfIncarnation(_ machine: Machine) {
        guard deliveries != nil, let node = machine.node,
            let furthest = machines.compactMap(\.node).max(by: { $0.machine.appliedIndex < $1.machine.appliedIndex })
        else { return }
        // Prefer this node on a tie: it may be in the middle of the next entry, in a suspended script.
        let newest = furthest.machine.appliedIndex > node.machine.appliedIndex ? furthest : node
        deliveries?.incarnationEnds(machine: machine.index, generation: machine.generation) { number in
            guard let index = machine.connections.firstIndex(where: { $0.number == number }) else { return false }
            return newest.machine.hasPendingDelivery(
                to: ClientReference(owner: machine.id, incarnation: node.incarnation, connection: UInt64(index + 1)))
        }
    }

    // MARK: wait queues

    /// Checks the queues of blocked clients after a node has applied entries.
    func observeWaiting(_ machine: Machine, _ node: Node) throws(Violation) {
        guard let checker = deliveries else { return }
        // A node that is stopping has already told the cluster that its clients are gone.
        if !machine.isStopping, let forgotten = node.unknownBlockedClient {
            let link = machine.connections[Int(forgotten.rawValue) - 1]
            throw Violation(.liveness, "connection \(link.number) is blocked at node \(machine.id), but is in no wait queue")
        }
        let places = checker.places.indices.filter { checker.places[$0].kind != .stream }
        var lines: [[ClientReference]] = []
        for place in places {
            let key = checker.places[place].key
            let line = Array(key.utf8).withView {
                node.machine.line(
                    for: $0, checker.places[place].kind == .list ? .list : .sortedSet, in: World.sharedDatabase)
            }
            lines.append(line)
            if line.isEmpty || StateReader(node.machine).ask("EXISTS \(key)", in: World.sharedDatabase) == .integer(0) {
                continue
            }
            throw Violation(
                .exactlyOnce, "\(line.count) clients are blocked on \(key) at node \(machine.id), but it has elements")
        }
        let overtakers = waitingOrder.look(
            machine.index, generation: machine.generation, appliedIndex: node.machine.appliedIndex, lines
        ) {
            node.machine.isWaiting($0)
        }
        // A node may have been declared absent and returned within a single entry.
        if !overtakers.isEmpty && mayDeclareAbsence(node) { return }
        for (line, client) in overtakers where client.owner == machine.id && client.incarnation == node.incarnation {
            let (place, link) = (places[line], machine.connections[Int(client.connection) - 1])
            if link.repliedAt != time {
                link.overtook.append(place)
            } else if link.served == place {
                deliveries?.fail(overtaking(place, link))
            }
        }
    }

    /// Whether the last applied entry declares a node absent. Also true if the entry is not in memory.
    private func mayDeclareAbsence(_ node: Node) -> Bool {
        let index = node.machine.appliedIndex
        guard let entry = node.raft.entries(from: index, through: index)?.first else { return true }
        // The encoded item: five arguments, their lengths, and the first argument (`CommandBatch.appendItem`).
        let notice = [5, 1, 8, 8, 8, 8, InternalCommand.nodeAbsent.rawValue]
        return entry.payload.indices.contains { entry.payload[$0...].starts(with: notice) }
    }

    /// After the healing, no consumer may stay blocked during many pushes, because there are only a few keys and consumers.
    func checkStarvedConsumers() throws(Violation) {
        guard let puts = deliveries?.puts, let newest = machines.compactMap({ $0.node?.machine.appliedIndex }).max() else {
            return
        }
        for client in clients where !client.waiting.isEmpty {
            guard case .consumer = client.role else { continue }
            // A lagging node cannot reply to its clients yet, and the clients of a stopping node have left their queues.
            if let machine = client.link?.machines[1], let node = machines[machine].node,
                node.machine.appliedIndex.rawValue + 10 < newest.rawValue || machines[machine].isStopping
            {
                client.pushesBefore = puts
            }
            if puts <= client.pushesBefore + 500 { continue }
            throw Violation(
                .liveness,
                "client \(client.index) has been blocked since \(seconds(client.sentAt)), during \(puts - client.pushesBefore) pushes"
            )
        }
    }

    // MARK: final checks

    /// Whether no client is blocked and no delivery is pending.
    var allConsumersAreDone: Bool {
        if deliveries == nil { return true }
        for node in machines.compactMap(\.node) {
            for machine in machines where machine.isUp && node.machine.hasWaiting(machine.id) {
                world.unsettledReason = "node \(node.id) still has blocked clients or pending deliveries of node \(machine.id)"
                return false
            }
        }
        return true
    }

    func checkDeliveries() throws(Violation) {
        guard let checker = deliveries, let node = machines.compactMap(\.node).first else { return }
        let reader = StateReader(node.machine)
        func ask(_ command: String) -> Reply { reader.ask(command, in: World.sharedDatabase) }
        var remains = DeliveryChecker.Remains()
        remains.isPartial = machines.contains { !$0.isUp }
        for place in checker.places {
            switch place.kind {
            case .list: remains.add(checker.elements(in: ask("LRANGE \(place.key) 0 -1")))
            case .sortedSet: remains.add(checker.elements(in: ask("ZRANGE \(place.key) 0 -1")))
            case .stream:
                guard case .array(let entries) = ask("XRANGE \(place.key) - +"),
                    case .array(let pending) = ask("XPENDING \(place.key) g - + 1000000")
                else { continue }
                remains.add(entries, pending: pending) { checker.elements(in: $0) }
            }
        }
        try checker.verify(remains)
        world.statistics.given = checker.given
        world.statistics.redelivered = checker.redelivered
        world.statistics.served = waitingOrder.left
    }

    var pushCount: Int { deliveries?.puts ?? 0 }

    /// A check that failed while a node was sending replies.
    var deliveryViolation: Violation? { deliveries?.violation }
}
