import Base

/// Runs the clients: asks the workload of each client for commands, passes the replies back to it, and schedules the next batch.
final class ClientDriver: Component, ClientEndpoint {
    private let network: SimulatedNetwork
    private let triggers: FaultTriggers
    private let clusterOperator: ClusterOperator
    private let connections: ClientConnections
    private let workloads: Workloads
    private let checkers: Checkers
    private var connectionCount = 0

    init(
        _ world: World, network: SimulatedNetwork, triggers: FaultTriggers, clusterOperator: ClusterOperator,
        connections: ClientConnections, workloads: Workloads, checkers: Checkers
    ) {
        self.network = network
        self.triggers = triggers
        self.clusterOperator = clusterOperator
        self.connections = connections
        self.workloads = workloads
        self.checkers = checkers
        super.init(world)
    }

    func buildClients() {
        for index in 0..<options.clientCount { world.addClient(.worker, isPatient: index % 2 == 0) }
        // Several clients at different nodes must agree on which keys have expired.
        for _ in 0..<options.expiryClientCount { world.addClient(.expiry, isPatient: true) }
        for index in 0..<options.generatorCount { world.addClient(.generator, isPatient: index % 2 == 0) }
        world.addClient(.operator, isPatient: false)
        if options.takesSnapshots { world.addClient(.snapshots, isPatient: false) }
        workloads.scanning.buildScanner()
        workloads.blocking.buildWorkers()
        workloads.bank.buildBankers()
        workloads.pubSub.buildListeners()
        workloads.caching.buildKeepers()
        workloads.streaming.buildStreamers()
        workloads.acl.buildGuests()
        workloads.mixed.buildJugglers()
    }

    func clientTimer(_ client: Client, epoch: UInt64) throws(Violation) {
        guard client.epoch == epoch, !client.isConnecting else { return }
        if workloads.keys.initial.isUndecided { return connections.schedule(client, after: .milliseconds(5)) }
        guard let link = client.link else {
            if case .operator = client.role { return }
            if client.isRetired { return }
            return connections.connect(client)
        }
        if case .streamer = client.role { return streamOn(client, link) }
        if client.waiting.isEmpty {
            if !client.isRetired { sendBatch(client, link) }
        } else if phase == .safety {
            // The client has timed out. The outcome of its pending commands is unknown.
            note("client \(client.index) gives up on connection \(link.number)")
            connections.hangUp(client)
        }
    }

    func clientDialled(_ client: Client, epoch: UInt64, machine: Machine) {
        guard client.epoch == epoch else { return }
        client.isConnecting = false
        guard machine.isUp, !machine.isStopping else {
            if case .operator = client.role { return }
            return connections.schedule(
                client, after: client.random.duration(in: .milliseconds(5)...Nanoseconds.milliseconds(60)))
        }
        let link = network.open([.client(client.index), .server(machine: machine.index, run: machine.run, id: .init(0))])
        connectionCount += 1
        client.link = link
        client.connection = connectionCount
        client.reader = ReplyReader()
        client.heldReply = nil
        if case .consumer = client.role {
            link.use = .waits
            // Its replies are sent a few bytes at a time, so connections break and nodes crash in the middle of a reply.
            if options.hasSlowConsumers, client.index % 3 == 0 { (link.capacity, link.delay) = (8, .milliseconds(3)) }
        }
        if case .listener = client.role { link.use = .listens }
        note("client \(client.index) connects to node \(machine.id), connection \(link.number)")
        world.post(.clientOpened(link), to: machine)
        sendBatch(client, link)
    }

    // MARK: sending

    private func sendBatch(_ client: Client, _ link: Link) {
        let buffer = ByteBuffer(capacity: 256)
        if link.pipes[0].isUnused { sendGreeting(client, buffer) }
        switch client.role {
        case .worker: workloads.keys.sendWork(client, buffer)
        case .expiry: workloads.expiry.sendExpiry(client, buffer)
        case .generator: workloads.generated.sendDrawn(client, buffer)
        case .scanner: workloads.scanning.sendScan(client) { client.send($0, $1, to: buffer) }
        case .producer: workloads.blocking.sendPuts(client) { client.send($0, $1, to: buffer) }
        case .consumer: workloads.blocking.sendTakes(client) { client.send($0, $1, to: buffer) }
        case .banker: workloads.bank.sendBank(client) { client.send($0, $1, to: buffer) }
        case .publisher: workloads.pubSub.sendMessages(client) { client.send($0, $1, to: buffer) }
        case .listener: workloads.pubSub.sendListening(client) { client.send($0, $1, to: buffer) }
        case .keeper: workloads.caching.sendKept(client) { client.send($0, $1, to: buffer) }
        case .streamer: workloads.streaming.sendStream(client) { client.send($0, $1, to: buffer) }
        case .warden: workloads.acl.sendUsers(client) { client.send($0, $1, to: buffer) }
        case .guest: workloads.acl.sendVisit(client) { client.send($0, $1, to: buffer) }
        case .juggler: workloads.mixed.sendJuggling(client) { client.send($0, $1, to: buffer) }
        case .operator: clusterOperator.sendTransfer(client, buffer)
        case .auditor:
            workloads.keys.sendKeyAudit(client, buffer)
            workloads.expiry.sendExpiryAudit(client, buffer)
        case .snapshots: checkers.snapshots.sendSnapshots(client) { client.send($0, .snapshot, to: buffer) }
        // A node may remember the snapshot for twice the timeout, which must be less than `RunOptions.stallBound`.
        case .lastSnapshot: client.send(["KV.SNAPSHOT", "TAKE", "TIMEOUT", "3000"], .snapshot, to: buffer)
        case .scripted: return connections.sendScripted(client)
        }
        client.sentAt = time
        client.putsBefore = workloads.blocking.pushCount
        if buffer.isEmpty { return }
        network.transmit(buffer.view.array, on: link, from: 0)
        client.epoch += 1
        if case .streamer = client.role { scheduleStream(client) }
        if case .juggler = client.role, client.random.chance(1, in: 4) {
            // Disconnect while the commands are in progress.
            connections.schedule(
                client,
                after: client.random.exponential(mean: Nanoseconds(link.delay.rawValue + options.disk.write.upperBound.rawValue)))
        } else if let patience = client.patience {
            connections.schedule(client, after: client.random.duration(in: patience))
        }
    }

    /// Sends the setup commands that client libraries send on a new connection.
    private func sendGreeting(_ client: Client, _ buffer: ByteBuffer) {
        if case .scripted = client.role { return }
        var speaksThree = client.random.chance(1, in: 3)
        if case .keeper = client.role { speaksThree = true }
        if speaksThree { client.send(["HELLO", "3"], .setup, to: buffer) }
        // A named subscriber gets the messages that it missed when it reconnects, possibly with duplicates.
        if let name = client.listenerName { client.send(["CLIENT", "SETNAME", name], .setup, to: buffer) }
        if client.random.chance(1, in: 4), client.link?.use != .listens {
            client.send(["CLIENT", "SETNAME", "client\(client.index)"], .setup, to: buffer)
        }
        if case .generator = client.role { client.send(["SELECT", "\(CommandGenerator.databases[0])"], .setup, to: buffer) }
        switch client.role {
        case .scanner: client.send("SELECT \(ScanWorkload.scannedDatabase)", .setup, to: buffer)
        case .juggler: client.send("SELECT \(MixedWorkload.juggledDatabase)", .setup, to: buffer)
        case .producer, .banker, .publisher, .streamer: client.send("SELECT \(World.sharedDatabase)", .setup, to: buffer)
        case .consumer:
            client.send("SELECT \(World.sharedDatabase)", .setup, to: buffer)
            workloads.blocking.sendGroups { client.send($0, $1, to: buffer) }
        case .keeper:
            client.send("SELECT \(World.sharedDatabase)", .setup, to: buffer)
            workloads.caching.sendTracking(client) { client.send($0, $1, to: buffer) }
        default: break
        }
    }

    // MARK: replies

    func receive(_ bytes: [UInt8], _ client: Client) throws(Violation) {
        world.trace.add(UInt64(client.index))
        bytes.withView {
            world.trace.add($0)
            client.reader.append($0)
        }
        while client.link != nil {
            switch client.reader.next() {
            case .reply(let reply): try take(reply, client)
            case .incomplete: return
            case .malformed(let reason):
                throw Violation(.reply, "client \(client.index) reads something that is not a reply: \(reason)")
            }
        }
    }

    private func take(_ reply: Reply, _ client: Client) throws(Violation) {
        if options.planted == .swapReplies, client.heldReply == nil, client.waiting.count > 1, world.sabotageNow() {
            client.heldReply = reply
            return
        }
        if options.planted == .loseReply, client.waiting.count == 1, world.sabotageNow() { return }
        if case .listener = client.role, try workloads.pubSub.takeMessage(reply, client) { return }
        if case .keeper = client.role, workloads.caching.takeInvalidation(reply, client) { return }
        try match(reply, client)
        if let held = client.heldReply {
            client.heldReply = nil
            try match(held, client)
        }
        if client.waiting.isEmpty && client.link != nil {
            try checkers.budgets.judgeWaiting(of: client)
            answered(client)
        }
    }

    private func match(_ reply: Reply, _ client: Client) throws(Violation) {
        guard let expectation = client.waiting.popFirst() else {
            throw Violation(.reply, "client \(client.index) gets a reply that it did not ask for: \(reply)")
        }
        // While a script waits for seconds on a quorum to let it continue, its node answers BUSY even to commands that need no
        // leader, as Redis does.
        var isBusy: Bool { options.hasScripts && reply.isError("BUSY a script is running") }
        switch expectation {
        case .echo where isBusy, .pong where isBusy: break
        case .setup where isBusy: connections.hangUp(client)
        case .operation(let number): try takeOperation(number, reply, client)
        case .echo(let token):
            if reply != .bulk(token) {
                throw Violation(.reply, "client \(client.index) sent ECHO \(abbreviated(token)) and gets \(reply)")
            }
        case .setup:
            // CLIENT TRACKING needs a confirmed login, which needs a leader (docs/internals/access.md).
            if case .keeper = client.role, world.isRefusal(reply) { return connections.hangUp(client) }
            if case .juggler = client.role, world.isRefusal(reply) { return connections.hangUp(client) }
            if case .error = reply { throw Violation(.reply, "client \(client.index) is greeted with \(reply)") }
        case .expirySet(let number): try workloads.expiry.takeExpirySet(number, reply)
        case .expiryGet(let number, let sentAt): try workloads.expiry.takeExpiryGet(number, reply, sentAt: sentAt, client)
        case .lifetime(let number, let sentAt, let elections):
            try workloads.expiry.takeLifetime(number, reply, sentAt: sentAt, elections: elections)
        case .drawn(let words): try workloads.generated.noteDrawn(reply, words)
        case .drawnTogether(let count):
            if world.isRefusal(reply) { return }
            guard case .array(let replies) = reply, replies.count == count else {
                throw Violation(.transaction, "a transaction of \(count) drawn commands is answered with \(reply)")
            }
            for reply in replies { try workloads.generated.noteDrawn(reply, [Array("EXEC".utf8)]) }
        case .selfCheck:
            if case .error(let text) = reply, String(decoding: text, as: UTF8.self).hasSuffix(SimulatedDisk.readError) { return }
            // The node has detected a corruption that the simulator injected.
            if reply.isError("ERR Error trying to load the log: the state it gives differs"),
                let machine = client.link?.machines[1],
                checkers.divergence.wasAffected(machines[machine].id)
            {
                return
            }
            let isRotten =
                reply.isError("ERR Error trying to load the state file") && machines.contains(where: \.hasRottenStateFile)
            if reply != .ok && !world.isRefusal(reply) && !reply.isError("ERR another ") && !reply.isError("ERR a state file ")
                && !isRotten && !reply.isError("ERR Error trying to save the state")
            {
                // An error means that the node found a mismatch. Any other reply belongs to a different command.
                guard case .error = reply else { throw Violation(.reply, "DEBUG RELOAD is answered with \(reply)") }
                throw Violation(.stateDigest, "a node's log gives another state than it has: \(reply)")
            }
            if reply == .ok, let machine = client.link?.machines[1] { try checkers.state.readStateFile(of: machines[machine]) }
        case .scanAdded, .scanRemoved, .scanPage:
            if !world.isRefusal(reply) { try workloads.scanning.takeScan(expectation, reply) }
        case .queued:
            if reply != .ok && reply != .simple(Array("QUEUED".utf8)) && !world.isRefusal(reply) {
                throw Violation(.reply, "a command of a transaction is answered with \(reply)")
            }
        case .together(let numbers):
            if world.isRefusal(reply) { return workloads.keys.end(numbers, as: .refused) }
            guard case .array(let replies) = reply, replies.count == numbers.count else {
                throw Violation(.transaction, "a transaction of \(numbers.count) commands is answered with \(reply)")
            }
            for (number, reply) in zip(numbers, replies) { try takeOperation(number, reply, client) }
        case .puts(let numbers, let areNone): try workloads.blocking.takePuts(numbers, areNone: areNone, reply)
        case .take(let milliseconds, let sentAt, _): try workloads.blocking.takeTaken(milliseconds, sentAt: sentAt, reply)
        case .bank(let step): try workloads.bank.takeBank(step, reply, client)
        case .published(let number): try workloads.pubSub.takePublished(number, reply)
        case .pong(let token):
            if reply != .bulk(token) && reply != .array([.text("pong"), .bulk(token)]) {
                throw Violation(.reply, "PING is answered with \(reply)")
            }
        case .kept(let step): try workloads.caching.takeKept(step, reply, client)
        case .streamed(let step): try workloads.streaming.takeStreamed(step, reply, client)
        case .user(let step): try workloads.acl.takeUser(step, reply, client)
        case .juggling(let step): try workloads.mixed.takeJuggling(step, reply, client)
        case .end: throw Violation(.reply, "client \(client.index) gets \(reply) behind the reply to QUIT")
        case .snapshot: try checkers.snapshots.takeSnapshotReply(reply, client)
        case .scripted: client.heard.append(reply)
        case .any, .planted: break
        }
    }

    private func takeOperation(_ number: Int, _ reply: Reply, _ client: Client) throws(Violation) {
        if world.isRefusal(reply) { return workloads.keys.end([number], as: .refused) }
        try workloads.keys.recordReply(number, reply, client)
        try triggers.strikeAtReply()
    }

    /// Schedules the client's next batch once all its commands have replies.
    private func answered(_ client: Client) {
        if phase != .safety {
            client.batchesSinceHeal += 1
            if client.batchesSinceHeal >= 3 && mayRetire(client) { client.isRetired = true }
        }
        switch client.role {
        case .worker:
            // Sometimes send the next batch without a pause.
            let pause = client.random.chance(1, in: 3) ? Nanoseconds(1) : client.random.exponential(mean: options.thinkTime)
            connections.schedule(client, after: pause)
        case .expiry: connections.schedule(client, after: client.random.exponential(mean: .milliseconds(25)))
        case .scanner: connections.schedule(client, after: client.random.exponential(mean: .milliseconds(15)))
        case .generator, .producer: connections.schedule(client, after: client.random.exponential(mean: options.thinkTime))
        case .banker, .publisher, .keeper:
            // Keep these clients slow: everything that they store makes every digest more expensive.
            connections.schedule(client, after: client.random.exponential(mean: max(options.thinkTime, .milliseconds(50))))
        case .guest:
            if client.random.chance(1, in: 12) { connections.hangUp(client) }
            connections.schedule(client, after: client.random.exponential(mean: .milliseconds(25)))
        case .listener, .warden: connections.schedule(client, after: client.random.exponential(mean: .milliseconds(150)))
        case .consumer, .juggler: connections.schedule(client, after: client.random.exponential(mean: .milliseconds(15)))
        case .operator: connections.hangUp(client)
        case .snapshots:
            // Usually reconnect, so that another node takes the next snapshot.
            if client.random.chance(2, in: 3) { connections.hangUp(client) }
            connections.schedule(client, after: client.random.exponential(mean: options.snapshotInterval))
        case .auditor, .lastSnapshot: client.isRetired = true
        case .scripted, .streamer: break
        }
    }

    /// Whether a client may stop. A producer continues while any consumer is active.
    private func mayRetire(_ client: Client) -> Bool {
        switch client.role {
        case .producer: clients.allSatisfy { if case .consumer = $0.role { $0.isRetired } else { true } }
        case .banker: client.bank.isIdle
        // A named subscriber must resubscribe first. Its node may have refused that so far because it was resyncing.
        case .listener: client.listenerName == nil || !client.listening.isEmpty
        default: true
        }
    }

    // MARK: streaming clients

    /// Handles a streaming client's timer: sends the next commands even if earlier ones have no reply yet.
    private func streamOn(_ client: Client, _ link: Link) {
        if client.isRetired { return }
        if phase != .safety {
            // After the healing it waits for replies like other clients, so that the liveness check applies to it.
            if client.waiting.isEmpty { sendBatch(client, link) } else { scheduleStream(client) }
        } else if client.waiting.count < options.streamAhead {
            sendBatch(client, link)
        } else if time - client.sentAt > options.patience.upperBound {
            note("client \(client.index) gives up on connection \(link.number)")
            connections.hangUp(client)
        } else {
            scheduleStream(client)
        }
    }

    private func scheduleStream(_ client: Client) {
        connections.schedule(client, after: client.random.exponential(mean: options.streamPause))
    }

    func connectionEnded(_ link: Link, of client: Client) { connections.lost(client, link) }
}
