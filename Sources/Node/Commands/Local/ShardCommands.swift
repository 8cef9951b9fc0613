import Base
import Database
import RESP

/// KV.SHARDS: the shards with their slots and nodes, as this node knows them. An unsharded cluster has one.
struct ShardCommands {
    let call: LocalCall

    func run() {
        let (shards, writer): ([ShardSummary], ReplyWriter) = (call.node.shards, call.connection.writer)
        writer.array(shards.count)
        for shard in shards {
            writer.map(7)
            for (name, number) in [
                ("shard", shard.shard.rawValue), ("first-slot", shard.slots.ranges.first?.lowerBound ?? -1),
                ("last-slot", (shard.slots.ranges.first?.upperBound ?? 0) - 1),
                ("leader", Int(shard.leader?.rawValue ?? 0)), ("available", shard.isAvailable ? 1 : 0),
            ] {
                writer.bulk(text: name)
                writer.integer(number)
            }
            writer.bulk("slots")
            writer.bulk(text: "\(shard.slots)")
            writer.bulk("nodes")
            writer.array(shard.members.count)
            for member in shard.members { write(member, call.node.addresses(in: shard.shard), to: writer) }
        }
    }

    private func write(_ member: ShardSummary.Member, _ addresses: AddressBook, to writer: ReplyWriter) {
        let location: [(name: String, value: String)] = addresses.statedLocation(of: member.id).replyFields
        writer.map(4 + location.count)
        writer.bulk("id")
        writer.integer(Int64(member.id.rawValue))
        writer.bulk("address")
        writer.bulk(text: member.peerAddress)
        writer.bulk("client")
        writer.bulk(text: addresses.address(of: member.id, on: .ordinary, for: call.connection)?.text ?? "")
        writer.bulk("linked")
        writer.integer(member.isLinked ? 1 : 0)
        for (name, value) in location {
            writer.bulk(text: name)
            writer.bulk(text: value)
        }
    }
}
