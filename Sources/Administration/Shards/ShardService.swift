import ArgumentParsing
import Base
import Client
import Database
import Glibc
import RESP
import Transfer

/// Sends commands to the leaders of a cluster's shards, following leader changes and new shards.
final class ShardService {
    private(set) var cluster: ClusterFile
    /// How long a shard may be without a leader, or take to confirm a change.
    let patience: Nanoseconds
    /// False for a command with a time limit of its own, which only reports.
    private let waitsForLoading: Bool
    /// Whether the nodes were found through `--data`.
    let isLocal: Bool
    /// Shards that are down, and that the command doesn't need.
    private(set) var skipped: [ShardID] = []
    private var leaders: [ShardID: (id: Int, connection: Connection)] = [:]

    private static let replyTimeout: Nanoseconds = .milliseconds(5000)

    init(_ values: Values, patience: Nanoseconds? = nil) throws(Failure) {
        cluster = try ClusterFile.chosen(values)
        self.patience = patience ?? .milliseconds(UInt64(values[Tool.wait]) * 1000)
        waitsForLoading = patience == nil
        isLocal = values[ifGiven: Tool.server] == nil
    }

    /// The first shard that is not skipped. It answers for the whole cluster.
    var firstShard: ShardID { cluster.shards.first { !skipped.contains($0) } ?? .first }

    /// Skips the shards that have no leader, unless a move of `slots` to `target` needs them.
    func skipLeaderlessShards(moving slots: SlotSet, to target: ShardID) throws(Failure) {
        guard cluster.shardCount != nil, cluster.shards.contains(target) else { return }
        let listings: [ShardListing] = try ShardListing.all(in: try ask(target, ["KV.SHARDS"]))
        skipped = listings.filter { $0.leader == nil && $0.shard != target && $0.slots.intersection(slots).isEmpty }.map(\.shard)
    }

    func rediscover() { cluster = cluster.rediscovered() }

    func leaderID(of shard: ShardID) -> Int? { leaders[shard]?.id }

    // MARK: commands

    /// Repeats the command until a leader has answered it, so it must be idempotent.
    ///
    /// - Throws: if the reply is an error that waiting doesn't fix.
    @discardableResult func ask(_ shard: ShardID, _ words: [String]) throws(Failure) -> Reply {
        try ask(shard, bytes: words.map { Array($0.utf8) })
    }

    func ask(_ shard: ShardID, bytes words: [[UInt8]]) throws(Failure) -> Reply {
        var problem: String = ""
        let name: String = words.prefix(2).map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
        return try wait(orFail: "shard \(shard) did not execute \(name): \(problem)") {
            () throws(Failure) -> Reply? in
            guard let reply = try send(shard, bytes: words) else {
                problem = "it did not respond"
                return nil
            }
            guard reply.isError else { return reply }
            problem = printable(reply.text ?? "error")
            try ShardService.requireTemporary(reply, from: shard)
            return nil
        }
    }

    /// Sends the command once. The reply may be an error, and is nil if the outcome is unknown.
    func send(_ shard: ShardID, _ words: [String]) throws(Failure) -> Reply? {
        try send(shard, bytes: words.map { Array($0.utf8) })
    }

    func send(_ shard: ShardID, bytes words: [[UInt8]]) throws(Failure) -> Reply? {
        let connection: Connection = try leader(of: shard)
        let reply: Reply? = try? connection.ask(words: words, deadline: monotonicNow() + ShardService.replyTimeout)
        if reply == nil { leaders[shard] = nil }
        return reply
    }

    /// Throws for an error that waiting doesn't fix.
    static func requireTemporary(_ reply: Reply, from shard: ShardID) throws(Failure) {
        if reply.hasCode(.generic, .noPermission, .noAuthentication) { throw refusal(reply, by: shard) }
    }

    static func refusal(_ reply: Reply, by shard: ShardID) -> Failure {
        var failure = Failure("shard \(shard): \(reply.errorMessage)")
        failure.code = reply.errorCode
        return failure
    }

    func progress(of shard: ShardID) throws(Failure) -> ShardProgress {
        try ShardProgress(try ask(shard, ["KV.SHARD", "STATUS"]))
    }

    /// That of every shard, in order. Of a skipped shard only the slots are known.
    func progress() throws(Failure) -> [ShardProgress] {
        let first: ShardProgress = try progress(of: firstShard)
        let listings: [ShardListing] = skipped.isEmpty ? [] : try listings()
        var all: [ShardProgress] = []
        for shard in (0..<first.shardCount).map({ ShardID($0) }) {
            if skipped.contains(shard), let listing = listings.first(where: { $0.shard == shard }) {
                all.append(ShardProgress(ofUnreachable: listing, shardCount: first.shardCount))
            } else {
                all.append(shard == first.shard ? first : try progress(of: shard))
            }
        }
        return all
    }

    func rules(of shard: ShardID? = nil) throws(Failure) -> RuleState {
        try RuleState(try ask(shard ?? firstShard, ["KV.SHARD", "RULES"]))
    }

    /// Whether several shards own slots. Only then can a script be refused for its keys.
    func hasDividedSlots() throws(Failure) -> Bool { try listings().count { !$0.slots.isEmpty } > 1 }

    /// The shards as the leader of `firstShard` knows them.
    func listings() throws(Failure) -> [ShardListing] {
        try ShardListing.all(in: try ask(firstShard, ["KV.SHARDS"]))
    }

    /// Calls `look` until it returns a value, for at most `patience` after any node has last advanced in loading its data.
    func wait<Value>(orFail message: @autoclosure () -> String, cause: Failure.Cause? = nil, _ look: () throws(Failure) -> Value?)
        throws(Failure) -> Value
    {
        var limit: Patience = Patience(patience)
        while true {
            if let value = try look() { return value }
            let isExhausted: Bool = limit.isExhausted {
                waitsForLoading ? Fanout.map(cluster.nodes) { NodeStatus.loadingProgress(at: $0.client) }.compactMap { $0 } : []
            }
            if isExhausted { throw Failure(message(), cause: cause) }
            poll(nil, 0, 50)
        }
    }

    // MARK: leaders

    /// Waits for the leaders of all shards together. Returns the shards that still have none, with the reason.
    func leaderlessShards() -> [ShardID: Failure] {
        let deadline: Instant = monotonicNow() + patience
        while true {
            let status: ClusterStatus = ClusterStatus(asking: cluster)
            let leaderless: [ShardID] = status.shards.filter { status.group($0).leader == nil }
            if leaderless.isEmpty || monotonicNow() >= deadline {
                cluster.noteSuspects(in: status)
                return Dictionary(
                    uniqueKeysWithValues: leaderless.map { shard in
                        let problem: String? = status.group(shard).nodes.last.map {
                            $0.state == .running ? "node \($0.id) is not the leader" : $0.reason
                        }
                        return (shard, Failure(noLeader(of: shard, problem), cause: .noLeader))
                    })
            }
            poll(nil, 0, 100)
            rediscover()
        }
    }

    private func noLeader(of shard: ShardID, _ problem: String?) -> String {
        let seconds: UInt64 = patience.rawValue / 1_000_000_000
        return
            "shard \(shard) had no reachable leader for \(seconds) s (\(problem ?? "no node of it is known")); see 'kvctl status'"
    }

    private func leader(of shard: ShardID) throws(Failure) -> Connection {
        if let known = leaders[shard], (try? Self.status(of: known.connection, in: cluster))?.isLeader == true {
            return known.connection
        }
        leaders[shard] = nil
        var problem: String?
        return try wait(orFail: noLeader(of: shard, problem), cause: .noLeader) {
            () throws(Failure) -> Connection? in
            for node in cluster.candidates(in: shard) where node.client != NodeStatus.unknownAddress {
                do throws(Failure) {
                    let connection: Connection = try Connection(to: node.client)
                    let found: NodeStatus = try Self.status(of: connection, in: cluster)
                    problem = "node \(node.id) is not the leader"
                    guard found.isLeader, found.number("id") == Int64(node.id) else { continue }
                    leaders[shard] = (node.id, connection)
                    return connection
                } catch {
                    // A new shard has no users until shard 0 has sent them.
                    if shard == .first, let advice = error.accessAdvice { throw Failure("\(error.message)\n\(advice)") }
                    problem = error.message
                    // Its machine probably has a node of every shard, so find them all at once.
                    if error.isSilence && cluster.shardCount != nil && !cluster.suspects.contains(node.id) {
                        cluster.noteSuspects(in: ClusterStatus(asking: cluster))
                    }
                }
            }
            rediscover()
            return nil
        }
    }

    /// - Throws: also if another cluster has taken the address.
    private static func status(of connection: Connection, in cluster: ClusterFile) throws(Failure) -> NodeStatus {
        let status: NodeStatus = try NodeStatus(on: connection, timeout: .milliseconds(1000))
        if status.text("cluster-id") != cluster.clusterID { throw Failure("\(connection.address) belongs to another cluster") }
        return status
    }

    /// The state that one node has applied.
    func progress(ofNode id: Int) throws(Failure) -> ShardProgress {
        try ShardProgress(try ask(node: id, ["KV.SHARD", "STATUS"]))
    }

    /// Sends a command once to one node, which need not lead.
    func ask(node id: Int, _ words: [String]) throws(Failure) -> Reply { try Self.ask(node: id, of: cluster, words) }

    /// Sends a command once to every node.
    func askAllNodes(_ words: [String]) -> [(item: Int, result: Result<Reply, Failure>)] {
        Fanout.attempt(cluster.nodes.map(\.id)) { [cluster] (id) throws(Failure) in try Self.ask(node: id, of: cluster, words) }
    }

    private static func ask(node id: Int, of cluster: ClusterFile, _ words: [String]) throws(Failure) -> Reply {
        guard let node = cluster.nodes.first(where: { $0.id == id }) else { throw Failure("its client address is unknown") }
        let connection: Connection = try Connection(to: node.client)
        if try status(of: connection, in: cluster).number("id") != Int64(id) {
            throw Failure("\(node.client) leads to another node")
        }
        let reply: Reply = try connection.ask(words, deadline: monotonicNow() + ShardService.replyTimeout)
        if reply.isError { throw ShardService.refusal(reply, by: cluster.shard(ofNode: id)) }
        return reply
    }
}
