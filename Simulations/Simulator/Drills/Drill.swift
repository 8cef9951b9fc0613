import Base
import Consensus
import Node
import Storage

/// A small cluster with constant, short latencies, in which one thing happens at a time. Random faults show that nothing goes
/// wrong. A drill shows that the right thing happens, on time and without waste: a missed send is not hidden by a timer or by the
/// next command. Every bound comes from the options, and the checkers of an ordinary run are active too.
final class Drill {
    typealias Exercise = (name: String, run: (Drill) -> () throws(Violation) -> Void)

    private static var exercises: [Exercise] {
        [
            ("idle", idle), ("traffic", traffic), ("slow follower", slowFollower), ("transfer", transfer),
            ("leader crash", leaderCrash), ("isolated leader", isolatedLeader), ("link reset", linkReset),
            ("broken link", brokenLink), ("shutdown", shutdown), ("wrong peer", wrongPeer), ("catch-up", catchUp),
            ("compaction", compaction), ("full disks", fullDisks), ("snapshot files", snapshotFiles),
            ("failed snapshots", failedSnapshots), ("log export", logExport), ("RDB download", rdbDownload),
            ("membership", membership), ("damaged files", damagedFiles), ("replica waits", replicaWaits),
        ]
    }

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

    /// Runs two of the exercises. Consecutive seeds take turns, so ten seeds cover them all.
    static func run(after main: World) throws(Violation) {
        let all: [Exercise] = exercises
        for turn in 0..<2 {
            let exercise: Exercise = all[(Int(main.options.seed % UInt64(all.count)) * 2 + turn) % all.count]
            let drill: Drill = Drill(seed: main.options.seed &* 32 &+ UInt64(turn), changesMembers: exercise.name == "membership")
            main.note("another cluster runs the drill '\(exercise.name)'")
            drill.world.tracer = main.tracer
            let began: Instant = drill.world.time
            defer {
                main.trace.add(drill.world.trace.value)
                main.statistics.drillMicroseconds += (drill.world.time - began).rawValue / 1000
            }
            do throws(Violation) {
                try drill.begin()
                try exercise.run(drill)()
                try drill.finish()
            } catch {
                throw Violation(error.kind, "drill '\(exercise.name)': \(error.message)")
            }
        }
    }

    private init(seed: UInt64, changesMembers: Bool) {
        random = RandomGenerator(seed: seed ^ 0x6472_696C_6C)
        var options: RunOptions = RunOptions.quiet(
            seed: seed, nodes: random.choice(of: [3, 3, 5]), duration: .milliseconds(1_000_000))
        (options.isScripted, options.continuesFromCuts, options.faultDuration) = (true, false, .milliseconds(10))
        (options.changesMembers, options.takesSnapshots) = (changesMembers, !changesMembers)
        options.raft.heartbeatInterval = .milliseconds(random.choice(of: [50, 100]))
        options.raft.thrifty = random.chance(2, in: 3)
        options.raft.inFlightMax = random.choice(of: [1, 3])
        options.raft.appendBytesMax = random.choice(of: [3_000, 1 << 20])
        options.raft.cacheBytesMax = random.choice(of: [1, 64 << 20])
        options.log = LogOptions(segmentBytes: 16 * 4096)
        options.stateFiles = StateFileOptions()
        (options.stateFiles.logBytesMin, options.stateFiles.tailBytes) = (128 << 10, random.choice(of: [0, 128 << 10]))
        (options.stateFiles.chunkBytes, options.stateFiles.fetchChunkBytes) = (8192, 8192)
        options.stateFiles.retryDelay = .milliseconds(500)
        options.reportsOwnCloses = random.chance(1, in: 2)
        simulation = Simulation(options)
        world = simulation.world
        wire = PeerTap(world)
        simulation.network.tap = wire
    }

    private func begin() throws(Violation) {
        try simulation.begin()
        try elect()
        try expect("the newest cluster version", within: keepaliveInterval * 3) {
            running.allSatisfy { $0.node?.machine.clusterVersion == .newest }
        }
        for machine in machines { try write(at: machine) }
        try settle()
        try require(machines.allSatisfy { $0.warningCount == 0 }, "a node logs a warning while a new cluster starts")
    }

    private func finish() throws(Violation) {
        try settle()
        for machine in running {
            try write(at: machine)
            for (key, value) in data.sorted(by: <).prefix(2) { try ask(machine, "GET \(key)", gives: .text(value)) }
        }
        try settle()
        try simulation.checkers.groups[0].state.compareFinalStates()
        _ = try simulation.advance(by: keepaliveInterval) { simulation.checkers.groups[0].budgets.hasNoLeaks }
        try require(simulation.checkers.groups[0].budgets.hasNoLeaks, world.unsettledReason)
    }

    // MARK: the cluster

    var raft: RaftOptions { world.options.raft }
    var machines: [Machine] { world.machines }
    var running: [Machine] { machines.filter(\.isUp) }
    var leader: Machine { world.leader() ?? machines[0] }
    var followers: [Machine] { running.filter { $0 !== leader } }
    var nodeOptions: NodeOptions { running.compactMap(\.node)[0].options }
    var elections: Int { Int(world.statistics.elections) }

    func anyFollower() -> Machine { random.choice(of: followers) }

    /// Whether these nodes follow one leader and have applied its whole log.
    func agree(_ group: [Machine]) -> Bool {
        guard let head = world.leader(), let last = head.node?.lastIndex, group.contains(where: { $0 === head }) else {
            return false
        }
        return group.allSatisfy { $0.seen.appliedIndex == last && $0.node?.raftLeader == head.id }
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

    func isLinked(_ machine: Machine) -> Bool { running.allSatisfy { $0 === machine || !links(machine, $0).isEmpty } }

    // MARK: checking

    func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(Violation) {
        if !condition { throw Violation(.drill, message()) }
    }

    func expect(_ what: @autoclosure () -> String, within span: Nanoseconds, _ isDone: () -> Bool) throws(Violation) {
        let isOnTime: Bool = try simulation.advance(by: span, until: isDone)
        if let problem = wire.problem { throw Violation(.drill, problem) }
        try require(isOnTime, "expected \(what()) within \(span.rawValue / 1000) µs")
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

    func connect(to machine: Machine) throws(Violation) -> Client {
        let client: Client = world.addClient(.scripted, waitsForever: true)
        client.isRetired = true
        simulation.connections.connect(client, to: machine.index)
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
