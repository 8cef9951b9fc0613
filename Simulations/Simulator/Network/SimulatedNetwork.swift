import Base
import Consensus
import Node

/// Receives what the network delivers to clients.
protocol ClientEndpoint {
    func receive(_ bytes: [UInt8], _ client: Client) throws(Violation)
    func connectionEnded(_ link: Link, of client: Client)
}

/// The simulated network: opening connections, data in flight, partitions, and closing.
final class SimulatedNetwork: Component {
    private(set) var links: [Link?] = []
    var partition: Partition
    /// Multiplies delays between nodes.
    var slowness: UInt64 = 1
    private var random: RandomGenerator

    override init(_ world: World) {
        partition = Partition(machines: world.options.shardCount * world.options.nodeCount)
        random = world.randomness.generator(for: .network)
        super.init(world)
    }

    /// Takes new random numbers after the run has switched to its variant.
    func reseed() { random = world.randomness.generator(for: .network) }

    func drawRoundTrip() -> Nanoseconds { Nanoseconds(random.duration(in: options.delay).rawValue * 2) }

    /// The extra delay for data that `side` sends now.
    private func extraDelay(of link: Link, from side: Int) -> Nanoseconds {
        guard let from = link.machines[side], let slow = machines[from].slowLink, slow.to == link.machines[1 - side],
            time < slow.until
        else { return Nanoseconds(0) }
        return slow.delay
    }

    /// Sends bytes. They are dropped if the receiver has closed its end.
    func transmit(_ bytes: [UInt8], on link: Link, from side: Int) {
        if link.pipes[side].endsAt != nil || link.ends[1 - side].isGone || bytes.isEmpty { return }
        link.pipes[side].send(bytes, due: time + delay(of: link) + extraDelay(of: link, from: side))
        scheduleArrival(link, side: side)
    }

    func delay(of link: Link) -> Nanoseconds {
        var delay = link.delay.rawValue * 3 / 4 + random.next(below: link.delay.rawValue / 2 + 1)
        // Subscribers get no long delays: a named subscriber is resent only the last 50 ms before its disconnect was detected.
        if random.chance(1, in: options.lateOneIn), link.use != .subscribes {
            let late: UInt64 = delay * (1 + random.next(below: options.lateFactor))
            // Delays above the election timeout depose leaders again and again. One group still settles in between, but several
            // must do so at the same moment, so their network heals too.
            let isHealed: Bool = options.isSharded && phase != .safety
            delay = isHealed ? min(late, max(delay, options.raft.electionTimeoutMin.rawValue / 2)) : late
        }
        if link.machines[0] != nil && link.machines[1] != nil { delay *= slowness }
        return Nanoseconds(delay)
    }

    private func scheduleArrival(_ link: Link, side: Int) {
        if link.pipes[side].isScheduled || link.pipes[side].isHeld { return }
        guard let due = link.pipes[side].nextDue, !isBlocked(link, side: side) else { return }
        link.pipes[side].isScheduled = true
        world.queue.schedule(.arrive(link: link.number, side: side), at: max(due, time))
    }

    /// Whether a partition keeps what `side` sends from arriving.
    private func isBlocked(_ link: Link, side: Int) -> Bool {
        guard let from = link.machines[side], let to = link.machines[1 - side] else { return false }
        return partition.blocks(from: from, to: to)
    }

    // MARK: arriving

    func arrive(_ number: Int, side: Int, _ endpoint: some ClientEndpoint) throws(Violation) {
        guard let link = links[number] else { return }
        link.pipes[side].isScheduled = false
        if link.pipes[side].isHeld || isBlocked(link, side: side) { return }
        guard let due = link.pipes[side].nextDue else { return }
        if due > time { return scheduleArrival(link, side: side) }
        let receiver = link.ends[1 - side]
        guard let bytes = link.pipes[side].take() else { return try noticeEnd(number, side: 1 - side, endpoint) }
        switch receiver {
        case .server(let machine, _, _), .peer(let machine, _, _):
            deliver(bytes, on: link, to: 1 - side, machines[machine])
        case .client(let client):
            received(link, side: side, bytes.count)
            try endpoint.receive(bytes, clients[client])
        case .gone:
            // A sender that waits for buffer space learns of the close on its next write, as with a TCP reset.
            received(link, side: side, bytes.count)
        }
        if links[number] != nil { scheduleArrival(link, side: side) }
    }

    /// Puts bytes into a node's receive buffer, sometimes merged with the previous chunk.
    private func deliver(_ bytes: [UInt8], on link: Link, to side: Int, _ machine: Machine) {
        if case .bytes(let last, let lastSide, let earlier) = machine.inbox.last, last === link, lastSide == side,
            machine.random.chance(1, in: 2)
        {
            machine.inbox[machine.inbox.count - 1] = .bytes(link, side: side, earlier + bytes)
            return
        }
        world.post(.bytes(link, side: side, bytes), to: machine)
    }

    /// The receiver has read bytes that `side` sent, which frees buffer space.
    func received(_ link: Link, side: Int, _ count: Int) {
        let wasFull = link.pipes[side].inFlight >= link.capacity
        link.pipes[side].received(count)
        if wasFull, let sender = link.ends[side].machine { world.post(.writable(link, side: side), to: machines[sender]) }
    }

    /// One side learns that its connection has closed.
    func noticeEnd(_ number: Int, side: Int, _ endpoint: some ClientEndpoint) throws(Violation) {
        guard let link = links[number] else { return }
        switch link.ends[side] {
        case .server(let machine, let generation, _), .peer(let machine, let generation, _):
            if machines[machine].generation == generation {
                world.post(.closed(link, side: side), to: machines[machine])
            } else {
                link.ends[side] = .gone
            }
        case .client(let client):
            link.ends[side] = .gone
            endpoint.connectionEnded(link, of: clients[client])
        case .gone: break
        }
        forgetIfOver(link)
    }

    func forgetIfOver(_ link: Link) { if link.isOver { links[link.number] = nil } }

    // MARK: opening

    func open(_ ends: [Link.End]) -> Link {
        var delay: Nanoseconds = random.duration(in: options.delay)
        if options.hasZones, let one = ends[0].machine, let other = ends[1].machine, one % 2 == other % 2 {
            delay = Nanoseconds(delay.rawValue / 30)
        }
        let link = Link(number: links.count, ends: ends, delay: delay, capacity: options.capacity)
        links.append(link)
        for end in ends { if let machine = end.machine { machines[machine].openLinks.append(link) } }
        return link
    }

    /// A node dials a peer.
    func dial(from machine: Machine, to peer: NodeID) {
        guard machine.addressed.contains(peer) else {
            return world.post(.peerDialFailed(to: peer, reason: "no address"), to: machine)
        }
        guard let target = machines.firstIndex(where: { $0.id == peer }), target != machine.index else { return }
        let isBlocked = partition.blocksEitherWay(machine.index, target)
        let span = random.duration(in: options.delay).rawValue * 2 * slowness
        let wait = isBlocked ? Nanoseconds(span + 100_000_000 + random.next(below: 400_000_000)) : Nanoseconds(span)
        world.queue.schedule(.dialled(from: machine.index, generation: machine.generation, to: target), at: time + wait)
    }

    func dialled(from machine: Machine, generation: UInt64, to target: Machine) {
        guard machine.generation == generation, machine.isUp else { return }
        if partition.blocksEitherWay(machine.index, target.index) {
            return world.post(.peerDialFailed(to: target.id, reason: "no answer"), to: machine)
        }
        guard target.isUp, !world.faultRandom.chance(1, in: 200) || options.isScripted else {
            return world.post(.peerDialFailed(to: target.id, reason: "connection refused"), to: machine)
        }
        // The link ids are assigned when the nodes handle these inputs (`adopt`).
        let link = open([
            .peer(machine: machine.index, generation: machine.generation, id: PeerLinkID(0)),
            .peer(machine: target.index, generation: target.generation, id: PeerLinkID(0)),
        ])
        world.post(.peerDialled(link, to: target.id), to: machine)
        world.post(.peerAccepted(link), to: target)
    }

    // MARK: closing

    /// A node closes a connection from its side.
    func close(_ link: Link, by machine: Machine) {
        for side in 0...1 where link.machines[side] == machine.index {
            if link.ends[side].isGone { continue }
            let end = link.ends[side]
            link.ends[side] = .gone
            if case .peer(_, _, let id) = end, options.reportsOwnCloses { machine.inbox.append(.closedByItself(id)) }
            endStream(link, from: side, loses: random.chance(1, in: 2))
        }
        forgetIfOver(link)
    }

    /// Ends one direction of a connection. The other side gets the data up to some point and then sees the close.
    func endStream(_ link: Link, from side: Int, loses: Bool) {
        if loses { link.owesAllReplies = false }
        if loses { link.pipes[side].cut(after: random.index(below: link.pipes[side].undelivered + 1)) }
        link.pipes[side].end(due: time + delay(of: link))
        scheduleArrival(link, side: side)
    }

    /// Breaks a connection. Each side loses a random suffix of the data in flight to it.
    func reset(_ link: Link) {
        if link.pipes[0].endsAt != nil && link.pipes[1].endsAt != nil { return }
        note("connection \(link.number) breaks")
        for side in 0...1 {
            if isBlocked(link, side: side) {
                // Not even the reset gets through the partition, so the other side times out later.
                link.pipes[side].cut(after: 0)
                link.pipes[side].end(due: time)
                let after = random.duration(in: Nanoseconds(0)...Nanoseconds.milliseconds(400))
                world.queue.schedule(.broken(link: link.number, side: 1 - side), at: time + after)
            } else {
                endStream(link, from: side, loses: true)
            }
        }
    }

    /// Closes the end of a connection whose process has died.
    func abandon(_ link: Link, machine: Machine, losesPower: Bool) {
        link.owesAllReplies = false
        for side in 0...1 where link.machines[side] == machine.index {
            if link.ends[side].isGone { continue }
            link.ends[side] = .gone
            if losesPower {
                // A machine without power sends nothing, so the other side finds out by timeout.
                link.pipes[side].cut(after: world.faultRandom.index(below: link.pipes[side].undelivered + 1))
                let after = random.exponential(mean: .milliseconds(150))
                link.pipes[side].end(due: time + after)
                if let other = link.machines[1 - side], after > options.node.absenceTimeout {
                    machines[other].longHalfOpenLinkEnds.append(time + after)
                }
                scheduleArrival(link, side: side)
            } else {
                endStream(link, from: side, loses: random.chance(1, in: 4))
            }
        }
        forgetIfOver(link)
    }

    // MARK: reading

    /// A node pauses or resumes reading from a client.
    func setReading(_ link: Link, enabled: Bool) {
        link.pipes[0].isHeld = !enabled
        if enabled { scheduleArrival(link, side: 0) }
    }

    /// A client resumes reading.
    func release(_ number: Int) {
        guard let link = links[number] else { return }
        link.pipes[1].isHeld = false
        scheduleArrival(link, side: 1)
    }

    // MARK: partitions

    /// Resets about half of the connections that the partition blocks, after a while. The others survive it.
    func breakSomeBlocked() {
        for case let link? in links where isBlocked(link, side: 0) || isBlocked(link, side: 1) {
            if world.faultRandom.chance(1, in: 2) {
                world.queue.schedule(.reset(link: link.number), at: time + world.drawFaultDuration())
            }
        }
    }

    func healPartition() {
        note("the partition heals")
        partition.heal()
        rescheduleArrivals()
    }

    /// Schedules the delivery of data that a partition has held back and no longer blocks.
    func rescheduleArrivals() {
        if partition.isActive { note("blocked: \(partition.text(machines))") }
        for case let link? in links {
            for side in 0...1 where !link.pipes[side].isScheduled && !isBlocked(link, side: side) {
                let retry = link.pipes[side].nextDue.map { Self.nextRetry(after: $0, notBefore: time) } ?? time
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

    /// Isolates each of these machines, and drops the data in flight on their peer connections.
    func isolate(_ alone: [Int]) {
        var fresh = [[Bool]](repeating: [Bool](repeating: false, count: machines.count), count: machines.count)
        for one in alone {
            for other in machines.indices where other != one {
                fresh[one][other] = true
                fresh[other][one] = true
            }
        }
        partition.replace(with: fresh)
        for one in alone { dropPeerConnections(one) }
        rescheduleArrivals()
    }

    /// Breaks all of a machine's peer connections and drops all data in flight.
    func dropPeerConnections(_ machine: Int) {
        for case let link? in links where link.machines[0] != nil && link.machines.contains(machine) {
            for side in 0...1 { link.pipes[side].cut(after: 0) }
            reset(link)
        }
    }
}
