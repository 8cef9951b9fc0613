import Base
import Consensus
import Node

/// Decodes the frames between the nodes of a drill, and checks the limits of replication.
final class PeerTap: Component {
    struct Frame {
        let from: Int
        let to: Int
        let type: PeerFrameType
        let bytes: Int
        let body: Message.Body?
        let at: Instant
        /// Empty for a Raft message.
        let payload: [UInt8]
    }

    /// One direction of a link.
    private final class Stream {
        let input: ByteBuffer = ByteBuffer(capacity: 256)
        var term: Term = .zero
        /// The last index of each append with entries that has no response yet.
        var unanswered: [LogIndex] = []
        /// The entries through this index need not be sent again in this term.
        var sentThrough: LogIndex = .zero
        var sentAt: Instant = Instant(nanoseconds: 0)
        /// The follower has asked the leader to start anew. One probe that the leader sent before it read that does not count.
        var mayHaveStaleProbe: Bool = false

        func startAnew() { (term, mayHaveStaleProbe) = (.zero, true) }
    }

    /// The frames since the drill last emptied this list.
    var frames: [Frame] = []
    /// The entry that was last sent for each index.
    private(set) var entries: [LogIndex: Entry] = [:]
    private(set) var problem: String?
    private var streams: [Int: Stream] = [:]

    var hasSeenCampaign: Bool { frames.contains { if case .preVoteRequest = $0.body { true } else { false } } }

    func bytes(of type: PeerFrameType) -> Int { frames.reduce(0) { $0 + ($1.type == type ? $1.bytes : 0) } }

    private func stream(_ link: Link, _ side: Int) -> Stream {
        let stream: Stream = streams[link.number * 2 + side] ?? Stream()
        streams[link.number * 2 + side] = stream
        return stream
    }

    func observe(_ bytes: [UInt8], on link: Link, from side: Int) {
        guard let from = link.machines[side], let to = link.machines[1 - side] else { return }
        let input: ByteBuffer = stream(link, side).input
        bytes.withView { input.append($0) }
        var size: Int = 0
        while let frame = try? PeerFrame.decode(input.view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &size) {
            let message: Message? =
                frame.type == .raft ? MessageCodec.decode(frame.payload, from: machines[from].id, to: machines[to].id) : nil
            frames.append(
                Frame(
                    from: from, to: to, type: frame.type, bytes: size, body: message?.body, at: time,
                    payload: message == nil ? frame.payload.array : []))
            if let message { observe(message, on: stream(link, side), reverse: stream(link, 1 - side)) }
            input.consume(size)
        }
    }

    private func observe(_ message: Message, on stream: Stream, reverse: Stream) {
        func fail(_ text: String) { problem = problem ?? "node \(message.from) sends node \(message.to) \(text)" }
        switch message.body {
        case .append(let append):
            guard let last = append.entries.last else { return }
            for entry in append.entries { entries[entry.index] = entry }
            if message.term != stream.term || time - stream.sentAt >= options.raft.electionTimeoutMin {
                (stream.term, stream.unanswered, stream.sentThrough) = (message.term, [], .zero)
            }
            if stream.mayHaveStaleProbe, !stream.unanswered.isEmpty {
                (stream.mayHaveStaleProbe, stream.unanswered, stream.sentThrough) = (false, [], .zero)
            }
            if append.previousIndex < stream.sentThrough { fail("entry \(stream.sentThrough) again") }
            if stream.unanswered.isEmpty { stream.sentAt = time }
            stream.sentThrough = last.index
            stream.unanswered.append(last.index)
            if stream.unanswered.count > options.raft.inFlightMax { fail("more appends than its window allows") }
            if append.entries.count > 1, append.entries.reduce(0, { $0 + $1.payload.count }) > options.raft.appendBytesMax {
                fail("an append over the size limit")
            }
        case .appendResponse(let response):
            switch response.outcome {
            case .accepted(let index):
                reverse.unanswered.removeAll { $0 <= index }
                reverse.mayHaveStaleProbe = false
            case .rejected: reverse.startAnew()
            }
        // A follower that lost data, or installs a state file, starts anew.
        case .resyncStatus, .installStateFileResponse: reverse.startAnew()
        default: break
        }
    }
}
