import Base
import Consensus
import Storage

/// A period in which every new leader fails soon after its election (`FaultKind.huntLeaders`).
struct Hunt {
    var until: Instant
    /// The longest time that a leader survives.
    var grace: Nanoseconds
    /// Whether each leader is isolated (until the next one is) instead of crashed, which makes logs diverge.
    var isolates: Bool
}

/// Fault injection in the safety phase.
extension Simulation {
    /// Injects the next fault and schedules the one after it.
    func strikeNext() throws(Violation) {
        guard phase == .safety else { return }
        queue.schedule(.fault, at: time + faultRandom.exponential(mean: options.faultInterval))
        // Other faults would disturb a scripted scenario or a liveness phase.
        if !maySpring { return }
        if options.lurksOneIn > 0, !armed.isArmed(.logLine), faultRandom.chance(1, in: options.lurksOneIn) {
            armed.arm(.logLine)
            return
        }
        try strikeDrawn()
    }

    /// Injects one random fault, and any that coincide with it.
    func strikeDrawn() throws(Violation) {
        repeat {
            try strike(drawFault())
        } while maySpring && options.coincidesOneIn > 0 && faultRandom.chance(1, in: options.coincidesOneIn)
    }

    private func drawFault() -> FaultKind {
        var draw = faultRandom.next(below: options.faultWeights.reduce(0) { $0 + $1.weight })
        for (kind, weight) in options.faultWeights {
            if draw < weight { return kind }
            draw -= weight
        }
        unreachable("a draw is below the sum of the weights")
    }

    private func strike(_ kind: FaultKind) throws(Violation) {
        if statistics.faults >= options.faultsMax { return }
        statistics.faults += 1
        note("fault: \(kind.rawValue)")
        switch kind {
        case .crashNode, .crashLeader, .crashAll, .crashAfterReply, .huntLeaders, .restartLoop, .orderlyRestart:
            try strikeNodes(kind)
        case .figure8, .doubleVote, .olderDisk, .lostTail, .forgottenCopy: try plot(kind)
        case .emptyDisk: if let machine = anyUp() { try emptyDisk(of: machine) }
        case .splitGroups, .isolateNode, .isolateLeader, .oneWay, .bridge: divide(kind)
        case .resetLink, .resetNode, .resetClients: resetSome(kind)
        case .pauseNode: if let machine = anyUp() { pause(machine) }
        case .pauseLeader: if let machine = leader() ?? anyUp() { pause(machine) }
        case .wallJump, .drift: disturbClock(kind)
        case .slowDisk:
            let machine = faultRandom.choice(of: machines)
            machine.disk.slowness = faultRandom.choice(of: [3, 20, 100])
            queue.schedule(.diskRecovers(machine: machine.index), at: time + faultSpan())
        case .fullDisk:
            let machine = faultRandom.choice(of: machines)
            let full = machines.count { $0.disk.capacity != .max && $0 !== machine }
            // Usually keep full disks a minority, because the cluster refuses writes while too many are full.
            if full >= (machines.count - 1) / 2 && !faultRandom.chance(1, in: 3) { return }
            machine.disk.capacity = machine.disk.usedBytes
            queue.schedule(.diskHasRoom(machine: machine.index), at: time + Nanoseconds(faultSpan().rawValue * 2))
        case .slowNetwork:
            networkSlowness = faultRandom.choice(of: [3, 20])
            queue.schedule(.networkRecovers, at: time + faultSpan())
        case .changeMembers: changeMembers()
        case .corruptReplica: corruptReplica()
        case .stallDisk: stall([faultRandom.choice(of: machines)])
        case .resetAtRead: armed.armReset(afterLogReads: 1 + faultRandom.index(below: 4))
        case .stallAllDisks: stall(machines)
        case .slowLink, .cutLink: disturbLink(kind)
        case .crashBetweenEffects, .crashAtDiskOperation: setTrap(kind)
        case .strandLeader:
            if options.changesMembers { armed.arm(.uncommittedChange) } else if let machine = leader() { strand(machine) }
        case .exileLeader: exileLeader()
        case .strandCandidate:
            armed.arm(.candidacy)
            askForTransfer()
        case .bareMajority: if faultRandom.chance(2, in: 3) { armed.arm(.halfDoneChange) } else { try beginCalm() }
        case .tearWrite: faultRandom.choice(of: machines).trap = .longWrite
        case .transferLeadership: askForTransfer()
        case .relayLeadership: relayLeadership()
        case .slowReader:
            let client = faultRandom.choice(of: clients)
            // Skip named subscribers: messages that were sent but not read are not resent after a reconnect.
            guard let link = client.link, client.listenerName == nil else { return }
            link.pipes[1].isHeld = true
            queue.schedule(.readerRecovers(link: link.number), at: time + faultSpan())
        }
    }

    /// - Parameter atOnce: the operator does not wait for the reply to its previous request.
    func askForTransfer(atOnce: Bool = false) {
        guard let client = clients.first(where: { if case .operator = $0.role { true } else { false } }) else { return }
        if atOnce { hangUp(client) }
        if client.link == nil && !client.isConnecting { connect(client, to: (leader() ?? anyUp())?.index) }
    }

    // MARK: choosing targets

    func faultSpan() -> Nanoseconds { faultRandom.exponential(mean: options.faultDuration) }

    private func anyUp() -> Machine? {
        let up = machines.filter(\.isUp)
        return up.isEmpty ? nil : faultRandom.choice(of: up)
    }

    /// The leader of the newest term.
    func leader() -> Machine? {
        machines.filter { $0.isUp && $0.node?.raft.role == .leader }.max { $0.seen.term < $1.seen.term }
    }

    // MARK: nodes

    private func strikeNodes(_ kind: FaultKind) throws(Violation) {
        switch kind {
        case .crashNode: if let machine = anyUp() { try strike(machine) }
        case .crashLeader: if let machine = leader() ?? anyUp() { try strike(machine) }
        case .crashAll:
            let mode = faultRandom.chance(1, in: 2) ? SimulatedDisk.CrashMode.any : .lost
            for machine in machines where machine.isUp { try strike(machine, mode: mode, losesPower: true) }
        case .crashAfterReply: armed.arm(.reply)
        case .huntLeaders:
            let span = Nanoseconds(faultSpan().rawValue * 4 + 500_000_000)
            let grace = Nanoseconds(options.delay.upperBound.rawValue * faultRandom.choice(of: [1, 3, 10, 50]))
            hunt = Hunt(until: time + span, grace: grace, isolates: options.coincidesOneIn > 0 && faultRandom.chance(1, in: 2))
        case .restartLoop:
            if let machine = anyUp() {
                machine.startsToFail = 1 + faultRandom.index(below: 6)
                try strike(machine)
            }
        default:
            if let machine = anyUp(), !machine.isStopping {
                machine.isStopping = true
                post(.shutdown, to: machine)
            }
        }
    }

    /// Crashes a machine and schedules its restart. Arguments that are nil are drawn at random.
    func strike(
        _ machine: Machine, mode: SimulatedDisk.CrashMode? = nil, losesPower: Bool? = nil, restartAfter: Nanoseconds? = nil
    ) throws(Violation) {
        guard machine.isUp else { return }
        let drawnMode = faultRandom.chance(1, in: 3) ? SimulatedDisk.CrashMode.lost : .any
        let drawnPower = faultRandom.chance(1, in: 2)
        try crash(machine, mode: mode ?? drawnMode, losesPower: losesPower ?? drawnPower)
        spoil(machine)
        let isSoon = machine.startsToFail > 0 || machine.startsSoon
        machine.startsSoon = false
        scheduleRestart(machine, after: restartAfter ?? (isSoon ? .milliseconds(faultRandom.next(below: 30)) : faultSpan()))
    }

    func scheduleRestart(_ machine: Machine, after span: Nanoseconds) {
        queue.schedule(.restart(machine: machine.index, run: machine.run), at: time + span)
    }

    /// Cuts the power of all or most machines just after a reply has reached a client.
    func strikeAtReply() throws(Violation) {
        armed.disarm(.reply)
        let isAll = faultRandom.chance(2, in: 3)
        for machine in machines where machine.isUp && (isAll || faultRandom.chance(2, in: 3)) {
            try strike(machine, mode: .lost, losesPower: true)
        }
    }

    /// Called when a node becomes leader.
    func noticeLeader(_ machine: Machine) {
        statistics.elections += 1
        rushChange(at: machine)
        if maySpring, operatorPlan.takeTransfer() {
            askForTransfer(atOnce: true)
        }
        guard phase == .safety, let hunt else { return }
        if hunt.until < time {
            self.hunt = nil
            return
        }
        let after = Nanoseconds(faultRandom.next(below: hunt.grace.rawValue))
        queue.schedule(.strike(machine: machine.index, run: machine.run), at: time + after)
    }

    /// Crashes or isolates a machine at the time that an earlier fault scheduled.
    func strikeAtMoment(_ machine: Machine) throws(Violation) {
        guard let hunt, hunt.isolates, machine === leader() else { return try strike(machine) }
        separate([machine.index])
        queue.schedule(.heal(partition: partition.generation), at: time + Nanoseconds(faultSpan().rawValue * 2))
    }

    /// A restart loop: the node goes down again soon after its start.
    func noticeStart(_ machine: Machine) {
        guard phase == .safety, machine.startsToFail > 0 else { return }
        machine.startsToFail -= 1
        let after = faultRandom.duration(in: .microseconds(10)...Nanoseconds.milliseconds(60))
        queue.schedule(.strike(machine: machine.index, run: machine.run), at: time + after)
    }

    /// Silently corrupts the disk of a machine that is down. Unrecoverable damage is limited to a minority.
    private func spoil(_ machine: Machine) {
        // A new cluster starts only once all its members have met.
        let hasBegun = machines.allSatisfy { $0.hasLog || $0.hasForgotten }
        guard options.disksRot, hasBegun, faultRandom.chance(1, in: 4) else { return }
        if faultRandom.chance(1, in: 2), !machine.hasRottenStateFile,
            machine.disk.stateFiles.count > 1, machine.disk.lost.isEmpty,
            // A node discards log that it cannot read, including the log after its older state file.
            options.disk.failedReadsOneIn == 0
                || StateFileFormat.stateFile(machine.disk.stateFiles[0])?.index ?? .zero >= machine.seen.baseIndex,
            let place = machine.disk.rotStateFile()
        {
            // The node can recover from another state file and the log after it.
            note("the disk of node \(machine.id) rots: \(place)")
            machine.hasRottenStateFile = true
            return
        }
        guard mayLose(machine), let place = machine.disk.rot(sparing: 4) else { return }
        note("the disk of node \(machine.id) rots: \(place)")
        machine.isSpoiled = true
    }

    // MARK: network

    private func divide(_ kind: FaultKind) {
        let count = machines.count
        var fresh = [[Bool]](repeating: [Bool](repeating: false, count: count), count: count)
        let one = kind == .isolateLeader ? (leader() ?? machines[0]).index : faultRandom.index(below: count)
        switch kind {
        case .splitGroups:
            let side = (0..<count).map { _ in faultRandom.chance(1, in: 2) }
            for from in 0..<count { for to in 0..<count where side[from] != side[to] { fresh[from][to] = true } }
        case .isolateNode, .isolateLeader:
            for other in 0..<count where other != one {
                fresh[one][other] = true
                fresh[other][one] = true
            }
        case .oneWay:
            let isDeaf = faultRandom.chance(1, in: 2)
            for other in 0..<count where other != one {
                if isDeaf { fresh[other][one] = true } else { fresh[one][other] = true }
            }
        default:
            var ring = Array(0..<count)
            faultRandom.permute(&ring)
            for from in 0..<count {
                for to in 0..<count where from != to {
                    let distance = abs(from - to)
                    let areNeighbours = distance == 1 || (count > 3 && distance == count - 1)
                    fresh[ring[from]][ring[to]] = !areNeighbours
                }
            }
        }
        plot = nil
        partition.replace(with: fresh)
        queue.schedule(.heal(partition: partition.generation), at: time + Nanoseconds(faultSpan().rawValue * 2))
        breakSomeBlocked()
        rescheduleArrivals()
    }

    /// Resets about half of the connections that the partition blocks, after a while. The others survive it.
    func breakSomeBlocked() {
        for case let link? in links where isBlocked(link, side: 0) || isBlocked(link, side: 1) {
            if faultRandom.chance(1, in: 2) { queue.schedule(.reset(link: link.number), at: time + faultSpan()) }
        }
    }

    func healPartition() {
        note("the partition heals")
        partition.heal()
        rescheduleArrivals()
    }

    /// Schedules the delivery of data that a partition has held back and no longer blocks.
    func rescheduleArrivals() {
        if partition.isActive { note("blocked: \(partition.text)") }
        for case let link? in links {
            for side in 0...1 where !link.pipes[side].isScheduled && !isBlocked(link, side: side) {
                let retry = link.pipes[side].nextDue.map { Simulation.nextRetry(after: $0, notBefore: time) } ?? time
                let due = retry + delay(of: link)
                // Data that the receiver is not reading has already arrived, so it is not retransmitted.
                if !link.pipes[side].isHeld { link.pipes[side].delay(until: due) }
                scheduleArrival(link, side: side)
            }
        }
    }

    /// The time of the next retransmission of data that should have arrived at `due`. TCP retransmits after 200 ms and doubles
    /// the wait each time, up to two minutes.
    private static func nextRetry(after due: Instant, notBefore time: Instant) -> Instant {
        var (at, wait) = (due, UInt64(200_000_000))
        while at < time {
            at = at + Nanoseconds(wait)
            wait = min(wait * 2, 120_000_000_000)
        }
        return at
    }

    private func resetSome(_ kind: FaultKind) {
        let machine = faultRandom.index(below: machines.count)
        let isClient: (Link) -> Bool = { $0.machines[0] == nil }
        for case let link? in links {
            switch kind {
            case .resetLink: if !isClient(link) && faultRandom.chance(1, in: 3) { reset(link) }
            case .resetNode: if !isClient(link) && link.machines.contains(machine) { reset(link) }
            default: if isClient(link) && faultRandom.chance(1, in: 2) { reset(link) }
            }
        }
    }

    // MARK: time

    private func pause(_ machine: Machine) {
        machine.pausedUntil = max(machine.pausedUntil, time + faultSpan())
    }
}
