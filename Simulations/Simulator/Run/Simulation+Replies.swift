import Base

/// How clients handle and check replies.
extension Simulation {
    func receive(_ bytes: [UInt8], _ client: Client) throws(Violation) {
        trace.add(UInt64(client.index))
        bytes.withView {
            trace.add($0)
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
        if options.planted == .swapReplies, client.heldReply == nil, client.waiting.count > 1, sabotageNow() {
            client.heldReply = reply
            return
        }
        if options.planted == .loseReply, client.waiting.count == 1, sabotageNow() { return }
        if case .listener = client.role, try takeMessage(reply, client) { return }
        if case .keeper = client.role, takeInvalidation(reply, client) { return }
        try match(reply, client)
        if let held = client.heldReply {
            client.heldReply = nil
            try match(held, client)
        }
        if client.waiting.isEmpty && client.link != nil {
            try judgeWaiting(of: client)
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
        case .setup where isBusy: hangUp(client)
        case .operation(let number): try end(number, reply, client)
        case .echo(let token):
            if reply != .bulk(token) {
                throw Violation(.reply, "client \(client.index) sent ECHO \(abbreviated(token)) and gets \(reply)")
            }
        case .setup:
            // CLIENT TRACKING needs a confirmed login, which needs a leader (docs/internals/access.md).
            if case .keeper = client.role, isRefusal(reply) { return hangUp(client) }
            if case .juggler = client.role, isRefusal(reply) { return hangUp(client) }
            if case .error = reply { throw Violation(.reply, "client \(client.index) is greeted with \(reply)") }
        case .expirySet(let number):
            if reply == .ok {
                expiries.acknowledged(number, at: time)
            } else if isRefusal(reply) {
                expiries.refused(number)
            } else {
                throw Violation(.reply, "SET with PX is answered with \(reply)")
            }
        case .expiryGet(let number, let sentAt):
            if isRefusal(reply) { return }
            let seen = options.planted == .expireEarly && sabotageNow() ? .null : reply
            try expiries.read(number, seen, sentAt: sentAt, at: time, slack: wallSlack)
            if reply == .null { try judgeGone(number, sentAt: sentAt, client) }
        case .lifetime(let number, let sentAt, let elections):
            if isRefusal(reply) { return }
            // A different leader uses a different clock.
            let isOneClock = phase == .safety && wallSlack != nil && elections == statistics.elections
            try expiries.lifetime(number, reply, sentAt: sentAt, at: time, clock: isOneClock ? elections : nil)
        case .drawn(let words): try noteDrawn(reply, words)
        case .drawnTogether(let count):
            if isRefusal(reply) { return }
            guard case .array(let replies) = reply, replies.count == count else {
                throw Violation(.transaction, "a transaction of \(count) drawn commands is answered with \(reply)")
            }
            for reply in replies { try noteDrawn(reply, [Array("EXEC".utf8)]) }
        case .selfCheck:
            if case .error(let text) = reply, String(decoding: text, as: UTF8.self).hasSuffix(SimulatedDisk.readError) { return }
            // The node has detected a corruption that the simulator injected.
            if reply.isError("ERR Error trying to load the log: the state it gives differs"),
                let machine = client.link?.machines[1],
                divergence.affected.contains(machines[machine].id)
            {
                return
            }
            let isRotten =
                reply.isError("ERR Error trying to load the state file") && machines.contains(where: \.hasRottenStateFile)
            if reply != .ok && !isRefusal(reply) && !reply.isError("ERR another ") && !reply.isError("ERR a state file ")
                && !isRotten && !reply.isError("ERR Error trying to save the state")
            {
                // An error means that the node found a mismatch. Any other reply belongs to a different command.
                guard case .error = reply else { throw Violation(.reply, "DEBUG RELOAD is answered with \(reply)") }
                throw Violation(.stateDigest, "a node's log gives another state than it has: \(reply)")
            }
            if reply == .ok, let machine = client.link?.machines[1] { try readStateFile(of: machines[machine]) }
        case .scanAdded, .scanRemoved, .scanPage: if !isRefusal(reply) { try takeScan(expectation, reply) }
        case .queued:
            if reply != .ok && reply != .simple(Array("QUEUED".utf8)) && !isRefusal(reply) {
                throw Violation(.reply, "a command of a transaction is answered with \(reply)")
            }
        case .together(let numbers):
            if isRefusal(reply) { return numbers.forEach { history.end($0, .refused, at: time) } }
            guard case .array(let replies) = reply, replies.count == numbers.count else {
                throw Violation(.transaction, "a transaction of \(numbers.count) commands is answered with \(reply)")
            }
            for (number, reply) in zip(numbers, replies) { try end(number, reply, client) }
        case .puts(let numbers, let areNone): try takePuts(numbers, areNone: areNone, reply)
        case .take(let milliseconds, let sentAt, _): try takeTaken(milliseconds, sentAt: sentAt, reply)
        case .bank(let step): try takeBank(step, reply, client)
        case .published(let number): try takePublished(number, reply)
        case .pong(let token):
            if reply != .bulk(token) && reply != .array([.text("pong"), .bulk(token)]) {
                throw Violation(.reply, "PING is answered with \(reply)")
            }
        case .kept(let step): try takeKept(step, reply, client)
        case .streamed(let step): try takeStreamed(step, reply, client)
        case .user(let step): try takeUser(step, reply, client)
        case .juggling(let step): try takeJuggling(step, reply, client)
        case .end: throw Violation(.reply, "client \(client.index) gets \(reply) behind the reply to QUIT")
        case .snapshot: try takeSnapshotReply(reply, client)
        case .scripted: client.heard.append(reply)
        case .any, .planted: break
        }
    }

    /// Checks only that a generated command is known and gets a valid reply. The replica digests check its effect.
    private func noteDrawn(_ reply: Reply, _ words: [[UInt8]]) throws(Violation) {
        note("drawn: \(words.map { abbreviated($0) }.joined(separator: " ")) → \(reply)")
        if isRefusal(reply) { return }
        if reply.isError("ERR unknown command") { throw Violation(.reply, "a command of the table is answered with \(reply)") }
        statistics.drawn += 1
        if case .error = reply { statistics.drawnErrors += 1 }
    }

    /// How much wall clocks may differ; nil if they jump in this run.
    var wallSlack: Nanoseconds? {
        if options.faultWeights.contains(where: { $0.kind == .wallJump }) { return nil }
        return .microseconds(options.wallOffsetMax)
    }

    /// Whether the reply means that the command, or the whole transaction, was definitely not executed.
    func isRefusal(_ reply: Reply) -> Bool {
        guard reply.isError else { return false }
        let reasons = ["CLUSTERDOWN ", "LOADING ", "DISKFULL ", "BUSY "] + (options.evictionPolicies.isEmpty ? [] : ["OOM "])
        // Clients queue only valid commands, so a refusal is the only possible cause.
        if reply.isError("EXECABORT Transaction discarded because of previous errors") { return true }
        return reasons.contains { reply.isError($0) || reply.isError("EXECABORT Transaction discarded because of: \($0)") }
    }

    /// Records the reply to an operation in the history.
    private func end(_ number: Int, _ reply: Reply, _ client: Client) throws(Violation) {
        if isRefusal(reply) { return history.end(number, .refused, at: time) }
        if case .error = reply, !reply.isError("WRONGTYPE "), !reply.isError("ERR value is not an integer"),
            !reply.isError("ERR hash value is not an integer"),
            !reply.isError("ERR increment or decrement would overflow")
        {
            throw Violation(.reply, "\(history.operations[number]) is answered with \(reply)")
        }
        var seen = history.operations[number].command.canonical(reply)
        if options.planted == .staleRead, case .get = history.operations[number].command {
            let key = history.operations[number].key
            if let stale = sabotageState.lastRead[key], stale != reply, sabotageNow() { seen = stale }
            sabotageState.lastRead[key] = reply
        }
        history.end(number, .reply(seen), at: time)
        note("client \(client.index): \(history.operations[number])")
        if armed.isArmed(.reply), phase == .safety { try strikeAtReply() }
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
            schedule(client, after: pause)
        case .expiry: schedule(client, after: client.random.exponential(mean: .milliseconds(25)))
        case .scanner: schedule(client, after: client.random.exponential(mean: .milliseconds(15)))
        case .generator, .producer: schedule(client, after: client.random.exponential(mean: options.thinkTime))
        case .banker, .publisher, .keeper:
            // Keep these clients slow: everything that they store makes every digest more expensive.
            schedule(client, after: client.random.exponential(mean: max(options.thinkTime, .milliseconds(50))))
        case .guest:
            if client.random.chance(1, in: 12) { hangUp(client) }
            schedule(client, after: client.random.exponential(mean: .milliseconds(25)))
        case .listener, .warden: schedule(client, after: client.random.exponential(mean: .milliseconds(150)))
        case .consumer, .juggler: schedule(client, after: client.random.exponential(mean: .milliseconds(15)))
        case .operator: hangUp(client)
        case .snapshots:
            // Usually reconnect, so that another node takes the next snapshot.
            if client.random.chance(2, in: 3) { hangUp(client) }
            schedule(client, after: client.random.exponential(mean: options.snapshotInterval))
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

    /// Whether a bug planted in the simulated world triggers here: at every seventh opportunity after the first ten.
    func sabotageNow() -> Bool {
        sabotageState.chances += 1
        return sabotageState.chances > 10 && sabotageState.chances % 7 == 0
    }
}

/// The state of the bugs planted in the simulated world.
struct SabotageState {
    var chances = 0
    /// The last reply to a read of each key.
    var lastRead: [Int: Reply] = [:]
    /// Pairs of a client and the number of a message that it received too early.
    var early: Set<[Int]> = []
}
