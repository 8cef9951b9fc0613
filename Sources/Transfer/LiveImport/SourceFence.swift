import Base
import Client
import RESP

/// Makes every server of the source refuse writes, with `min-replicas-to-write`. Unlike CLIENT PAUSE, that never runs out, so a
/// client that was not redirected can't have a write acknowledged that the cluster lacks.
///
/// Replicas get the setting too. It has no effect on them until a failover promotes them.
struct SourceFence {
    private struct Server {
        let connection: Connection
        let isMaster: Bool
        /// The arguments of CONFIG SET that undo `refusal`.
        let settings: [String]
        /// Whether `refusal` was sent.
        var isFenced: Bool = false
    }

    /// `min-replicas-max-lag 0` would turn the check off.
    private static let refusal: [String] = ["min-replicas-to-write", "1000000", "min-replicas-max-lag", "10"]
    private static let serversMax: Int = 10_000

    /// The masters that the import followed when the servers were discovered.
    let masters: [Address]
    private let live: LiveImport
    private var servers: [Server] = []

    /// Finds the servers: those that `RedisSource` knows, and their replicas. It changes nothing.
    ///
    /// - Throws: if a master can't be fenced, or an attached replica unless `allowsUnfencedReplicas`. A server that is down and
    ///   not attached only gets a warning, because it would lose the setting when it starts.
    init(_ live: LiveImport, allowsUnfencedReplicas: Bool) throws(Failure) {
        self.live = live
        masters = live.links.map(\.address)
        let named: [Address] = masters + live.source.addresses.filter { !live.links.map(\.address).contains($0) }
        var queue: [Address] = named
        var announced: [Address] = []
        var streams: [String] = []
        // A server can have several addresses, so the run ID identifies it.
        var runIDs: [Address: String] = [:]
        var replicaIDs: Set<String> = []
        var problems: [(address: Address, text: String)] = []
        var next: Int = 0
        while next < min(queue.count, SourceFence.serversMax) {
            let address: Address = queue[next]
            next += 1
            do throws(Failure) {
                let (connection, info) = try live.source.connect(to: address)
                let isMaster: Bool = masters.contains(address)
                if isMaster { streams.append(info.id) }
                // From this machine, an announced address can lead to an unrelated server.
                guard named.contains(address) || !info.isMaster && streams.contains(info.id) else {
                    throw Failure("the server at \(address) is not a synchronized replica of the source")
                }
                if !runIDs.values.contains(info["run_id"]) { announced += info.replicas }
                for replica in info.replicas where !queue.contains(replica) { queue.append(replica) }
                if isMaster || !runIDs.values.contains(info["run_id"]) {
                    servers.append(Server(connection: connection, isMaster: isMaster, settings: try Self.settings(connection)))
                }
                runIDs[address] = info["run_id"]
                if info["master_link_status"] == "up" { replicaIDs.insert(info["run_id"]) }
            } catch {
                if error == .stopped || masters.contains(address) { throw error }
                problems.append((address, error.message))
            }
            try live.keepAlive()
        }
        // A replica that is unreachable at its announced address may have been reached at one from --follow.
        // Behind NAT, several servers can announce one address. It leads to at most one of them.
        var reached: Set<Address> = Set(runIDs.keys).subtracting(masters)
        let missed: [Address] = announced.filter { reached.remove($0) == nil }
        for address in missed where runIDs[address] != nil {
            problems.append((address, "a replica announces \(address), but that address leads to another server"))
        }
        let aliases: Int = replicaIDs.subtracting(announced.compactMap { runIDs[$0] }).count
        if missed.count > aliases && !allowsUnfencedReplicas {
            throw Failure(
                "can't make every replica of Redis refuse writes, so a failover could make the old Redis accept them again:\n"
                    + problems.filter { missed.contains($0.address) }.map { "  \($0.text)\n" }.joined()
                    + "Add a reachable address of each replica to --follow, stop those replicas, or pass "
                    + "--allow-unfenced-replicas. Redis still accepts writes.")
        }
        for (address, text) in problems where missed.count > aliases || !missed.contains(address) {
            live.progress.note(
                "warning: \(address) will accept writes if it becomes a master: \(text)", event: "unfenced",
                ["address": address])
        }
    }

    /// Prints how to undo the fence by hand, in case kvctl is killed.
    func announce() {
        for server in servers {
            live.progress.note(
                "\(server.connection.address): refusing writes\(server.isMaster ? "" : " if it becomes a master"); to undo that: "
                    + "CONFIG SET \(server.settings.joined(separator: " "))")
        }
    }

    /// Fences either the masters or all other servers.
    mutating func close(masters: Bool, deadline: Instant) throws(Failure) {
        for index in servers.indices where servers[index].isMaster == masters {
            servers[index].isFenced = true
            _ = try Self.configure(servers[index].connection, ["SET"] + SourceFence.refusal, deadline: deadline)
        }
    }

    /// Restores the settings, and returns a line for each server that was changed.
    func reopen() -> [String] {
        servers.filter(\.isFenced).map { (server: Server) -> String in
            let address: Address = server.connection.address
            do throws(Failure) {
                // A connection of its own, because a pending stop signal cancels the waits of the others.
                _ = try Self.configure(try Connection(to: address, access: live.source.access), ["SET"] + server.settings)
            } catch { return "\(address) may still refuse writes: \(error.message)" }
            return server.settings.contains(SourceFence.refusal[1])
                ? "\(address) still refuses writes, as it did before this cut-over." : "\(address) has its settings back."
        }
    }

    private static func settings(_ connection: Connection) throws(Failure) -> [String] {
        let words: [String] = try configure(connection, ["GET", refusal[0], refusal[2]]).elements?.compactMap(\.text) ?? []
        guard words.count == 4 else { throw Failure("\(connection.address) does not have \(refusal[0]), which a cut-over needs") }
        return words
    }

    private static func configure(_ connection: Connection, _ arguments: [String], deadline: Instant = RedisSource.deadline)
        throws(Failure) -> Reply
    {
        let reply: Reply = try connection.ask(["CONFIG"] + arguments, deadline: deadline)
        if reply.isError {
            let advice: String = "If Redis forbids CONFIG, run 'kvctl kv.import end', and import with --scan --replace"
            throw Failure("\(connection.address) refused CONFIG, which a cut-over needs: \(reply.text ?? "error"). " + advice)
        }
        return reply
    }
}
