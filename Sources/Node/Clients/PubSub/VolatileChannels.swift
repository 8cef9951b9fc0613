import Base
import Database
import RESP

/// PUBLISH and SPUBLISH to the channels in `volatile-channels`. They bypass the log: the node sends the message to its own subscribers and
/// directly to its peers, so it arrives at most once. In a sharded cluster they use the log, which also reaches guests.
final class VolatileChannels {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let recorder: CommandRecorder
    private let deliveries: DeliveryRouter
    private let responder: Responder

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ recorder: CommandRecorder, _ deliveries: DeliveryRouter,
        _ responder: Responder
    ) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        self.recorder = recorder
        self.deliveries = deliveries
        self.responder = responder
    }

    /// Nil if the command is not for such a channel.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        let machine: StateMachine = replica.machine
        let isShard: Bool = command.kind == .shardPublish
        guard machine.hasVolatileChannels, isShard || command.kind == .publish, machine.isVolatile(arguments[1]),
            !machine.isSuspended, machine.shard == nil
        else { return nil }
        if !connection.isIdle { return .mustWait }
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.noteBypassedLog()
        let receivers: Int = machine.publishVolatile(arguments[1], arguments[2], isShard: isShard)
        let outcome: Dispatch = responder.answer(command, arguments, of: connection) { connection.writer.integer(receivers) }
        deliveries.deliver()
        if receivers > 0 { for peer in transport.peers { send(arguments[1], arguments[2], isShard: isShard, to: peer.id) } }
        return outcome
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
        else { return transport.close(link, malformed: "pub/sub message") }
        _ = replica.machine.publishVolatile(channel, message, isShard: kind == 1)
        deliveries.deliver()
    }
}
