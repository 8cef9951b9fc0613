import Base
import Client
import Database
import Glibc
import RESP
import Transfer

/// The status of one node: its local process, if any, and its reply to KV.STATUS.
package struct NodeStatus: Equatable, Sendable {
    package enum State: String, Sendable {
        case running
        case stopped
        case paused
        /// The process may be running, but the node does not respond.
        case unreachable

        /// - Parameter process: the state of the node's process; nil if there is none.
        init(_ process: NodeProcess.State?) {
            switch process {
            case .running: self = .running
            case .paused: self = .paused
            case .ending, .stopped, nil: self = .stopped
            }
        }
    }

    package var id: Int
    package var client: Address
    package var peer: Address?
    package var process: pid_t?
    package var state: State
    /// The fields of KV.STATUS, in reply order.
    package var fields: [(name: String, value: Reply)] = []
    /// Why the node is unreachable or out of service.
    package var reason = ""
    /// Why the last `ask` failed.
    private(set) var failure: Failure?
    /// How much of its files a starting node has loaded; nil for any other node.
    private(set) var loadedText: String?
    /// Its machine and the host of its peer address, as another node lists them; empty if unknown.
    private(set) var listedMachine: String = ""
    private(set) var listedHost: String = ""

    package init(id: Int, client: Address, peer: Address?, process: pid_t?, state: State) {
        self.id = id
        self.client = client
        self.peer = peer
        self.process = process
        self.state = state
    }

    package static func == (a: NodeStatus, b: NodeStatus) -> Bool {
        a.id == b.id && a.client == b.client && a.peer == b.peer && a.process == b.process && a.state == b.state
            && a.fields.map { $0.name } == b.fields.map { $0.name } && a.fields.map { $0.value } == b.fields.map { $0.value }
    }

    /// Takes what another node's list says about this one, unless an earlier list has said it.
    mutating func noteListing(machine: String, peer: String) {
        if listedMachine.isEmpty { listedMachine = machine }
        if listedHost.isEmpty { listedHost = Address(argument: peer)?.host ?? "" }
    }

    func value(_ name: String) -> Reply? { fields.first { $0.name == name }?.value }

    /// A field as text; nil if the node does not report it.
    package func text(_ name: String) -> String? {
        guard let value = value(name) else { return nil }
        if case .integer(let number) = value { return "\(number)" }
        return value.text
    }

    /// A field as a number.
    package func number(_ name: String) -> Int64? { text(name).flatMap { Int64($0) } }

    /// Whether the node claims to be the leader.
    package var isLeader: Bool { text("role") == "leader" }

    /// Why the node can't serve data commands right now; nil if it can.
    package var unavailableReason: String? {
        if text("standing-reason") != nil { return "node \(id) is \(reason)" }
        if number("leader") != 0 { return nil }
        return "node \(id) has no leader; a quorum of nodes must be running and connected"
    }

    /// Stores the reply to KV.STATUS, an array or map of names and values.
    ///
    /// - Throws: on any other reply, which usually means that the server is not a kvd.
    package mutating func take(_ reply: Reply) throws(Failure) {
        if reply.isError { throw Failure("\(client)", greeting: reply) }
        guard let elements = reply.elements, elements.count % 2 == 0 else {
            throw Failure("unexpected reply to KV.STATUS from \(client); is it a kvd?")
        }
        fields = stride(from: 0, to: elements.count, by: 2).map { (elements[$0].text ?? "", elements[$0 + 1]) }
        if let reason = text("standing-reason") { self.reason = "out of service until it has its state back: \(reason)" }
    }

    /// What to show in place of `unreachable` for a node that runs, but refuses this user.
    var accessProblem: String? {
        switch failure?.code {
        case .noAuthentication: "needs password"
        case .wrongPassword: "wrong password"
        case .noPermission: "no permission"
        default: nil
        }
    }

    /// Queries a server.
    ///
    /// - Throws: if it does not respond or is not a kvd.
    init(of server: Address, timeout: Nanoseconds = .milliseconds(1000)) throws(Failure) {
        self.init(id: 0, client: server, peer: nil, process: nil, state: .running)
        ask(timeout: timeout)
        if let failure { throw failure }
    }

    /// Asks the node at the other end of a connection. `id` stays 0.
    init(on connection: Connection, timeout: Nanoseconds) throws(Failure) {
        self.init(id: 0, client: connection.address, peer: nil, process: nil, state: .running)
        try take(try connection.ask(["KV.STATUS"], deadline: monotonicNow() + timeout))
    }

    /// Sends KV.STATUS, and marks the node unreachable if that fails.
    mutating func ask(timeout: Nanoseconds = .milliseconds(1000)) {
        failure = nil
        loadedText = nil
        do throws(Failure) {
            let connection = try Connection(to: client)
            let deadline: Instant = monotonicNow() + timeout
            let reply: Reply = try connection.ask(["KV.STATUS"], deadline: deadline)
            if reply.errorCode == .loading {
                let info = ServerInfo((try? connection.ask(["INFO", "persistence"], deadline: deadline))?.text ?? "")
                let sizes: [Int] = ["loading_loaded_bytes", "loading_total_bytes"].map { info.number($0) >> 20 }
                if info["loading"] == "1" { loadedText = "\(sizes[0]) of \(sizes[1]) MiB" }
            }
            try take(reply)
            guard let reported = number("id").map(Int.init) else { return }
            // Behind published ports, several nodes may announce the same address.
            if id != 0 && reported != id {
                fields = []
                throw Failure("\(client) leads to node \(reported)")
            }
            id = reported
        } catch {
            state = .unreachable
            reason = error.message
            failure = error
        }
    }
}

/// The status of all nodes of a cluster.
package struct ClusterStatus: Sendable {
    package var nodes: [NodeStatus]
    /// Nil for a cluster with one shard.
    package let shardCount: Int?
    /// Empty unless `withSlots` has found them.
    package var slots: [ShardID: SlotSet] = [:]

    package init(_ nodes: [NodeStatus], shardCount: Int? = nil) { (self.nodes, self.shardCount) = (nodes, shardCount) }

    /// Nil unless a node has refused the login, the user or the TLS settings.
    var accessAdvice: String? { nodes.lazy.compactMap { $0.failure?.accessAdvice }.first }

    package var shards: [ShardID] { (0..<(shardCount ?? 1)).map { ShardID($0) } }

    /// This status with each shard's slots, as the first node that responds knows them. That node also knows the machines of a
    /// shard in which no node responds.
    func withSlots() -> ClusterStatus {
        var status: ClusterStatus = self
        for node in nodes where shardCount != nil && node.state == .running && status.slots.isEmpty {
            for listing in (try? ShardListing.all(at: node.client)) ?? [] {
                status.slots[listing.shard] = listing.slots
                for member in listing.members {
                    guard let index = nodes.firstIndex(where: { $0.id == member.id }) else { continue }
                    status.nodes[index].noteListing(machine: member.machine, peer: member.peer)
                }
            }
        }
        return status
    }

    package func shard(of node: NodeStatus) -> ShardID { shardCount == nil ? .first : ShardID(ofNode: node.id) }

    /// The status of one shard's Raft group. Terms and log indexes can be compared only within a group.
    package func group(_ shard: ShardID) -> ClusterStatus { ClusterStatus(nodes.filter { self.shard(of: $0) == shard }) }

    /// Queries every node of a local cluster.
    static func query(_ directory: ClusterDirectory, _ cluster: ClusterFile, timeout: Nanoseconds = .milliseconds(1000))
        -> ClusterStatus
    {
        ClusterStatus(
            Fanout.map(cluster.nodes) { node in
                let process = directory.process(of: node)
                var status = NodeStatus(
                    id: node.id, client: node.client, peer: node.peer, process: process?.id,
                    state: NodeStatus.State(process?.state))
                if status.state == .running { status.ask(timeout: timeout) }
                return status
            }, shardCount: cluster.shardCount)
    }

    /// The node with the highest term among those that claim to be the leader, in shard 0 if there are shards.
    package var leader: NodeStatus? {
        group(.first).nodes.filter { $0.isLeader }.max { ($0.number("term") ?? 0) < ($1.number("term") ?? 0) }
    }

    /// The leader's ID, even if only its followers respond.
    var knownLeader: Int? {
        leader?.id ?? group(.first).nodes.compactMap { $0.number("leader") }.first { $0 > 0 }.map { Int($0) }
    }

    /// The key count of a group's leader, or else of its most up-to-date node.
    var keys: Int64? {
        (leader ?? nodes.max { ($0.number("applied-index") ?? -1) < ($1.number("applied-index") ?? -1) })?.number("keys")
    }

    /// Apply lag: the highest commit index in the node's shard, minus this node's applied index.
    package func lag(of node: NodeStatus) -> Int64? {
        guard let applied = node.number("applied-index") else { return nil }
        let committed = group(shard(of: node)).nodes.compactMap { $0.number("commit-index") }.max() ?? applied
        return max(0, committed - applied)
    }

    /// A node is ready once it has applied what its shard had committed when this status was taken. This waits for that, and returns
    /// how many of those entries the node still lacks.
    func entriesMissing(on node: NodeStatus, after timeout: Nanoseconds) -> Int64 {
        guard var missing = lag(of: node), missing > 0, let applied = node.number("applied-index") else { return 0 }
        let committed: Int64 = applied + missing
        _ = node.watch(for: timeout) { latest -> Bool? in
            guard let applied = latest.number("applied-index") else { return true }
            missing = max(0, committed - applied)
            return missing == 0 ? true : nil
        }
        return missing
    }
}
