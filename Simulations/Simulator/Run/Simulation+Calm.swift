import Base
import Consensus

/// A time in which a minority is down and nothing else fails.
struct Calm {
    var absent: [Int]
    var since: Instant
}

/// A majority is enough, in whatever state the faults have left it. When all heals at the end of a run, a node that comes back may hide that the others were stuck.
extension Simulation {
    func beginCalm() throws(Violation) {
        guard machines.count >= 3, !options.changesMembers, beginning == nil,
            machines.allSatisfy({ $0.hasLog && !$0.hasForgotten && !$0.isSpoiled })
        else { return }
        // Mostly the one that leads; where it stays, all have to find back to it.
        var order = Array(machines.indices)
        faultRandom.permute(&order)
        if let leader = leader(), let place = order.firstIndex(of: leader.index) {
            order.swapAt(faultRandom.chance(2, in: 3) ? 0 : order.count - 1, place)
        }
        let absent = Array(order.prefix((machines.count - 1) / 2))
        for index in absent { try crash(machines[index], mode: .any, losesPower: true) }
        calm = Calm(absent: absent, since: time)
        (crashesAtNextReply, networkSlowness) = (0, 1)
        healPartition()
        for machine in machines {
            recoverDisk(machine)
            (machine.disk.capacity, machine.slowLink) = (.max, nil)
            (machine.pausedUntil, machine.busyUntil) = (time, min(machine.busyUntil, time))
            if machine.isUp { requestTurn(machine, at: time) }
        }
        try continueCalm()
    }

    func continueCalm() throws(Violation) {
        guard let calm else { return check(false, "a calm is looked after while it lasts") }
        let present = machines.filter { !calm.absent.contains($0.index) }
        for machine in present where !machine.isUp { try start(machine) }
        let isOverdue = time - calm.since > options.stallBound
        // A node that has yet to get its vote back is no part of a majority; nor is a new one that has never met those that are away (docs/internals/standing.md).
        let isShort = present.contains { machine in
            guard let raft = machine.node?.raft else { return machine.refusal != nil }
            return raft.isReturning || isOverdue && raft.awaitsAllMembers
        }
        if isShort || leader().map({ leader in present.allSatisfy { $0.node?.raft.leader == leader.id } }) == true {
            self.calm = nil
            for index in calm.absent { scheduleRestart(machines[index], after: faultSpan()) }
        } else if isOverdue {
            throw Violation(
                .liveness,
                "nodes \(present.map(\.id)) are a majority, have been well since \(seconds(calm.since)), and agree on no leader")
        } else {
            queue.schedule(.calm, at: time + .milliseconds(10))
        }
    }
}
