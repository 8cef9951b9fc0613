import Base
import Client
import Database
import RESP
import Transfer

/// One shard, as a node reports it in KV.SHARDS.
package struct ShardListing: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package let id: Int
        /// The peer address; empty if unknown.
        package let peer: String
        /// Nil if the queried node does not know it.
        package let client: Address?
        /// Whether the queried node is connected to this member.
        package let isLinked: Bool
        /// Empty if the queried node does not know it.
        package var machine: String = ""
        package var zone: String?
    }

    package let shard: ShardID
    package let slots: SlotSet
    package let leader: Int?
    package let members: [Member]

    /// The shards that a node knows, in order.
    ///
    /// - Throws: also if the user may not run the command.
    static func all(at address: Address) throws(Failure) -> [ShardListing] {
        let timeout: Nanoseconds = .milliseconds(1000)
        let reply: Reply = try Connection(to: address).ask(["KV.SHARDS"], deadline: monotonicNow() + timeout)
        if reply.isError { throw Failure("\(address)", reply: reply) }
        return try all(in: reply)
    }

    package static func all(in reply: Reply) throws(Failure) -> [ShardListing] {
        let unexpected: Failure = Failure("unexpected reply to KV.SHARDS; the server may run another kvd version")
        guard let elements = reply.elements, (1...ShardID.countMax).contains(elements.count) else { throw unexpected }
        var shards: [ShardListing] = []
        for element in elements {
            guard element.number(named: "shard") == shards.count, let leader = element.number(named: "leader"),
                let nodes = element.value(named: "nodes")?.elements, let slots = SlotSet(ofShard: element)
            else { throw unexpected }
            var members: [Member] = []
            for node in nodes {
                guard let id = node.number(named: "id"), id > 0, let peer = node.value(named: "address")?.text else {
                    throw unexpected
                }
                let client: Address? = node.value(named: "client")?.text.flatMap { Address(argument: $0) }
                members.append(
                    Member(
                        id: id, peer: peer, client: client, isLinked: node.number(named: "linked") == 1,
                        machine: node.value(named: "machine")?.text ?? "", zone: node.value(named: "zone")?.text))
            }
            shards.append(
                ShardListing(shard: ShardID(shards.count), slots: slots, leader: leader > 0 ? leader : nil, members: members))
        }
        return shards
    }
}
