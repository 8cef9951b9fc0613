import Base
import RESP

/// Learns from one node which keys change, by broadcast tracking (docs/internals/notifications.md).
///
/// While the connection lasts, the node either names every changed key or invalidates everything. It doesn't name the database.
final class ChangeFeed {
    private let link: MirrorLink
    var changes: PendingChanges = PendingChanges()

    init(_ link: MirrorLink) throws(MirrorError) {
        self.link = link
        link.pushed = { [unowned self] in take($0) }
        try link.ask("HELLO", "3")
        let reply: Reply = try link.attempt("CLIENT", "TRACKING", "ON", "BCAST", "GROUPS")
        if reply.text == "ERR syntax error" {
            throw .interrupted("\(link.name) runs a release that is too old for export --follow; upgrade it")
        }
        if reply.isError { throw link.refusal(of: "CLIENT TRACKING", reply) }
    }

    private func take(_ message: [Reply]) {
        guard message.count == 2, message[0].text == "invalidate" else { return }
        guard let names = message[1].elements else {
            changes.needsResync = true
            return
        }
        for case .bulk(let name) in names { changes.add(name) }
    }

    /// Waits until `changes` covers every write that was acknowledged before the call. Returns the node's key counts, which are no
    /// older than any of those changes.
    func catchUp() throws(MirrorError) -> ServerInfo {
        // The read is linearizable, and the invalidations of its turn are sent before the next command arrives.
        try link.ask("DBSIZE")
        let reply: Reply = try link.ask("INFO", "keyspace", "sharding")
        // The feed would miss the changes in other shards.
        if reply.text?.split(whereSeparator: \.isNewline).contains(where: { $0.hasPrefix("shard_id:") }) == true {
            throw .fatal("the cluster has become sharded, so the copy is no longer kept up to date; use 'kvctl export FILE'")
        }
        return ServerInfo(reply.text ?? "")
    }

    /// Reads the waiting invalidations, so that they don't reach the node's output limit.
    func drain() throws(MirrorError) { try link.ask("PING") }
}
