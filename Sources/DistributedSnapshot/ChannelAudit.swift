import Base

/// Compares the frame counts at both ends of every channel, for a snapshot whose initiator has not done that
/// (`SnapshotManifest.isAbridged`).
///
/// It takes one part at a time, and keeps a channel's counts only until it has the part at the other end.
package struct ChannelAudit {
    /// Further ones are not listed.
    package static let contradictionsMax: Int = 100

    /// The channels that were compared.
    package private(set) var channelCount: Int = 0
    package private(set) var contradictions: [String] = []
    /// The parts that were added.
    private var added: [NodeID: NodeIncarnation] = [:]
    /// By the node whose part is still to come: the channels from it, and those to it.
    private var awaitingSender: [NodeID: [ReceivedChannel]] = [:]
    private var awaitingReceiver: [NodeID: [(from: NodeID, channel: OutgoingChannel)]] = [:]

    package init() {}

    /// Takes the whole summary from a node's part. A channel whose other end is never added is not compared.
    package mutating func add(_ owner: NodeIncarnation, _ summary: PartSummary) {
        let node: NodeID = owner.node
        added[node] = owner
        let outgoing: [NodeID: [OutgoingChannel]] = Dictionary(grouping: summary.outgoing, by: \.to)
        for received in awaitingSender.removeValue(forKey: node) ?? [] { compare(received, outgoing[received.to] ?? [], owner) }
        for channel in summary.outgoing where added[channel.to] == nil {
            awaitingReceiver[channel.to, default: []].append((node, channel))
        }
        var sent: [NodeID: [OutgoingChannel]] = [:]
        for (from, channel) in awaitingReceiver.removeValue(forKey: node) ?? [] { sent[from, default: []].append(channel) }
        for received in ReceivedChannel.all(of: node, summary) {
            let from: NodeID = received.incoming.from.node
            if let sender = added[from] {
                compare(received, sent[from] ?? [], sender)
            } else {
                awaitingSender[from, default: []].append(received)
            }
        }
    }

    private mutating func compare(_ received: ReceivedChannel, _ outgoing: [OutgoingChannel], _ sender: NodeIncarnation) {
        channelCount += 1
        guard let contradiction = received.compare(with: outgoing, of: sender).contradiction else { return }
        if contradictions.count < ChannelAudit.contradictionsMax { contradictions.append(contradiction) }
    }
}
