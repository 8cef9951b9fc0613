import Base
import Consensus
import Node

/// One inspection of a node, within one turn. Its extensions hold the questions and the expected answers.
final class Visit {
    let world: World
    let machine: Machine
    let node: Node
    let record: NodeRecord
    let now: Now
    /// The cluster has settled.
    let isFinal: Bool
    var random: RandomGenerator
    private(set) lazy var raft: Raft = node.raft
    /// The first wrong answer.
    private(set) var problem: String?
    /// A reply did not come at once, as during startup, a pause or a strict snapshot. The rest of the visit is void.
    private(set) var isUnanswered: Bool = false
    /// The node refused the inspector for a reason that other checkers judge. The rest of the visit is void.
    private var isRefused: Bool = false
    private var opened: [Wire] = []
    private var question: String = ""

    init(_ world: World, _ machine: Machine, _ node: Node, _ record: NodeRecord, now: Now, seed: UInt64, isFinal: Bool) {
        (self.world, self.machine, self.node, self.record, self.now, self.isFinal) = (world, machine, node, record, now, isFinal)
        random = RandomGenerator(seed: seed)
    }

    var isVoid: Bool { isUnanswered || isRefused }
    /// Until the users from its ACL file are in its state, a node can't confirm them, so it answers only status commands.
    private var awaitsUsers: Bool { world.hasUsersFile && !node.machine.users.wereSet }
    var traffic: Traffic { record.traffic }
    var uptime: Int { seconds(since: record.startedAt.instant) }
    /// How far a node's time may be from its own wall clock, in microseconds: it follows the other nodes and the log. Nil if
    /// clocks jump.
    var wallSlack: Int? { world.wallSlack.map { Int($0.rawValue / 1000) + 100_000 } }
    func seconds(since start: Instant) -> Int { Int((now.instant - start).rawValue / 1_000_000_000) }
    func addressing(_ id: NodeID) -> Addressing { Addressing(id, seed: world.options.seed) }

    /// Draws the topics. The expensive ones are rare, which keeps the simulator fast.
    func run() {
        record.visitedAt = now.instant
        world.note("node \(machine.id) is inspected")
        let topics: [(oneIn: UInt64, check: () -> Void)] = [
            (isFinal ? 1 : 2, probeReadiness), (1, watchLeaderChanges), (4, checkInfo), (8, checkMembers), (10, checkRole),
            (10, checkSentinel), (10, checkCluster), (10, checkModes), (10, checkClientList), (16, checkKill),
            (16, checkSlowLog), (16, checkMonitor), (16, checkHTTP), (10, checkFixedReplies), (10, checkLocalSubscribers),
            (3, checkMalformedCommands), (16, checkClientLimit), (16, checkBufferRelease),
        ]
        for topic in topics where !isVoid && random.chance(1, in: topic.oneIn) {
            // A request for /ready calls into Raft.
            raft = node.raft
            topic.check()
            for wire in opened where wire !== record.monitor && wire !== record.sentinelSubscriber?.wire { close(wire) }
            opened.removeAll()
        }
    }

    /// Reads what arrives between visits. The turn has ended, so this must not hand the node an event that has effects.
    func followUp() {
        takeReadiness()
        readMonitor()
        readLeaderChanges()
    }

    // MARK: asking

    func handle(_ event: NodeEvent) {
        record.note(event, at: now.instant)
        node.handle(event, now: now, into: &machine.effects)
    }

    func open(_ listener: ClientListener = .ordinary, local: String? = nil) -> Wire {
        let wire: Wire = connect(listener, local: local)
        if isClosedByNode(wire) { isRefused = true }
        return wire
    }

    /// Opens a connection that the node may reject.
    func connect(_ listener: ClientListener = .ordinary, local: String? = nil) -> Wire {
        let id: ConnectionID = ConnectionID(number: Inspector.firstConnection + UInt64(record.wires.count), on: machine.id)
        let local: String = local ?? "\(addressing(machine.id).localHost):\(Addressing.boundPort(listener))"
        handle(.clientOpened(id, address: "inspector:\(record.wires.count)", local: local, listener: listener))
        node.confirmUsers(for: id)
        guard let wire = record.wires[id] else { unreachable("an opened connection is recorded") }
        opened.append(wire)
        return wire
    }

    func close(_ wire: Wire) {
        if isClosedByNode(wire) { wire.close() }
        if wire.isOpen { handle(.clientClosed(wire.id)) }
    }

    func isClosedByNode(_ wire: Wire) -> Bool { machine.effects.closeClients.contains { $0.connection == wire.id } }

    /// Takes the replies that the node has for a connection.
    func read(_ wire: Wire) -> [Reply] {
        guard let buffer = node.output(of: wire.id), !buffer.isEmpty else { return [] }
        let reader: ReplyReader = ReplyReader()
        reader.append(buffer.view)
        wire.sent(buffer.view, at: now.instant)
        buffer.consume(buffer.count)
        handle(.clientOutputSent(wire.id))
        var replies: [Reply] = []
        while case .reply(let reply) = reader.next() { replies.append(reply) }
        require(reader.unread == 0, "the reply is malformed")
        return replies
    }

    private func send(_ wire: Wire, _ command: String) -> [Reply] {
        let request: ByteBuffer = ByteBuffer(capacity: 128)
        appendRequest(Array(command.utf8).split(separator: 0x20).map(Array.init), to: request)
        handle(.clientBytes(wire.id, request.view))
        return read(wire)
    }

    /// Sends a command whose arguments are separated by spaces, and returns its replies as one array if there are several.
    @discardableResult
    func ask(_ wire: Wire, _ command: String) -> Reply {
        if isVoid { return .null }
        question = command
        let replies: [Reply] = send(wire, command)
        if replies.isEmpty {
            // PUBSUB waits for the node's proposals. Without a leader, only some commands wait for the users.
            let mayWait: Bool = command.hasPrefix("PUBSUB") || raft.leader == nil || node.isRefusingCommands || awaitsUsers
            require(mayWait || send(open(), "ECHO a").isEmpty, "there is no reply, although ECHO gets one")
        } else {
            require(machine.effects.clientOutput.contains(wire.id), "the driver is not told to send the reply")
            require(replies.count == 1 || command.hasPrefix("SUBSCRIBE") || command.hasPrefix("PSUBSCRIBE"), "several replies")
        }
        isUnanswered = replies.isEmpty
        isRefused = ["NOAUTH", "NOPERM", "DENIED", "BUSY", "LOADING"].contains { replies.first?.isError($0) ?? false }
        if awaitsUsers && node.isRefusingCommands && replies.contains(where: world.isRefusal) { isRefused = true }
        return replies.count == 1 ? replies[0] : .array(replies)
    }

    func askInfo(_ wire: Wire, _ sections: String) -> Fields {
        Fields(ask(wire, "INFO \(sections)").plain, items: "\n", sides: ":")
    }

    /// The status and body of the response to an HTTP request; nil if it comes later.
    func get(_ path: String) -> (status: Int, body: String)? {
        question = "GET \(path)"
        record.requestCount += 1
        let id: HTTPRequestID = HTTPRequestID(record.requestCount)
        handle(.httpRequest(id, path: path))
        guard let index = machine.effects.answers.firstIndex(where: { $0.request == id }) else { return nil }
        let response = machine.effects.answers.remove(at: index).response
        return (response.status.rawValue, response.body)
    }

    // MARK: comparing

    func require(_ condition: Bool, _ text: @autoclosure () -> String) {
        if !condition && !isVoid && problem == nil {
            problem = (question.isEmpty ? "" : "after \(question.prefix(60)): ") + text()
        }
    }

    func expect(_ fields: Fields, _ table: KeyValuePairs<String, any Expectation>, prefix: String = "") {
        for (name, expected) in table { expect(prefix + name, fields[prefix + name], expected) }
    }

    func expect(_ what: @autoclosure () -> String, _ found: String, _ expected: any Expectation) {
        require(expected.admits(found), "\(what()) is '\(found)', expected \(expected)")
    }

    /// Sends each command, and compares `Reply.plain`. An expected error, or text that ends in `…`, need only match at its start.
    func converse(_ wire: Wire, _ table: KeyValuePairs<String, String>) {
        for (command, expected) in table {
            let found: String = ask(wire, command).plain
            let isStart: Bool =
                expected.hasSuffix("…")
                ? found.hasPrefix(expected.dropLast()) : expected.hasPrefix("-") && found.hasPrefix(expected)
            expect("the reply", isStart ? expected : found, expected)
        }
    }
}
