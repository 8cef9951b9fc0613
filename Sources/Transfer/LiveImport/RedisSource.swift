import Base
import Client
import Database
import RESP

/// The keys that one master holds.
struct SourceShard: Equatable {
    /// Whether it owns each hash slot; nil outside Redis Cluster.
    var slots: [Bool]?

    /// Identifies the shard in the stored position. It survives a failover, and changes when slots move.
    var name: String {
        slots.map { $0.map { UInt8($0 ? 1 : 0) }.withView { String(hash($0, seed: 0), radix: 16) } } ?? "all"
    }

    /// Each master of a Redis Cluster has its own function libraries, so only those of one master are imported.
    var providesFunctions: Bool { slots?[0] ?? true }

    func owns(_ key: ByteView) -> Bool { slots?[KeySlot.of(key)] ?? true }
}

/// A reply to INFO from Redis.
struct SourceInfo {
    private let fields: ServerInfo

    init(_ reply: Reply?, from address: Address) throws(Failure) {
        guard let text = reply?.text, reply?.isError == false else {
            throw Failure("\(address) refused INFO: \(reply?.text ?? "error")\(Access.redisAdvice(for: reply))")
        }
        fields = ServerInfo(text)
    }

    subscript(name: String) -> String { fields[name] ?? "" }
    var isMaster: Bool { self["role"] == "master" }
    var id: String { self["master_replid"] }
    var offset: Int64 { Int64(self["master_repl_offset"]) ?? 0 }

    /// Whether the master's stream up to a position is the one that the position belongs to.
    func hasInHistory(_ position: SourcePosition) -> Bool {
        if position.id == id { return position.end <= offset }
        return position.id == self["master_replid2"] && position.end < Int64(self["second_repl_offset"]) ?? 0
    }

    /// The addresses that the attached replicas announce. An importer announces no port, and is left out.
    var replicas: [Address] {
        (0..<fields.number("connected_slaves")).prefix(fields.fields.count).compactMap { fields.address(in: "slave\($0)") }
            .filter { $0.port > 0 }
    }

    /// The attached replicas that announce no port, including those that wait for their RDB file.
    var importerCount: Int { fields.number("connected_slaves") - replicas.count }

    /// The number of keys in a database, including expired ones that Redis has not removed yet.
    func keys(in database: Int) -> Int { fields.number("keys", in: "db\(database)") }
}

/// Finds the current masters of the Redis that is being imported.
final class RedisSource {
    struct Master {
        let shard: SourceShard
        let address: Address
    }

    /// The addresses from the command line, then the other known nodes of a Redis Cluster.
    private(set) var addresses: [Address]
    let access: Access
    private let stop: StopSignals

    init(_ addresses: [Address], access: Access, stop: StopSignals) {
        (self.addresses, self.access, self.stop) = (addresses, access, stop)
    }

    /// The first command of a replica.
    static let greeting: [String] = ["REPLCONF", "capa", "psync2"]
    static let scanAdvice: String = "If this Redis forbids it, as managed services do, add --scan"

    /// Earlier versions replicate scripts and relative TTLs, whose effects depend on where and when they run.
    static func canFollow(version: String) -> Bool { Int(version.prefix { $0 != "." }) ?? 0 >= 7 }

    static var deadline: Instant { monotonicNow() + .milliseconds(10_000) }

    func connect(to address: Address) throws(Failure) -> (connection: Connection, info: SourceInfo) {
        let connection: Connection = try Connection(to: address, access: access)
        connection.stop = stop
        let info: SourceInfo = try SourceInfo(try connection.ask(["INFO"], deadline: RedisSource.deadline), from: address)
        if !info["coracle_version"].isEmpty {
            throw Failure("\(address) is a Coracle node; to copy from another cluster, add --scan")
        }
        if !RedisSource.canFollow(version: info["redis_version"]) {
            throw Failure("\(address) has version '\(info["redis_version"])', and a live import needs Redis 7.0 or newer")
        }
        return (connection, info)
    }

    /// The masters, in the order of their first slots.
    func masters() throws(Failure) -> [Master] {
        var (found, problems): ([Address], [String]) = ([], [])
        for address in addresses {
            do throws(Failure) {
                let (connection, info) = try connect(to: address)
                if info["cluster_enabled"] == "1" { return try clusterMasters(connection) }
                if !info.isMaster { throw Failure("\(address) is a replica of \(info["master_host"]):\(info["master_port"])") }
                found.append(address)
            } catch { problems.append(error.message) }
        }
        if found.count == 1 { return [Master(shard: SourceShard(), address: found[0])] }
        if found.isEmpty { throw Failure("found no Redis master: \(problems.joined(separator: "; "))") }
        throw Failure("\(found[0]) and \(found[1]) are both masters; --follow takes one master and its replicas")
    }

    private func clusterMasters(_ connection: Connection) throws(Failure) -> [Master] {
        let reply: Reply = try connection.ask(["CLUSTER", "SLOTS"], deadline: RedisSource.deadline)
        guard let elements = reply.elements else {
            throw Failure("\(connection.address) refused CLUSTER SLOTS: \(reply.text ?? "error")")
        }
        var owners: [Address?] = Array(repeating: nil, count: KeySlot.count)
        for element in elements {
            guard let range = SlotRange(element, seenFrom: connection.address) else {
                throw Failure("\(connection.address) sent a malformed reply to CLUSTER SLOTS")
            }
            for slot in range.slots { owners[slot] = range.master }
            for node in [range.master] + range.replicas where !addresses.contains(node) { addresses.append(node) }
        }
        if owners.contains(nil) { throw Failure("\(connection.address) reports hash slots that have no master") }
        // Ask this node first next time, instead of waiting for one that is down.
        addresses = [connection.address] + addresses.filter { $0 != connection.address }
        var masters: [Master] = []
        for case let owner? in owners where !masters.contains(where: { $0.address == owner }) {
            masters.append(Master(shard: SourceShard(slots: owners.map { $0 == owner }), address: owner))
        }
        return masters
    }
}
