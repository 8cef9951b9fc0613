import Base
import Consensus
import Database
import Node
import Storage

/// A small cluster with constant, short latencies, in which one thing happens at a time. Random faults show that nothing goes
/// wrong. A drill shows that the right thing happens, on time and without waste: a missed send is not hidden by a timer or by the
/// next command. Every bound comes from the options, and the checkers of an ordinary run are active too.
///
/// Each `DrillSuite` is a subclass.
class Drill {
    /// Enough for a few round trips and disk writes, and far less than a heartbeat interval.
    let promptly: Nanoseconds = .milliseconds(4)
    let keepaliveInterval: Nanoseconds = .milliseconds(250)
    let simulation: Simulation
    let world: World
    let wire: PeerTap
    var random: RandomGenerator
    /// The acknowledged writes.
    var data: [String: String] = [:]
    /// By machine and `Machine.generation`.
    private var clients: [[UInt64]: Client] = [:]
    private var requestCount: UInt64 = 0
    private var terminals: [Terminal] = []

    /// Changes the options for all exercises of a suite. The default is one shard of three nodes with default options.
    class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {}

    required init(_ options: RunOptions, random: RandomGenerator) {
        self.random = random
        simulation = Simulation(options)
        world = simulation.world
        wire = PeerTap(world)
        simulation.network.tap = wire
    }

    /// Starts the cluster, and waits until it is idle.
    func begin() throws(Violation) {
        try simulation.begin()
        try elect()
        try expect("the newest cluster version", within: keepaliveInterval * 3) {
            running.allSatisfy { $0.node?.machine.clusterVersion == .newest }
        }
        if world.options.isSharded { try wait(keepaliveInterval) }
        try settle()
        // A node that other machines can reach warns that it has no password.
        for line in machines.flatMap(\.harness.log) where line.level >= .warning && !line.message.hasSuffix("requirepass") {
            throw Violation(.drill, "a node of a new cluster warns: \(line.message)")
        }
    }

    /// After the exercise, no client has unexpected input, the running nodes work and agree, and nothing has leaked.
    func finish() throws(Violation) {
        try settle()
        for terminal in terminals { try terminal.finish() }
        for machine in running {
            try write(at: machine)
            for (key, value) in data.sorted(by: <).prefix(2) { try ask(machine, "GET \(key)", gives: .text(value)) }
        }
        try settle()
        let groups: [GroupCheckers] = simulation.checkers.groups
        for group in groups { try group.state.compareFinalStates() }
        // Shards confirm each other's replies with their keepalives.
        let deadline: Instant = world.time + keepaliveInterval * (world.options.isSharded ? 8 : 1)
        while !groups.allSatisfy(\.budgets.hasNoLeaks) {
            try require(world.time < deadline, world.unsettledReason)
            try wait(.milliseconds(25))
        }
    }

    // MARK: the cluster

    var raft: RaftOptions { world.options.raft }
    var machines: [Machine] { world.machines }
    var running: [Machine] { machines.filter(\.isUp) }
    var leader: Machine { leader(of: 0) }
    var followers: [Machine] { followers(of: 0) }
    var nodeOptions: NodeOptions { running.compactMap(\.node)[0].options }
    var elections: Int { Int(world.statistics.elections) }

    func anyFollower() -> Machine { random.choice(of: followers) }

    func group(_ shard: Int) -> [Machine] { world.group(ShardID(shard)) }
    func leader(of shard: Int) -> Machine { world.leader(of: ShardID(shard)) ?? group(shard)[0] }
    func followers(of shard: Int) -> [Machine] { group(shard).filter { $0.isUp && $0 !== leader(of: shard) } }

    /// A key that belongs to the shard as long as no slot has moved. Keys with the same `slot` number share a slot.
    func key(_ name: String, in shard: Int, slot: Int = 0) -> String { world.tag(in: ShardID(shard), number: slot) + name }

    /// Whether each of these nodes follows one of them, and has applied that leader's whole log.
    func agree(_ group: [Machine]) -> Bool {
        group.allSatisfy { machine in
            guard let head = world.leader(of: machine.shard), group.contains(where: { $0 === head }) else { return false }
            return machine.seen.appliedIndex == head.node?.lastIndex && machine.node?.raftLeader == head.id
        }
    }

    /// Waits for an election. Votes may split, so this bound is generous.
    func elect(among group: [Machine]? = nil) throws(Violation) {
        try expect("an election", within: raft.electionTimeoutMax * 5) { agree(group ?? running) }
    }

    /// Followers learn the commit index with the next heartbeat at the latest.
    func settle(after span: Nanoseconds = Nanoseconds(0)) throws(Violation) {
        try expect("agreement of all nodes", within: span + raft.heartbeatInterval * 2 + promptly) { agree(running) }
    }

    func crash(_ machine: Machine) throws(Violation) { try simulation.crashes.crash(machine, mode: .any, losesPower: false) }

    /// Starts a node, which must rejoin without disturbing the leader.
    func restart(_ machine: Machine) throws(Violation) {
        let before: Int = elections
        try simulation.nodeDriver.start(machine)
        try expect("links to a restarted node", within: nodeOptions.dialRetryMax + promptly) { isLinked(machine) }
        // Until the last handshake is done, the node withholds its acknowledgements.
        try wait(promptly)
        try settle()
        try require(elections == before, "the restart of node \(machine.id) causes an election")
    }

    func links(_ one: Machine, _ other: Machine) -> [Link] {
        one.peerLinks.filter { $0.machines.contains(other.index) && !$0.ends[0].isGone && !$0.ends[1].isGone }
    }

    func isLinked(_ machine: Machine) -> Bool {
        running.allSatisfy { $0 === machine || $0.shard != machine.shard || !links(machine, $0).isEmpty }
    }

    // MARK: checking

    func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(Violation) {
        if !condition { throw Violation(.drill, message()) }
    }

    func expect(_ what: @autoclosure () -> String, within span: Nanoseconds, _ isDone: () -> Bool) throws(Violation) {
        let isOnTime: Bool = try simulation.advance(by: span, until: isDone)
        if let problem = wire.problem { throw Violation(.drill, problem) }
        try require(isOnTime, "expected \(what()) within \(span.rawValue / 1000) µs")
    }

    /// `…` in the pattern matches any text.
    func require(_ found: String, matches pattern: String, _ what: @autoclosure () -> String) throws(Violation) {
        try require(found.matches(pattern), "\(what()) is '\(found.prefix(2_000))', expected '\(pattern.prefix(2_000))'")
    }

    func require(_ fields: Fields, _ table: KeyValuePairs<String, any Expectation>) throws(Violation) {
        for (name, expected) in table {
            try require(expected.admits(fields[name]), "\(name) is '\(fields[name])', expected \(expected)")
        }
    }

    /// Waits until the node has logged exactly one such line since the last call for it.
    func expectLog(_ machine: Machine, _ level: LogLine.Level, _ pattern: String, within span: Nanoseconds? = nil)
        throws(Violation)
    {
        func isWanted(_ line: LogLine) -> Bool { line.level == level && line.message.matches(pattern) }
        var searched: Int = 0
        try expect("the \(level) line '\(pattern)' of node \(machine.id)", within: span ?? promptly) {
            defer { searched = machine.harness.log.count }
            return machine.harness.log[searched...].contains(where: isWanted)
        }
        try require(machine.harness.log.count(where: isWanted) == 1, "node \(machine.id) repeats '\(pattern)'")
        machine.harness.log.removeAll(where: isWanted)
    }

    func wait(_ span: Nanoseconds) throws(Violation) { _ = try simulation.advance(by: span) { false } }

    /// Runs steps that must cause no election, no new link and no warning.
    func undisturbed(_ steps: () throws(Violation) -> Void) throws(Violation) {
        func counts() -> [Int] { [elections] + machines.map(\.peerLinks.count) + machines.map(\.warningCount) }
        let before: [Int] = counts()
        try steps()
        try require(counts() == before, "the counts of elections, links and warnings go from \(before) to \(counts())")
    }

    // MARK: clients

    func open(_ machine: Machine, _ listener: ClientListener = .ordinary) throws(Violation) -> Terminal {
        let terminal: Terminal = Terminal(self, try connect(to: machine, listener), machine)
        terminals.append(terminal)
        return terminal
    }

    func info(_ machine: Machine, _ sections: String) throws(Violation) -> Fields {
        Fields(try ask(machine, "INFO \(sections)").plain, items: "\n", sides: ":")
    }

    func get(_ machine: Machine, _ path: String, within span: Nanoseconds? = nil) throws(Violation) -> (status: Int, body: String)
    {
        requestCount += 1
        let id: HTTPRequestID = HTTPRequestID(requestCount)
        world.post(.event(.httpRequest(id, path: path)), to: machine)
        try expect("a response to GET \(path)", within: span ?? promptly) { machine.harness.responses[id.rawValue] != nil }
        return machine.harness.responses.removeValue(forKey: id.rawValue) ?? (0, "")
    }

    func connect(to machine: Machine, _ listener: ClientListener = .ordinary) throws(Violation) -> Client {
        let client: Client = world.addClient(.scripted, waitsForever: true)
        (client.isRetired, client.listener) = (true, listener)
        simulation.connections.dial(machine.index, from: client)
        try expect("a connection to node \(machine.id)", within: promptly) { client.link != nil }
        return client
    }

    /// Sends commands on the node's usual connection, and does not wait for the replies.
    @discardableResult
    func send(_ machine: Machine, _ commands: String...) throws(Violation) -> Client {
        let key: [UInt64] = [UInt64(machine.index), machine.generation]
        if clients[key]?.link == nil { clients[key] = try connect(to: machine) }
        guard let client = clients[key] else { unreachable("the client has just connected") }
        send(commands, by: client)
        return client
    }

    func send(_ commands: [String], by client: Client) {
        client.script += commands.map { Array($0.utf8).split(separator: UInt8(ascii: " ")).map(Array.init) }
        simulation.connections.sendScripted(client)
    }

    func reply(to client: Client, _ what: String, within span: Nanoseconds? = nil) throws(Violation) -> Reply {
        try expect("a reply to \(what.prefix(40))", within: span ?? promptly) { !client.unshownReplies.isEmpty }
        return client.unshownReplies.removeFirst()
    }

    func ask(_ machine: Machine, _ command: String, within span: Nanoseconds? = nil) throws(Violation) -> Reply {
        try reply(to: send(machine, command), "node \(machine.id)'s \(command)", within: span)
    }

    func ask(_ machine: Machine, _ command: String, gives expected: Reply, within span: Nanoseconds? = nil) throws(Violation) {
        let found: Reply = try ask(machine, command, within: span)
        try require(found == expected, "node \(machine.id) answers \(command.prefix(60)) with \(found), not \(expected)")
    }

    func ask(_ machine: Machine, _ command: String, fails prefix: String) throws(Violation) {
        let found: Reply = try ask(machine, command)
        try require(found.isError(prefix), "node \(machine.id) answers \(command) with \(found), not \(prefix)")
    }

    /// A SET of a new value, which counts as acknowledged.
    func drawWrite(bytes: Int = 10) -> String {
        let key: String = "key\(random.index(below: 8))"
        let value: String = "\(random.next())" + filler("v", count: bytes)
        data[key] = value
        return "SET \(key) \(value)"
    }

    func write(at machine: Machine, bytes: Int = 10, within span: Nanoseconds? = nil) throws(Violation) {
        try ask(machine, drawWrite(bytes: bytes), gives: .ok, within: span)
    }

    func read(at machine: Machine, within span: Nanoseconds? = nil) throws(Violation) {
        try ask(machine, "DBSIZE", gives: .integer(Int64(data.count)), within: span)
    }
}

extension Nanoseconds {
    static func + (one: Nanoseconds, other: Nanoseconds) -> Nanoseconds { Nanoseconds(one.rawValue + other.rawValue) }
    static func * (span: Nanoseconds, factor: UInt64) -> Nanoseconds { Nanoseconds(span.rawValue * factor) }
}
