import Base

/// Subscribers that come back: a client that has given itself a name, and subscribes again, goes on where its old connection broke.
///
/// When a connection of a named client closes, a *departure* says for each channel and pattern up to where it has got all messages. The next one of that name that
/// subscribes to it takes the departure up and is sent what came since. It may subscribe before the cluster knows that the old connection is gone. So every
/// subscription of a named client has a number from which on it has everything; when the old one turns out to have broken before that, what lies between
/// is sent late. It may also break before the subscription was carried out: whoever comes next then goes on where the client was to go on.
///
/// Clients that live at the same time and share a name are no successors of each other: nobody left while another of the name still listened.
extension Execution {
    // MARK: names

    /// Notes the name of a client that is about to listen.
    func setListenerName(_ name: ByteView, of client: ClientReference) {
        if historyLimits.isOff || name.isEmpty || name.count > HistoryLimits.nameBytesMax { return forgetListenerName(client) }
        listenerNames.set(name.array, of: client)
        setRecord(.listenerName, clientKey(client), name)
        if listeningRuns[client.owner]?.incarnation != client.incarnation {
            setListeningRun(client.owner, ListeningRun(incarnation: client.incarnation, sequence: changes))
        }
    }

    private func forgetListenerName(_ client: ClientReference) {
        if listenerNames.name(of: client) == nil { return }
        listenerNames.remove(client)
        removeRecord(.listenerName, clientKey(client))
    }

    private func clientKey(_ client: ClientReference) -> ByteView {
        returnName.removeAll()
        client.append(to: returnName)
        return returnName.view
    }

    // MARK: leaving

    /// A connection is closed, or its run is over.
    ///
    /// - Parameter sequence: up to where it has certainly got all messages; nil where it gave up its subscriptions itself.
    func listenerGone(_ client: ClientReference, after sequence: UInt64?) {
        if let sequence { leave(client, after: sequence, isGone: true) }
        stopListening(client)
        forgetListenerName(client)
    }

    /// Ends the subscriptions of a node's runs before one.
    func listenersGone(of owner: NodeID, before incarnation: Incarnation) {
        let named = listenerNames.clients(of: owner, before: incarnation)
        let listening = subscriptions.clients(of: owner, before: incarnation)
        if !named.isEmpty || !listening.isEmpty {
            // The state may be older than what runs say of themselves: then the last second is uncertain.
            let last = history.sequence(before: 1000, or: changes)
            for client in named {
                let run = listeningRuns[owner].flatMap { $0.incarnation == client.incarnation ? $0 : nil }
                listenerGone(client, after: run?.sequence ?? last)
            }
            for client in listening { stopListening(client) }
        }
        if listeningRuns.removeValue(forKey: owner) != nil { removeRecord(.listeningRun, sequenceKey(UInt64(owner.rawValue))) }
    }

    /// A node says up to where its clients have certainly got all messages.
    func runReached(_ owner: NodeID, _ incarnation: Incarnation, _ sequence: UInt64) {
        guard !historyLimits.isOff, var run = listeningRuns[owner], run.incarnation == incarnation, run.sequence < sequence else {
            return
        }
        run.sequence = min(sequence, changes)
        setListeningRun(owner, run)
    }

    /// Notes that a node was lost sight of, which may be the first that is known of its end.
    ///
    /// - Parameter sequence: what whoever says so had applied by then. The node may have been behind, so what it has said itself goes before.
    func runUnheard(_ owner: NodeID, _ incarnation: Incarnation, after sequence: UInt64) {
        if historyLimits.isOff { return }
        let known = listeningRuns[owner].flatMap { $0.incarnation == incarnation ? $0 : nil }
        if let known, known.unheardSince > 0, isUnheard(owner, known) { return }
        let run = ListeningRun(
            incarnation: incarnation, sequence: known?.sequence ?? min(sequence, changes), unheardSince: nowMilliseconds)
        setListeningRun(owner, run)
        for client in listenerNames.clients(of: owner, before: Incarnation(incarnation.rawValue + 1))
        where client.incarnation == incarnation {
            leave(client, after: run.sequence, isGone: false)
        }
    }

    /// A node is there again.
    func heardAgain(_ owner: NodeID) {
        guard var run = listeningRuns[owner], run.unheardSince > 0 else { return }
        run.unheardSince = 0
        setListeningRun(owner, run)
    }

    private func setListeningRun(_ owner: NodeID, _ run: ListeningRun) {
        listeningRuns[owner] = run
        let value = ByteBuffer(capacity: 32)
        value.append(integer: run.incarnation.rawValue)
        value.append(integer: run.sequence)
        value.append(integer: run.unheardSince)
        setRecord(.listeningRun, sequenceKey(UInt64(owner.rawValue)), value.view)
    }

    private func isUnheard(_ owner: NodeID, _ run: ListeningRun) -> Bool {
        nowMilliseconds - run.unheardSince < ListeningRun.unheardMilliseconds || waiters.absent.contains(owner)
    }

    /// Up to where a client has got all messages, if its node is not heard of.
    private func unheardSince(_ client: ClientReference) -> UInt64? {
        guard let run = listeningRuns[client.owner], run.incarnation == client.incarnation, isUnheard(client.owner, run) else {
            return nil
        }
        return run.sequence
    }

    /// Sends those who came back already what they have missed, and remembers for the others where the client was.
    private func leave(_ client: ClientReference, after sequence: UInt64, isGone: Bool) {
        guard !historyLimits.isOff, let name = listenerNames.name(of: client) else { return }
        let namesakes = listenerNames.bearers(of: name).filter { $0 != client }
        for kind in TopicKind.allCases {
            for topic in subscriptions.names(of: client, kind) {
                topic.withView { topic in
                    let sequence = reached(kind, topic, client, by: sequence)
                    var here = namesakes.filter { subscriptions.find(kind, topic)?.has($0) == true }
                    // Those whose node is not heard of may be gone, too, or not: both whoever comes next and they go on from here.
                    let certain = here.filter { unheardSince($0) == nil }
                    if !certain.isEmpty {
                        here = certain
                    } else if isGone {
                        setDeparture(kind, topic, name, after: min(sequence, firstMissed(kind, topic, client, by: here)))
                    }
                    let since = here.map { (client: $0, sequence: completeSince(kind, topic, $0)) }
                    guard let late = since.filter({ $0.sequence > sequence }).min(by: { $0.sequence < $1.sequence }) else {
                        return
                    }
                    send(
                        [MissedMessages(kind: kind, topic: topic.array, after: sequence, through: late.sequence)], to: late.client
                    )
                    setCompleteSince(kind, topic, late.client, sequence)
                }
            }
        }
    }

    /// A client that leaves has not got what came between the end of an earlier one, whose node is not heard of, and its own beginning: up to where the
    /// earlier one had got everything.
    private func firstMissed(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, by unheard: [ClientReference])
        -> UInt64
    {
        if clusterVersion < .second { return .max }
        let start = completeSince(kind, topic, client)
        return unheard.compactMap { one in unheardSince(one).map { reached(kind, topic, one, by: $0) } }.filter { $0 < start }
            .min() ?? .max
    }

    private func departureKey(_ kind: TopicKind, _ topic: ByteView, _ name: [UInt8]) -> ByteView {
        returnName.removeAll()
        returnName.append(byte: kind.rawValue)
        returnName.append(integer: UInt16(name.count))
        returnName.append(name)
        returnName.append(topic)
        return returnName.view
    }

    private func setDeparture(_ kind: TopicKind, _ topic: ByteView, _ name: [UInt8], after sequence: UInt64) {
        var last = sequence
        if let known = record(.departure, departureKey(kind, topic, name)) {
            last = max(last, known.integer(at: 0, as: UInt64.self))
        } else if departureCount >= HistoryLimits.departuresMax {
            return
        } else {
            departureCount += 1
        }
        let value = ByteBuffer(capacity: 16)
        value.append(integer: last)
        let seconds = max(HistoryLimits.departureSeconds, historyLimits.seconds)
        setRecord(
            .departure, departureKey(kind, topic, name), value.view, deadline: nowMilliseconds + Int64(seconds) * 1000)
    }

    // MARK: coming back

    /// Where a client that has just subscribed goes on; nil where it is nobody's successor.
    package func takeUp(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> MissedMessages? {
        guard !historyLimits.isOff, let name = listenerNames.name(of: client) else { return nil }
        if let known = record(.departure, departureKey(kind, topic, name)) {
            let sequence = known.integer(at: 0, as: UInt64.self)
            removeRecord(.departure, departureKey(kind, topic, name))
            departureCount -= 1
            if faults.contains(.skipAtReturn) { return nil }
            setCompleteSince(kind, topic, client, sequence)
            return MissedMessages(kind: kind, topic: topic.array, after: sequence)
        }
        let here = listenerNames.bearers(of: name).filter { $0 != client && subscriptions.find(kind, topic)?.has($0) == true }
        let unheard = here.compactMap { one in unheardSince(one).map { reached(kind, topic, one, by: $0) } }
        guard unheard.count == here.count, let sequence = unheard.min() else { return nil }
        setCompleteSince(kind, topic, client, sequence)
        return MissedMessages(kind: kind, topic: topic.array, after: sequence)
    }

    /// From where on a client of a name has got everything of a channel or pattern.
    private func completeSince(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> UInt64 {
        guard let value = record(.subscription, subscriptionKey(kind, topic, client)), !value.isEmpty else { return 0 }
        return value.integer(at: 0, as: UInt64.self)
    }

    /// Up to where a client has got everything of a channel or pattern, when it was last seen at `sequence`. If what it had missed was sent only later, it
    /// has got none of that: it is still where it was to go on.
    private func reached(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, by sequence: UInt64) -> UInt64 {
        guard let value = record(.subscription, subscriptionKey(kind, topic, client)), !value.isEmpty else { return sequence }
        let sent = value.integer(at: value.count - 8, as: UInt64.self)
        return sequence <= sent ? value.integer(at: 0, as: UInt64.self) : sequence
    }

    /// Notes from where on a client gets everything; and when what it had missed of that is sent, which is now.
    func setCompleteSince(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ sequence: UInt64) {
        let value = ByteBuffer(capacity: 16)
        value.append(integer: sequence)
        if sequence < changes { value.append(integer: changes) }
        setRecord(.subscription, subscriptionKey(kind, topic, client), value.view)
    }
}
