import Base
import Consensus
import ReferenceModel

/// Clients that combine all features on shared keys. Every reply is compared with the reference model.
final class ComposedWorkload: Component {
    /// All features. A run gives each a random weight, which may be 0 except for the first.
    static var featureTypes: [any Feature.Type] {
        [
            DataFeature.self,
            TransactionFeature.self,
        ]
    }

    let timeline: ModelTimeline
    private let connections: ClientConnections
    private var features: [any Feature] = []
    /// The current conversation of each client, by the client's index.
    private var conversations: [Int: Conversation] = [:]

    /// The model starts empty, so it can't follow a run that continues another one.
    private var isActive: Bool { options.composedClientCount > 0 && startingPoint == nil }

    init(_ world: World, connections: ClientConnections) {
        self.connections = connections
        timeline = ModelTimeline(world)
        super.init(world)
        var random: RandomGenerator = world.randomness.generator(for: .features)
        for type in Self.featureTypes {
            let weight: Int = random.choice(of: features.isEmpty ? [2, 4, 8] : [0, 1, 1, 2, 4])
            if features.isEmpty || !options.omittedFeatures.contains(type.name) {
                features += repeatElement(type.init(world), count: weight)
            }
        }
    }

    func addClients() {
        for index in 0..<(isActive ? options.composedClientCount : 0) { world.addClient(.composed, waitsForever: index % 2 == 0) }
    }

    /// Call after each turn of a node.
    func observe(_ raft: Raft, committed: CommittedLog) throws(Violation) {
        if !isActive { return }
        let before: Int = timeline.latestVersion
        try timeline.observe(raft, committed: committed)
        if timeline.latestVersion / 64 == before / 64 { return }
        let open: [Conversation] = conversations.values.filter { !$0.link.ends[0].isGone }
        timeline.forget(before: open.compactMap { $0.requests.first?.version }.min() ?? timeline.latestVersion)
    }

    /// Draws a client's next pipeline.
    func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if conversations[client.index]?.link !== link { conversations[client.index] = Conversation(link, timeline: timeline) }
        guard let conversation = conversations[client.index] else { return }
        let draw: Draw = Draw(client: client, conversation: conversation, model: timeline.latest, features: features)
        for words in drawBatch(draw) {
            conversation.sent(words)
            client.send(words, .composed, to: buffer)
        }
    }

    private func drawBatch(_ draw: Draw) -> [Words] {
        // SELECT can be refused, so the client waits for its reply before it touches data.
        if !Model.databases.contains(draw.conversation.session.database) {
            return (draw.oneIn(2) ? [["HELLO", "3"]] : []) + [["SELECT", "\(draw.choice(Model.databases))"]]
        }
        if draw.model.clusterVersion < Model.firstClusterVersion { return [["ECHO", draw.client.nextToken()]] }
        var batch: [Words] = []
        for _ in 0..<draw.number(1...min(options.pipelineMax, 6)) { batch += draw.choice(features).drawStep(draw) }
        return batch.isEmpty ? [draw.anyCommand()] : batch
    }

    /// Checks what a client has received, and removes the answered command from those that it waits for.
    func take(_ received: TypedReply, _ client: Client) throws(Violation) {
        guard let conversation = conversations[client.index] else { unreachable("a connected client has a conversation") }
        note(
            "client \(client.index), connection \(conversation.link.number): \(conversation.requests.first?.words ?? []) → \(received)"
        )
        if world.isRefusal(received.reply) {
            conversation.takeRefusal()
        } else {
            try conversation.take(received)
            world.statistics.compared += 1
        }
        while client.waiting.count > conversation.requests.count { _ = client.waiting.popFirst() }
    }
}
