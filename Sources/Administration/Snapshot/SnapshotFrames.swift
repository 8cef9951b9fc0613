import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Restoring

/// Describes the frames that were in flight on a snapshot's channels.
enum SnapshotFrames {
    /// One line per in-flight frame of a channel. Empty if the receiver's part is missing.
    static func lines(_ parts: SnapshotParts, _ channel: SnapshotManifest.Channel) -> [String] {
        guard let receiver = parts.files.first(where: { $0.state.nodeIncarnation.node == channel.to }) else { return [] }
        for (incoming, content) in zip(receiver.part.summary.incoming, receiver.part.contents)
        where incoming.from == channel.from && incoming.number == channel.number {
            return SnapshotPart.frames(of: content).map { describe($0, from: channel.from.node, to: channel.to) }
        }
        return []
    }

    /// A short name for the frame's type.
    static func kind(_ bytes: [UInt8], from: NodeID, to: NodeID) -> String {
        guard let message = CutVerification.message(bytes, from: from, to: to) else {
            return bytes.withView { view in
                var consumed = 0
                guard let frame = try? PeerFrame.decode(view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed) else {
                    return "unreadable"
                }
                return switch frame.type {
                case .proposals: batch(in: frame)?.header.owner ?? from == from ? "commands" : "shard messages"
                case .guestAttach: "attach"
                case .guestFeed, .guestReplies: "replies"
                case .guestReads: "reads"
                default: "\(frame.type)"
                }
            }
        }
        return switch message.body {
        case .append(let append): append.entries.isEmpty ? "append without entries" : "append"
        case .appendResponse: "append response"
        case .heartbeat: "heartbeat"
        case .heartbeatResponse: "heartbeat response"
        case .voteRequest: "vote request"
        case .preVoteRequest: "pre-vote request"
        case .voteResponse, .preVoteResponse: "vote"
        case .readIndexRequest, .leaseReadRequest: "read index request"
        case .leaseRequest: "lease request"
        case .leaseResponse: "lease response"
        case .readIndexResponse: "read index"
        case .timeoutNow: "campaign now"
        case .installStateFile, .installStateFileResponse: "state file transfer"
        case .resyncStatus, .readmission: "resync status"
        }
    }

    private static func describe(_ bytes: [UInt8], from: NodeID, to: NodeID) -> String {
        bytes.withView { view in
            var consumed = 0
            guard let frame = try? PeerFrame.decode(view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed) else {
                return "a frame of \(view.count) bytes that can't be read"
            }
            switch frame.type {
            case .raft:
                guard let message = MessageCodec.decode(frame.payload, from: from, to: to) else {
                    return "a message that can't be read"
                }
                return "term \(message.term): \(describe(message.body))"
            case .proposals:
                guard let (term, batch) = batch(in: frame) else { return "commands that can't be read" }
                let range: String = "\(batch.first) to \(batch.first + UInt64(batch.count) - 1)"
                if batch.owner != from { return "term \(term): messages \(range) of shard \(from.shard)" }
                return "term \(term): commands \(range) of node \(batch.owner), run \(batch.incarnation)"
            case .hello, .refusal, .snapshot, .keepalive, .clientAddress, .listeners, .message, .removal, .keyUsage, .logProbe,
                .stateFileRequest, .shardHistory, .addressLookup, .snapshotProgress, .slowCommand, .linkProbe,
                .stateFilePiece, .busyKeepalive, .challenge, .proof, .shardStatus, .guestAttach, .guestFeed, .guestReads,
                .guestReplies, .scriptKill, .scriptKillOutcome, .slotMap, .healthRequest, .healthReport, .keyInterests,
                .keyChanges, .settingsQuery, .leaderWish, .orderConfirmation:
                return "\(frame.type), \(view.count) bytes"
            }
        }
    }

    /// The header of the batch in a frame of proposals. If its owner is not the sender, it holds the messages of the sender's shard.
    private static func batch(in frame: PeerFrame) -> (term: UInt64, header: CommandBatch.BatchHeader)? {
        var reader: ByteReader = ByteReader(frame.payload)
        guard let term = reader.integer(UInt64.self), let header = CommandBatch.batchHeader(&reader) else { return nil }
        return (term, header)
    }

    private static func describe(_ body: Message.Body) -> String {
        switch body {
        case .append(let append):
            let range =
                append.entries.isEmpty
                ? "no entries after \(append.previousIndex)"
                : "entries \(append.previousIndex.next) to \(append.entries[append.entries.count - 1].index)"
            return "append \(range), committed \(append.commitIndex)"
        case .appendResponse(let response):
            switch response.outcome {
            case .accepted(let index): return "append accepted through \(index)"
            case .rejected(let previous, let hint, let term):
                return "append after \(previous) rejected, may agree at \(hint) in term \(term)"
            }
        case .heartbeat(let heartbeat): return "heartbeat, committed \(heartbeat.commitIndex), read round \(heartbeat.readRound)"
        case .heartbeatResponse(let round): return "heartbeat answered, read round \(round)"
        case .voteRequest(let request), .preVoteRequest(let request):
            return "request for a vote, last entry \(request.lastIndex) of term \(request.lastTerm)"
        case .voteResponse(let granted), .preVoteResponse(let granted): return granted ? "vote granted" : "vote refused"
        case .readIndexRequest(let id), .leaseReadRequest(let id): return "request \(id) for a read index"
        case .leaseRequest(let request): return "request for a lease of \(request.duration.rawValue / 1_000_000) ms"
        case .leaseResponse: return "lease granted"
        case .readIndexResponse(let id, let index, _): return "read index \(index) for request \(id)"
        case .timeoutNow: return "campaign now"
        case .installStateFile(let index, _): return "a state file through \(index) is available"
        case .installStateFileResponse(let index, let succeeded):
            return "state file through \(index) \(succeeded ? "installed" : "not installed")"
        case .resyncStatus(let isResyncing): return isResyncing ? "lost data and is resyncing" : "has its state back"
        case .readmission(let index): return "readmitted at entry \(index)"
        }
    }
}
