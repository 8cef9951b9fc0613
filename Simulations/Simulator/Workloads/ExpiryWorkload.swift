import Base
import Database
import Node

/// Sets and reads keys with a TTL, and checks when they expire.
final class ExpiryWorkload: Component {
    private(set) var expiries: ExpiryChecker

    override init(_ world: World) {
        expiries = world.startingPoint == nil ? ExpiryChecker() : ExpiryChecker(prefix: "expiring:\(world.options.seed):")
        super.init(world)
    }

    /// The real time, which includes the time for which the world was suspended. All times of `expiries` are of this kind.
    private var realTime: Instant { time + world.skippedTime }

    /// How much the log's time may differ from the real time; nil once a wall clock has jumped.
    private var slack: Nanoseconds? {
        world.jumpedMicroseconds > 0 || world.skippedTime != world.suspendedTime ? nil : .microseconds(options.wallOffsetMax)
    }

    /// Whether the TTL of every key has ended, with a margin for the differences between wall clocks.
    var haveAllExpired: Bool { realTime >= expiries.lastEnd + .milliseconds(200) }

    /// Whether the state still has a key that must expire before the run ends.
    func hasKeys(in state: StateMachine) -> Bool { state.expiringKeyCount(0) != 0 }

    func sendExpiry(_ client: Client, _ buffer: ByteBuffer) {
        // After an outage, a write would advance the log's time before the read.
        let hasReconnected: Bool = client.link?.pipes[0].isUnused == true
        if expiries.count == 0 || client.random.chance(1, in: 3) && !hasReconnected {
            let value = Array(client.nextToken().utf8)
            let lifetime = client.random.duration(in: .milliseconds(20)...Nanoseconds.milliseconds(1_500)).rawValue / 1_000_000
            let number = expiries.set(value: value, lifetime: .milliseconds(lifetime), at: realTime)
            let words = [Array("SET".utf8), expiries.name(number), value, Array("PX".utf8), Array(String(lifetime).utf8)]
            client.send(words, .expirySet(number), to: buffer)
        } else {
            let number = max(0, expiries.count - 1 - client.random.index(below: 5))
            if options.sendsPTTL {
                let expectation = Client.Expectation.lifetime(
                    number, sentAt: realTime, elections: Int(world.statistics.elections))
                client.send([Array("PTTL".utf8), expiries.name(number)], expectation, to: buffer)
            }
            client.send([Array("GET".utf8), expiries.name(number)], .expiryGet(number, sentAt: realTime), to: buffer)
        }
    }

    func sendExpiryAudit(_ client: Client, _ buffer: ByteBuffer) {
        for number in 0..<expiries.count {
            client.send([Array("GET".utf8), expiries.name(number)], .expiryGet(number, sentAt: realTime), to: buffer)
        }
    }

    /// Checks that a key reported as expired has expired in the log. A key that expired only by some node's clock would reappear
    /// under a leader whose clock is slower.
    private func checkExpired(_ number: Int, sentAt: Instant, _ client: Client) throws(Violation) {
        guard options.sendsPTTL, expiries.wasSet(number, before: sentAt),
            case .server(let index, let generation, _) = client.link?.ends[1], machines[index].generation == generation,
            let state = machines[index].node?.machine, !state.isSuspended,
            !expiries.name(number).withView(state.internals.keyspaces[0].hides),
            StateReader(state).ask([Array("EXISTS".utf8), expiries.name(number)]) != .integer(0)
        else { return }
        // A node that has not applied a move yet may know the new owner already, and forward the read there.
        let epoch: UInt64 = state.shard?.record.slots.epoch ?? .max
        let lacksMove: Bool = machines.contains { $0.node?.machine.shard?.record.slots.epoch ?? 0 > epoch }
        let lacksRules: Bool = machines.contains {
            $0.node?.machine.internals.rulesGeneration ?? 0 > state.internals.rulesGeneration
        }
        if world.tolerates(.expiredInNewOwner, if: lacksMove || lacksRules) { return }
        throw Violation(
            .expiry,
            "node \(machines[index].id) reported \(abbreviated(expiries.name(number))) as expired, but its state still has the key"
        )
    }

    /// While only a minority of clocks has jumped, the log's time must not be far ahead of the correct clocks. Otherwise keys
    /// would expire early.
    func observeTime(_ machine: Machine, _ node: Node) throws(Violation) {
        // The bound below assumes a drift that this fault exceeds.
        if options.planted == .driftBeyondBound { return }
        let group: [Machine] = world.group(machine.shard)
        guard phase == .safety, node.hasFirstMembers, group.count(where: \.clock.wasSet) * 2 < options.nodeCount,
            let latest = group.lazy.filter({ !$0.clock.wasSet }).map({ $0.clock.now(at: self.time).wall }).max()
        else { return }
        // Jumps of up to a second may hide in a slow round trip, and monotonic clocks drift by up to 5%.
        let bound = 2_000_000 + Int64(time.nanoseconds / 20_000)
        let ahead = node.machine.time.microseconds - latest.microseconds
        if ahead > bound {
            throw Violation(.expiry, "the log's time at node \(machine.id) is \(ahead / 1000) ms ahead of all correct clocks")
        }
    }

    func takeExpirySet(_ number: Int, _ reply: Reply) throws(Violation) {
        if reply == .ok {
            expiries.acknowledged(number, by: options.movesSlots ? nil : world.owner(of: expiries.name(number)), at: realTime)
        } else if world.isRefusal(reply) {
            expiries.refused(number)
        } else {
            throw Violation(.reply, "SET with PX is answered with \(reply)")
        }
    }

    func takeExpiryGet(_ number: Int, _ reply: Reply, sentAt: Instant, _ client: Client) throws(Violation) {
        if world.isRefusal(reply) { return }
        let seen = options.planted == .expireEarly && world.triggersPlantedBug() ? .null : reply
        // docs/internals/read-path.md allows 100 ms.
        try expiries.read(number, seen, sentAt: sentAt, at: realTime, slack: slack, lateness: .milliseconds(102))
        world.tolerates(
            slack == nil ? .jumpedClock : .overdueKey, if: slack == nil || reply != .null && expiries.isDue(number, at: sentAt))
        if reply == .null { try checkExpired(number, sentAt: sentAt, client) }
    }

    func takePTTL(_ number: Int, _ reply: Reply, sentAt: Instant, elections: Int) throws(Violation) {
        if world.isRefusal(reply) { return }
        // A different leader uses a different clock.
        let isOneClock = phase == .safety && slack != nil && elections == world.statistics.elections
        try expiries.lifetime(number, reply, sentAt: sentAt, at: realTime, clock: isOneClock ? elections : nil, slack: slack)
    }
}
