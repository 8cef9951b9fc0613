import Base
import Database
import RESP

/// PUBLISH and SPUBLISH to the channels in `volatile-channels`. They bypass the log: the node sends the message to its own subscribers and
/// directly to its peers, so it arrives at most once. In a sharded cluster they use the log, which also reaches guests.
final class VolatileChannels {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let deliveries: DeliveryRouter

    init(
        _ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ clients: ClientTable,
        _ recorder: CommandRecorder, _ deliveries: DeliveryRouter
    ) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.clients = clients
        self.recorder = recorder
        self.deliveries = deliveries
    }

    /// Nil if the command is not for such a channel.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        let machine: StateMachine = replica.machine
        let isShard: Bool = command.kind == .shardPublish
        guard machine.hasVolatileChannels, isShard || command.kind == .publish, machine.isVolatile(arguments[1]),
            !machine.isSuspended, machine.shard == nil
        else { return nil }
        if !connection.isIdle { return .mustWait }
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.noteBypassedLog()
        let receivers: Int = machine.publishVolatile(arguments[1], arguments[2], isShard: isShard)
        connection.writer.integer(receivers)
        recorder.noteAnswered(command.index, arguments, connection, taken: context.now.instant)
        clients.didReply(connection)
        deliveries.deliver()
        if receivers > 0 { for peer in transport.peers { send(arguments[1], arguments[2], isShard: isShard, to: peer.id) } }
        return .taken
    }

    private func send(_ channel: ByteView, _ message: ByteView, isShard: Bool, to peer: NodeID) {
        // A peer that does not keep up misses the message.
        guard let link = transport.openLink(to: peer), link.output.count <= context.options.limits.peerOutputBytesMax / 2 else {
            return
        }
        transport.send(.message, on: link) { output in
            output.append(byte: isShard ? 1 : 0)
            output.append(integer: UInt32(channel.count))
            output.append(channel)
            output.append(message)
        }
    }

    func receiveFromPeer(_ payload: ByteView, on link: PeerLink) {
        var reader = ByteReader(payload)
        guard let kind = reader.integer(UInt8.self), kind <= 1, let count = reader.integer(UInt32.self),
            let channel = reader.bytes(Int(count)), let message = reader.bytes(reader.remaining)
        else { return transport.close(link, because: "a pub/sub message is malformed") }
        _ = replica.machine.publishVolatile(channel, message, isShard: kind == 1)
        deliveries.deliver()
    }
}
