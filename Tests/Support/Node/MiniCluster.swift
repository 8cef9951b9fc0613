import Base
import Commands
import Consensus
import Database
import HTTP
import Node
import Storage

@testable import StorageTestSupport

/// A minimal driver: a few nodes with reliable links and in-memory disks. Time advances only when a test advances it. Random
/// fault injection is left to the simulator.
final class MiniCluster {
    final class Machine {
        let id: NodeID
        let disk = MemoryDisk()
        var node: Node?
        var effects = NodeEffects()
        /// Pending disk operations, in order.
        var operations: [DiskOperation] = []
        /// The bytes that each client has received.
        var received: [UInt64: [UInt8]] = [:]
        var closed: Set<UInt64> = []
        /// Clients for which the node wants an event when their output has been sent.
        var awaited: [(connection: ConnectionID, through: Int)] = []
        var lines: [String] = []
        /// HTTP responses, by request.
        var answers: [HTTPRequestID: HTTPResponse] = [:]
        var exit: Int32?
        /// When the node needs its next turn; nil if it has had an event since its last one.
        fileprivate var wakeTime: Instant?
        /// How far its wall clock is ahead, in milliseconds.
        var clockError: Int64 = 0
        /// Free disk space for state files and snapshot parts, in bytes.
        var roomForGrowing = Int.max
        /// All disk reads, in order.
        var reads: [(name: FileName, offset: Int)] = []
        init(_ id: NodeID) { self.id = id }
        /// Its state files, sorted by name: oldest first.
        var stateFiles: [FileName] {
            disk.files.keys.filter { StateFileFormat.stateFile($0) != nil }.sorted { $0.text < $1.text }
        }
    }

    let clusterID: ClusterID
    var machines: [Machine] = []
    /// The initial number of nodes.
    private let first: UInt32
    /// Nil in an unsharded cluster.
    private let slots: SlotMap?
    var now = Now(instant: Instant(nanoseconds: 1_000_000_000), wall: WallTime(microseconds: 1_700_000_000_000_000))
    /// The other end of each link, by machine and link.
    private var wires: [String: (machine: Int, link: PeerLinkID)] = [:]
    private var nextLink: UInt64 = 1
    private var nextClient: UInt64 = 1
    /// Whether a new connection waits for a read index. Most tests send a command and then stop messages or disks at once.
    var confirmsLogins = false
    /// Whether disk operations complete.
    var isDiskRunning = true
    /// Machines whose event loop is paused.
    var paused: Set<Int> = []
    /// Partitioned machines. Their links silently drop all data, and dials to and from them fail.
    var silent: Set<Int> = []
    /// Whether writes of state files fail with a full disk.
    var refusesGrowingFiles = false
    /// Selects disk operations to delay while the others complete.
    var holds: (Machine, DiskOperation.Action) -> Bool = { _, _ in false }
    /// Called when a file is published under its final name. Tests use it to corrupt the file.
    var published: (Machine, FileName) -> Void = { _, _ in }
    /// Selects files whose reads fail.
    var refusesReads: (FileName) -> Bool = { _ in false }
    /// Selects files whose writes fail with a full disk.
    var refuses: (FileName) -> Bool = { _ in false }
    /// Pairs of machines that can't connect to each other, lower index first.
    var severed: [(Int, Int)] = []
    /// Called with what a machine sends to another in one write.
    var didTransmit: (_ from: Machine, _ to: Machine, _ bytes: [UInt8]) -> Void = { _, _, _ in }
    var configure: (inout NodeOptions) -> Void = { _ in }
    /// Clients that don't read their replies.
    var deaf: Set<UInt64> = []
    /// Clients that have closed their connection. The node notices only when it sends to them.
    var gone: Set<UInt64> = []
    /// Connections for which the node has paused reading.
    var unread: Set<UInt64> = []

    /// - Parameters:
    ///   - count: the number of nodes in each shard.
    ///   - files: the initial contents of each disk.
    init(
        _ count: UInt32, shards: Int = 1, clusterID: ClusterID = ClusterID(high: 1, low: 2), files: [[FileName: [UInt8]]] = [],
        configure: @escaping (inout NodeOptions) -> Void = { _ in }
    ) throws {
        self.configure = configure
        self.clusterID = clusterID
        first = count
        slots = shards > 1 ? SlotMap(shardCount: shards) : nil
        for shard in 0..<shards { machines += (1...Int(count)).map { Machine(ShardID(shard).node($0)) } }
        for (machine, files) in zip(machines, files) { machine.disk.files = files }
        for machine in machines { try start(machine) }
    }

    /// The monotonic and wall clocks of a machine.
    private func clocks(_ machine: Machine) -> Now {
        Now(instant: now.instant, wall: WallTime(microseconds: now.wall.microseconds + machine.clockError * 1000))
    }

    private func deliver(_ event: NodeEvent, to machine: Machine) {
        machine.wakeTime = nil
        machine.node?.handle(event, now: clocks(machine), into: &machine.effects)
    }

    func start(_ machine: Machine) throws {
        machine.exit = nil
        var options = NodeOptions(
            id: machine.id, clusterID: clusterID,
            // A node that joined later lists all nodes that existed when it joined.
            members: machines.filter { $0.id.rawValue <= max(first, machine.id.rawValue) }.map {
                NodeOptions.Member(id: $0.id, address: "10.0.0.\($0.id):7000")
            }, commands: .standard, release: .current)
        if let slots {
            let all = machines.map { NodeOptions.Member(id: $0.id, address: "10.0.\($0.id.shard).\($0.id.rawValue % 100):7000") }
            options.slots = slots
            options.members = all.filter { $0.id.shard == machine.id.shard }
            options.otherShards = all.filter { $0.id.shard != machine.id.shard }
        }
        options.log.segmentBytes = 1 << 18
        configure(&options)
        machine.node = try Node(
            options: options, identity: NodeIdentity(clusterID: clusterID, nodeID: machine.id, salt: 7),
            recovering: machine.disk, now: clocks(machine), entropy: UInt64(machine.id.rawValue) * 977 + now.instant.nanoseconds,
            into: &machine.effects)
    }

    /// Starts another node with an empty disk. The test adds it to the cluster with KV.MEMBER ADD.
    func join() throws -> Machine {
        let machine = Machine(NodeID(UInt32(machines.count + 1)))
        machines.append(machine)
        try start(machine)
        return machine
    }

    /// Sends one command on a new connection and returns the reply.
    func ask(_ command: String, _ machine: Machine, milliseconds: Int = 20) -> String {
        let client = connect(machine)
        send(command + "\r\n", client, machine)
        run(milliseconds: milliseconds)
        defer { disconnect(client, machine) }
        return take(client, machine)
    }

    // MARK: clients

    func connect(_ machine: Machine, from host: String = "10.9.9.9", to listener: ClientListener = .ordinary) -> ConnectionID {
        let id = ConnectionID(nextClient)
        nextClient += 1
        let opened = NodeEvent.clientOpened(id, address: "\(host):\(id.rawValue)", local: "127.0.0.1:7000", listener: listener)
        deliver(opened, to: machine)
        if !confirmsLogins { machine.node?.confirmUsers(for: id) }
        return id
    }

    func send(_ text: String, _ client: ConnectionID, _ machine: Machine) {
        Array(text.utf8).withView { deliver(.clientBytes(client, $0), to: machine) }
    }

    func disconnect(_ client: ConnectionID, _ machine: Machine) {
        deliver(.clientClosed(client), to: machine)
    }

    /// The client closes its connection gracefully, before it has received the last `unacknowledged` bytes of output.
    func closeInOrder(_ client: ConnectionID, _ machine: Machine, unacknowledged: Int = 0) {
        for event in [NodeEvent.clientAcknowledged(client, unacknowledged: unacknowledged), .clientInputEnded(client)] {
            deliver(event, to: machine)
        }
    }

    /// Makes a client in `deaf` read its buffered replies and resume reading.
    func hear(_ client: ConnectionID, _ machine: Machine) {
        deaf.remove(client.rawValue)
        guard let output = machine.node?.output(of: client) else { return }
        machine.received[client.rawValue, default: []] += output.view.array
        output.consume(output.count)
    }

    /// What a client has received since the last call.
    func take(_ client: ConnectionID, _ machine: Machine) -> String {
        String(decoding: machine.received.removeValue(forKey: client.rawValue) ?? [], as: UTF8.self)
    }

    // MARK: running

    /// Runs turns until the cluster is idle, without advancing time.
    func settle(rounds: Int = 200) { settle(rounds: rounds, wakingAll: true) }

    private func settle(rounds: Int = 200, wakingAll: Bool) {
        for round in 0..<rounds {
            var moved = false
            for index in machines.indices where wakingAll && round == 0 || isAwake(machines[index]) {
                if step(index) { moved = true }
            }
            if !moved { return }
        }
    }

    private func isAwake(_ machine: Machine) -> Bool {
        machine.wakeTime ?? now.instant <= now.instant || !machine.operations.isEmpty
    }

    /// Runs one machine and its disk in isolation. No network output is delivered.
    func runAlone(_ index: Int, until isDone: (Node) -> Bool, rounds: Int = 200) {
        let machine = machines[index]
        for _ in 0..<rounds {
            guard let node = machine.node, !isDone(node) else { return }
            now.instant = now.instant + .microseconds(500)
            now.wall.microseconds += 500
            deliver(.turnEnded, to: machine)
            let operations = machine.operations + machine.effects.disk
            machine.operations = []
            machine.effects.disk = []
            for operation in operations { perform(operation, machine) }
        }
    }

    /// Advances time in steps of one millisecond, and settles after each.
    ///
    /// As in the server, an idle node sleeps until its deadline. All nodes run in the first step, because the test may have
    /// changed anything, and in the last, so that they know the time.
    func run(milliseconds: Int, until isDone: () -> Bool = { false }) {
        for millisecond in 0..<milliseconds {
            if isDone() { return }
            now.instant = now.instant + .milliseconds(1)
            now.wall.microseconds += 1000
            settle(wakingAll: millisecond == 0 || millisecond == milliseconds - 1)
        }
    }

    private func step(_ index: Int) -> Bool {
        let machine = machines[index]
        guard let node = machine.node, machine.exit == nil, !paused.contains(index) else { return false }
        deliver(.turnEnded, to: machine)
        machine.wakeTime = node.nextDeadline
        // A node that asks for its next turn at once has not settled.
        return carryOut(index) || (machine.wakeTime ?? node.nextDeadline) <= now.instant
    }

    /// Delivers bytes to the other end of a machine's link.
    func transmit(_ bytes: [UInt8], from index: Int, on link: PeerLinkID) {
        guard let other = wires["\(index)/\(link.rawValue)"], !silent.contains(index), !silent.contains(other.machine) else {
            return
        }
        let machine = machines[other.machine]
        didTransmit(machines[index], machine, bytes)
        bytes.withView { deliver(.peerBytes(other.link, $0), to: machine) }
    }

    private func carryOut(_ index: Int) -> Bool {
        let machine = machines[index]
        guard let node = machine.node else { return false }
        let effects = machine.effects
        machine.effects.removeAll()
        var moved = false
        machine.lines += effects.log.map(\.message)
        for (request, response) in effects.answers { machine.answers[request] = response }
        if let exit = effects.exit { machine.exit = exit }
        for link in effects.peerOutput {
            guard let output = node.output(of: link), !output.isEmpty else { continue }
            var bytes: [UInt8] = []
            output.take { bytes += $0.rawBuffer }
            moved = true
            transmit(bytes, from: index, on: link)
        }
        for (client, isEnabled) in effects.reading {
            if isEnabled { unread.remove(client.rawValue) } else { unread.insert(client.rawValue) }
        }
        machine.awaited += effects.awaitOutput
        for client in effects.clientOutput where !deaf.contains(client.rawValue) {
            guard let output = node.output(of: client), !output.isEmpty else { continue }
            machine.received[client.rawValue, default: []] += output.view.array
            output.consume(output.count)
            moved = true
        }
        for client in effects.awaitArrival where gone.contains(client.rawValue) {
            deliver(.clientOutputLost(client), to: machine)
            machine.awaited.removeAll { $0.connection == client }
        }
        let awaited = machine.awaited
        func hasLeft(_ one: (connection: ConnectionID, through: Int)) -> Bool? {
            node.output(of: one.connection).map { $0.isEmpty || $0.passed >= one.through }
        }
        machine.awaited = awaited.filter { hasLeft($0) == false }
        for one in awaited where hasLeft(one) == true {
            deliver(.clientOutputSent(one.connection), to: machine)
            moved = true
        }
        machine.operations += effects.disk
        if isDiskRunning && !machine.operations.isEmpty {
            let operations = machine.operations
            machine.operations = []
            for operation in operations {
                if holds(machine, operation.action) {
                    machine.operations.append(operation)
                } else {
                    perform(operation, machine)
                    moved = true
                }
            }
        }
        for (client, _) in effects.closeClients {
            machine.closed.insert(client.rawValue)
            deliver(.clientClosed(client), to: machine)
        }
        for link in effects.closePeers { cut(index, link) }
        for peer in effects.dial {
            dial(index, peer)
            moved = true
        }
        if machine.exit != nil { endLinks(of: index) }
        return moved
    }

    private func perform(_ operation: DiskOperation, _ machine: Machine) {
        switch operation.action {
        case .read(let name, _, _) where refusesReads(name): refuse(operation, machine, "can't read \(name): Input/output error")
        case .extend where refusesGrowingFiles, .publish where refusesGrowingFiles: refuse(operation, machine)
        case .extend(let name, _, let block) where refuses(name) || block.buffer.count > machine.roomForGrowing:
            refuse(operation, machine)
        case .publish(let name) where machine.disk.files[name.temporary] == nil:
            refuse(operation, machine, "there is no such file")
        case .read(let name, let offset, _):
            machine.reads.append((name, offset))
            machine.disk.perform(operation.action).withView { deliver(.diskRead(number: operation.number, $0), to: machine) }
        default:
            machine.disk.perform(operation.action)
            if case .extend(_, _, let block) = operation.action { machine.roomForGrowing -= block.buffer.count }
            if case .publish(let name) = operation.action { published(machine, name) }
            deliver(.diskCompleted(number: operation.number), to: machine)
        }
    }

    private func refuse(_ operation: DiskOperation, _ machine: Machine, _ reason: String = "the disk is full") {
        deliver(.diskRefused(number: operation.number, reason: reason), to: machine)
    }

    private func dial(_ index: Int, _ peer: NodeID) {
        let target = machines.firstIndex { $0.id == peer } ?? Int(peer.rawValue) - 1
        let isSevered = severed.contains { $0 == (min(index, target), max(index, target)) }
        guard machines[target].node != nil, !isSevered, !silent.contains(index), !silent.contains(target) else {
            deliver(.peerDialFailed(to: peer, reason: "refused"), to: machines[index])
            return
        }
        let (mine, theirs) = (PeerLinkID(nextLink), PeerLinkID(nextLink + 1))
        nextLink += 2
        wires["\(index)/\(mine.rawValue)"] = (target, theirs)
        wires["\(target)/\(theirs.rawValue)"] = (index, mine)
        deliver(.peerAccepted(theirs, address: "10.0.0.\(index + 1):1"), to: machines[target])
        deliver(.peerDialled(mine, to: peer), to: machines[index])
    }

    /// Closes a link and notifies both sides.
    private func cut(_ index: Int, _ link: PeerLinkID) {
        deliver(.peerClosed(link), to: machines[index])
        if let other = wires.removeValue(forKey: "\(index)/\(link.rawValue)") {
            wires["\(other.machine)/\(other.link.rawValue)"] = nil
            if silent.contains(index) || silent.contains(other.machine) { return }
            deliver(.peerClosed(other.link), to: machines[other.machine])
        }
    }

    /// Closes the links between two machines.
    func disconnect(_ one: Int, _ other: Int) {
        for (key, end) in wires.sorted(by: { $0.key < $1.key }) where key.hasPrefix("\(one)/") && end.machine == other {
            guard let link = UInt64(key.drop { $0 != "/" }.dropFirst()) else { continue }
            cut(one, PeerLinkID(link))
        }
    }

    /// Crashes a machine. Its pending disk operations are lost.
    func crash(_ index: Int) {
        machines[index].node = nil
        machines[index].effects = NodeEffects()
        machines[index].operations = []
        machines[index].received = [:]
        machines[index].awaited = []
        endLinks(of: index)
    }

    /// Closes the links of a process that has exited.
    private func endLinks(of index: Int) {
        for (key, other) in wires.sorted(by: { $0.key < $1.key }) where key.hasPrefix("\(index)/") {
            wires[key] = nil
            wires["\(other.machine)/\(other.link.rawValue)"] = nil
            deliver(.peerClosed(other.link), to: machines[other.machine])
        }
    }

    var leader: Int? { machines.firstIndex { $0.node?.raft.role == .leader && $0.node?.raft.canServe == true } }

    /// Runs until a leader can serve.
    func elect() -> Int {
        run(milliseconds: 5000) { leader != nil }
        return leader ?? -1
    }
}
