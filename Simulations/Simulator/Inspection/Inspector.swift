import Base
import Consensus
import Node

/// Reads what operators and client libraries read from a node, and compares it with what the simulator knows.
///
/// A `Visit` happens at the start of a turn that the node takes anyway. Its connections bypass the network, so every reply
/// describes one known state. Between visits, the inspector counts the node's traffic.
final class Inspector: Component {
    private var records: [NodeRecord?] = []
    private var random: RandomGenerator

    override init(_ world: World) {
        random = RandomGenerator(seed: world.options.seed ^ 0x69_6E73_7065_6374)
        super.init(world)
    }

    /// The inspector's connections have ids from this number on, far from those of the simulated clients.
    static let firstConnection: UInt64 = 2_000_000_000
    static func owns(_ id: ConnectionID) -> Bool { id.rawValue >= 1 << 40 }

    private func record(_ machine: Machine) -> NodeRecord? { machine.index < records.count ? records[machine.index] : nil }

    // MARK: what the driver reports

    /// Gives a node its listeners.
    func configure(_ nodeOptions: inout NodeOptions) {
        guard options.inspects else { return }
        Addressing(nodeOptions.id, seed: options.seed).configure(&nodeOptions.server)
    }

    func started(_ machine: Machine, _ node: Node, at now: Now) {
        guard options.inspects else { return }
        while records.count <= machine.index { records.append(nil) }
        records[machine.index] = NodeRecord(node, at: now)
    }

    /// Call before the node handles an event of one of its sockets.
    func note(_ event: NodeEvent, at machine: Machine, _ now: Now) {
        guard let record = record(machine) else { return }
        record.note(event, at: now.instant)
        if case .peerClosed(let id) = event, machine.node?.isActive == false {
            record.links[Int(id.rawValue) - 1].mayDropInput = true
        }
    }

    /// Call when bytes leave a node.
    func noteSent(_ bytes: [UInt8], from end: Link.End, of machine: Machine) {
        guard let record = record(machine) else { return }
        bytes.withView { view in
            switch end {
            case .server(_, _, let id): record.wires[id]?.sent(view, at: machine.clock.now(at: time).instant)
            case .peer(_, _, let id): record.links[Int(id.rawValue) - 1].sent.take(view)
            case .client, .gone: break
            }
        }
    }

    func beginTurn(_ machine: Machine, _ node: Node, _ now: Now) throws(Violation) {
        guard let record = record(machine) else { return }
        record.beginTurn(machine, node, now)
        // An unanswered final visit is repeated only while the node stays settled.
        if record.finalVisit == .wanted, node.lastIndex != record.settledAt || node.leak != nil {
            record.finalVisit = .notWanted
        }
        let isFinal: Bool = record.finalVisit == .wanted
        guard isFinal || record.isInteresting && random.chance(1, in: 24) || time >= record.nextVisitAt else {
            record.isInteresting = false
            return
        }
        let isFirstTurn: Bool = record.nextVisitAt.nanoseconds == 0
        record.nextVisitAt = time + random.exponential(mean: Nanoseconds(options.duration.rawValue / 6 * UInt64(machines.count)))
        if isFirstTurn && !isFinal { return }
        let visit: Visit = Visit(world, machine, node, record, now: now, seed: random.next(), isFinal: isFinal)
        visit.run()
        if let problem = visit.problem { throw Violation(.inspection, "node \(machine.id): \(problem)") }
        world.tolerates(.voidVisit, if: visit.isVoid)
        if isFinal && !visit.isUnanswered { record.finalVisit = .awaitsReadiness }
    }

    /// Takes the effects that concern the inspector out of those of a turn.
    func endTurn(_ machine: Machine, _ node: Node, _ now: Now) throws(Violation) {
        guard let record = record(machine) else { return }
        record.turns += 1
        // A node logs when its state changes, so the next turn is likely to see a rare state.
        if record.visitedAt != now.instant && !machine.effects.log.isEmpty { record.isInteresting = true }
        for (id, _) in machine.effects.closeClients { record.wires[id]?.close() }
        for id in machine.effects.closePeers { record.links[Int(id.rawValue) - 1].mayDropInput = true }
        if record.visitedAt != now.instant && record.probes.isEmpty && machine.effects.closeClients.isEmpty
            && machine.effects.awaitOutput.isEmpty && !machine.effects.clientOutput.contains(where: Inspector.owns)
        {
            return
        }
        let visit: Visit = Visit(world, machine, node, record, now: now, seed: 0, isFinal: false)
        visit.followUp()
        if let problem = visit.problem { throw Violation(.inspection, "node \(machine.id): \(problem)") }
        machine.effects.clientOutput.removeAll(where: Inspector.owns)
        machine.effects.awaitOutput.removeAll { Inspector.owns($0.connection) }
        machine.effects.closeClients.removeAll { Inspector.owns($0.connection) }
        machine.effects.reading.removeAll { Inspector.owns($0.connection) }
    }

    /// Whether every node of the settled cluster has been visited once more, and has reported that it is ready.
    func hasMadeFinalVisits() -> Bool {
        var isDone: Bool = true
        for machine in machines where machine.isUp {
            guard let record = record(machine), record.finalVisit != .done else { continue }
            if record.finalVisit == .notWanted { (record.finalVisit, record.settledAt) = (.wanted, machine.node?.lastIndex) }
            world.requestTurn(machine, at: time)
            world.unsettledReason = "node \(machine.id) does not answer the inspector, or /ready is not 200"
            isDone = false
        }
        return isDone
    }
}

/// What the inspector knows about one incarnation of a node.
final class NodeRecord {
    enum FinalVisit { case notWanted, wanted, awaitsReadiness, done }

    let startedAt: Now
    let appliedAtStart: Int
    let traffic: Traffic = Traffic()
    /// All client connections that the node has accepted.
    var wires: [ConnectionID: Wire] = [:]
    var links: [(received: FrameCounter, sent: FrameCounter, mayDropInput: Bool)] = []
    var closedLinks: Int = 0
    var turns: Int = 1
    var diskFree: Int?
    /// The entries that Raft itself has appended on this leader since the last INFO: membership changes, and no-op entries such as
    /// the one that a resyncing peer must reach.
    var raftEntries: Int = 0
    private var countedThrough: LogIndex = .zero
    /// The number of state files written, and the wall time of the turn that finished the last one.
    private(set) var saves: (count: UInt64, seconds: Int) = (0, 0)
    private var lastTurnAt: Now
    /// The previous turn has installed a state file. The node updates its peers from the new membership at the end of this turn.
    private(set) var hasJustInstalled: Bool = false
    private var installs: UInt64 = 0
    /// The client input before some turns, at least 100 ms apart.
    private(set) var inputSamples: [(at: Instant, bytes: Int)] = []

    var nextVisitAt: Instant = Instant(nanoseconds: 0)
    var visitedAt: Instant = .never
    var isInteresting: Bool = false
    var finalVisit: FinalVisit = .notWanted
    /// The node's last log index when the final visit was requested.
    var settledAt: LogIndex?
    var lastInfo: Fields?
    /// Unanswered requests for /ready, with an index that was committed when they were sent.
    var probes: [(id: HTTPRequestID, at: Instant, committed: LogIndex)] = []
    var requestCount: UInt64 = 0
    /// The connections that stay open between visits.
    var monitor: Wire?
    var sentinelSubscriber: (wire: Wire, master: NodeID)?

    init(_ node: Node, at now: Now) {
        (startedAt, lastTurnAt, appliedAtStart) = (now, now, Int(node.machine.appliedIndex.rawValue))
    }

    var framesOut: Int { links.reduce(0) { $0 + $1.sent.count } }

    /// The frames that the node has read. It buffers input while it waits for a WAL record, such as that of a first contact, and
    /// drops that input if the link ends meanwhile. Nor does it read the frames that follow one that makes it close the link.
    var framesIn: Between {
        Between(
            links.reduce(0) { $0 + ($1.sent.hasKeepalive && !$1.mayDropInput ? $1.received.count : 0) },
            links.reduce(0) { $0 + $1.received.count })
    }

    func note(_ event: NodeEvent, at now: Instant) {
        switch event {
        case .clientOpened(let id, let address, let local, _):
            wires[id] = Wire(id, address: address, local: local, at: now, traffic)
        case .clientBytes(let id, let bytes): wires[id]?.received(bytes, at: now)
        case .clientClosed(let id): wires[id]?.isOpen = false
        case .peerDialled, .peerAccepted: links.append((FrameCounter(), FrameCounter(), false))
        case .peerBytes(let id, let bytes): links[Int(id.rawValue) - 1].received.take(bytes)
        case .peerClosed: closedLinks += 1
        case .diskSpace(let free, _): diskFree = Int(free)
        default: break
        }
    }

    func beginTurn(_ machine: Machine, _ node: Node, _ now: Now) {
        if machine.seen.ledTerm == machine.seen.term && countedThrough != node.lastIndex { countRaftEntries(node.raft) }
        if node.stateFilesWritten != saves.count { saves = (node.stateFilesWritten, Int(lastTurnAt.wall.milliseconds / 1000)) }
        lastTurnAt = now
        (hasJustInstalled, installs) = (node.stateReplacements != installs, node.stateReplacements)
        if inputSamples.last.map({ now.instant - $0.at >= .milliseconds(100) }) ?? true {
            inputSamples.append((now.instant, traffic.bytesIn))
        }
    }

    /// The entries of the previous turn are still in memory.
    private func countRaftEntries(_ raft: Raft) {
        let first: LogIndex = max(countedThrough.next, raft.firstCachedIndex)
        countedThrough = raft.lastIndex
        if first > raft.lastIndex { return }
        raftEntries += raft.entries(from: first, through: raft.lastIndex)?.count { $0.kind != .command } ?? 0
    }
}

/// The addresses of a node. The nodes of a cluster differ in how they are configured.
struct Addressing {
    enum Style: CaseIterable { case wildcard, fixed, announced, loopback }

    private let id: NodeID
    private let style: Style

    init(_ id: NodeID, seed: UInt64) {
        var random: RandomGenerator = RandomGenerator(seed: seed &* 31 &+ UInt64(id.rawValue))
        self.id = id
        style = random.choice(of: Style.allCases + [.wildcard, .fixed, .announced])
    }

    /// The host that the node's own clients have connected to.
    var localHost: String { style == .fixed ? "10.0.0.\(id)" : style == .loopback ? "127.0.0.1" : "machine\(id)" }
    var isReachableFromOtherMachines: Bool { style != .loopback }
    var host: String { style == .announced ? "public\(id)" : localHost }

    /// The port on which the node listens; `listener` is nil for HTTP.
    static func boundPort(_ listener: ClientListener?) -> Int {
        listener == nil ? 7200 : listener == .cluster ? 7400 : listener == .sentinel ? 7300 : 7000
    }

    func port(_ listener: ClientListener?) -> Int { Addressing.boundPort(listener) + (style == .announced ? 10_000 : 0) }
    func text(_ listener: ClientListener?) -> String { "\(host):\(port(listener))" }

    func configure(_ server: inout ServerInformation) {
        let bound: String = style == .wildcard || style == .announced ? "0.0.0.0" : localHost
        func listening(_ listener: ClientListener?) -> ClientAddress? {
            ClientAddress(text: "\(bound):\(Addressing.boundPort(listener))")
        }
        (server.clientAddress, server.clientPort) = (bound, 7000)
        server.listeners = ListenerAddresses(cluster: listening(.cluster), sentinel: listening(.sentinel), http: listening(nil))
        if style != .announced { return }
        server.listeners.announced.client = ClientAddress(text: text(.ordinary))
        server.listeners.announced.cluster = ClientAddress(text: text(.cluster))
        server.listeners.announced.sentinel = ClientAddress(text: text(.sentinel))
        server.listeners.announced.http = ClientAddress(text: text(nil))
    }
}
