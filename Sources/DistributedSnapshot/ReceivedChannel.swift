import Base

/// The receiver's side of a channel in a cut, and the rules by which its counts must agree with the sender's.
struct ReceivedChannel {
    let to: NodeID
    let incoming: IncomingChannel
    /// Whether `incoming.inFlight` counts all frames in flight, and their content was kept.
    let isExact: Bool

    static func all(of receiver: NodeID, _ summary: PartSummary) -> [ReceivedChannel] {
        let ends: [NodeID: ChannelEnd] = Dictionary(summary.sources.map { ($0.from, $0.end) }) { first, _ in first }
        return summary.incoming.map {
            ReceivedChannel(to: receiver, incoming: $0, isExact: ends[$0.from.node]?.isExact == true && !$0.isTruncated)
        }
    }

    private var name: String { "channel \(incoming.from.node) -> \(to), number \(incoming.number)" }

    /// - Parameter outgoing: the channels to this receiver in the part of `sender`.
    /// - Returns: no channel if it was opened after the sender recorded its state, and so is not in the cut.
    func compare(with outgoing: [OutgoingChannel], of sender: NodeIncarnation) -> (
        channel: SnapshotManifest.Channel?, contradiction: String?
    ) {
        let isSameIncarnation: Bool = incoming.from.incarnation == sender.incarnation
        if isSameIncarnation && incoming.number > outgoing.reduce(0, { max($0, $1.number) }) {
            if incoming.delivered == 0 && incoming.inFlight == 0 { return (nil, nil) }
            let frames: String = "\(incoming.delivered) frames are delivered, \(incoming.inFlight) in flight"
            return (nil, "\(name): opened after its sender's record, and \(frames)")
        }
        let sent: UInt64? = isSameIncarnation ? outgoing.first { $0.number == incoming.number }?.sent : nil
        let (received, overflow) = incoming.delivered.addingReportingOverflow(incoming.inFlight)
        var lost: UInt64?
        if let sent, !overflow, sent >= received { lost = sent - received }
        let channel: SnapshotManifest.Channel = SnapshotManifest.Channel(
            from: incoming.from, to: to, number: incoming.number, delivered: incoming.delivered, inFlight: incoming.inFlight,
            inFlightBytes: incoming.inFlightBytes, lost: lost, isExact: isExact)
        return (channel, contradiction(sent: sent, lost: lost))
    }

    private func contradiction(sent: UInt64?, lost: UInt64?) -> String? {
        // A channel that carried the marker was open when the sender recorded its state, so the sender must list it.
        guard let sent else { return incoming.isEndedByMarker ? "\(name): it had a marker and the sender does not list it" : nil }
        var numbers: String { "\(sent) sent, \(incoming.delivered) delivered, \(incoming.inFlight) in flight" }
        if incoming.delivered > sent { return "\(name): more received than sent: \(numbers)" }
        if !isExact && !incoming.isTruncated { return nil }
        if lost == nil { return "\(name): more received and in flight than sent: \(numbers)" }
        if incoming.isEndedByMarker && lost != 0 { return "\(name): frames are missing before its marker: \(numbers)" }
        return nil
    }
}
