import Base
import Client
import Database
import RESP

/// The number of keys in each database that has any.
typealias DatabaseSizes = [Int: Int]

extension DatabaseSizes {
    init(_ info: ServerInfo) { self.init(info.databases.map { ($0.number, $0.keys) }) { (first: Int, _: Int) in first } }

    var keyCount: Int { values.reduce(0, +) }
}

/// The source or the target of a mirror: one Coracle node, one Redis, or all masters of a Redis Cluster.
final class MirrorSide {
    enum Kind: Equatable {
        case coracle(isSharded: Bool)
        case redis
        case redisCluster(RedisSlots)
    }

    private static let probedDatabasesMax: Int = 256

    let kind: Kind
    /// For a Redis Cluster, in the order of `RedisSlots.masters`.
    let links: [MirrorLink]
    /// For further connections to a Redis.
    private let access: Access?

    init(_ kind: Kind, _ links: [MirrorLink], access: Access? = nil) {
        (self.kind, self.links, self.access) = (kind, links, access)
    }

    var first: MirrorLink { links[0] }
    var waited: Nanoseconds { Nanoseconds(links.reduce(0) { $0 + $1.waited.rawValue }) }
    var isCoracle: Bool { if case .coracle = kind { true } else { false } }
    var name: String { links.count == 1 ? first.name : "the Redis Cluster at \(first.address)" }

    func link(for key: [UInt8]) -> MirrorLink {
        guard case .redisCluster(let slots) = kind else { return first }
        return links[slots.owners[key.withView { KeySlot.of($0) }]]
    }

    func send() throws(MirrorError) { for link in links { try link.send() } }

    func select(_ database: Int) throws(MirrorError) {
        for link in links {
            let reply: Reply = try link.attempt("SELECT", "\(database)")
            if reply.errorCode == .generic {
                throw .fatal(
                    "database \(database) has keys, but \(link.name) has no such database (\(printable(reply.text ?? ""))); "
                        + "move or delete those keys first")
            }
            if reply.isError { throw link.refusal(of: "SELECT \(database)", reply) }
        }
    }

    /// - Parameter selected: the database that is selected, and stays so.
    func sizes(selected: Int = 0) throws(MirrorError) -> DatabaseSizes {
        var sizes: DatabaseSizes = [:]
        guard isCoracle else {
            for link in links {
                var own: DatabaseSizes = DatabaseSizes(try link.info("keyspace"))
                // A proxy may omit that section, and the comparison would then find nothing to compare.
                if own.isEmpty, case .integer(let keys) = try link.ask("DBSIZE"), keys > 0 {
                    own[selected] = Int(min(keys, 1 << 50))
                }
                sizes.merge(own, uniquingKeysWith: +)
            }
            return sizes
        }
        // INFO includes expired keys, and has the counts of other shards only after a delay.
        for database in 0..<Execution.databases {
            try select(database)
            if case .integer(let keys) = try first.ask("DBSIZE"), keys > 0 { sizes[database] = Int(min(keys, 1 << 50)) }
        }
        try select(selected)
        return sizes
    }

    /// Like `sizes`, but it believes only SCAN that a database is empty. Some servers, such as Kvrocks, count their keys only on
    /// request. A database that only SCAN reveals gets the size of its first page.
    func probedSizes(selected: Int = 0) throws(MirrorError) -> DatabaseSizes {
        var sizes: DatabaseSizes = try sizes(selected: selected)
        if isCoracle { return sizes }
        // A server that accepts any number has one database, which must not be copied under each number.
        var hasDatabases: Bool = false
        if kind == .redis, try trySelect(0) { hasDatabases = try !trySelect(Int(Int32.max)) }
        for database in 0..<(hasDatabases ? MirrorSide.probedDatabasesMax : 1) where sizes[database] == nil {
            if hasDatabases, try !trySelect(database) { break }
            for link in links {
                var (scan, count): (KeyScan, Int) = (KeyScan(database: database), 0)
                while count == 0 && !scan.isDone { count = try link.nextPage(of: &scan).count }
                if count > 0 { sizes[database, default: 0] += count }
            }
        }
        if kind == .redis { _ = try trySelect(selected) }
        return sizes
    }

    /// False if the server will never allow it.
    private func trySelect(_ database: Int) throws(MirrorError) -> Bool {
        let reply: Reply = try first.attempt("SELECT", "\(database)")
        if !reply.isError { return true }
        let refusal: MirrorError = first.refusal(of: "SELECT \(database)", reply)
        guard case .fatal = refusal else { throw refusal }
        return false
    }

    /// The keys with a TTL. A server counts them until it removes them, which a paused Redis doesn't.
    func expiringKeyCount() throws(MirrorError) -> Int {
        var count: Int = 0
        for link in links {
            let info: ServerInfo = try link.info("keyspace")
            for database in info.databases { count += info.number("expires", in: "db\(database.number)") }
        }
        return count
    }

    /// Whether a master of Redis is in a `WritePause`.
    func isPaused() throws(MirrorError) -> Bool {
        do throws(Failure) {
            for link in links where try WritePause.isActive(on: try Connection(to: link.address, access: access)) { return true }
        } catch { throw MirrorError(error) }
        return false
    }

    /// The keys that all masters of Redis have evicted since their start.
    func evictionCount() throws(MirrorError) -> Int {
        var count: Int = 0
        for link in links { count += try link.evictionCount() }
        return count
    }

    /// Throws if the links may no longer lead to all keys.
    func checkMasters() throws(MirrorError) {
        switch kind {
        case .coracle: return
        case .redis:
            if try first.info("replication")["role"] == "slave" { throw .interrupted("\(name) has become a replica") }
        case .redisCluster(let slots):
            for link in links {
                if try RedisSlots(link) != slots { throw .interrupted("a master or the slots of the Redis Cluster have changed") }
                // Keys in an open slot may be on a node that has no slots yet. CLUSTER NODES lists such a slot in brackets.
                let words: [Substring] = (try link.ask("CLUSTER", "NODES").text ?? "").split(separator: " ")
                if words.contains(where: { $0.hasPrefix("[") && $0.contains(">") != $0.contains("<") }) {
                    throw .interrupted("\(link.name) is moving slots; the copy needs that to be finished")
                }
            }
        }
    }

    /// Redis's count of changes since its last save, which includes those that tracking doesn't report. 0 if it has none.
    func changeCounts() throws(MirrorError) -> [Int] {
        var counts: [Int] = []
        for link in links {
            counts.append(ServerInfo(try link.attempt("INFO", "persistence").text ?? "").number("rdb_changes_since_last_save"))
        }
        return counts
    }
}
