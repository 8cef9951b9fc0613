import Base
import Database
import RESP

/// PUBLISH and SPUBLISH to channels that `volatile-channels` names: the node sends the message to its own subscribers and directly to the other nodes. It
/// arrives at most once.
extension Node {
    /// Takes the command in `arguments` if it is about such a channel; nil where it goes the usual way.
    func takeVolatile(_ connection: ClientConnection, _ command: Command) -> Taken? {
        if !group.machine.hasVolatileChannels || !command.flags.contains(.pubsub) || command.changesListening { return nil }
        let isShard = command.fullName == "spublish"
        guard isShard || command.fullName == "publish", group.machine.isVolatile(arguments[1]) else { return nil }
        if group.machine.isSuspended { return nil }
        if !connection.isIdle { return .mustWait }
        beginReply(connection)
        noteCommand(connection, command)
        servedDirectlyAt = now.instant
        let receivers = group.machine.publishVolatile(arguments[1], arguments[2], isShard: isShard)
        connection.writer.integer(receivers)
        noteAnswered(command.index, arguments, connection, taken: now.instant)
        answered(connection)
        deliver()
        if receivers > 0 { for peer in peers { sendVolatile(arguments[1], arguments[2], isShard: isShard, to: peer.id) } }
        return .taken
    }

    private func sendVolatile(_ channel: ByteView, _ message: ByteView, isShard: Bool, to peer: NodeID) {
        // A peer that does not keep up misses it.
        guard let link = openLink(to: peer), link.output.count <= options.limits.peerOutputBytesMax / 2 else { return }
        let start = PeerFrame.begin(.message, group: group.id, colour: .none, in: link.output)
        link.output.append(byte: isShard ? 1 : 0)
        link.output.append(integer: UInt32(channel.count))
        link.output.append(channel)
        link.output.append(message)
        PeerFrame.end(start, in: link.output)
        listForOutput(link)
    }

    func takeVolatileMessage(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let kind = reader.integer(UInt8.self), kind <= 1, let count = reader.integer(UInt32.self),
            let channel = reader.bytes(Int(count)), let message = reader.bytes(reader.remaining)
        else {
            log(.warning, "closed the link with node \(peer): a message to a channel is malformed")
            return closeLink(link)
        }
        _ = group.machine.publishVolatile(channel, message, isShard: kind == 1)
        deliver()
    }
}
