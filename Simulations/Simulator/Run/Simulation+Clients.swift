import Base

/// The simulated clients: their connections, their timers and the commands that they send.
extension Simulation {
    func buildClients() {
        for index in 0..<options.clientCount { addClient(.worker, isPatient: index % 2 == 0) }
        // Several clients at different nodes must agree on which keys have expired.
        for _ in 0..<options.expiryClientCount { addClient(.expiry, isPatient: true) }
        for index in 0..<options.generatorCount { addClient(.generator, isPatient: index % 2 == 0) }
        addClient(.operator, isPatient: false)
        if options.takesSnapshots { addClient(.snapshots, isPatient: false) }
        buildScanner()
        buildWorkers()
        buildBankers()
        buildListeners()
        buildKeepers()
        buildStreamers()
        buildGuests()
        buildJugglers()
    }

    @discardableResult
    func addClient(_ role: Client.Role, isPatient: Bool) -> Client {
        let index = clients.count
        let client = Client(
            index: index, role: role, random: randomness.generator(for: .clients, of: index),
            patience: isPatient ? nil : options.patience)
        // With tiny fragments or a small proposal window, a large command would take the whole run.
        let pieceBytes = min(options.limits.pieceBytesMax, options.limits.unfragmentedBytesMax)
        if options.limits.proposalWindowBytes < 1000 || pieceBytes < 64 { client.generator.bytesMax = 6_000 }
        if beginning != nil { client.tokenPrefix = "\(options.seed)/" }
        clients.append(client)
        return client
    }

    /// Sets the client's timer and cancels earlier ones.
    func schedule(_ client: Client, after span: Nanoseconds) {
        client.epoch += 1
        // A timed run needs pauses between entries. Otherwise the next entry would hide a reply that waits for a timer.
        let isLeisurely = options.promptness != nil && phase == .safety
        let span = isLeisurely ? min(Nanoseconds(span.rawValue * 30), .milliseconds(2_000)) : span
        queue.schedule(.client(client.index, epoch: client.epoch), at: time + span)
    }

    func clientTimer(_ client: Client, epoch: UInt64) throws(Violation) {
        guard client.epoch == epoch, !client.isConnecting else { return }
        if initial.isUndecided { return schedule(client, after: .milliseconds(5)) }
        guard let link = client.link else {
            if case .operator = client.role { return }
            if client.isRetired { return }
            return connect(client)
        }
        if case .streamer = client.role { return streamOn(client, link) }
        if client.waiting.isEmpty {
            if !client.isRetired { sendBatch(client, link) }
        } else if phase == .safety {
            // The client has timed out. The outcome of its pending commands is unknown.
            note("client \(client.index) gives up on connection \(link.number)")
            hangUp(client)
        }
    }

    // MARK: connections

    func connect(_ client: Client, to machine: Int? = nil) {
        var target = machine ?? client.random.index(below: machines.count)
        if machine == nil, options.seeksLeader, client.random.chance(7, in: 8), let leader = leader() { target = leader.index }
        if case .auditor(let only) = client.role { target = only }
        client.isConnecting = true
        client.epoch += 1
        let wait = Nanoseconds(networkRandom.duration(in: options.delay).rawValue * 2)
        queue.schedule(.clientDialled(client.index, epoch: client.epoch, machine: target), at: time + wait)
    }

    func clientDialled(_ client: Client, epoch: UInt64, machine: Machine) {
        guard client.epoch == epoch else { return }
        client.isConnecting = false
        guard machine.isUp, !machine.isStopping else {
            if case .operator = client.role { return }
            return schedule(client, after: client.random.duration(in: .milliseconds(5)...Nanoseconds.milliseconds(60)))
        }
        let link = open([.client(client.index), .server(machine: machine.index, run: machine.run, id: .init(0))])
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
        post(.clientOpened(link), to: machine)
        sendBatch(client, link)
    }

    /// The client closes its connection.
    func hangUp(_ client: Client) {
        guard let link = client.link else { return }
        link.ends[0] = .gone
        endStream(link, from: 0, loses: client.random.chance(1, in: 2))
        forget(client)
        forgetIfOver(link)
        if !client.isRetired { schedule(client, after: client.random.exponential(mean: .milliseconds(10))) }
    }

    /// The client's connection was closed or broke.
    func lost(_ client: Client, _ link: Link) {
        guard client.link === link else { return }
        link.ends[0] = .gone
        forget(client)
        if !client.isRetired { schedule(client, after: client.random.exponential(mean: .milliseconds(10))) }
    }

    /// Resets the client's connection state. Unanswered commands may have been executed, or may still be.
    private func forget(_ client: Client) {
        while let expectation = client.waiting.popFirst() {
            switch expectation {
            case .operation(let number): history.end(number, .unknown, at: time)
            case .streamed(.increment): client.stream.loose += 1
            case .together(let numbers): for number in numbers { history.end(number, .unknown, at: time) }
            default: break
            }
        }
        client.bank.connectionIsLost()
        loseListening(client)
        client.kept.values.removeAll()
        client.visit = Visit()
        client.watched = nil
        client.link = nil
        client.epoch += 1
    }

    // MARK: sending

    func sendBatch(_ client: Client, _ link: Link) {
        let buffer = ByteBuffer(capacity: 256)
        if link.pipes[0].isUnused { sendGreeting(client, buffer) }
        switch client.role {
        case .worker: sendWork(client, buffer)
        case .expiry: sendExpiry(client, buffer)
        case .generator: sendDrawn(client, buffer)
        case .scanner: sendScan(client) { send($0, $1, client, buffer) }
        case .producer: sendPuts(client) { send($0, $1, client, buffer) }
        case .consumer: sendTakes(client) { send($0, $1, client, buffer) }
        case .banker: sendBank(client) { send($0, $1, client, buffer) }
        case .publisher: sendMessages(client) { send($0, $1, client, buffer) }
        case .listener: sendListening(client) { send($0, $1, client, buffer) }
        case .keeper: sendKept(client) { send($0, $1, client, buffer) }
        case .streamer: sendStream(client) { send($0, $1, client, buffer) }
        case .warden: sendUsers(client) { send($0, $1, client, buffer) }
        case .guest: sendVisit(client) { send($0, $1, client, buffer) }
        case .juggler: sendJuggling(client) { send($0, $1, client, buffer) }
        case .operator: sendTransfer(client, buffer)
        case .auditor: sendAudit(client, buffer)
        case .snapshots: sendSnapshots(client) { send($0, .snapshot, client, buffer) }
        // A node may remember the snapshot for twice the timeout, which must be less than `RunOptions.stallBound`.
        case .lastSnapshot: send(["KV.SNAPSHOT", "TAKE", "TIMEOUT", "3000"], .snapshot, client, buffer)
        case .scripted: return sendScripted(client)
        }
        client.sentAt = time
        client.putsBefore = work?.puts ?? 0
        if buffer.isEmpty { return }
        transmit(buffer.view.array, on: link, from: 0)
        client.epoch += 1
        if case .streamer = client.role { scheduleStream(client) }
        if case .juggler = client.role, client.random.chance(1, in: 4) {
            // Disconnect while the commands are in progress.
            schedule(
                client,
                after: client.random.exponential(mean: Nanoseconds(link.delay.rawValue + options.disk.write.upperBound.rawValue)))
        } else if let patience = client.patience {
            schedule(client, after: client.random.duration(in: patience))
        }
    }

    /// Sends the setup commands that client libraries send on a new connection.
    private func sendGreeting(_ client: Client, _ buffer: ByteBuffer) {
        if case .scripted = client.role { return }
        var speaksThree = client.random.chance(1, in: 3)
        if case .keeper = client.role { speaksThree = true }
        if speaksThree { send(["HELLO", "3"], .setup, client, buffer) }
        // A named subscriber gets the messages that it missed when it reconnects, possibly with duplicates.
        if let name = client.listenerName { send(["CLIENT", "SETNAME", name], .setup, client, buffer) }
        if client.random.chance(1, in: 4), client.link?.use != .listens {
            send(["CLIENT", "SETNAME", "client\(client.index)"], .setup, client, buffer)
        }
        if case .generator = client.role { send(["SELECT", "\(CommandGenerator.databases[0])"], .setup, client, buffer) }
        switch client.role {
        case .scanner: send("SELECT \(Simulation.scannedDatabase)", .setup, client, buffer)
        case .juggler: send("SELECT \(Simulation.juggledDatabase)", .setup, client, buffer)
        case .producer, .banker, .publisher, .streamer: send("SELECT \(Simulation.sharedDatabase)", .setup, client, buffer)
        case .consumer:
            send("SELECT \(Simulation.sharedDatabase)", .setup, client, buffer)
            sendGroups { send($0, $1, client, buffer) }
        case .keeper:
            send("SELECT \(Simulation.sharedDatabase)", .setup, client, buffer)
            sendTracking(client) { send($0, $1, client, buffer) }
        default: break
        }
    }

    private func send(_ words: [String], _ expectation: Client.Expectation, _ client: Client, _ buffer: ByteBuffer) {
        send(words.map { Array($0.utf8) }, expectation, client, buffer)
    }

    /// - Parameter expectation: nil for a command that is answered by messages.
    private func send(_ command: String, _ expectation: Client.Expectation?, _ client: Client, _ buffer: ByteBuffer) {
        let words = Array(command.utf8).split(separator: UInt8(ascii: " ")).map(Array.init)
        if let expectation { send(words, expectation, client, buffer) } else { appendRequest(words, to: buffer) }
    }

    private func send(_ words: [[UInt8]], _ expectation: Client.Expectation, _ client: Client, _ buffer: ByteBuffer) {
        appendRequest(words, to: buffer)
        client.waiting.append(expectation)
        if let link = client.link, link.use == .waits { link.asked.append(expectation) }
    }

    private func sendWork(_ client: Client, _ buffer: ByteBuffer) {
        let count = client.random.chance(1, in: 3) ? 1 + client.random.index(below: options.pipelineMax) : 1
        for _ in 0..<count {
            if count > 1, client.random.chance(1, in: 10) {
                let token = Array(client.nextToken().utf8)
                send([Array("ECHO".utf8), token], .echo(token), client, buffer)
                continue
            }
            if options.transactionsOneIn > 0, client.random.chance(1, in: options.transactionsOneIn) {
                sendTogether(client, buffer)
                continue
            }
            let (key, command) = keys.draw(&client.random, token: client.nextToken())
            sendOperation(key, command, client, buffer)
            if options.planted == .executeTwice, case .increment = command, keys.uses[key] == .counter, sabotageNow() {
                send(command.words(key: keys.name(key)), .planted, client, buffer)
            }
        }
        if options.clientsQuit, phase == .safety, client.random.chance(1, in: 12) {
            client.link?.hasQuit = true
            send("QUIT", .setup, client, buffer)
            client.waiting.append(.end)
        }
    }

    private func sendOperation(_ key: Int, _ command: KeyCommand, _ client: Client, _ buffer: ByteBuffer) {
        let number = history.invoke(connection: client.connection, key: key, command: command, at: time)
        send(command.words(key: keys.name(key)), .operation(number), client, buffer)
    }

    /// Sends a few commands in one transaction.
    private func sendTogether(_ client: Client, _ buffer: ByteBuffer) {
        var numbers: [Int] = []
        send("MULTI", .queued, client, buffer)
        for _ in 0..<1 + client.random.index(below: 3) {
            let (key, command) = keys.draw(&client.random, token: client.nextToken())
            numbers.append(history.invoke(connection: client.connection, key: key, command: command, at: time))
            send(command.words(key: keys.name(key)), .queued, client, buffer)
        }
        send("EXEC", .together(numbers), client, buffer)
    }

    private func sendDrawn(_ client: Client, _ buffer: ByteBuffer) {
        // Reload from a fresh state file, or (NOSAVE) from the newest state file and the log after it.
        if client.random.chance(1, in: 60) {
            savesAsked += 1
            send(
                client.random.chance(1, in: 4) ? ["DEBUG", "RELOAD"] : ["DEBUG", "RELOAD", "NOSAVE"], .selfCheck, client, buffer)
        }
        if options.ballastBytes > 0, client.random.chance(1, in: 3) {
            let value = [UInt8](
                repeating: UInt8(truncatingIfNeeded: client.random.next()),
                count: client.random.index(below: options.ballastBytes))
            send([Array("SET".utf8), Array("ballast:\(client.random.index(below: 3))".utf8), value], .any, client, buffer)
        }
        if options.asksForSaves, client.random.chance(1, in: 30) {
            savesAsked += 1
            send([client.random.chance(1, in: 2) ? "SAVE" : "BGSAVE"], .any, client, buffer)
        }
        for words in cacheCommands(client) { send(words, .any, client, buffer) }
        let isTransaction = options.wrapsDrawn && client.random.chance(1, in: 4)
        if isTransaction { send("MULTI", .queued, client, buffer) }
        let count = 1 + client.random.index(below: options.pipelineMax)
        for _ in 0..<count {
            var words = client.generator.draw()
            if options.wrapsDrawn, client.random.chance(1, in: 8) {
                words = ["EVAL", "return redis.call(unpack(ARGV))", "0"].map { Array($0.utf8) } + words
            }
            send(words, isTransaction ? .any : .drawn(words), client, buffer)
        }
        if isTransaction { send("EXEC", .drawnTogether(count), client, buffer) }
    }

    private func sendExpiry(_ client: Client, _ buffer: ByteBuffer) {
        if expiries.count == 0 || client.random.chance(1, in: 3) {
            let value = Array(client.nextToken().utf8)
            let lifetime = client.random.duration(in: .milliseconds(20)...Nanoseconds.milliseconds(1_500)).rawValue / 1_000_000
            let number = expiries.set(value: value, lifetime: .milliseconds(lifetime), at: time)
            let words = [Array("SET".utf8), expiries.name(number), value, Array("PX".utf8), Array(String(lifetime).utf8)]
            send(words, .expirySet(number), client, buffer)
        } else {
            let number = max(0, expiries.count - 1 - client.random.index(below: 5))
            if options.asksLifetimes {
                let expectation = Client.Expectation.lifetime(number, sentAt: time, elections: Int(statistics.elections))
                send([Array("PTTL".utf8), expiries.name(number)], expectation, client, buffer)
            }
            send([Array("GET".utf8), expiries.name(number)], .expiryGet(number, sentAt: time), client, buffer)
        }
    }

    private func sendTransfer(_ client: Client, _ buffer: ByteBuffer) {
        if let command = operatorPlan.takeMemberCommand() {
            send(command, .any, client, buffer)
            return
        }
        if let heir = operatorPlan.takeTarget() {
            send(["KV.TRANSFER-LEADER", "\(heir)"], .any, client, buffer)
        } else if client.random.chance(1, in: 2) {
            send(["KV.TRANSFER-LEADER"], .any, client, buffer)
        } else {
            send(["KV.TRANSFER-LEADER", "\(client.random.choice(of: machines).id)"], .any, client, buffer)
        }
    }

    private func sendAudit(_ client: Client, _ buffer: ByteBuffer) {
        for key in 0..<keys.count {
            for command in keys.audit(key) { sendOperation(key, command, client, buffer) }
        }
        for number in 0..<expiries.count {
            send([Array("GET".utf8), expiries.name(number)], .expiryGet(number, sentAt: time), client, buffer)
        }
    }
}
