import Base

/// Resuming by name: a named client that reconnects and subscribes again continues where its old connection stopped.
///
/// When a named client's connection closes, a *departure* stores, for each channel and pattern, the sequence number up to which
/// the client received all messages. The next client of that name to subscribe consumes the departure and gets the messages since
/// then.
///
/// The new client may subscribe before the cluster knows that the old connection is gone. So each subscription of a named client
/// stores the sequence number after which it gets every message. If the old connection turns out to have failed before that, the
/// messages in between are a *late replay*, for which the client's node holds newer ones back (`Predecessors`). If a connection
/// fails before it gets its replay, the next client resumes from the same position.
///
/// Concurrent clients that share a name don't succeed each other: no departure is stored while another client of that name is
/// subscribed.
final class NamedSubscribers {
    // The indexes of the system keys `subscriberName`, `subscription`, `deliveryProgress` and `departure`.
    private var names: SubscriberNames = SubscriberNames()
    private var index: NamedSubscriptions = NamedSubscriptions()
    private(set) var progress: [NodeID: DeliveryProgress] = [:]
    private(set) var departureCount: Int = 0
    private var predecessors: Predecessors = Predecessors()

    func name(of client: ClientReference) -> [UInt8]? { names.name(of: client) }

    // MARK: names

    /// Stores the name of a client that is about to subscribe.
    func setName(_ name: ByteView, of client: ClientReference, _ execution: Execution) {
        if execution.historyLimits.isOff || name.isEmpty || name.count > HistoryLimits.nameBytesMax {
            return removeName(client, execution)
        }
        indexName(name.array, of: client, execution)
        execution.setSystemKey(.subscriberName, execution.systemKeys.client(client), name)
        if progress[client.owner]?.incarnation != client.incarnation {
            setProgress(client.owner, DeliveryProgress(incarnation: client.incarnation, sequence: execution.changes), execution)
        }
    }

    private func removeName(_ client: ClientReference, _ execution: Execution) {
        if names.name(of: client) == nil { return }
        indexName(nil, of: client, execution)
        execution.removeSystemKey(.subscriberName, execution.systemKeys.client(client))
    }

    /// Changes a client's name in the indexes; nil removes it.
    private func indexName(_ name: [UInt8]?, of client: ClientReference, _ execution: Execution) {
        let earlier: UInt64? = names.number(of: client)
        for member in members(of: client, execution) { index.remove(member) }
        if let name { names.set(name, of: client) } else { names.remove(client) }
        for member in members(of: client, execution) { index.insert(member) }
        guard let earlier else { return }
        if name == nil { predecessors.remove(client, name: earlier) }
        settle(name: earlier, execution)
    }

    private func members(of client: ClientReference, _ execution: Execution) -> [NamedSubscriptions.Member] {
        execution.pubSub.subscriptions.topics(of: client).compactMap { topic in
            topic.name.withView { member(topic.kind, $0, client, execution) }
        }
    }

    /// Reads a subscription from its system key; nil if it does not exist or the client has no name.
    func member(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ execution: Execution)
        -> NamedSubscriptions.Member?
    {
        guard let name = names.number(of: client), let number = execution.pubSub.subscriptions.find(kind, topic)?.number,
            let value = execution.systemValue(.subscription, execution.systemKeys.subscription(kind, topic, client))
        else { return nil }
        return NamedSubscriptions.Member(
            cohort: NamedSubscriptions.Cohort(topic: number, name: name, owner: client.owner, incarnation: client.incarnation),
            since: value.isEmpty ? 0 : value.integer(at: 0, as: UInt64.self), connection: client.connection,
            sent: value.isEmpty ? nil : value.integer(at: value.count - 8, as: UInt64.self))
    }

    /// Removes a subscription from the index. Call it before the subscription's system key changes.
    func unindex(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ execution: Execution) {
        if let removed = member(kind, topic, client, execution) { index.remove(removed) }
    }

    // MARK: leaving

    /// Called when a connection closes or its node's incarnation ends.
    ///
    /// - Parameter sequence: the client is known to have all messages up to this one; nil if it unsubscribed by itself.
    func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {
        if let sequence { leave(client, after: sequence, isGone: true, execution) }
        execution.removeSubscription(client)
        removeName(client, execution)
    }

    /// Ends the subscriptions of a node's incarnations before `incarnation`.
    func clientsDisconnected(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        let named = names.clients(of: owner, before: incarnation)
        let subscriptionsOfClient = execution.pubSub.subscriptions.subscribers.clients(of: owner, before: incarnation)
        if !named.isEmpty || !subscriptionsOfClient.isEmpty {
            // A state from an older release may have no progress reports. Then the last second of messages is uncertain.
            let last = execution.pubSub.history.sequence(before: 1000, or: execution.changes)
            for client in named {
                let nodeProgress = progress[owner].flatMap { $0.incarnation == client.incarnation ? $0 : nil }
                clientDisconnected(client, after: nodeProgress?.sequence ?? last, execution)
            }
            for client in subscriptionsOfClient { execution.removeSubscription(client) }
        }
        if progress.removeValue(forKey: owner) != nil {
            execution.removeSystemKey(.deliveryProgress, execution.sequenceKey(UInt64(owner.rawValue)))
        }
    }

    /// Applies a node's progress report: its clients have received all messages up to `sequence`.
    func nodeDelivered(_ owner: NodeID, _ incarnation: Incarnation, _ sequence: UInt64, _ execution: Execution) {
        // The node is alive, and has logged the departures that it knows of.
        for name in predecessors.names { settle(name: name, reportedBy: owner, execution) }
        guard !execution.historyLimits.isOff, var nodeProgress = progress[owner], nodeProgress.incarnation == incarnation,
            nodeProgress.sequence < sequence
        else {
            return
        }
        nodeProgress.sequence = min(sequence, execution.changes)
        setProgress(owner, nodeProgress, execution)
    }

    /// Notes that a peer lost contact with a node, which may be the first sign that the node has failed.
    ///
    /// - Parameter sequence: what the reporting peer had applied by then. The lost node may have lagged, so its own last report
    ///   takes precedence.
    func nodeUnreachable(_ owner: NodeID, _ incarnation: Incarnation, after sequence: UInt64, _ execution: Execution) {
        if execution.historyLimits.isOff { return }
        let known = progress[owner].flatMap { $0.incarnation == incarnation ? $0 : nil }
        if let known, known.unreachableSince > 0, isUnreachable(owner, known, execution) { return }
        let nodeProgress = DeliveryProgress(
            incarnation: incarnation, sequence: known?.sequence ?? min(sequence, execution.changes),
            unreachableSince: execution.nowMilliseconds)
        setProgress(owner, nodeProgress, execution)
        for client in names.clients(of: owner, before: Incarnation(incarnation.rawValue + 1))
        where client.incarnation == incarnation {
            leave(client, after: nodeProgress.sequence, isGone: false, execution)
        }
        for name in predecessors.names { settle(name: name, execution) }
    }

    /// Notes that a node is reachable again.
    func nodeReachable(_ owner: NodeID, _ execution: Execution) {
        guard var nodeProgress = progress[owner], nodeProgress.unreachableSince > 0 else { return }
        nodeProgress.unreachableSince = 0
        setProgress(owner, nodeProgress, execution)
    }

    private func setProgress(_ owner: NodeID, _ nodeProgress: DeliveryProgress, _ execution: Execution) {
        progress[owner] = nodeProgress
        let value = ByteBuffer(capacity: 32)
        value.append(integer: nodeProgress.incarnation.rawValue)
        value.append(integer: nodeProgress.sequence)
        value.append(integer: nodeProgress.unreachableSince)
        execution.setSystemKey(.deliveryProgress, execution.sequenceKey(UInt64(owner.rawValue)), value.view)
    }

    private func isUnreachable(_ owner: NodeID, _ nodeProgress: DeliveryProgress, _ execution: Execution) -> Bool {
        execution.nowMilliseconds - nodeProgress.unreachableSince < DeliveryProgress.unreachableMilliseconds
            || execution.waiters.absent.contains(owner)
    }

    /// If a cohort's node is unreachable, the sequence number up to which it has delivered all messages; otherwise nil.
    private func deliveredIfUnreachable(_ cohort: NamedSubscriptions.Cohort, _ execution: Execution) -> UInt64? {
        guard let nodeProgress = progress[cohort.owner], nodeProgress.incarnation == cohort.incarnation,
            isUnreachable(cohort.owner, nodeProgress, execution)
        else {
            return nil
        }
        return nodeProgress.sequence
    }

    /// The sequence number up to which all subscribers on unreachable nodes have their messages; nil if no cohort is on such a
    /// node.
    private func deliveredByUnreachable(_ cohorts: [NamedSubscriptions.Cohort], _ execution: Execution) -> UInt64? {
        cohorts.compactMap { cohort in deliveredIfUnreachable(cohort, execution).map { index.deliveredToAll(in: cohort, by: $0) }
        }
        .min()
    }

    /// Handles a named client's departure: replays its missed messages to a successor that has already subscribed, or stores its
    /// position for a later one.
    private func leave(_ client: ClientReference, after sequence: UInt64, isGone: Bool, _ execution: Execution) {
        guard execution.historyLimits.resumes, let name = names.name(of: client) else { return }
        for kind in TopicKind.allCases {
            for topic in execution.pubSub.subscriptions.names(of: client, kind) {
                topic.withView { leave(kind, $0, client, name, after: sequence, isGone: isGone, execution) }
            }
        }
    }

    private func leave(
        _ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ name: [UInt8], after seen: UInt64, isGone: Bool,
        _ execution: Execution
    ) {
        guard let own = member(kind, topic, client, execution) else { unreachable("a subscription has a system key") }
        let sequence: UInt64 = own.position(having: seen)
        var others = index.cohorts(beside: own)
        // Subscribers on unreachable nodes may or may not be gone, so both they and the next new client resume from here.
        let certain = others.filter { deliveredIfUnreachable($0, execution) == nil }
        if !certain.isEmpty {
            others = certain
        } else if isGone {
            // The client did not get the messages between an earlier subscriber's departure and its own subscription.
            let earlier =
                execution.clusterVersion >= .messagesForAbsentNodes ? deliveredByUnreachable(others, execution) ?? .max : .max
            setDeparture(kind, topic, name, after: earlier < own.since ? min(sequence, earlier) : sequence, execution)
        }
        let later = others.compactMap { index.first(in: $0, after: sequence, beside: own) }
        guard let late = later.min(by: { $0.since < $1.since }) else { return }
        execution.send(
            [MissedMessages(kind: kind, topic: topic.array, after: sequence, through: late.since, isByName: true)],
            to: late.client)
        setCompleteSince(kind, topic, late.client, sequence, execution)
    }

    /// Deletes all departures when resuming is turned off. If it is turned on again, stale positions would replay old messages.
    func removeDepartures(_ execution: Execution) {
        var keys: [[UInt8]] = []
        execution.forEachSystemKey(.departure) { key, _, _ in keys.append(key.array) }
        for key in keys.ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            key.withView { _ = execution.removeSystemKey(.departure, $0) }
        }
        departureCount = 0
    }

    func setDeparture(_ kind: TopicKind, _ topic: ByteView, _ name: [UInt8], after sequence: UInt64, _ execution: Execution) {
        var last = sequence
        if let known = execution.systemValue(.departure, execution.systemKeys.departure(kind, topic, name)) {
            last = max(last, known.integer(at: 0, as: UInt64.self))
        } else if departureCount >= HistoryLimits.departuresMax
            || execution.refusal(ofStoring: .positions, bytes: topic.count + name.count) != nil
        {
            return
        } else {
            departureCount += 1
        }
        let value = ByteBuffer(capacity: 16)
        value.append(integer: last)
        let seconds = max(HistoryLimits.departureSeconds, execution.historyLimits.seconds)
        execution.setSystemKey(
            .departure, execution.systemKeys.departure(kind, topic, name), value.view,
            expiryTime: execution.nowMilliseconds + Int64(seconds) * 1000)
    }

    private func takeDeparture(_ kind: TopicKind, _ topic: ByteView, _ name: [UInt8], _ execution: Execution) -> UInt64? {
        guard let known = execution.systemValue(.departure, execution.systemKeys.departure(kind, topic, name)) else { return nil }
        let sequence: UInt64 = known.integer(at: 0, as: UInt64.self)
        execution.removeSystemKey(.departure, execution.systemKeys.departure(kind, topic, name))
        departureCount -= 1
        return sequence
    }

    // MARK: resuming

    /// The messages to replay to a client that has just subscribed; nil if it has no predecessor.
    func resume(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ execution: Execution) -> MissedMessages? {
        guard execution.historyLimits.resumes, let name = names.name(of: client) else { return nil }
        if let sequence = takeDeparture(kind, topic, name, execution) {
            setCompleteSince(kind, topic, client, sequence, execution)
            return MissedMessages(kind: kind, topic: topic.array, after: sequence, isByName: true)
        }
        let others = member(kind, topic, client, execution).map { index.cohorts(beside: $0) } ?? []
        guard others.allSatisfy({ deliveredIfUnreachable($0, execution) != nil }),
            let sequence = deliveredByUnreachable(others, execution)
        else { return nil }
        setCompleteSince(kind, topic, client, sequence, execution)
        return MissedMessages(kind: kind, topic: topic.array, after: sequence, isByName: true)
    }

    /// For a client that has subscribed and got no replay: tells its node if one may follow, because another subscriber of its name
    /// is not known to have the latest message.
    fileprivate func expectLateReplay(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ execution: Execution) {
        guard execution.historyLimits.resumes, let name = names.name(of: client),
            (2...Predecessors.connectionsOfNameMax).contains(names.count(of: name)),
            execution.deliveries.isLocal(client) || execution.deliveries.isGuest(client.owner),
            let own = member(kind, topic, client, execution)
        else { return }
        let others: [NamedSubscriptions.Cohort] = index.cohorts(beside: own).filter {
            deliveredIfUnreachable($0, execution) == nil
        }
        let last: UInt64 = others.isEmpty ? 0 : execution.lastSequence(kind, topic)
        for cohort in others where last > max(progress[cohort.owner]?.sequence ?? 0, index.first(in: cohort)?.since ?? 0) {
            predecessors.add(cohort, of: client)
            execution.deliveries.notify(client, of: SubscriptionEvent(kind: .replayExpected, number: execution.changes))
        }
    }

    /// Notifies the subscribers of a name whose predecessors have all left, become unreachable or proved to be connected.
    private func settle(name: UInt64, reportedBy node: NodeID? = nil, _ execution: Execution) {
        let settled: [ClientReference] = predecessors.settle(name: name) { cohort, successor in
            // On its own node, the successor is a member of the cohort too. Those after it have nothing that it lacks.
            let oldest: ClientReference = index.first(in: cohort)?.client ?? successor
            return oldest == successor || cohort.owner == node || deliveredIfUnreachable(cohort, execution) != nil
        }
        for client in settled { execution.deliveries.notify(client, of: SubscriptionEvent(kind: .replaySettled, number: 0)) }
    }

    /// Stores the sequence number after which a client gets every message and, if that requires a replay, the current sequence
    /// number.
    func setCompleteSince(
        _ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ sequence: UInt64, _ execution: Execution
    ) {
        let value = ByteBuffer(capacity: 16)
        value.append(integer: sequence)
        if sequence < execution.changes { value.append(integer: execution.changes) }
        setPosition(kind, topic, client, value.view, execution)
    }

    /// Stores the value of a subscription's system key. An empty value means that the client has missed no message.
    fileprivate func setPosition(
        _ kind: TopicKind, _ topic: ByteView, _ client: ClientReference, _ value: ByteView, _ execution: Execution
    ) {
        unindex(kind, topic, client, execution)
        execution.setSystemKey(.subscription, execution.systemKeys.subscription(kind, topic, client), value)
        if let added = member(kind, topic, client, execution) { index.insert(added) }
    }

    func departureExpired() { departureCount -= 1 }

    // MARK: moving to another shard

    /// A named subscriber of a shard channel, connected or not.
    struct Position {
        let channel: [UInt8]
        let name: [UInt8]
        /// It may lack one of the channel's messages.
        let hasGap: Bool
    }

    /// Returns one position for each channel and name, in a fixed order, and removes their departures.
    func takePositions(_ execution: Execution, keepingDepartures: Bool = false, ofShardChannels isMoving: (ByteView) -> Bool)
        -> [Position]
    {
        var found: [(channel: [UInt8], name: [UInt8], sequence: UInt64)] = []
        for channel in execution.pubSub.subscriptions.names(.shard, matching: nil) where channel.withView(isMoving) {
            channel.withView { topic in
                for client in execution.pubSub.subscriptions.find(.shard, topic).map({ Array($0.subscribers) }) ?? [] {
                    guard let name = names.name(of: client), let own = member(.shard, topic, client, execution) else { continue }
                    let reported: UInt64 =
                        progress[client.owner].map { $0.incarnation == client.incarnation ? $0.sequence : 0 } ?? 0
                    found.append((channel, name, own.position(having: reported)))
                }
            }
        }
        if departureCount > 0 {
            execution.forEachSystemKey(.departure) { key, value, _ in
                let name: ByteView = key.slice(3, Int(key.integer(at: 1, as: UInt16.self)))
                guard key[0] == TopicKind.shard.rawValue, case let channel = key.dropFirst(3 + name.count), isMoving(channel)
                else { return }
                found.append((channel.array, name.array, value.integer(at: 0, as: UInt64.self)))
            }
        }
        found = found.ordered { a, b in
            if a.channel != b.channel { return a.channel.lexicographicallyPrecedes(b.channel) }
            return a.name != b.name ? a.name.lexicographicallyPrecedes(b.name) : a.sequence < b.sequence
        }
        var positions: [Position] = []
        for (channel, name, sequence) in found where positions.last?.channel != channel || positions.last?.name != name {
            channel.withView { topic in
                if !keepingDepartures { _ = takeDeparture(.shard, topic, name, execution) }
                let last: UInt64 =
                    execution.pubSub.history.find(.shard, topic)?.lastSequence ?? execution.pubSub.history.evictedThrough
                positions.append(Position(channel: channel, name: name, hasGap: last > sequence))
            }
        }
        return positions
    }

    // MARK: rebuilding the indexes of a loaded state

    func loadNames(_ execution: Execution) {
        predecessors = Predecessors()
        names = SubscriberNames()
        index = NamedSubscriptions()
        execution.forEachSystemKey(.subscriberName) { key, name, _ in
            var reader = ByteReader(key)
            guard let client = ClientReference(&reader) else { unreachable("a stored subscriber name can be decoded") }
            indexName(name.array, of: client, execution)
        }
    }

    func loadDepartures(_ execution: Execution) {
        departureCount = 0
        execution.forEachSystemKey(.departure) { _, _, _ in departureCount += 1 }
    }

    func loadProgress(_ execution: Execution) {
        progress = [:]
        execution.forEachSystemKey(.deliveryProgress) { key, value, _ in
            let owner = NodeID(UInt32(truncatingIfNeeded: key.integer(at: 0, as: UInt64.self).bigEndian))
            progress[owner] = DeliveryProgress(
                incarnation: Incarnation(value.integer(at: 0, as: UInt64.self)), sequence: value.integer(at: 8, as: UInt64.self),
                unreachableSince: value.integer(at: 16, as: Int64.self))
        }
    }
}

extension Execution {
    /// The messages to replay to a client that has just subscribed (`NamedSubscribers`); nil if there are none.
    package func resumeSubscription(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> MissedMessages? {
        indexes.namedSubscribers.resume(kind, topic, client, self)
    }

    /// The same for a subscriber that may also get a late replay.
    package func resumeByName(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> MissedMessages? {
        if let missed = resumeSubscription(kind, topic, client) { return missed }
        indexes.namedSubscribers.expectLateReplay(kind, topic, client, self)
        return nil
    }

    /// For a subscriber that counts offsets: a replay for an earlier connection of its name would make its count too high.
    package func excludeFromLateReplays(_ channel: ByteView, _ client: ClientReference) {
        if indexes.namedSubscribers.member(.channel, channel, client, self) == nil { return }
        indexes.namedSubscribers.setPosition(.channel, channel, client, .empty, self)
    }
}
