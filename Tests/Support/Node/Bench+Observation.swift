import Base
import Consensus
import HTTP

@testable import Node
@testable import TestSupport

// What the bench's node shows to clients, peers and its operator.
extension Bench {
    /// The log lines since the last call, as "level: message".
    @discardableResult func takeLog() -> [String] {
        defer { context.effects.log = [] }
        return context.effects.log.map { "\($0.level): \($0.message)" }
    }

    /// Whether the node has asked for an immediate turn since the last call.
    @discardableResult func takeTurnRequest() -> Bool {
        defer { context.isTurnWanted = false }
        return context.isTurnWanted
    }

    /// The reply to a local command, as `rendered` shows it.
    func ask(_ line: String, on connection: ClientConnection? = nil) -> String {
        let connection: ClientConnection = connection ?? clients[1] ?? connect()
        let (command, arguments) = command(line)
        components.commands.local.run(command, arguments, for: connection)
        return takeOutput(of: connection)
    }

    func takeOutput(of connection: ClientConnection) -> String {
        defer { connection.output.consume(connection.output.count) }
        return rendered(connection.output.view.array)
    }

    func info(_ section: String = "all") -> [String: String] { infoFields(ask("INFO \(section)")) }

    /// The immediate response to an HTTP request; empty if there is none.
    func get(_ path: String) -> String {
        components.http.requested(HTTPRequestID(1), path: path)
        return context.effects.answers.popLast()?.response.body ?? ""
    }

    func peer(_ node: UInt32) -> Peer {
        guard let peer = transport[NodeID(node)] else { unreachable("the bench has this peer") }
        return peer
    }

    /// Moves to a later term, whose leader is not known.
    func loseLeader() { receive(.voteResponse(granted: false), from: 3, term: replica.raft.term.next) }

    /// Passes a frame to the component that it is for.
    func deliver(_ type: PeerFrameType, _ payload: [UInt8], group: GroupID = .first, on link: PeerLink) {
        let frame = ByteBuffer()
        payload.withView { PeerFrame.encode(type, group: group, payload: $0, into: frame) }
        deliver(frame.view.array, on: link)
    }

    func deliver(_ bytes: [UInt8], on link: PeerLink) {
        transport.delegate = components.peers.router
        bytes.withView { components.peers.router.bytesArrived(link.id, $0) }
    }

    /// The frames that the node has sent on a link since the last call.
    @discardableResult func takeFrames(on link: PeerLink) -> [(type: PeerFrameType, payload: [UInt8])] {
        var (frames, consumed): ([(type: PeerFrameType, payload: [UInt8])], Int) = ([], 0)
        while let frame = try? PeerFrame.decode(link.output.view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed) {
            frames.append((frame.type, frame.payload.array))
            link.output.consume(consumed)
        }
        return frames
    }

    func hasClosed(_ link: PeerLink) -> Bool { context.effects.closePeers.contains(link.id) }
}
