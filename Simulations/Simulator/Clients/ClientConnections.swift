import Base

/// Opens and closes the connections of clients, and sets their timers.
final class ClientConnections: Component {
    private let network: SimulatedNetwork
    private let keyWorkload: KeyWorkload
    let refusals: RefusalCauses

    init(_ world: World, network: SimulatedNetwork, keyWorkload: KeyWorkload, refusals: RefusalCauses) {
        self.network = network
        self.keyWorkload = keyWorkload
        self.refusals = refusals
        super.init(world)
    }

    /// Sets the client's timer and cancels earlier ones.
    func schedule(_ client: Client, after span: Nanoseconds) {
        client.epoch += 1
        // A timed run needs pauses between entries. Otherwise the next entry would hide a reply that waits for a timer.
        let isTimedRun = options.latencyBound != nil && phase == .safety
        let span = isTimedRun ? min(Nanoseconds(span.rawValue * 30), .milliseconds(2_000)) : span
        world.queue.schedule(.client(client.index, epoch: client.epoch), at: time + span)
    }

    func connect(_ client: Client, to machine: Int? = nil) {
        if world.holdsClients && !client.setsRules { return schedule(client, after: .milliseconds(20)) }
        let machine: Int? = machine ?? client.nextMachine.take()
        var target = machine ?? client.random.index(below: machines.count)
        if machine == nil, options.prefersLeader, client.random.chance(7, in: 8),
            let leader = world.leader(of: machines[target].shard)
        {
            target = leader.index
        }
        // Clients learn of a new shard when it has been added.
        if options.addsShard && machines[target].shard == options.shards.last
            && machines[target].node?.machine.shard?.knowsAllShards != true
        {
            target = client.random.choice(of: world.group(.first)).index
        }
        switch client.role {
        case .auditor(let only): target = only
        case .snapshots, .lastSnapshot: if options.isSharded { target = client.random.choice(of: world.group(.first)).index }
        default: if client.setsRules { target = client.random.choice(of: world.group(.first)).index }
        }
        dial(target, from: client)
    }

    func dial(_ target: Int, from client: Client) {
        client.isConnecting = true
        client.epoch += 1
        let wait = network.drawRoundTrip()
        world.queue.schedule(.clientDialled(client.index, epoch: client.epoch, machine: target), at: time + wait)
    }

    /// The client closes its connection.
    func disconnect(_ client: Client) {
        guard let link = client.link else { return }
        link.ends[0] = .gone
        network.endStream(link, from: 0, loses: client.random.chance(1, in: 2))
        resetConnection(client)
        network.forgetIfOver(link)
        if !client.isRetired { schedule(client, after: client.random.exponential(mean: .milliseconds(10))) }
    }

    /// The client's connection was closed or broke.
    func lost(_ client: Client, _ link: Link) {
        guard client.link === link else { return }
        link.ends[0] = .gone
        resetConnection(client)
        if !client.isRetired { schedule(client, after: client.random.exponential(mean: .milliseconds(10))) }
    }

    /// Resets the client's connection state. Unanswered commands may have been executed, or may still be.
    private func resetConnection(_ client: Client) {
        var unanswered: [Int] = []
        world.tolerates(.unknownOutcome, if: !client.waiting.isEmpty)
        while let expectation = client.waiting.popFirst() {
            switch expectation {
            case .operation(let number): unanswered.append(number)
            case .streamed(.increment): client.stream.unconfirmed += 1
            case .transaction(let numbers): unanswered += numbers
            default: break
            }
        }
        keyWorkload.end(unanswered, as: .unknown)
        client.link?.unansweredOperations = unanswered
        // At a memory or disk limit, a push can be refused and the pop after it executed.
        if let link = client.link, let requests = client.openRequests.take(), refusals.mayLackSpace(for: requests) {
            keyWorkload.noteUnseenRefusals(on: link)
        }
        client.link = nil
        client.epoch += 1
    }

    /// Makes a client send extra commands now. Their replies are not checked.
    func sendExtra(_ commands: [[String]], _ client: Client) {
        guard let link = client.link else { return }
        let bytes = ByteBuffer()
        for words in commands {
            appendRequest(words.map { Array($0.utf8) }, to: bytes)
            client.waiting.append(.any)
        }
        // Cancel its timer, which was set for the next batch and would be mistaken for a reply timeout.
        client.epoch += 1
        network.transmit(bytes.view.array, on: link, from: 0)
    }

    /// Sends a scripted client's queued commands, if it is connected.
    func sendScripted(_ client: Client) {
        guard let link = client.link, !client.script.isEmpty else { return }
        let buffer = ByteBuffer()
        for words in client.script {
            appendRequest(words, to: buffer)
            client.waiting.append(.scripted)
        }
        client.script = []
        network.transmit(buffer.view.array, on: link, from: 0)
    }
}
