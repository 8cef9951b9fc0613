import Base
import Database

/// What a hello says about its sender's shard. A later shard may have the same number and node ids, so a node needs this before it
/// gives up a link for the sender's.
///
///     UInt8 `tag` | UInt64 identity | UInt64 generation | UInt8 `Flags`, and `StatusPeriod` in the upper two bits | UInt8 members
struct ShardHello: Equatable, Sendable {
    struct Flags: OptionSet, Sendable {
        let rawValue: UInt8

        /// The shard waits to be added.
        static let candidate: Flags = Flags(rawValue: 1)
        static let leads: Flags = Flags(rawValue: 2)
        /// The link is a channel of snapshots. It is set between all shards.
        static let offersChannel: Flags = Flags(rawValue: 4)
        /// The sender leads a shard of the cluster that has known the receiver's shard, and now hears no leader of it.
        static let missesReceiver: Flags = Flags(rawValue: 8)
    }

    private static let tag: UInt8 = 0xA5

    /// `ShardRecord.identity`; 0 while it is unknown.
    var identity: UInt64 = 0
    /// `ShardRecord.generation`; 0 while it is unknown, and for a candidate.
    var generation: UInt64 = 0
    var flags: Flags = []
    var memberCount: UInt8 = 0
    var statusPeriod: StatusPeriod = .everyRound

    func encode(into output: ByteBuffer) {
        output.append(byte: ShardHello.tag)
        output.append(integer: identity)
        output.append(integer: generation)
        output.append([flags.rawValue | statusPeriod.exponent << 6, memberCount])
    }
}

extension ShardHello {
    init(_ context: NodeContext, _ replica: Replica) {
        let record: ShardRecord? = replica.machine.shard?.record
        self.init(identity: record?.identity ?? 0, memberCount: UInt8(clamping: replica.raft.configuration.members.count))
        if record.map({ $0.status == .candidate }) ?? context.options.isNewShard {
            flags.insert(.candidate)
        } else {
            generation = record?.generation ?? 0
        }
        if replica.raft.role == .leader { flags.insert(.leads) }
    }

    init?(_ reader: inout ByteReader) {
        guard reader.integer(UInt8.self) == ShardHello.tag, let identity = reader.integer(UInt64.self),
            let generation = reader.integer(UInt64.self), let tail = reader.bytes(2)
        else { return nil }
        self.init(identity: identity, generation: generation, flags: Flags(rawValue: tail[0] & 63), memberCount: tail[1])
        statusPeriod = StatusPeriod(exponent: tail[0] >> 6)
    }
}
