import Base
import Database
import Node

/// An operator who keeps moving slots, and adds and removes the last shard. The other applications must not notice.
final class ReshardingApplication: Application {
    override class var name: String { "moves" }

    /// By client: what it sends next, after it has seen the status of its node's shard.
    private var plans: [Int: [String]] = [:]
    /// The highest epoch that any node has shown.
    private var epoch: UInt64 = 0
    /// From then on the operator empties and removes the last shard.
    private var shrinksAt: Instant = .never

    override func addClients() {
        if !options.movesSlots { return }
        let client: Client = addClients(2)[0]
        if options.removesShard { shrinksAt = time + client.random.duration(in: Nanoseconds(0)...options.duration) }
    }

    override func pause(of client: Client) -> Nanoseconds { plans[client.index] == nil ? options.movePause : .microseconds(100) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if let words = plans.removeValue(forKey: client.index) {
            // The answer depends on what has happened since the status, so any is correct.
            return send(["KV.SHARD"] + words, from: client, to: buffer) { [unowned self, unowned client] _ in leave(client) }
        }
        send(["KV.SHARD", "STATUS"], from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            guard let elements = reply?.elements else { return leave(client) }
            var status: [String: String] = [:]
            for index in stride(from: 0, to: elements.count - 1, by: 2) {
                status[elements[index].text ?? ""] = elements[index + 1].text ?? elements[index + 1].wholeNumber.map { "\($0)" }
            }
            plans[client.index] = plan(status, &client.random)
            if plans[client.index] == nil { leave(client) }
        }
    }

    private func leave(_ client: Client) {
        if phase != .safety { return }
        client.nextMachine = client.random.index(below: machines.count)
        connections.disconnect(client)
    }

    private func plan(_ status: [String: String], _ random: inout RandomGenerator) -> [String]? {
        guard let shard = status["shard"].flatMap({ Int($0) }), let count = status["shards"].flatMap({ Int($0) }),
            let own = status["slots"].flatMap(SlotSet.init(text:)), phase == .safety
        else { return nil }
        let (last, isShrinking): (Int, Bool) = (options.shardCount - 1, time >= shrinksAt)
        if status["status"] == "unsharded" { return world.awaitsRules && options.seed % 3 == 0 ? nil : ["ENABLE"] }
        if shard == 0 && count == last && options.addsShard && !isShrinking && allKnowSharding { return ["ADD", "\(last)"] }
        if !["none", "finished"].contains(status["move-phase"]) { return random.chance(1, in: 12) ? ["ABORT"] : nil }
        if isShrinking && shard == last && own.isEmpty { return ["REMOVE"] }
        let targets: [Int] = (0..<count).filter { $0 != shard && !(isShrinking && $0 == last) }
        if own.isEmpty || targets.isEmpty || world.awaitsRules || time < world.movesWaitUntil { return nil }
        let slots: SlotSet = isShrinking && shard == last ? own : draw(from: own, &random)
        return [
            "MOVE", "\(slots)", "\(random.choice(of: targets))", "MAXPAUSE", random.choice(of: ["5", "100", "1000", "1000"]),
        ]
            + (random.chance(1, in: 8) ? ["RATE", "\(slowRate)"] : [])
    }

    /// In bytes per second. A move must still end before the run does, also if `BallastWorkload` has filled the shard.
    private var slowRate: Int { 20_000 + (options.memoryLimit ?? 0) / 4 }

    /// As `kvctl` does, the operator adds no shard while a node may still send FLUSHALL to shard 0 alone.
    private var allKnowSharding: Bool {
        world.group(.first).allSatisfy { $0.node?.machine.isBlank != false || $0.node?.machine.shard != nil }
    }

    /// A part of the slots, so that no shard collects them all, or only one that the applications use.
    private func draw(from own: SlotSet, _ random: inout RandomGenerator) -> SlotSet {
        let rules: [PlacementRule] = world.leader()?.node?.machine.internals.rules.all ?? world.rules
        let used: [[UInt8]] = (tags + tags + otherTags).map { Array($0.utf8) }
        let busy: [Int] = (used.map { World.slot(of: $0, rules) } + rules.compactMap(\.tag).map { World.slot(of: $0) }).filter(
            own.contains)
        if !busy.isEmpty && random.chance(1, in: 2) {
            let slot: Int = random.choice(of: busy)
            return SlotSet([slot..<slot + 1])
        }
        if random.chance(1, in: 12) { return own }
        let first: Int =
            own.ranges[0].lowerBound + random.index(below: own.ranges[own.ranges.count - 1].upperBound - own.ranges[0].lowerBound)
        let window: Range<Int> = first..<first + 1 + random.index(below: KeySlot.count / options.shardCount)
        let part: SlotSet = SlotSet(own.ranges.filter(window.overlaps).map { $0.clamped(to: window) })
        return part.isEmpty ? SlotSet([own.ranges[0]]) : part
    }

    // MARK: checks

    /// Call after a node's turn.
    func observe(_ machine: Machine) {
        guard let newest = machine.node?.machine.shard?.record.slots.epoch, newest > epoch else { return }
        world.statistics.moves += Int(newest - epoch)
        epoch = newest
    }

    /// Call after the healing. Once the shards agree on which of them are in the cluster, it switches the others off.
    func finishLayout(_ crashes: CrashInjector) throws(Violation) -> Bool {
        guard options.addsShard || options.removesShard else { return true }
        guard let count = world.leader()?.node?.shardCount else { return false }
        for node in machines.compactMap(\.node) where node.id.shard.rawValue < count {
            let status: ShardRecord.Status = node.machine.shard?.record.status ?? .member
            if node.shardCount != count || status != .member || node.raft.appliedIndex != node.lastIndex { return false }
        }
        for machine in machines where machine.shard.rawValue >= count && !machine.isGone {
            machine.isGone = true
            if machine.isUp { try crashes.crash(machine, mode: .any, losesPower: false) }
        }
        world.shards = Array(options.shards.prefix(count))
        return true
    }

    override func checkFinalState() throws(Violation) {
        let maps: [SlotMap] = world.shards.compactMap { world.finalState(of: $0).shard?.record.slots }
        if maps.contains(where: { $0 != maps[0] }) { throw Violation(.placement, "the shards have different slot maps: \(maps)") }
        for (shard, state) in zip(world.shards, world.finalStates) {
            for database in 0..<Execution.databases {
                var foreign: [UInt8]?
                state.forEachEntry(database) { if world.owner(of: $0.key.array, in: [state]) != shard { foreign = $0.key.array } }
                // The fault `corruptReplica` adds a key to any shard.
                if let foreign, foreign != Array("stray".utf8) {
                    throw Violation(.placement, "shard \(shard) has kept the key \(abbreviated(foreign)) of another")
                }
            }
        }
    }
}
