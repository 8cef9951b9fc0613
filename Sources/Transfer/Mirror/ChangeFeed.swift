import Base
import Database
import RESP

/// Learns which keys of the source change, by broadcast tracking on each shard or master (docs/internals/notifications.md).
///
/// While a connection lasts, Coracle either names every changed key of that node's shard or invalidates everything. Redis omits
/// changes to consumer groups, and SWAPDB. Neither names the database.
final class ChangeFeed {
    enum Source {
        case coracle(shards: Set<Int>)
        case redis
    }

    private var links: [MirrorLink] = []
    private var source: Source = .redis
    var changes: PendingChanges = PendingChanges()
    /// Whether a shard had locks at the last `catchUp`. It may have yet to apply its part of an acknowledged transaction.
    private(set) var hasLocks: Bool = false

    let filter: KeyFilter
    /// While it is set, it collects hashes of the excluded names that change, up to `excludedChangesMax`.
    var excludedChanges: Set<Int>?
    private static let excludedChangesMax: Int = 4 << 20

    init(_ filter: KeyFilter) { self.filter = filter }

    /// Without tracking, only comparing all keys finds the changes.
    var isTracking: Bool { !links.isEmpty }

    /// Call before turning tracking on.
    func listen(to link: MirrorLink) { link.pushed = { [unowned self] in take($0) } }

    func follow(_ links: [MirrorLink], source: Source) { (self.links, self.source) = (links, source) }

    private func take(_ message: [Reply]) {
        guard message.count == 2, message[0].text == "invalidate" else { return }
        guard let names = message[1].elements else {
            changes.needsResync = true
            return
        }
        for case .bulk(let name) in names {
            if !filter.excludes(name) {
                changes.add(name)
            } else if excludedChanges?.count ?? .max < ChangeFeed.excludedChangesMax {
                excludedChanges?.insert(name.hashValue)
            }
        }
    }

    /// Waits until `changes` covers every write that was acknowledged before the call. Returns the source's databases, as of no
    /// earlier than any of those changes.
    func catchUp(with side: MirrorSide) throws(MirrorError) -> DatabaseSizes {
        guard case .coracle(let shards) = source else {
            // Redis sends its invalidations before the replies of the same event-loop iteration.
            try drain()
            return try side.sizes()
        }
        // The read is linearizable, and the invalidations of its turn are sent before the next command arrives.
        try askAll(["DBSIZE"])
        let infos: [ServerInfo] = try askAll(["INFO", "keyspace", "sharding"]).map { ServerInfo($0.text ?? "") }
        hasLocks = infos.contains { $0.number("shard_locks") > 0 }
        if infos.contains(where: { $0["shard_id"] != nil }) {
            if side.kind != .coracle(isSharded: true) { throw .interrupted("the cluster has become sharded") }
            if infos.reduce(0, { $0 + $1.number("shard_slots") }) != KeySlot.count { try noteMove(among: shards) }
        }
        // Each node's counts are current for its own shard.
        return infos.reduce(into: DatabaseSizes()) { $0.merge(DatabaseSizes($1)) { (a: Int, b: Int) in max(a, b) } }
    }

    /// Some slots are between two shards, or in a shard that is not followed.
    private func noteMove(among shards: Set<Int>) throws(MirrorError) {
        changes.needsResync = true
        for link in links {
            if let other = try CoracleEnd.shardsWithSlots(link).first(where: { !shards.contains($0.number) }) {
                throw .interrupted("slots have moved to shard \(other.number)")
            }
        }
    }

    /// Reads the waiting invalidations, so that they don't reach a server's output limit.
    func drain() throws(MirrorError) { try askAll(["PING"]) }

    @discardableResult private func askAll(_ command: [String]) throws(MirrorError) -> [Reply] {
        for link in links {
            link.writer.command(command)
            try link.send()
        }
        var replies: [Reply] = []
        for link in links { replies.append(try link.result(of: command[0])) }
        return replies
    }
}
