import Base
import Consensus
import Database
import Node
import ReferenceModel

/// Clients that combine all features on shared keys. Every reply is compared with the reference model.
final class ComposedWorkload: Component {
    /// All features. A run gives each a random weight, which may be 0 except for the first.
    static var featureTypes: [any Feature.Type] {
        [
            DataFeature.self,
            TransactionFeature.self,
            ConnectionFeature.self,
            ScriptFeature.self,
            OnceFeature.self,
            AccessFeature.self,
            BlockingFeature.self,
            PubSubFeature.self,
            CachingFeature.self,
            PollFeature.self,
            StreamFeature.self,
            DocumentFeature.self,
            FilterFeature.self,
        ]
    }

    let timeline: ModelTimeline
    let blocking: BlockingChecker
    let namedSubscribers: NamedSubscribers
    private lazy var subscriptions: PubSubFeature = PubSubFeature(world)
    private let connections: ClientConnections
    /// The run's features, once each and repeated by their weights.
    private var distinctFeatures: [any Feature] = []
    private var features: [any Feature] = []
    private var members: [Client] = []
    /// The current conversation of each client, by the client's index.
    private var conversations: NumberMap<Conversation> = NumberMap()
    /// The urgent steps that woken clients are about to send, by the client's index.
    private var reactions: [Int: [Words]] = [:]

    /// A violation that was found where it could not be thrown.
    private var violation: Violation?

    /// The model starts empty, so it can't follow a run that continues another one.
    private var isActive: Bool { options.composedClientCount > 0 && startingPoint == nil }

    init(_ world: World, connections: ClientConnections) {
        self.connections = connections
        timeline = ModelTimeline(world)
        blocking = BlockingChecker(world, timeline: timeline)
        namedSubscribers = NamedSubscribers(world, timeline: timeline)
        super.init(world)
        var random: RandomGenerator = world.randomness.generator(for: .features)
        // With even weights, the races within one feature are too rare. So one feature dominates most runs.
        let candidates: [String] = Self.featureTypes.map { $0.name } + [BlockingFeature.name, BlockingFeature.name, ""]
        let favoured: [String] = options.favouredFeatures.isEmpty ? [random.choice(of: candidates)] : options.favouredFeatures
        for type in Self.featureTypes {
            var weight: Int = random.choice(of: features.isEmpty ? [2, 4, 8] : [0, 1, 1, 2, 4])
            if favoured.contains(type.name) { weight = 20 }
            if features.isEmpty || !options.omittedFeatures.contains(type.name) {
                let feature: any Feature = type.init(world)
                distinctFeatures.append(feature)
                features += repeatElement(feature, count: weight)
            }
        }
    }

    func addClients() {
        for index in 0..<(isActive ? options.composedClientCount : 0) { world.addClient(.composed, waitsForever: index % 2 == 0) }
        if !isActive { return }
        defer { members = clients.filter { if case .composed = $0.role { true } else { false } } }
        if feature(PubSubFeature.self) != nil { namedSubscribers.addClients() }
        // A node closes the connections of writers when it installs a state file or loses its leader. These clients stay.
        let hasPushes: Bool = feature(PubSubFeature.self) != nil || feature(CachingFeature.self) != nil
        for _ in 0..<(hasPushes ? 3 : 0) { world.addClient(.composed, waitsForever: true).onlyReads = true }
    }

    /// Nil if the run doesn't use it.
    private func feature<Kind: Feature>(_: Kind.Type) -> Kind? { features.lazy.compactMap { $0 as? Kind }.first }

    /// Call when a node has started or ended a turn, before its replies leave.
    func observe(_ node: Node, on machine: Machine) {
        if !isActive { return }
        for client in members where client.link?.machines[1] == machine.index {
            guard let conversation = conversations[UInt64(client.index)], conversation.conditions.generation == machine.generation
            else {
                continue
            }
            do { try conversation.checkDelay(node) } catch { violation = error }
            if conversation.hasLostTrack { connections.disconnect(client) }
        }
    }

    /// Call when a node has accepted a connection. A node that crashes before its incarnation is durable has proposed nothing, so
    /// it may use that incarnation and its connection ids again. The inbox keeps its outputs, so any other reuse fails the run.
    func noteAccepted(_ link: Link) {
        guard isActive, let client = link.clientID else { return }
        let inbox: ModelTimeline.Inbox = timeline.inbox(of: client)
        (inbox.linkNumber, inbox.remainder) = (link.number, nil)
    }

    /// Call after each turn of a node.
    func observe(_ node: Node, _ raft: Raft, on machine: Machine, committed: CommittedLog) throws(Violation) {
        if !isActive { return }
        if let violation { throw violation }
        let (before, changes): (Int, Int) = (timeline.latestVersion, contendedChanges)
        try timeline.observe(raft, committed: committed)
        connections.refusals.hasHistory = !timeline.latest.pubSub.history.wasOff
        timeline.users.learnIDs(from: node)
        if contendedChanges != changes { wakeClients() }
        if timeline.latest.users.changeCount > 0 {
            for client in members where client.link != nil { try conversations[UInt64(client.index)]?.checkDeletedUser() }
        }
        try blocking.observe(node, on: machine)
        try connections.refusals[machine]?.checkPushes(of: node)
        if timeline.latestVersion / 64 == before / 64 { return }
        let open: [Conversation] = conversations.values.filter { !$0.link.ends[0].isGone }
        timeline.forget(before: open.compactMap { $0.requests.first?.version }.min() ?? timeline.latestVersion)
    }

    private var contendedChanges: Int { timeline.latest.watches.changeCount + Int(timeline.latest.users.changeCount) }

    /// Lets idle clients react to an entry before most nodes have applied it. Their own timers would rarely hit that moment.
    private func wakeClients() {
        guard phase == .safety, options.latencyBound == nil else { return }
        for client in members where client.waiting.isEmpty && reactions[client.index] == nil {
            guard let conversation = conversations[UInt64(client.index)], conversation.link === client.link else { continue }
            let draw: Draw = Draw(
                client: client, conversation: conversation, model: timeline.latest, features: features, isReaction: true)
            reactions[client.index] = drawUrgentBatch(draw)
            if reactions[client.index] != nil { connections.schedule(client, after: Nanoseconds(1)) }
        }
    }

    /// Draws a client's next pipeline.
    func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if conversations[UInt64(client.index)]?.link !== link, let conditions = client.openRequests?.node {
            do { try conversations[UInt64(client.index)]?.end() } catch { violation = error }
            conversations[UInt64(client.index)] = Conversation(
                link, timeline: timeline, conditions: conditions, refusals: connections.refusals)
            reactions[client.index] = nil
        }
        guard let conversation = conversations[UInt64(client.index)] else { return }
        let draw: Draw = Draw(client: client, conversation: conversation, model: timeline.latest, features: features)
        let batch: [Words] = reactions.removeValue(forKey: client.index) ?? drawBatch(draw)
        for words in batch {
            conversation.sent(words)
            let losesID: Bool = options.planted == .sendAgainPlain && words[0] == "KV.ONCE" && world.triggersPlantedBug()
            Batch.send(losesID ? Array(words.dropFirst(2)) : words, from: client, to: buffer)
        }
        if options.planted == .deliverUncommitted { do { try conversation.deliverEarly(batch) } catch { violation = error } }
        if options.latencyBound != nil { client.allowedWait = Batch.longestWait(of: batch) }
        // A node closes a half-closed client that blocks, so only other clients can expect all their replies.
        if phase == .safety, !link.hasQuit, draw.oneIn(60), batch.allSatisfy({ Batch.isPlain($0) || Batch.isSimple($0) }) {
            (link.hasQuit, link.halfClose) = (true, .sent)
        }
        if link.hasQuit { client.waiting.append(.composed) }
    }

    func owns(_ link: Link) -> Bool { conversations.values.contains { $0.link === link } }

    /// Whether output on the connection can only be the result of a committed entry. The reply to a command that bypasses the log
    /// is not: its read index makes a follower apply entries that the leader had no reason to announce.
    func awaitsOnlyEntries(_ link: Link, committedAt: Instant, bound: Nanoseconds) -> Bool {
        guard link.use != .any, let client = clients.first(where: { $0.link === link }) else { return false }
        guard let conversation = conversations[UInt64(client.index)] else { return client.waiting.isEmpty }
        return !conversation.mayGetOtherOutput(committedAt: committedAt, bound: bound)
    }

    /// Whether a node may close the connection because of a user that its client has logged in as.
    func mayCloseForUser(_ link: Link) -> Bool {
        link.hasSentLogin && conversations.values.first { $0.link === link }?.mayBeClosedForUser != false
    }

    /// The client has read to the end of its connection.
    func noteEnd(of link: Link, _ client: Client) {
        guard let conversation = conversations[UInt64(client.index)], conversation.link === link else { return }
        do { try conversation.checkEnd() } catch { violation = error }
    }

    /// Call after the healing. A client that is rightly blocked without a timeout gives up, because no push may ever come.
    func releaseBlockedClients() {
        for waiter in timeline.latest.blocking.waiters where waiter.wait.timeout == 0 {
            if let client = clients.first(where: { $0.link?.clientID == waiter.client }) { connections.disconnect(client) }
        }
    }

    /// Whether the cluster has cleaned up after the clients. All nodes must have applied the whole log.
    func isSettled() throws(Violation) -> Bool {
        if !isActive { return true }
        if let leftover = blocking.leftover ?? missingPush ?? namedSubscribers.missing ?? leftoverSubscription {
            world.unsettledReason = leftover
            return false
        }
        namedSubscribers.noteSettled()
        for node in machines.compactMap(\.node) { try blocking.compareSystemKeys(of: node) }
        return true
    }

    private var missingPush: String? {
        let open: [Conversation] = clients.compactMap { conversations[UInt64($0.index)] }.filter { !$0.link.ends[0].isGone }
        return open.lazy.compactMap { $0.missingPush(of: $0.session, through: .max, broadcasts: .max)?.text }.first
    }

    private var leftoverSubscription: String? {
        for (client, _) in timeline.latest.pubSub.subscribers {
            guard let machine = machines.first(where: { $0.node != nil && UInt64($0.id.rawValue) == client.node }) else {
                continue
            }
            if machine.openLinks.contains(where: { $0.clientID == client }) { continue }
            return "a closed connection of node \(machine.id) still has subscriptions"
        }
        return nil
    }

    func mayCloseSubscriber(_ link: Link, on machine: Machine) -> Bool {
        world.tolerates(.closeInOutage, if: link.hasSubscribed && connections.refusals[machine]?.mayCloseSubscribers == true)
    }

    /// For `PlantedFault.readWithinScript`: what GET would return in the middle of a suspended script.
    private func replyWithinScript(to words: Words, in database: Int) -> TypedReply? {
        guard words.count == 2, words[0] == "GET", let node = machines.compactMap(\.node).first(where: \.machine.isSuspended),
            let entry = Array(words[1].utf8).withView({ node.machine.internals.keyspace(at: Int64(database))?.find($0) }),
            entry.type == .string
        else { return nil }
        return TypedReply(reply: .bulk(node.machine.internals.text(of: entry).array), types: [UInt8(ascii: "$")])
    }

    private func drawBatch(_ draw: Draw) -> [Words] {
        // SELECT can be refused, so the client waits for its reply before it touches data.
        if !Model.databases.contains(draw.conversation.session.database) {
            return (draw.oneIn(2) ? [["HELLO", "3"]] : []) + [["SELECT", "\(draw.choice(Model.databases))"]]
        }
        if let urgent = drawUrgentBatch(draw) { return urgent }
        var batch: Batch = Batch(after: draw.conversation.session)
        for _ in 0..<draw.number(1...min(options.pipelineMax, 6)) { batch.add(drawStep(draw)) }
        if batch.commands.isEmpty && !draw.client.onlyReads && !draw.conversation.session.isInSubscriberMode {
            batch.add([draw.anyCommand()])
        }
        return batch.commands.isEmpty ? [["PING"]] : batch.commands
    }

    private func drawUrgentBatch(_ draw: Draw) -> [Words]? {
        let session: Session = draw.conversation.session
        guard !draw.client.onlyReads, !session.isInSubscriberMode, Model.databases.contains(session.database) else { return nil }
        for feature in distinctFeatures {
            guard let step = feature.drawUrgentStep(draw) else { continue }
            var batch: Batch = Batch(after: session)
            batch.add(step)
            if !batch.commands.isEmpty { return batch.commands }
        }
        return nil
    }

    private func drawStep(_ draw: Draw) -> [Words] {
        let session: Session = draw.conversation.session
        if session.isInSubscriberMode {
            return draw.client.onlyReads && !draw.oneIn(8) ? [] : subscriptions.drawInSubscriberMode(draw)
        }
        if !draw.client.onlyReads { return draw.choice(features).drawStep(draw) }
        if session.topics.count < 3 && draw.oneIn(4), let pubSub = feature(PubSubFeature.self) {
            return pubSub.drawSubscriptionStep(draw)
        }
        return feature(CachingFeature.self)?.drawStep(draw) ?? []
    }

    /// Checks what a client has received, and removes the answered command from those that it waits for.
    func take(_ received: TypedReply, _ client: Client) throws(Violation) {
        guard let conversation = conversations[UInt64(client.index)] else { unreachable("a connected client has a conversation") }
        note(
            "client \(client.index), connection \(conversation.link.number): \(conversation.requests.first?.words ?? []) → \(received)"
        )
        if try conversation.takePush(received) { return }
        let (words, wasWatching): (Words, Bool) = (conversation.requests.first?.words ?? [], conversation.session.isWatching)
        let isPlanted: Bool = options.planted == .readWithinScript && conversation.session.queued == nil
        if try conversation.take((isPlanted ? replyWithinScript(to: words, in: conversation.session.database) : nil) ?? received)
        {
            for feature in distinctFeatures where !words.isEmpty { feature.noteReply(received.reply, to: words, client) }
            world.statistics.compared += 1
        } else if words.first == "WATCH" || wasWatching && (words.first == "UNWATCH" || words.last == "EXEC") {
            // A refusal doesn't tell whether the node counts the connection as watching now.
            return connections.disconnect(client)
        }
        if conversation.isAbandoned { return connections.disconnect(client) }
        while client.waiting.count > conversation.awaitedCount { _ = client.waiting.popFirst() }
    }
}
