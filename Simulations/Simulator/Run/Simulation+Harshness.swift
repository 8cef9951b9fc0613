import Base
import Node
import Storage

/// Where a node is to go down.
enum CrashPoint {
    /// When so many more of its effects are carried out.
    case effects(Int)
    /// At its next disk operation of this kind. Rare kinds are drawn as often as writes.
    case diskOperation(DiskStep)
    /// When this operation is done, and the node has not heard of it.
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

/// Faults that put one thing out of step with the rest: one disk, one direction of one link, half of a turn.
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
        // Most of what matters is sent by the leader.
        let from = (faultRandom.chance(1, in: 3) ? leader()?.index : nil) ?? faultRandom.index(below: machines.count)
        let to = (from + 1 + faultRandom.index(below: machines.count - 1)) % machines.count
        let until = time + Nanoseconds(faultSpan().rawValue * 2)
        if kind == .slowLink {
            machines[from].slowLink = (to, drawLateness(), min(until, endOfSafety))
            return
        }
        // What is cut already stays so: links break one by one.
        blocked[from][to] = true
        if faultRandom.chance(1, in: 2) { blocked[to][from] = true }
        partition += 1
        queue.schedule(.heal(partition: partition), at: until)
        breakSomeBlocked()
        rescheduleArrivals()
    }

    /// How much longer than usual it takes what `side` sends now.
    func lateness(of link: Link, from side: Int) -> Nanoseconds {
        guard let from = link.machines[side], let slow = machines[from].slowLink, slow.to == link.machines[1 - side],
            time < slow.until
        else { return Nanoseconds(0) }
        return slow.delay
    }

    /// Whether some node may take longer to say hello than one that starts waits for it.
    var isAnybodyLate: Bool { machines.contains { $0.disk.stall.rawValue > 0 || $0.slowLink.map { time < $0.until } ?? false } }

    func setTrap(_ kind: FaultKind) {
        faultRandom.choice(of: machines).trap =
            kind == .crashBetweenEffects
            ? .effects(faultRandom.index(below: 20)) : .diskOperation(faultRandom.choice(of: DiskStep.allCases))
    }

    /// Only a leader reads for others, and only while one of them is behind its cache.
    func noticeRead(_ machine: Machine) {
        guard readsUntilReset > 0, maySpring, let raft = machine.node?.raft,
            raft.peers.contains(where: { $0.recentActive && $0.nextIndex < raft.firstCachedIndex })
        else { return }
        readsUntilReset -= 1
        if readsUntilReset > 0 { return }
        for link in machine.peerLinks where !link.isOver && faultRandom.chance(2, in: 3) {
            queue.schedule(.reset(link: link.number), at: time + delay(of: link))
        }
    }

    /// Cuts a node off for longer than an election takes, and has one of its clients send a burst of writes.
    func strand(_ machine: Machine) {
        (strandsAtChange, strandsCandidate) = (false, false)
        separate([machine.index])
        queue.schedule(
            .heal(partition: partition), at: time + options.raft.electionTimeoutMax + Nanoseconds(faultSpan().rawValue * 2))
        for client in clients {
            guard case .worker = client.role, let link = client.link, link.machines[1] == machine.index else { continue }
            let (burst, words) = (ByteBuffer(), [Array("DEL".utf8), [UInt8](repeating: UInt8(ascii: "-"), count: 60)])
            // Where commands go in pieces or a few at a time, a long one would take the whole run.
            for _ in 0..<1 + faultRandom.index(below: options.limits.entryBytesMax <= 64 ? 150 : 10) {
                appendRequest(words, to: burst)
                client.waiting.append(.any)
            }
            // Its timer was for the next batch, and would be taken for the end of its patience.
            client.epoch += 1
            return transmit(burst.view.array, on: link, from: 0)
        }
    }

    /// A node tells its operator of something: a fault that lurks may take that for its moment.
    func noticeNews() {
        guard isLurking, faultRandom.chance(1, in: 3) else { return }
        isLurking = false
        queue.schedule(.ambush, at: time + Nanoseconds(faultRandom.next(below: options.delay.upperBound.rawValue * 2)))
    }

    /// Has a driver look for output of one of its clients that nobody has announced.
    func wakeSpuriously(_ machine: Machine) {
        guard options.wakesSpuriously, !machine.connections.isEmpty, machine.random.chance(1, in: 8) else { return }
        flush(machine.random.choice(of: machine.connections), side: 1, machine)
    }

    /// A plot needs quiet.
    var maySpring: Bool { phase == .safety && plot == nil && calm == nil }

    /// Takes the effects away that lie behind the machine's crash point. False where this turn does not get there.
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
