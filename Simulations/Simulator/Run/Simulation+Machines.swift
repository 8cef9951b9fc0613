import Base
import Commands
import Consensus
import Node
import Storage

/// Starts and crashes machines, runs their turns and executes their effects. This is the simulated counterpart of `Server`.
extension Simulation {
    func buildMachines() {
        var random = randomness.generator(for: .machines)
        let clusterID = ClusterID(high: random.next(), low: random.next())
        machineRandom = random
        for index in 0..<options.nodeCount {
            let drawn = NodeIdentity(clusterID: clusterID, nodeID: NodeID(UInt32(index + 1)), salt: machineRandom.next())
            let machine = buildMachine(index, identity: beginning?.identities[index] ?? drawn)
            machine.isGone = beginning?.gone.contains(machine.id) ?? false
        }
    }

    /// - Parameter identity: nil for a node that joins the others.
    @discardableResult
    func buildMachine(_ index: Int, identity given: NodeIdentity?) -> Machine {
        let identity =
            given
            ?? NodeIdentity(
                clusterID: machines[0].identity.clusterID, nodeID: NodeID(UInt32(index + 1)), salt: machineRandom.next())
        let disk = SimulatedDisk(speed: options.disk, random: randomness.generator(for: .disk, of: index))
        setDiskFaults(disk)
        disk.install(NodeIdentity.fileName, bytes: identity.encode())
        disk.promises = DiskPromises(of: identity)
        if index < options.nodeCount { for (name, bytes) in beginning?.files[index] ?? [:] { disk.install(name, bytes: bytes) } }
        let drift =
            options.driftMax == 0 ? 0 : Int64(machineRandom.next(below: 2 * options.driftMax)) - Int64(options.driftMax)
        // No clock starts earlier than the log's time in the initial state.
        let epoch = max(SimulatedClock.epoch, beginning?.wall.microseconds ?? 0)
        var clock = SimulatedClock(
            origin: machineRandom.next(below: 1 << 40), base: time, driftPartsPerMillion: drift, epoch: epoch)
        if options.wallOffsetMax > 0 { clock.wallOffset = Int64(machineRandom.next(below: options.wallOffsetMax)) }
        if given == nil { clock.wallOffset = machines[0].clock.wallOffset }
        let machine = Machine(
            index: index, identity: identity, disk: disk, clock: clock,
            random: randomness.generator(for: .machines, of: index + 1))
        machines.append(machine)
        return machine
    }

    /// Disks corrupt files and delay or fail reads only while faults are being injected.
    func setDiskFaults(_ disk: SimulatedDisk) {
        let mayFail = phase == .safety && calm == nil
        disk.losesFilesOneIn = mayFail ? options.filesLostOneIn : 0
        disk.speed.lateReadsOneIn = mayFail ? options.disk.lateReadsOneIn : 0
        disk.speed.failedReadsOneIn = mayFail ? options.disk.failedReadsOneIn : 0
    }

    private func nodeOptions(_ machine: Machine) -> NodeOptions {
        let first = machine.firstMembers.isEmpty ? machines.prefix(options.nodeCount).map(\.id) : machine.firstMembers
        let members = first.map { NodeOptions.Member(id: $0, address: "machine\($0):7100") }
        var result = NodeOptions(
            id: machine.id, clusterID: machine.identity.clusterID, members: members, commands: .standard,
            release: machine.isUpgraded ? Simulation.nextRelease : Simulation.release)
        // Clocks that have not jumped count as correct, so the tolerance must cover their initial offsets.
        let spread = options.planted == .trustOwnClock ? 1 << 40 : options.wallOffsetMax
        result.clockTolerance = Nanoseconds(result.clockTolerance.rawValue + spread * 1000)
        result.raft = options.raft
        result.raft.id = machine.id
        result.log = options.log
        result.limits = options.limits
        result.absentAfter = options.absentAfter
        result.cachesWithoutLeader = options.cachesWithoutLeader
        result.reverseDialTimeout = .milliseconds(1_000)
        result.scriptSlice = options.scriptSlice
        result.scriptQuota = options.scriptQuota
        result.snapshots = options.snapshots
        result.stateFiles = options.stateFiles
        result.digestCheckInterval = options.digestCheckInterval
        return result
    }

    /// The name is fixed, so that a new release number does not change the trace hash of every seed.
    private static let release = Release(name: "0.1.0", semantics: Release(commands: .standard).semantics)
    /// A release that executes the log in the same way, and supports one more cluster version.
    private static let nextRelease = Release(name: "next", semantics: release.semantics + [0])

    /// May upgrade or roll back a node before it starts. A rollback is possible while another node still has the old release.
    private func install(on machine: Machine) {
        // The snapshot may come from a cluster that already has the newer version.
        if beginning != nil { machine.isUpgraded = true }
        if !options.mixesReleases || beginning != nil { return }
        if machine.index >= options.nodeCount {
            machine.isUpgraded = true
        } else if !machine.isUpgraded {
            machine.isUpgraded = machine.run > 0 && machine.random.chance(1, in: 2)
        } else if !options.changesMembers, machines.contains(where: { $0 !== machine && !$0.isUpgraded }) {
            // A peer that has not noticed the end of the last incarnation still considers the node upgraded
            // (docs/decisions/0052-cluster-versions.md).
            let isMissed = !links.contains { $0?.machines[0] != nil && $0?.machines.contains(machine.index) == true }
            machine.isUpgraded = !(isMissed && machine.random.chance(1, in: 3))
        }
    }

    // MARK: start and stop

    /// Starts the node from what is on the disk.
    func start(_ machine: Machine) throws(Violation) {
        check(!machine.isUp, "a machine that is up is not started")
        install(on: machine)
        machine.run += 1
        machine.inbox.removeAll()
        machine.connections.removeAll()
        machine.peerLinks.removeAll()
        machine.openLinks.removeAll()
        machine.turnAt = nil
        machine.wakeAt = .never
        machine.isStopping = false
        machine.closedForUnknown = 0
        machine.busyUntil = time
        machine.pausedUntil = time
        machine.seen = Machine.Seen()
        let nodeOptions = nodeOptions(machine)
        machine.addressed = nodeOptions.members.map(\.id)
        let now = machine.clock.now(at: time)
        do throws(StorageError) {
            let node = try Node(
                options: nodeOptions, identity: machine.identity, recovering: machine.disk, now: now,
                entropy: machine.random.next(), into: &machine.effects)
            if options.takesSnapshots {
                node.channelEvents = []
                cuts.starts(machine.index, run: node.incarnation.rawValue)
            }
            if let beginning, machine.run == 1 {
                node.framesToSendFirst = beginning.frames.filter { $0.from == machine.id }.map { ($0.to, $0.type, $0.payload) }
            }
            machine.node = node
            if options.planted == nil { node.readsServed = [] }
        } catch {
            machine.effects.removeAll()
            try refuse(machine, error)
            return
        }
        note("node \(machine.id) starts")
        if options.planted == nil { try judgeStart(machine) }
        noticeStart(machine)
        try carryOut(machine)
        guard machine.isUp else { return }
        try observe(machine)
        if !machine.inbox.isEmpty { requestTurn(machine, at: time) }
        scheduleWake(machine)
    }

    /// A node may refuse to start only if its disk is damaged.
    private func refuse(_ machine: Machine, _ error: StorageError) throws(Violation) {
        note("node \(machine.id) refuses to start: \(error)")
        // The lost tail may have held the record that the log's beginning was compacted.
        if machine.hasLostTail { machine.isSpoiled = true }
        if !machine.isSpoiled {
            throw Violation(.recovery, "node \(machine.id) does not start after a crash: \(error)")
        }
        machine.refusal = error
        statistics.refusedStarts += 1
    }

    /// Crashes the process, or the whole machine if `losesPower` is set.
    func crash(_ machine: Machine, mode: SimulatedDisk.CrashMode, losesPower: Bool) throws(Violation) {
        guard machine.isUp else { return }
        note("node \(machine.id) crashes\(losesPower ? " with its machine" : "")")
        statistics.crashes += 1
        if let node = machine.node {
            statistics.stateFiles += node.stateFilesWritten
            statistics.installs += node.stateFilesInstalled
        }
        noteEndOfRun(machine)
        machine.node = nil
        machine.digestCache = nil
        machine.trap = nil
        machine.run += 1
        machine.effects.removeAll()
        machine.inbox.removeAll()
        if losesPower {
            // An incarnation that has sent nothing yet has made no promise about what it read from the page cache.
            if !machine.disk.unsynced.isEmpty, !machine.inside.hasSpoken { machine.inside.durable = (.zero, .zero) }
            machine.disk.dropCache()
        } else if options.cachesWrites, machine.random.chance(1, in: 2) {
            machine.disk.leaveWriteInCache()
        }
        try machine.disk.crash(mode)
        if options.planted == .forgetWrites { machine.disk.forgetWrites(8) }
        if options.planted == .unsyncedStateFiles && losesPower { machine.disk.tearStateFiles() }
        for link in machine.openLinks { abandon(link, machine: machine, losesPower: losesPower) }
    }

    // MARK: turns

    /// Schedules a turn at `wanted`, or as soon afterwards as the node is free.
    func requestTurn(_ machine: Machine, at wanted: Instant) {
        let at = max(wanted, max(machine.busyUntil, machine.pausedUntil))
        if let scheduled = machine.turnAt, scheduled <= at { return }
        machine.turnAt = at
        queue.schedule(.turn(machine: machine.index), at: at)
    }

    /// Adds an input to the node's inbox and schedules a turn.
    func post(_ input: Machine.Input, to machine: Machine) {
        guard machine.isUp else { return }
        machine.inbox.append(input)
        requestTurn(machine, at: time)
    }

    func turn(_ machine: Machine) throws(Violation) {
        guard machine.turnAt == time else { return }
        machine.turnAt = nil
        guard let node = machine.node else { return }
        let free = max(machine.busyUntil, machine.pausedUntil)
        if free > time { return requestTurn(machine, at: free) }
        statistics.turns += 1
        let now = machine.clock.now(at: time)
        var inputs: [Machine.Input] = []
        swap(&inputs, &machine.inbox)
        if inputs.count > 2, options.coincidesOneIn > 0, machine.random.chance(1, in: 3) { interleave(&inputs, machine) }
        try noteRestlessness(machine, hasInput: !inputs.isEmpty)
        // Sometimes a turn ends before it has handled all available input.
        machine.inside.noteTurn(at: now.instant, committed: committed.lastIndex)
        let limit = machine.random.chance(1, in: 16) ? 1 + machine.random.index(below: max(inputs.count, 1)) : inputs.count
        wakeSpuriously(machine)
        tellRoom(machine, node, now)
        // If so, output to blocked clients and subscribers may be a direct reply, not the result of a committed entry.
        let isAsked =
            options.promptness != nil
            && inputs.contains { if case .bytes(let link, _, _) = $0 { link.use != .any } else { false } }
        for input in inputs.prefix(limit) { try take(input, machine, node, now) }
        if limit < inputs.count { inputs.removeFirst(limit) } else { inputs.clear() }
        if !machine.inbox.isEmpty { inputs += machine.inbox }
        machine.inbox = consume inputs
        node.handle(.turnEnded, now: now, into: &machine.effects)
        try observeChannels(machine)
        if !isAsked { try judgeNews(at: machine, node) }
        machine.busyUntil = time + machine.random.duration(in: options.turn)
        try carryOut(machine)
        guard machine.isUp else { return }
        try observe(machine)
        if !machine.inbox.isEmpty { requestTurn(machine, at: time) }
        scheduleWake(machine)
        if maySpring, armed.isArmed(.halfDoneChange) || exile != nil, machine.isUp { try calmIfDue(node.raft) }
    }

    /// Reorders the input that arrived while the node was busy. Input from the same socket or disk keeps its order.
    private func interleave(_ inputs: inout [Machine.Input], _ machine: Machine) {
        var sources: [(source: Int, inputs: [Machine.Input])] = []
        for input in inputs {
            let source = input.source(on: machine)
            if let place = sources.firstIndex(where: { $0.source == source }) {
                sources[place].inputs.append(input)
            } else {
                sources.append((source, [input]))
            }
        }
        machine.random.permute(&sources)
        inputs = sources.flatMap(\.inputs)
    }

    /// Periodically reports free disk space and memory to the node, as `Server` does.
    private func tellRoom(_ machine: Machine, _ node: Node, _ now: Now) {
        if time < machine.roomToldAt { return }
        machine.roomToldAt = time + .milliseconds(250)
        let disk = machine.disk
        let free = disk.capacity == .max ? 1 << 40 : UInt64(max(disk.capacity - disk.usedBytes, 0))
        node.handle(.diskRoom(free: free, fileSystem: UInt64(machine.id.rawValue)), now: now, into: &machine.effects)
        reportMemory(machine, node, now)
    }

    private func take(_ input: Machine.Input, _ machine: Machine, _ node: Node, _ now: Now) throws(Violation) {
        switch input {
        case .clientOpened(let link):
            machine.connections.append(link)
            let id = ConnectionID(UInt64(machine.connections.count))
            link.ends[1] = .server(machine: machine.index, run: machine.run, id: id)
            let address = "client:\(link.number)"
            node.handle(.clientOpened(id, address: address, local: "machine\(machine.id):7000"), now: now, into: &machine.effects)
            // Scenarios and planted faults need a connection's first command to be proposed in the turn in which it arrives.
            if (options.planted != nil || options.faultWeights.isEmpty) && options.guestCount == 0 { node.confirmUsers(for: id) }
        case .peerDialled(let link, let peer):
            let id = adopt(link, side: 0, machine)
            node.handle(.peerDialled(id, to: peer), now: now, into: &machine.effects)
        case .peerAccepted(let link):
            let id = adopt(link, side: 1, machine)
            node.handle(.peerAccepted(id, address: "machine:\(link.number)"), now: now, into: &machine.effects)
        case .peerDialFailed(let peer, let reason):
            node.handle(.peerDialFailed(to: peer, reason: reason), now: now, into: &machine.effects)
        case .bytes(let link, let side, let bytes):
            takeBytes(link, side: side, bytes, machine, node, now)
        case .closed(let link, let side):
            let end = link.ends[side]
            link.ends[side] = .gone
            switch end {
            case .server(_, _, let id): node.handle(.clientClosed(id), now: now, into: &machine.effects)
            case .peer(_, _, let id): node.handle(.peerClosed(id), now: now, into: &machine.effects)
            case .client, .gone: break
            }
            forgetIfOver(link)
        case .closedByItself(let id): node.handle(.peerClosed(id), now: now, into: &machine.effects)
        case .diskDone(let number): node.handle(.diskCompleted(number: number), now: now, into: &machine.effects)
        case .diskRefused(let number, let reason):
            node.handle(.diskRefused(number: number, reason: reason), now: now, into: &machine.effects)
        case .diskRead(let number, let bytes):
            bytes.withView { node.handle(.diskRead(number: number, $0), now: now, into: &machine.effects) }
        case .writable(let link, let side): flush(link, side: side, machine)
        case .outputLeft(let link):
            if case .server(_, _, let id) = link.ends[1] { node.handle(.clientOutputLeft(id), now: now, into: &machine.effects) }
        case .shutdown: node.handle(.shutdownRequested, now: now, into: &machine.effects)
        }
    }

    private func adopt(_ link: Link, side: Int, _ machine: Machine) -> PeerLinkID {
        machine.peerLinks.append(link)
        let id = PeerLinkID(UInt64(machine.peerLinks.count))
        link.ends[side] = .peer(machine: machine.index, run: machine.run, id: id)
        return id
    }

    /// Passes bytes to the node, in one or several chunks.
    private func takeBytes(_ link: Link, side: Int, _ bytes: [UInt8], _ machine: Machine, _ node: Node, _ now: Now) {
        received(link, side: 1 - side, bytes.count)
        if let peer = link.machines[1 - side] { machine.inside.heardAt[peer] = now.instant }
        trace.add(UInt64(link.number))
        bytes.withView { view in
            trace.add(view)
            var start = 0
            while start < view.count {
                let left = view.count - start
                let isCut = left > 1 && machine.random.chance(1, in: options.piecesOneIn)
                let count = isCut ? 1 + machine.random.index(below: left - 1) : left
                switch link.ends[side] {
                case .server(_, _, let id):
                    node.handle(.clientBytes(id, view.slice(start, count)), now: now, into: &machine.effects)
                case .peer(_, _, let id):
                    node.handle(.peerBytes(id, view.slice(start, count)), now: now, into: &machine.effects)
                case .client, .gone: return
                }
                start += count
            }
        }
    }

    // MARK: deadlines

    /// Detects busy looping: a node whose deadline has always just expired would waste a real CPU.
    private func noteRestlessness(_ machine: Machine, hasInput: Bool) throws(Violation) {
        machine.restlessTurns = hasInput ? 0 : machine.restlessTurns + 1
        // A node that encodes its state a few bytes at a time legitimately needs many turns.
        let most = options.stateFiles.idleTurnBytes < 1_000 ? 20_000 : 2_000
        if machine.restlessTurns > most, machine.disk.isBusy == false {
            let span = time - machine.restlessSince
            if span < .milliseconds(UInt64(most / 4)) {
                let now = machine.clock.now(at: time).instant.nanoseconds
                let deadline = machine.node?.nextDeadline.nanoseconds ?? 0
                let raft = machine.node?.raft.nextDeadline.nanoseconds ?? 0
                throw Violation(
                    .driverContract,
                    "node \(machine.id) took \(most) turns in \(span.rawValue / 1000) µs without input: at \(now) its deadline is \(deadline), that of Raft "
                        + "\(raft)")
            }
            machine.restlessTurns = 0
        }
        if machine.restlessTurns == 0 { machine.restlessSince = time }
    }

    /// Schedules a wake-up at the node's next deadline.
    func scheduleWake(_ machine: Machine) {
        guard let node = machine.node else { return }
        let deadline = node.nextDeadline
        if deadline == .never { return }
        let at = max(machine.clock.time(of: deadline), time)
        if at >= machine.wakeAt, machine.wakeAt > time { return }
        machine.wakeAt = at
        queue.schedule(.wake(machine: machine.index, run: machine.run), at: at)
    }

    func wake(_ machine: Machine, run: UInt64) {
        guard machine.run == run, machine.wakeAt == time, let node = machine.node else { return }
        machine.wakeAt = .never
        if node.nextDeadline <= machine.clock.now(at: time).instant {
            requestTurn(machine, at: time)
        } else {
            scheduleWake(machine)
        }
    }

    // MARK: effects

    /// Executes the node's effects in the order that the driver contract requires.
    func carryOut(_ machine: Machine) throws(Violation) {
        var effects = NodeEffects()
        swap(&effects, &machine.effects)
        for line in effects.log { note("node \(machine.id) says: \(line.message)") }
        if !effects.log.isEmpty { noticeNews() }
        let goesDown = machine.trap != nil && cutShort(&effects, machine)
        for id in effects.peerOutput { flush(machine.peerLinks[Int(id.rawValue) - 1], machine) }
        for id in effects.clientOutput { flush(machine.connections[Int(id.rawValue) - 1], machine) }
        for (id, place) in effects.awaitOutput { awaitOutput(machine.connections[Int(id.rawValue) - 1], through: place, machine) }
        for operation in effects.disk where machine.isUp { try submit(operation, machine) }
        guard machine.isUp else { return }
        if goesDown {
            try observe(machine)
            if case .longWrite = machine.trap { return try strike(machine, mode: .sectors, losesPower: true) }
            return try strike(machine)
        }
        for (id, afterOutput) in effects.closeClients {
            try closeByServer(machine.connections[Int(id.rawValue) - 1], machine, afterOutput: afterOutput)
        }
        // Catch up with the node's count, so that connections closed for two reasons cannot excuse later closes. An open strict
        // snapshot may still delay some closes.
        if let node = machine.node, node.openSnapshots.isEmpty, !effects.closeClients.isEmpty {
            machine.closedForUnknown = node.clientsClosedForUnknown
        }
        for id in effects.closePeers { close(machine.peerLinks[Int(id.rawValue) - 1], by: machine) }
        for (peer, _) in effects.addresses where !machine.addressed.contains(peer) { machine.addressed.append(peer) }
        for peer in effects.dial { dial(from: machine, to: peer) }
        for (id, enabled) in effects.reading { setReading(machine.connections[Int(id.rawValue) - 1], enabled: enabled) }
        let exit = effects.exit
        effects.removeAll()
        swap(&effects, &machine.effects)
        if let exit { try ended(machine, exit) }
        if options.planted == .dropConnection, let link = machine.connections.last, !link.ends[1].isGone, sabotageNow() {
            try closeByServer(link, machine, afterOutput: false)
        }
    }

    /// The process has exited by itself.
    private func ended(_ machine: Machine, _ code: Int32) throws(Violation) {
        note("node \(machine.id) exits with \(code)")
        let isRenumbered = machine.hasForgotten && machine.node?.endsForNewRun == true
        // The disk was too full even to record the new incarnation.
        let lacksRoom = code == Node.diskFailed && machine.lackedRoomIn == machine.run
        if code != 0 && !machine.isSpoiled && !isRenumbered && !lacksRoom {
            throw Violation(.recovery, "node \(machine.id) gives up on a disk that is whole")
        }
        if code == 0 && wasRemoved(machine) {
            machine.isGone = true
            return try crash(machine, mode: .any, losesPower: false)
        }
        if code == 0 && !machine.isStopping { throw Violation(.driverContract, "node \(machine.id) stops unasked") }
        try crash(machine, mode: .any, losesPower: false)
        if code == 0 || isRenumbered || lacksRoom {
            scheduleRestart(machine, after: faultRandom.exponential(mean: options.faultDuration))
        }
    }

    private func submit(_ operation: DiskOperation, _ machine: Machine) throws(Violation) {
        var operation = operation
        if options.planted == .strayWrite, case .write(_, let offset, let block) = operation.action, operation.number > 40 {
            operation.action = .write(name: FileName("stray"), offset: offset, block: block)
        }
        switch try machine.disk.submit(operation, at: time) {
        case .completes(let at):
            if case .read(let name, let offset, let count) = operation.action {
                note("node \(machine.id) reads \(count) bytes of \(name) at \(offset)")
                noticeRead(machine)
            }
            if options.writesInline, case .write = operation.action { machine.busyUntil = max(machine.busyUntil, at) }
            queue.schedule(.disk(machine: machine.index, run: machine.run, number: operation.number), at: at)
        case .full:
            note("the disk of node \(machine.id) is full")
            machine.lackedRoomIn = machine.run
            machine.inbox.append(.diskRefused(number: operation.number, reason: SimulatedDisk.lackOfRoom))
            requestTurn(machine, at: time)
        }
    }

    func recoverDisk(_ machine: Machine) {
        for (number, at) in machine.disk.recover(at: time) {
            queue.schedule(.disk(machine: machine.index, run: machine.run, number: number), at: at)
        }
    }

    func diskDone(_ machine: Machine, run: UInt64, number: UInt64) throws(Violation) {
        // An operation that was rescheduled when its disk recovered has two completion events.
        guard machine.run == run, machine.isUp, machine.disk.isDue(number: number, at: time) else { return }
        if case .diskCompletion(number) = machine.trap, maySpring {
            _ = try machine.disk.complete(number: number)
            return try strike(machine)
        }
        switch try machine.disk.complete(number: number) {
        case .done(let number):
            if options.writesInline {
                machine.inbox.insert(.diskDone(number: number), at: 0)
            } else {
                machine.inbox.append(.diskDone(number: number))
            }
        case .refused(let number): machine.inbox.append(.diskRefused(number: number, reason: SimulatedDisk.lackOfRoom))
        case .unreadable(let number): machine.inbox.append(.diskRefused(number: number, reason: SimulatedDisk.readError))
        case .read(let number, let bytes): machine.inbox.append(.diskRead(number: number, bytes))
        }
        requestTurn(machine, at: time)
    }
}
