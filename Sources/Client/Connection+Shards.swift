import Base
import RESP

extension Connection {
    /// Whether the cluster is sharded, which it stays when it shrinks to one shard.
    package func isSharded() throws(Failure) -> Bool {
        let section: Reply = try ask(["INFO", "sharding"], deadline: monotonicNow() + .milliseconds(2000))
        return section.isError ? try askForShards() != nil : section.text?.isEmpty == false
    }

    /// The reply to KV.SHARDS; nil if the cluster has one shard, the server lacks the command, or the user may not run it.
    package func askForShards() throws(Failure) -> Reply? {
        // The users of an unsharded cluster need no permission for KV.SHARDS, and a refusal would show in ACL LOG.
        let section: Reply = try ask(["INFO", "sharding"], deadline: monotonicNow() + .milliseconds(2000))
        if !section.isError && section.text?.isEmpty != false { return nil }
        let reply: Reply = try ask(["KV.SHARDS"], deadline: monotonicNow() + .milliseconds(2000))
        return (reply.elements?.count ?? 0) > 1 ? reply : nil
    }

    /// This connection, unless it leads to the cluster port of a sharded cluster, where SCAN silently covers only one shard.
    package func coveringAllShards() throws(Failure) -> Connection {
        let deadline: Instant = monotonicNow() + .milliseconds(10_000)
        let section: Reply = try ask(["INFO", "sharding"], deadline: deadline)
        if !section.isError && section.text?.isEmpty != false { return self }
        // Unlike INFO, HELLO needs no permission.
        let fields: [String?] = try ask(["HELLO"], deadline: deadline).elements?.map(\.text) ?? []
        guard zip(fields, fields.dropFirst()).contains(where: { $0 == "mode" && $1 == "cluster" }) else { return self }
        throw Failure("\(address) is a cluster port, which serves only one shard; use a node's ordinary port (its --listen)")
    }
}
