import Base
import RESP

extension Connection {
    /// The reply to KV.SHARDS; nil if the cluster is unsharded, the server lacks the command, or the user may not run it.
    package func askForShards() throws(Failure) -> Reply? {
        // The users of an unsharded cluster need no permission for KV.SHARDS, and a refusal would show in ACL LOG.
        let section: Reply = try ask(["INFO", "sharding"], deadline: monotonicNow() + .milliseconds(2000))
        if !section.isError && section.text?.isEmpty != false { return nil }
        let reply: Reply = try ask(["KV.SHARDS"], deadline: monotonicNow() + .milliseconds(2000))
        return (reply.elements?.count ?? 0) > 1 ? reply : nil
    }
}
