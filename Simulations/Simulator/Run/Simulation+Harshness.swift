import Base
import Node
import Storage

/// The point at which a node will crash.
enum CrashPoint {
    /// After this many more effects have been executed.
    case effects(Int)
    /// At its next disk operation of this kind. Rare kinds are chosen as often as writes.
    case diskOperation(DiskStep)
    /// When this operation has completed, before the node learns of it.
    case diskCompletion(UInt64)
    /// During its next write that has more than a sector of content.
    case longWrite
}

/// The kinds of disk operations.
enum DiskStep: CaseIterable {
    case header, frame, longFrame, create, recycle, read, extend, publish

    init(_ action: DiskOperation.Action) {
        switch action {
        case .write(_, let offset, let block):
            self = offset == 0 ? .header : block.buffer.count > SimulatedDisk.blockBytes ? .longFrame : .frame
        case .create: self = .create
        case .rename, .remove, .discard: self = .recycle
        case .read: self = .read
        case .extend: self = .extend
        case .publish: self = .publish
        }
    }
}

/// Asymmetric and precisely timed faults: one stalled disk, one direction of one link, a crash in the middle of a turn.
extension Simulation {
    /// From 0.1 ms to 3.3 s, each order of magnitude as often as any other.
    private func drawLateness() -> Nanoseconds { .microseconds(100 << faultRandom.next(below: 16)) }

    func stall(_ victims: [Machine]) {
        let stall = drawLateness()
        let until = time + faultSpan() + Nanoseconds(min(stall.rawValue * 8, 3_000_000_000))
        for machine in victims {
            note("node \(machine.id) has a disk that stalls for \(stall.rawValue / 1000) µs")
            machine.disk.stall = stall
            queue.schedule(.diskRecovers(machine: machine.index), at: until)
        }
    }

    func disturbLink(_ kind: FaultKind) {
        guard machines.count > 1 else { return }
        // Prefer the leader, which sends most of the important messages.
        let from = (faultRandom.chance(1, in: 3) ? leader()?.index : nil) ?? faultRandom.index(below: machines.count)
        let to = (from + 1 + faultRandom.index(below: machines.count - 1)) % machines.count
        let until = time + Nanoseconds(faultSpan().rawValue * 2)
        if kind == .slowLink {
            machines[from].slowLink = (to, drawLateness(), min(until, phases.endOfSafety))
            return
        }
        // Links that are already cut stay cut, so they fail one by one.
        partition.cut(from: from, to: to, bothWays: faultRandom.chance(1, in: 2))
        queue.schedule(.heal(partition: partition.generation), at: until)
        breakSomeBlocked()
        rescheduleArrivals()
    }

    /// The extra delay for data that `side` sends now.
    func lateness(of link: Link, from side: Int) -> Nanoseconds {
        guard let from = link.machines[side], let slow = machines[from].slowLink, slow.to == link.machines[1 - side],
            time < slow.until
        else { return Nanoseconds(0) }
        return slow.delay
    }

    /// Whether some node may be so slow that a starting peer stops waiting for its handshake.
    var isAnybodyLate: Bool { machines.contains { $0.disk.stall.rawValue > 0 || $0.slowLink.map { time < $0.until } ?? false } }

    func setTrap(_ kind: FaultKind) {
        faultRandom.choice(of: machines).trap =
            kind == .crashBetweenEffects
            ? .effects(faultRandom.index(below: 20)) : .diskOperation(faultRandom.choice(of: DiskStep.allCases))
    }

    /// Triggers `FaultKind.resetAtRead`. Only a leader reads its log for peers, and only while a peer lags behind its entry
    /// cache.
    func noticeRead(_ machine: Machine) {
        guard armed.resetsAtLogRead, maySpring, let raft = machine.node?.raft,
            raft.peers.contains(where: { $0.recentActive && $0.nextIndex < raft.firstCachedIndex })
        else { return }
        if !armed.countLogRead() { return }
        for link in machine.peerLinks where !link.isOver && faultRandom.chance(2, in: 3) {
            queue.schedule(.reset(link: link.number), at: time + delay(of: link))
        }
    }

    /// Isolates a node for longer than an election takes, and makes one of its clients send a burst of writes.
    func strand(_ machine: Machine) {
        armed.disarm(.uncommittedChange, .candidacy)
        separate([machine.index])
        if options.changesMembers, faultRandom.chance(1, in: 2), let voters = machine.node?.raft.configuration.voters {
            // Leave it connected to the non-voters, which cannot give it a quorum.
            for other in machines where !voters.contains(other.id) {
                partition.reconnect(machine.index, other.index)
            }
            rescheduleArrivals()
        }
        let end = time + options.raft.electionTimeoutMax + Nanoseconds(faultSpan().rawValue * 2)
        queue.schedule(.heal(partition: partition.generation), at: end)
        if exile == nil, faultRandom.chance(1, in: 4) {
            // Stall its disk, so it is still writing its diverged entries when the partition heals.
            machine.disk.stall = .milliseconds(3_000)
            queue.schedule(.diskRecovers(machine: machine.index), at: end + options.raft.electionTimeoutMax)
        }
        guard let client = workers(at: machine).first else { return }
        // With fragmented commands or a small proposal window, a long burst would take the whole run.
        let most = options.limits.entryBytesMax <= 64 ? 150 : 10
        let count = exile == nil ? 1 + faultRandom.index(below: most) : most
        interject(Array(repeating: ["DEL", String(repeating: "-", count: 60)], count: count), client)
    }

    /// Transfers leadership repeatedly. A node that lags while leadership moves away and back sees the same leader in a new term,
    /// and sends stale responses.
    func relayLeadership() {
        var others = machines.filter { $0.isUp && $0 !== leader() }
        faultRandom.permute(&others)
        operatorPlan.plan(transfers: 1 + faultRandom.index(below: 5))
        if let leader = leader(), others.count >= 2, faultRandom.chance(2, in: 3) {
            operatorPlan.plan(transfers: 1, targets: [leader.id, others[0].id])
            let lag = faultRandom.duration(in: .milliseconds(5)...options.raft.electionTimeoutMin)
            if faultRandom.chance(1, in: 2) {
                others[1].pausedUntil = max(others[1].pausedUntil, time + lag)
            } else {
                others[1].slowLink = (leader.index, lag, min(time + lag, phases.endOfSafety))
            }
        }
        askForTransfer()
    }

    /// The workers that are connected to a node.
    func workers(at machine: Machine) -> [Client] {
        clients.filter { if case .worker = $0.role { $0.link?.machines[1] == machine.index } else { false } }
    }

    /// Makes a client send extra commands now. Their replies are not checked.
    func interject(_ commands: [[String]], _ client: Client) {
        guard let link = client.link else { return }
        let bytes = ByteBuffer()
        for words in commands {
            appendRequest(words.map { Array($0.utf8) }, to: bytes)
            client.waiting.append(.any)
        }
        // Cancel its timer, which was set for the next batch and would be mistaken for a reply timeout.
        client.epoch += 1
        transmit(bytes.view.array, on: link, from: 0)
    }

    /// Called when a node logs a message. May trigger a fault that is waiting for one.
    func noticeNews() {
        guard armed.isArmed(.logLine), faultRandom.chance(1, in: 3) else { return }
        armed.disarm(.logLine)
        ambush()
    }

    /// Schedules a fault within one network round trip.
    func ambush() {
        queue.schedule(.ambush, at: time + Nanoseconds(faultRandom.next(below: options.delay.upperBound.rawValue * 2)))
    }

    /// Occasionally flushes a client connection although the node has announced no output for it.
    func wakeSpuriously(_ machine: Machine) {
        guard options.wakesSpuriously, !machine.connections.isEmpty, machine.random.chance(1, in: 8) else { return }
        flush(machine.random.choice(of: machine.connections), side: 1, machine)
    }

    /// Whether a fault may strike now. Scripted scenarios and liveness phases must not be disturbed.
    var maySpring: Bool { phase == .safety && plot == nil && calm == nil }

    /// Removes the effects that come after the machine's crash point. Returns false if this turn does not reach that point.
    func cutShort(_ effects: inout NodeEffects, _ machine: Machine) -> Bool {
        guard maySpring, effects.exit == nil else { return false }
        switch machine.trap {
        case .effects(var left):
            func keep<Effect>(_ list: inout [Effect]) {
                let count = list.count
                list = Array(list.prefix(max(left, 0)))
                left -= count
            }
            keep(&effects.peerOutput)
            keep(&effects.clientOutput)
            keep(&effects.disk)
            machine.trap = .effects(left)
            return left < 0
        case .diskOperation(let step):
            guard let place = effects.disk.firstIndex(where: { DiskStep($0.action) == step }) else { return false }
            if faultRandom.chance(1, in: 2) {
                machine.trap = .diskCompletion(effects.disk[place].number)
                return false
            }
            effects.disk.removeSubrange((place + 1)...)
            return true
        case .longWrite:
            return effects.disk.contains { operation in
                guard case .write(_, _, let block) = operation.action else { return false }
                return block.buffer.view.dropFirst(SimulatedDisk.sectorBytes).rawBuffer.contains { $0 != 0 }
            }
        case .diskCompletion, nil: return false
        }
    }
}
