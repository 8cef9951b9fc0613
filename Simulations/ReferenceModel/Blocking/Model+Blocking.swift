extension Model {
    /// Executes a blocking command outside of transactions and scripts, for the first time or as a retry.
    mutating func executeBlocking(_ words: Words, _ wait: Wait, _ caller: inout Caller) -> Answer {
        let before: Databases = data
        let answer: Answer = data.execute(words, in: caller.database)
        if answer != .null && answer != .nullArray {
            // KV.ONCE keeps the reply for the client's retry, so its elements are never requeued.
            if caller.once == nil, let undo = Model.undo(words, answer) {
                let delivery: Blocking.Delivery = Blocking.Delivery(
                    client: caller.client, entry: index, ordinal: blocking.deliveryCount, answer: answer,
                    database: caller.database, undo: undo)
                blocking.deliveryCount += 1
                blocking.deliveries.append(delivery)
                blocking.events.append((.popped, delivery))
            }
            return answer
        }
        if !blocking.waiters.contains(where: { $0.client == caller.client }) {
            // `$` stands for the stream's last ID at this moment.
            var fixed: Words = words
            for (place, key) in zip(words.count - wait.keys.count..<words.count, wait.keys) where words[place] == "$" {
                fixed[place] = data.lastStreamID(of: key, in: caller.database)
            }
            blocking.waiters.append(
                Blocking.Waiter(
                    caller: caller, words: fixed, wait: wait, expiryTime: wait.timeout == 0 ? nil : data.now + wait.timeout))
            for key in wait.idleMin == nil ? [] : wait.keys {
                setClaimTimer(of: Blocking.Queue(database: caller.database, key: key, type: wait.type))
            }
        } else if wait.group != nil {
            // Only the first attempt creates the consumer.
            data = before
        }
        caller.isBlocked = true
        return answer
    }

    /// The command that reverts a pop; nil if nothing is to be requeued.
    private static func undo(_ words: Words, _ answer: Answer) -> Words? {
        let parts: [String] = answer.leaves.compactMap {
            switch $0 {
            case .text(let text), .double(let text): text
            default: nil
            }
        }
        guard let key = parts.first, words[0].hasSuffix("POP") || words[0].hasPrefix("BZ") else { return nil }
        // Reversing also turns each member and score into the order of ZADD.
        let elements: Words = parts.dropFirst().reversed()
        if words[0].hasPrefix("BZ") { return ["ZADD", key, "NX"] + elements }
        return [words[0] == "BLPOP" || words.contains("LEFT") ? "LPUSH" : "RPUSH", key] + elements
    }

    // MARK: serving

    /// Retries the blocked commands whose keys have changed.
    mutating func serveWaiters() {
        while !blocking.ready.isEmpty {
            let queue: Blocking.Queue = blocking.ready.removeFirst()
            var drained: [Wait] = []
            for waiter in blocking.members(of: queue) where isBlocked(waiter.client) {
                if drained.contains(where: { $0.group == waiter.wait.group && $0.idleMin == waiter.wait.idleMin }) { continue }
                // XREADGROUP fails when its stream is gone. Other commands go on waiting.
                if data.liveType(of: queue.key, in: queue.database) != queue.type && waiter.wait.group == nil { continue }
                retry(waiter)
                if isBlocked(waiter.client) && waiter.wait.group != nil { drained.append(waiter.wait) }
            }
            setClaimTimer(of: queue)
        }
    }

    private func isBlocked(_ client: ClientID) -> Bool { blocking.waiters.contains { $0.client == client } }

    private mutating func retry(_ waiter: Blocking.Waiter) {
        if waiter.expiryTime ?? .max <= data.now { return unblock(waiter, with: .nullArray) }
        var caller: Caller = waiter.caller
        let answer: Answer = call(waiter.words, &caller)
        if caller.isBlocked { return }
        var served: Blocking.Waiter = waiter
        // A command that has lost its permissions doesn't use up its id.
        if case .error(let text) = answer, text.hasPrefix("NOPERM") { served.caller.once = nil }
        unblock(served, with: answer)
    }

    private mutating func unblock(_ waiter: Blocking.Waiter, with answer: Answer) {
        answerWaiters(with: answer) { $0.client == waiter.client }
        if let once = waiter.caller.once { store(answer, for: once) }
    }

    mutating func answerWaiters(with answer: Answer, where isAnswered: (Blocking.Waiter) -> Bool) {
        outputs += blocking.waiters.filter(isAnswered).map { ($0.client, .unblocked(answer)) }
        blocking.waiters.removeAll(where: isAnswered)
    }

    mutating func timeOutWaiters() {
        while let waiter = blocking.waiters.first(where: { $0.expiryTime ?? .max <= data.now }) {
            unblock(waiter, with: .nullArray)
        }
    }

    /// CLIENT UNBLOCK id [TIMEOUT | ERROR], for a connection of the caller's node.
    mutating func unblockClient(_ words: Words, _ caller: Caller) -> Answer {
        let client: ClientID = ClientID(
            node: caller.client.node, incarnation: caller.client.incarnation, connection: UInt64(words[2]) ?? 0)
        guard let waiter = blocking.waiters.first(where: { $0.client == client }) else { return .integer(0) }
        unblock(waiter, with: words.last == "ERROR" ? .error("UNBLOCKED client unblocked via CLIENT UNBLOCK") : .nullArray)
        return .integer(1)
    }

    // MARK: deliveries and absent nodes

    /// Tells the model which number the product has given to the next delivery of an entry. Returns false if it has no such delivery.
    @discardableResult package mutating func identifyDelivery(of entry: UInt64, to client: ClientID, as id: UInt64) -> Bool {
        guard let place = blocking.deliveries.firstIndex(where: { $0.entry == entry && $0.client == client && $0.id == nil })
        else { return false }
        blocking.deliveries[place].id = id
        return true
    }

    /// Removes the blocked commands of clients that are gone, and requeues what was popped for them.
    mutating func removeBlockedClients(as event: Blocking.Event, where isGone: (ClientID) -> Bool) {
        blocking.waiters.removeAll { isGone($0.client) }
        requeue(as: event) { isGone($0.client) }
    }

    private mutating func requeue(as event: Blocking.Event, where isLost: (Blocking.Delivery) -> Bool) {
        for delivery in blocking.end(as: event, where: isLost) {
            if let undo = delivery.undo { _ = data.execute(undo, in: delivery.database) }
            takeChanges()
        }
    }

    /// The arguments are the node, its incarnation and last item, and the last entry that it may have applied; 0 once the leader
    /// has given up waiting for it.
    mutating func markAbsent(_ arguments: [UInt64]) {
        let (node, entry): (UInt64, UInt64) = (arguments[0], arguments[3])
        guard let last = blocking.lastItems[node], last == (arguments[1], arguments[2]) else { return }
        blocking.absentNodes.insert(node)
        requeue(as: entry == 0 ? .requeuedAfterTimeout : .requeued) { $0.client.node == node && $0.entry > entry }
    }

    mutating func markPresent(_ node: UInt64) {
        if blocking.absentNodes.remove(node) != nil { blocking.wake { waiter, _ in waiter.client.node == node } }
    }
}
