import ArgumentParsing
import Base
import Client
import Database
import Glibc
import RESP

/// Reads and changes cluster membership through the leader, following leader changes.
struct MemberService {
    /// Known client addresses. One responding node is enough to find the leader.
    private var addresses: [Address]
    /// The expected cluster ID if the target is the local cluster, whose ports another cluster may have taken.
    private var localID: String?
    /// All shards, if the cluster is sharded. The service then works on `shard`.
    private(set) var listings: [ShardListing] = []
    private var shard: ShardID = .first
    /// How long to wait for a leader, or for a change to commit.
    private static let changeTimeout = Nanoseconds.milliseconds(15_000)

    /// A service for the shard that `choice` names.
    init(_ values: Values, _ choice: ShardChoice) throws(Failure) {
        self = try MemberService(values, timeout: MemberService.changeTimeout).restricted(to: choice)
    }

    /// Finds out within `timeout` whether the cluster is sharded. Call `restricted(to:)` next.
    init(_ values: Values, timeout: Nanoseconds) throws(Failure) {
        if let server = values[ifGiven: Tool.server] {
            self.init(addresses: server.addresses, localID: nil)
        } else {
            self.init(of: try ClusterDirectory(values[Tool.data]).file())
        }
        let deadline: Instant = monotonicNow() + timeout
        while true {
            var reason: Failure?
            let attempts = Fanout.inTurn(addresses) { [localID] (address) throws(Failure) -> [ShardListing] in
                let connection: Connection = try Connection(to: address)
                if let localID {
                    try Servers.requireNode(of: localID, connection, deadline: monotonicNow() + .milliseconds(2000))
                }
                guard let reply = try connection.askForShards() else { return [] }
                return try ShardListing.all(in: reply)
            }
            for (_, result) in attempts {
                do throws(Failure) {
                    listings = try result.get()
                    return
                } catch { reason = reason ?? error }
            }
            if let reason, monotonicNow() >= deadline { throw reason }
            poll(nil, 0, 50)
        }
    }

    /// This service for one shard.
    func restricted(to choice: ShardChoice) throws(Failure) -> MemberService {
        var service: MemberService = self
        service.shard = try choice.shard(of: listings.isEmpty ? nil : listings.count)
        if listings.isEmpty { return service }
        // A local cluster lists the nodes of all shards.
        let others: Set<Address> = Set(localID == nil ? [] : service.otherMembers.compactMap(\.client))
        service.addresses.removeAll(where: others.contains)
        let own: [Address] = listings[service.shard.rawValue].members.compactMap(\.client)
        service.addresses += own.filter { !service.addresses.contains($0) }
        return service
    }

    /// The members of the other shards.
    var otherMembers: [ShardListing.Member] { listings.filter { $0.shard != shard }.flatMap(\.members) }

    init(of cluster: ClusterFile) { self.init(addresses: cluster.nodes.map(\.client), localID: cluster.clusterID) }

    private init(addresses: [Address], localID: String?) {
        self.addresses = addresses
        self.localID = localID
    }

    // MARK: queries

    /// The leader's member list. With `allowsFollower`, falls back to any node's list if no leader responds.
    mutating func members(allowsFollower: Bool = false) throws(Failure) -> [ClusterMember] {
        try withLeader(allowsFollower: allowsFollower) { $0.members }
    }

    /// The cluster ID, which a new node needs at startup.
    mutating func clusterID() throws(Failure) -> String { try settings().clusterID }

    /// The same, and the version at which an upgrade is held (0 for none).
    mutating func settings() throws(Failure) -> (clusterID: String, heldVersion: Int64) {
        let connection = try withLeader(allowsFollower: true) { $0.connection }
        let status: NodeStatus = try NodeStatus(on: connection, timeout: .milliseconds(5000))
        guard let id = status.text("cluster-id") else { throw Failure("\(connection.address) did not report its cluster ID") }
        return (id, status.number("held-cluster-version") ?? 0)
    }

    /// A connection to a responding node, and that node's member list. The node is usually the leader.
    private struct Leader {
        var connection: Connection
        var members: [ClusterMember]
    }

    private mutating func withLeader<Result>(allowsFollower: Bool = false, _ body: (Leader) -> Result) throws(Failure) -> Result {
        let deadline = monotonicNow() + (allowsFollower ? .milliseconds(2000) : MemberService.changeTimeout)
        while true {
            let (leader, other, reason) = probe()
            if let leader { return body(leader) }
            if monotonicNow() >= deadline {
                if allowsFollower, let other { return body(other) }
                throw reason
                    ?? Failure(
                        "\(listings.isEmpty ? "the cluster" : "shard \(shard)") has no leader: a quorum of members must be running and connected; see 'kvctl status'"
                    )
            }
            poll(nil, 0, 50)
        }
    }

    /// Queries each known address once. Returns the leader, or else another responding node, or else the first error.
    private mutating func probe() -> (leader: Leader?, other: Leader?, reason: Failure?) {
        var (other, reason): (Leader?, Failure?)
        var place = 0
        while place < addresses.count {
            let address = addresses[place]
            place += 1
            do throws(Failure) {
                let found = try ask(address)
                let shards: Set<ShardID> = Set(found.members.map { ShardID(ofNode: $0.id) })
                if !listings.isEmpty && shards != [shard] { continue }
                for member in found.members {
                    if let client = member.client, !addresses.contains(client) { addresses.append(client) }
                }
                // Only the leader reports the members' lag.
                if found.members.contains(where: { $0.lag != nil }) { return (found, nil, nil) }
                other = other ?? found
            } catch { reason = reason ?? error }
        }
        return (nil, other, other == nil ? reason : nil)
    }

    private func ask(_ address: Address) throws(Failure) -> Leader {
        let deadline = monotonicNow() + .milliseconds(2000)
        let connection = try Connection(to: address)
        if let localID { try Servers.requireNode(of: localID, connection, deadline: deadline) }
        let reply = try connection.ask(["KV.MEMBER", "LIST"], deadline: deadline)
        guard !reply.isError, let elements = reply.elements else { throw Failure("\(address): \(reply.text ?? "error")") }
        return Leader(connection: connection, members: try elements.map(ClusterMember.init))
    }

    // MARK: changes

    /// Adds a node, waits for the change to commit, and returns the node's ID. If a disconnected learner already has this
    /// address, an earlier attempt added it, so its ID is returned.
    mutating func add(_ address: String) throws(Failure) -> Int {
        let deadline = monotonicNow() + MemberService.changeTimeout
        if let wanted = Address(argument: address) { try requireUnused(wanted) }
        var hasAsked = false
        while true {
            if let member = try members().first(where: { $0.peer == address }) {
                if member.state != .joining && hasAsked || member.state == .learning && !member.isLinked { return member.id }
                if member.state != .joining {
                    throw Failure(
                        "node \(member.id) already has the peer address \(address); if it lost its disk, restart it with an empty data directory"
                    )
                }
            } else {
                _ = try change(["ADD", address], until: deadline)
                hasAsked = true
            }
            if monotonicNow() >= deadline { throw MemberService.notCommitted }
            poll(nil, 0, 20)
        }
    }

    /// Rejects an address that a member already uses. The leader only compares strings, so host names are resolved here.
    private mutating func requireUnused(_ wanted: Address) throws(Failure) {
        func places(_ address: Address) -> Set<String> { Set(((try? address.resolved()) ?? []).map(\.text)) }
        func isWanted(_ address: Address?) -> Bool {
            address.map { $0.port == wanted.port && !places($0).isDisjoint(with: places(wanted)) } ?? false
        }
        if let member = otherMembers.first(where: { isWanted($0.client) || isWanted(Address(argument: $0.peer)) }) {
            throw Failure("\(wanted) is an address of node \(member.id), in another shard")
        }
        for member in try members() where member.peer != "\(wanted)" {
            if isWanted(member.client) {
                throw Failure(
                    "\(wanted) is the client address of node \(member.id); pass the new node's peer address (its --peer-listen)")
            }
            if isWanted(Address(argument: member.peer)) {
                throw Failure("node \(member.id) already has the peer address \(wanted)")
            }
        }
    }

    /// Removes a node and waits for the change to commit.
    mutating func remove(_ id: Int) throws(Failure) {
        let deadline = monotonicNow() + MemberService.changeTimeout
        guard try members().contains(where: { $0.id == id }) else {
            throw .usage("node \(id) is not a member; see 'kvctl member list'")
        }
        while let member = try members().first(where: { $0.id == id }) {
            if member.state != .leaving { _ = try change(["REMOVE", "\(id)"], until: deadline) }
            if monotonicNow() >= deadline { throw MemberService.notCommitted }
            poll(nil, 0, 20)
        }
    }

    private static let notCommitted = Failure(
        "the membership change was proposed but is not committed yet; check 'kvctl member list', or run the same command again to resume"
    )

    /// Proposes a change to the leader. Returns nil if the outcome is unknown.
    private mutating func change(_ words: [String], until deadline: Instant) throws(Failure) -> Reply? {
        while true {
            let connection = try withLeader { $0.connection }
            let reply: Reply
            do throws(Failure) {
                reply = try connection.ask(["KV.MEMBER"] + words, deadline: monotonicNow() + .milliseconds(2000))
            } catch {
                if error.isClosed || error.isTimeout { return nil }
                throw error
            }
            guard reply.isError else { return reply }
            // Retry while another change is in progress or the leader is changing.
            guard reply.hasCode(.tryAgain, .notLeader), monotonicNow() < deadline else { throw Failure(reply.errorMessage) }
            poll(nil, 0, 50)
        }
    }

    /// Waits until a node is a voter, showing its progress. Returns false if it has not advanced for `seconds`.
    mutating func waitUntilVoter(of id: Int, seconds: Int, isShown: Bool) throws(Failure) -> Bool {
        var patience: Patience = Patience(seconds: seconds)
        var (lastLag, gains): (Int, Int) = (0, 0)
        var bar = ProgressBar("node \(id)", isWanted: isShown)
        defer { bar.clear() }
        while true {
            guard let member = try members().first(where: { $0.id == id }) else {
                throw Failure("node \(id) was removed from the cluster while catching up")
            }
            if member.state == .voting { return true }
            bar.show(
                status: member.isLinked
                    ? "is catching up, \(counted(member.lag ?? 0, "entry", "entries")) to go" : "has not connected yet")
            let isExhausted: Bool = patience.isExhausted {
                // The lag shrinks only after the node has installed a state file.
                if let lag = member.lag.map({ Int($0) }) {
                    if lag < lastLag { gains += 1 }
                    lastLag = lag
                }
                let loading: String? = member.client.flatMap { NodeStatus.loadingProgress(at: $0) }
                return [loading, gains > 0 ? "\(gains)" : nil].compactMap { $0 }
            }
            if isExhausted { return false }
            poll(nil, 0, 50)
        }
    }
}
