import Base
import Consensus
import ReferenceModel

/// The checks of what a node sends without a request: messages and invalidations.
extension Conversation {
    var subscriber: Subscriber? { link.clientID.map { timeline.inbox(of: $0).subscriber } }

    /// RESP2 has no pushes, so a RESP2 client gets invalidations only as a subscriber.
    private static func getsInvalidations(_ session: Session) -> Bool {
        session.tracking.map { session.usesRESP3 || $0.redirection != 0 && !session.topics.isEmpty } ?? false
    }

    func noteSentForPushes(_ words: Words) {
        if SubscriptionCommand(words) != nil { (link.hasSubscribed, link.getsPushes) = (true, true) }
        if words.starts(with: ["CLIENT", "TRACKING"]) { link.getsPushes = true }
        if words.count == 3 && words[1] == PubSub.volatileChannel { timeline.pushLog.volatileTexts.insert(words[2]) }
    }

    /// A subscription command has one reply for each of its topics.
    func firstReply(of answer: Answer, to words: Words) -> Answer {
        guard SubscriptionCommand(words) != nil, case .array(let confirmations) = answer else { return answer }
        subscriber?.confirmations = confirmations.dropFirst()
        return confirmations[0]
    }

    /// Checks a push. Returns false if `received` is the reply to a command.
    func takePush(_ received: TypedReply) throws(Violation) -> Bool {
        guard link.getsPushes, let subscriber else { return false }
        let (world, planted): (World, PlantedFault?) = (conditions.world, conditions.options.planted)
        var problem: String?
        if let confirmation = subscriber.confirmations.popFirst() {
            if !received.matches(confirmation, usesRESP3: session.usesRESP3) { problem = "but the model gives \(confirmation)" }
        } else if received.isPush && received.texts.first == "invalidate"
            || received.isMessage && received.texts.dropFirst().first == ClientCache.channel
        {
            if planted == .loseInvalidation && world.triggersPlantedBug() { return true }
            world.statistics.invalidations += 1
            try takeInvalidation(received)
        } else if received.isMessage {
            if planted == .loseMessage && world.triggersPlantedBug() { return true }
            world.statistics.messages += 1
            problem = session.topics.isEmpty ? "but has no subscription" : subscriber.take(received, in: self)
        } else {
            return false
        }
        if let problem { throw Violation(.channel, "connection \(link.number) gets \(received), \(problem)") }
        return true
    }

    /// For `PlantedFault.deliverUncommitted`: a subscriber gets its own message when it sends it.
    func deliverEarly(_ batch: [Words]) throws(Violation) {
        for words in batch where words[0] == "PUBLISH" && session.topics.contains(Topic(.channel, words[1])) {
            let message: Reply = .array(["message", words[1], words[2]].map(Reply.text))
            _ = try takePush(TypedReply(reply: message, types: Array((session.usesRESP3 ? ">$$$" : "*$$$").utf8)))
        }
    }

    private func takeInvalidation(_ received: TypedReply) throws(Violation) {
        let unjustified: Violation = Violation(.caching, "connection \(link.number) gets \(received) without a reason")
        guard let tracking = session.tracking, Self.getsInvalidations(session), received.isPush == session.usesRESP3,
            case .array(let parts) = received.reply, parts.count == (session.usesRESP3 ? 2 : 3)
        else { throw unjustified }
        if case .array(let keys)? = parts.last, !keys.isEmpty {
            for key in keys {
                guard case .bulk(let name) = key, cache.take(name.text, tracking, in: self) else { throw unjustified }
            }
            return
        }
        // Generated commands flush databases outside the model.
        let wasFlushed: Bool = timeline.pushLog.lastFlush > cache.firstIndex ?? 0 || conditions.options.generatorCount > 0
        let mayHaveMissed: Bool = conditions.hasInstalled || conditions.wasLeaderlessForCaches
        guard parts.last == .null, wasFlushed || conditions.world.tolerates(.cacheFlush, if: mayHaveMissed) else {
            throw unjustified
        }
        cache.takeFlush(applied: conditions.lastStarted)
    }

    /// Call after a reply. What the reply reveals must have been pushed before it.
    ///
    /// - Parameter before: the session before the command.
    func checkPushes(beforeReplyTo request: Request, _ before: Session) throws(Violation) {
        guard link.getsPushes else { return }
        // A local reply leaves `answeredVersion` at an earlier command's.
        let answered: UInt64 = answeredVersion > request.version ? timeline[answeredVersion].index : 0
        let (sentAfter, applied): (UInt64, UInt64) = (request.applied.rawValue, conditions.applied.rawValue)
        let revealed: UInt64 = max(sentAfter, max(min(answered, applied), 1) - 1)
        // A node broadcasts at the end of a turn, after that turn's replies.
        if let missing = missingPush(of: before, through: revealed, broadcasts: sentAfter) {
            throw Violation(missing.kind, "\(missing.text) before the reply to \(request.words)")
        }
        if request.words == ["RESET"] && !before.topics.isEmpty { subscriber?.noteReset() }
        if request.words.starts(with: ["CLIENT", "TRACKING"]) || Self.getsInvalidations(before) != Self.getsInvalidations(session)
        {
            cache.restart(sentAfter: sentAfter, answeredBy: conditions.lastStarted, at: conditions.world.time)
        }
    }

    /// Whether output may have another cause than an entry that the leader had to announce to this node at `committedAt`.
    func mayGetOtherOutput(committedAt: Instant, bound: Nanoseconds) -> Bool {
        // The leader announces commits for tracking clients only once it has learned of them.
        if let start = cache.restartedAt, committedAt < start + bound { return true }
        let outputs: [(output: Output, version: Int)] = link.clientID.map { timeline.inbox(of: $0).outputs } ?? []
        return requests.count > outputs.count { if case .executed = $0.output { true } else { false } }
    }

    /// A message or invalidation from the entries through `index` that has not arrived.
    func missingPush(of session: Session, through index: UInt64, broadcasts: UInt64) -> (kind: Violation.Kind, text: String)? {
        if let message = subscriber?.firstMissing(through: index, conditions) {
            return (.channel, "connection \(link.number) has not received \(message)")
        }
        guard let tracking = session.tracking, Self.getsInvalidations(session),
            let key = cache.staleKey(
                at: tracking.flags.contains("BCAST") ? broadcasts : index, tracking, of: link.clientID, timeline.pushLog)
        else { return nil }
        return (.caching, "connection \(link.number) has not received the invalidation of \(key)")
    }

    /// Notes the keys that a tracking client has read.
    ///
    /// - Parameter received: nil if the reply was suppressed.
    func noteReads(_ operation: StoreOperation, _ received: TypedReply?, to request: Request, isLogged: Bool) {
        var last: UInt64 = isLogged ? timeline[answeredVersion].index : conditions.applied.rawValue
        if !isLogged, let received, let client = link.clientID, answeredVersion >= request.version {
            // The read came before the first entry after the last state that gives its reply.
            for version in stride(from: timeline.latestVersion, to: answeredVersion, by: -1) where timeline[version].index <= last
            {
                let answer: Answer? = timeline[version].read(operation, by: client, userID: session.userID)
                if answer.map({ received.matches($0, usesRESP3: session.usesRESP3) }) != false { break }
                last = timeline[version].index - 1
            }
        }
        let entries: ClosedRange<UInt64> = min(request.applied.rawValue, last)...last
        var (commands, replies, isNested): ([Words], [Reply], Bool) = ([], received.map { [$0.reply] } ?? [], true)
        switch operation.content {
        case .command(let words): (commands, isNested) = ([words], DataCommand.named(words[0]) == nil)
        case .transaction(let queued, _, let onceID):
            commands = queued
            // KV.ONCE may repeat a reply without reading.
            if case .array(let parts)? = received?.reply, onceID == nil { replies = parts } else { replies = [] }
        }
        for (place, words) in commands.enumerated() {
            noteReads(words, place < replies.count ? replies[place] : nil, entries, isNested)
        }
    }

    private func noteReads(_ words: Words, _ reply: Reply?, _ entries: ClosedRange<UInt64>, _ isNested: Bool) {
        if words[0] == "KV.ONCE" { return noteReads(Array(words.dropFirst(2)), nil, entries, true) }
        if words[0].hasPrefix("EVAL") || words[0].hasPrefix("FCALL") {
            var replies: ArraySlice<Reply> = if case .array(let parts)? = reply { parts[...] } else { [] }
            for call in Scripts.calls(in: words) { noteReads(call.words, replies.popFirst(), entries, true) }
        } else if let command = DataCommand.named(words[0]), !command.isWrite, Session.syntaxError(words) == nil {
            let isCertain: Bool = reply?.isError == false && !words.contains("BLOCK")
            for key in command.keys(words) { cache.noteRead(of: key, at: entries, isCertain: isCertain, isNested: isNested) }
        }
    }
}
