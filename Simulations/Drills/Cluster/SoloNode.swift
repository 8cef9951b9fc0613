import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// Drives one real node whose peers and clients a drill plays. Turns, sockets and the disk take no time, so deadlines are exact.
final class SoloNode {
    let world: World
    var options: NodeOptions = .template
    let disk: SimulatedDisk
    private(set) var node: Node!
    /// Sees the effects of each turn, and may pass the input of the next one.
    var observe: (NodeEffects) -> Void = { _ in }
    var isDiskStalled: Bool = false
    /// The error of the node's wall clock, in microseconds.
    private var wallError: Int64 = 0
    /// The monotonic time that has passed in addition to the simulated time.
    var skipped: Nanoseconds = .milliseconds(100_000)
    private var isLogStalled: Bool = false
    var turnCount: Int = 0
    private var operations: [DiskOperation] = []
    private var effects: NodeEffects = NodeEffects()
    private var hasInput: Bool = false
    private var isUp: Bool = false

    init(_ world: World) {
        self.world = world
        disk = world.machines[0].disk
        (options.clusterID, options.log, disk.durable) = (world.machines[0].identity.clusterID, world.options.log, nil)
        (options.digestCheckInterval, options.release.name) = (nil, "own")
    }

    var instant: Instant { world.time + skipped }
    var trueWall: Int64 { SimulatedClock.epoch + Int64(instant.nanoseconds / 1000) }
    private var now: Now { Now(instant: instant, wall: WallTime(microseconds: trueWall + wallError)) }

    /// Changes an option for the next start, or the machine at once. Times are in milliseconds.
    func set(_ name: String, _ value: UInt64) {
        let (count, span): (Int, Nanoseconds) = (Int(truncatingIfNeeded: value), Nanoseconds(value &* 1_000_000))
        switch name {
        case "id": options.id = NodeID(UInt32(value))
        case "members":
            options.members = (1...count).map { NodeOptions.Member(id: options.id.shard.node($0), address: "node\($0):1") }
        case "ownHostBytes": options.members[0].address = (count == 0 ? "0.0.0.0" : filler("h", count: count)) + ":1"
        // Such narrow ranges leave nothing to chance.
        case "timeout": (options.raft.electionTimeoutMin, options.raft.electionTimeoutMax) = (span, span + Nanoseconds(1))
        case "lostLeader": (options.raft.lostLeaderDelayMin, options.raft.lostLeaderDelayMax) = (span, span + Nanoseconds(1))
        case "thrifty": options.raft.thrifty = value == 1
        case "window": options.raft.inFlightMax = count
        case "batchFrames": options.raft.thriftyBatchFrames = count
        case "appendBytes": options.raft.appendBytesMax = count
        case "cacheBytes": options.raft.cacheBytesMax = count
        case "spareCacheBytes": options.raft.spareCacheBytesMax = count
        case "uncommittedBytes": options.raft.uncommittedBytesMax = count
        case "reads": options.raft.readsMax = count
        case "batchBytes": options.limits.batchBytesMax = count
        case "entryBytes": options.limits.entryBytesMax = count
        case "proposalBytes": options.limits.proposalWindowBytes = count
        case "sharedBytes": options.limits.sharedPayloadBytesMin = count
        case "outputBytes": options.limits.peerOutputBytesMax = count
        case "scriptQuota": options.scriptQuota = count
        case "tailBytes": options.stateFiles.tailBytes = count
        case "versions": options.release.semantics = Array(NodeOptions.template.release.semantics.prefix(count))
        case "protected": options.access.protectsNewCluster = value == 1
        case "shards": options.slots = SlotMap(shardCount: count)
        case "damaged": options.damagedFiles = value == 1 ? "aside" : nil
        case "clientPort": (options.server.clientAddress, options.server.clientPort) = ("node", UInt16(value))
        case "httpPort": options.server.listeners.http = ClientAddress(text: "node:\(value)")
        case "freeMemory":
            var sample: MemorySample = MemorySample()
            sample.privateFreeBytes = count
            handle(.memory(sample))
        case "logStalled": isLogStalled = value == 1
        case "clock": wallError = Int64(count) * 1000
        case "unreadable": disk.speed.failedReadsOneIn = value
        default: unreachable("'\(name)' is a setting")
        }
    }

    /// Starts the node. A running one crashes first, and loses its writes in flight.
    func start(entropy: UInt64) throws(Violation) {
        let identity: NodeIdentity = NodeIdentity(clusterID: options.clusterID, nodeID: options.id, salt: world.options.seed)
        disk.forgetPending()
        disk.install(NodeIdentity.fileName, bytes: identity.encode())
        (operations, effects, hasInput, isUp, options.raft.id) = ([], NodeEffects(), false, true, options.id)
        do throws(StorageError) {
            node = try Node(options: options, identity: identity, recovering: disk, now: now, entropy: entropy, into: &effects)
        } catch { throw Violation(.recovery, "the node does not start: \(error)") }
        try executeEffects()
    }

    func handle(_ event: NodeEvent) {
        hasInput = true
        if isUp { node.handle(event, now: now, into: &effects) }
    }

    func requestTurn() { hasInput = true }

    func completeDiskOperations() throws(Violation) {
        for operation in exchange(&operations, with: []) {
            if isLogStalled, case .write = operation.action {
                operations.append(operation)
                continue
            }
            let number: UInt64 = operation.number
            switch try disk.complete(number: number) {
            case .done: handle(.diskCompleted(number: number))
            case .read(_, let bytes): bytes.withView { handle(.diskRead(number: number, $0)) }
            case .refused, .unreadable: handle(.diskRefused(number: number, reason: SimulatedDisk.readError))
            }
        }
    }

    /// Runs the turns that are due now.
    func settle() throws(Violation) {
        for _ in 0..<100 {
            if isUp && !hasInput && !isDiskStalled { try completeDiskOperations() }
            guard isUp, exchange(&hasInput, with: false) || node.nextDeadline <= instant else { return }
            turnCount += 1
            node.handle(.turnEnded, now: now, into: &effects)
            try executeEffects()
        }
        throw Violation(.driverContract, "the node keeps asking for turns")
    }

    /// Runs the node at its deadlines. Returns whether `isDone` became true before the time was up.
    @discardableResult func run(through end: Instant, until isDone: () -> Bool = { false }) throws(Violation) -> Bool {
        while isUp, !isDone(), node.nextDeadline <= end {
            world.time = world.time + (node.nextDeadline - instant)
            try settle()
        }
        if !isDone() { world.time = world.time + (end - instant) }
        return isDone()
    }

    private func executeEffects() throws(Violation) {
        let done: NodeEffects = exchange(&effects, with: NodeEffects())
        for operation in done.disk { _ = try disk.submit(operation, at: world.time) }
        operations += done.disk
        isUp = done.exit == nil
        observe(done)
    }
}
