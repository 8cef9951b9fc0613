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
        indexListenerName(name.array, of: client)
        setRecord(.listenerName, clientKey(client), name)
        if listeningRuns[client.owner]?.incarnation != client.incarnation {
            setListeningRun(client.owner, ListeningRun(incarnation: client.incarnation, sequence: changes))
        }
    }

    private func forgetListenerName(_ client: ClientReference) {
        if listenerNames.name(of: client) == nil { return }
        indexListenerName(nil, of: client)
        removeRecord(.listenerName, clientKey(client))
    }

    /// Changes a client's name in the indexes; nil removes it.
    func indexListenerName(_ name: [UInt8]?, of client: ClientReference) {
        for member in namedSubscriptions(of: client) { namedSubscriptions.remove(member) }
        if let name { listenerNames.set(name, of: client) } else { listenerNames.remove(client) }
        for member in namedSubscriptions(of: client) { namedSubscriptions.insert(member) }
    }

    private func namedSubscriptions(of client: ClientReference) -> [NamedSubscriptions.Member] {
        subscriptions.topics(of: client).compactMap { topic in topic.name.withView { namedSubscription(topic.kind, $0, client) } }
    }

    /// A subscription as its record describes it; nil if there is none or the client has no name.
    func namedSubscription(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> NamedSubscriptions.Member? {
        guard let name = listenerNames.number(of: client), let number = subscriptions.find(kind, topic)?.number,
            let value = record(.subscription, subscriptionKey(kind, topic, client))
        else { return nil }
        return NamedSubscriptions.Member(
            cohort: NamedSubscriptions.Cohort(topic: number, name: name, owner: client.owner, incarnation: client.incarnation),
            since: value.isEmpty ? 0 : value.integer(at: 0, as: UInt64.self), connection: client.connection,
            sent: value.isEmpty ? nil : value.integer(at: value.count - 8, as: UInt64.self))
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
        let listening = subscriptions.subscribers.clients(of: owner, before: incarnation)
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

    /// Up to where a cohort's node has delivered all messages, if that node is not heard of.
    private func unheardSince(_ cohort: NamedSubscriptions.Cohort) -> UInt64? {
        guard let run = listeningRuns[cohort.owner], run.incarnation == cohort.incarnation, isUnheard(cohort.owner, run) else {
            return nil
        }
        return run.sequence
    }

    /// Up to where all subscribers of those cohorts whose node is not heard of have their messages; nil if there are none.
    private func reachedByUnheard(_ cohorts: [NamedSubscriptions.Cohort]) -> UInt64? {
        cohorts.compactMap { cohort in unheardSince(cohort).map { namedSubscriptions.reachedByAll(in: cohort, by: $0) } }.min()
    }

    /// Sends those who came back already what they have missed, and remembers for the others where the client was.
    private func leave(_ client: ClientReference, after sequence: UInt64, isGone: Bool) {
        guard historyLimits.resumes, let name = listenerNames.name(of: client) else { return }
        for kind in TopicKind.allCases {
            for topic in subscriptions.names(of: client, kind) {
                topic.withView { leave(kind, $0, client, name, after: sequence, isGone: isGone) }
            }
        }
    }

    private func leave(
        _ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ name: [UInt8], after seen: UInt64, isGone: Bool
    ) {
        guard let own = namedSubscription(kind, topic, client) else { unreachable("a subscription has its record") }
        // If its missed messages were sent only later, the client has none of them: it is still where it was to resume.
        let sequence = own.sent.map { seen <= $0 } == true ? own.since : seen
        var others = namedSubscriptions.cohorts(beside: own)
        // Those whose node is not heard of may be gone, too, or not: both whoever comes next and they go on from here.
        let certain = others.filter { unheardSince($0) == nil }
        if !certain.isEmpty {
            others = certain
        } else if isGone {
            // The client did not get the messages between the end of an earlier subscriber and its own beginning.
            let earlier = clusterVersion >= .second ? reachedByUnheard(others) ?? .max : .max
            setDeparture(kind, topic, name, after: earlier < own.since ? min(sequence, earlier) : sequence)
        }
        let later = others.compactMap { namedSubscriptions.first(in: $0, after: sequence, beside: own) }
        guard let late = later.min(by: { $0.since < $1.since }) else { return }
        send([MissedMessages(kind: kind, topic: topic.array, after: sequence, through: late.since)], to: late.client)
        setCompleteSince(kind, topic, late.client, sequence)
    }

    /// Forgets where named subscribers left. After a time without resuming, these positions would repeat messages.
    func forgetDepartures() {
        var keys: [[UInt8]] = []
        forEachRecord(.departure) { key, _, _ in keys.append(key.array) }
        for key in keys.ordered(by: { $0.lexicographicallyPrecedes($1) }) { key.withView { _ = removeRecord(.departure, $0) } }
        departureCount = 0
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
        guard historyLimits.resumes, let name = listenerNames.name(of: client) else { return nil }
        if let known = record(.departure, departureKey(kind, topic, name)) {
            let sequence = known.integer(at: 0, as: UInt64.self)
            removeRecord(.departure, departureKey(kind, topic, name))
            departureCount -= 1
            setCompleteSince(kind, topic, client, sequence)
            return MissedMessages(kind: kind, topic: topic.array, after: sequence)
        }
        let others = namedSubscription(kind, topic, client).map { namedSubscriptions.cohorts(beside: $0) } ?? []
        guard others.allSatisfy({ unheardSince($0) != nil }), let sequence = reachedByUnheard(others) else { return nil }
        setCompleteSince(kind, topic, client, sequence)
        return MissedMessages(kind: kind, topic: topic.array, after: sequence)
    }

    /// Notes from where on a client gets everything; and when what it had missed of that is sent, which is now.
    func setCompleteSince(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ sequence: UInt64) {
        let value = ByteBuffer(capacity: 16)
        value.append(integer: sequence)
        if sequence < changes { value.append(integer: changes) }
        if let member = namedSubscription(kind, topic, client) { namedSubscriptions.remove(member) }
        setRecord(.subscription, subscriptionKey(kind, topic, client), value.view)
        if let member = namedSubscription(kind, topic, client) { namedSubscriptions.insert(member) }
    }
}
