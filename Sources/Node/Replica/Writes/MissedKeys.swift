import Base
import Database

/// Proposes the key-miss events (`notify-keyspace-events m`) of a read. They need the log: the read is not in it, and subscribers may
/// be on any node.
struct MissedKeys {
    let context: NodeContext
    let replica: Replica
    let proposer: Proposer

    func propose(database: Int) {
        let (events, bytesMax) = (replica.machine.events, context.options.limits.fragmentBytesMax)
        let bytes = ByteBuffer(capacity: 64)
        var ends: [Int] = []
        events.forEachKey { key in
            // Such a key does not fit into one item, so no client can be subscribed to its channel.
            if key.count > bytesMax { return }
            if bytes.isEmpty {
                bytes.append(byte: InternalCommand.keysMissed.rawValue)
                bytes.append(byte: UInt8(database))
                ends = [1, 2]
            }
            bytes.append(key)
            ends.append(bytes.count)
            if bytes.count > bytesMax { proposer.propose(bytes, argumentEnds: ends) }
        }
        if !bytes.isEmpty { proposer.propose(bytes, argumentEnds: ends) }
        events.removeAll()
    }
}
