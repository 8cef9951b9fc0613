import Base
import Node

/// Clock jumps and drift, and checks of their effect on the log's time.
extension Simulation {
    func disturbClock(_ kind: FaultKind) {
        var machine = faultRandom.choice(of: machines)
        if kind == .wallJump {
            // In every other run, only a minority of the clocks is ever wrong.
            let wrong = machines.filter(\.clock.wasSet)
            if options.seed % 2 == 0, (wrong.count + 1) * 2 >= machines.count, let first = wrong.first { machine = first }
            machine.clock.wasSet = true
            let bound = faultRandom.choice(of: [1_000, 1_000_000, 3_600_000_000] as [UInt64])
            machine.clock.wallOffset += Int64(faultRandom.next(below: 2 * bound)) - Int64(bound)
            latestWallOffset = max(latestWallOffset, machine.clock.wallOffset)
        } else {
            machine.clock.setDrift(Int64(faultRandom.next(below: 100_000)) - 50_000, at: time)
            machine.wakeAt = .never
            scheduleWake(machine)
        }
    }

    /// Checks that a key reported as expired has expired in the log. A key that expired only by some node's clock would reappear
    /// under a leader whose clock is slower.
    func judgeGone(_ number: Int, sentAt: Instant, _ client: Client) throws(Violation) {
        guard options.asksLifetimes, expiries.wasSet(number, before: sentAt),
            case .server(let index, let run, _) = client.link?.ends[1], machines[index].run == run,
            let state = machines[index].node?.machine, !state.isSuspended,
            StateReader(state).ask([Array("EXISTS".utf8), expiries.name(number)]) != .integer(0)
        else { return }
        throw Violation(
            .expiry,
            "node \(machines[index].id) has said that \(abbreviated(expiries.name(number))) is gone, and by its log it is there")
    }

    /// While only a minority of clocks has jumped, the log's time must not be far ahead of the correct clocks. Otherwise keys
    /// would expire early.
    func observeTime(_ machine: Machine, _ node: Node) throws(Violation) {
        guard phase == .safety, node.hasFirstMembers, machines.count(where: \.clock.wasSet) * 2 < options.nodeCount,
            let latest = machines.lazy.filter({ !$0.clock.wasSet }).map({ $0.clock.now(at: self.time).wall }).max()
        else { return }
        // Jumps of up to a second may hide in a slow round trip, and monotonic clocks drift by up to 5%.
        let bound = 2_000_000 + Int64(time.nanoseconds / 20_000)
        let ahead = node.machine.time.microseconds - latest.microseconds
        if ahead > bound {
            throw Violation(.expiry, "the log's time at node \(machine.id) is \(ahead / 1000) ms ahead of all right clocks")
        }
    }
}
