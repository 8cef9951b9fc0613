import ArgumentParsing
import Base
import Client
import Glibc
import RESP

/// The members of a cluster and their changes, asked of its leader, whoever that is in the meantime.
struct MemberService {
    /// Where nodes take clients: one that answers is enough to find the leader.
    private var addresses: [Address]
    /// The id of the local cluster, where that is meant: another one may have its ports now.
    private var localID: String?
    /// How long a leader is looked for.
    private static let patience = Nanoseconds.milliseconds(15_000)

    init(_ values: Values) throws(Failure) {
        if let server = values[ifGiven: Tool.server] {
            self.init(addresses: server.addresses, localID: nil)
        } else {
            self.init(of: try ClusterDirectory(values[Tool.data]).file())
        }
    }

    init(of cluster: ClusterFile) { self.init(addresses: cluster.nodes.map(\.client), localID: cluster.clusterID) }

    private init(addresses: [Address], localID: String?) {
        self.addresses = addresses
        self.localID = localID
    }

    // MARK: asking

    /// The members as the leader knows them; as any node does when `anybody` is enough and no leader answers.
    mutating func members(orOf anybody: Bool = false) throws(Failure) -> [ClusterMember] {
        try withLeader(orAnybody: anybody) { $0.members }
    }

    /// What identifies the cluster: a new node is started with it.
    mutating func clusterID() throws(Failure) -> String {
        let connection = try withLeader(orAnybody: true) { $0.connection }
        var status = NodeStatus(id: 0, client: connection.address, peer: nil, process: nil, state: .running)
        try status.take(try connection.ask(["KV.STATUS"], deadline: monotonicNow() + .milliseconds(5000)))
        guard let id = status.text("cluster-id") else { throw Failure("\(connection.address) did not report its cluster ID") }
        return id
    }

    private struct Leader {
        var connection: Connection
        var members: [ClusterMember]
    }

    private mutating func withLeader<Result>(orAnybody: Bool = false, _ body: (Leader) -> Result) throws(Failure) -> Result {
        let deadline = monotonicNow() + (orAnybody ? .milliseconds(2000) : MemberService.patience)
        while true {
            let (leader, other, reason) = look()
            if let leader { return body(leader) }
            if monotonicNow() >= deadline {
                if orAnybody, let other { return body(other) }
                throw reason
                    ?? Failure("the cluster has no leader: a quorum of members must be running and connected; see 'kvctl status'")
            }
            poll(nil, 0, 50)
        }
    }

    /// One look at all known addresses: the leader, or somebody else who answers, or why nobody does.
    private mutating func look() -> (leader: Leader?, other: Leader?, reason: Failure?) {
        var (other, reason): (Leader?, Failure?)
        var place = 0
        while place < addresses.count {
            let address = addresses[place]
            place += 1
            do throws(Failure) {
                let found = try ask(address)
                for member in found.members {
                    if let client = member.client, !addresses.contains(client) { addresses.append(client) }
                }
                // Only the leader knows what others lack.
                if found.members.contains(where: { $0.lacks != nil }) { return (found, nil, nil) }
                other = other ?? found
            } catch { reason = reason ?? error }
        }
        return (nil, other, other == nil ? reason : nil)
    }

    private func ask(_ address: Address) throws(Failure) -> Leader {
        let deadline = monotonicNow() + .milliseconds(2000)
        let connection = try Connection(to: address, timeout: .milliseconds(1000))
        if let localID { try Servers.requireNode(of: localID, connection, deadline: deadline) }
        let reply = try connection.ask(["KV.MEMBER", "LIST"], deadline: deadline)
        guard !reply.isError, let elements = reply.elements else { throw Failure("\(address): \(reply.text ?? "error")") }
        var members: [ClusterMember] = []
        for element in elements { members.append(try ClusterMember(element)) }
        return Leader(connection: connection, members: members)
    }

    // MARK: changes

    /// Adds a node and waits until that is certain; its id. An address that a node has that was never heard of stands for that node: an earlier attempt
    /// has come that far.
    mutating func add(_ address: String) throws(Failure) -> Int {
        let deadline = monotonicNow() + MemberService.patience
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
            if monotonicNow() >= deadline { throw MemberService.late }
            poll(nil, 0, 20)
        }
    }

    /// The leader compares texts alone; here names are looked up.
    private mutating func requireUnused(_ wanted: Address) throws(Failure) {
        func places(_ address: Address) -> Set<String> { Set(((try? address.resolved()) ?? []).map(\.text)) }
        func isWanted(_ address: Address?) -> Bool {
            address.map { $0.port == wanted.port && !places($0).isDisjoint(with: places(wanted)) } ?? false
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

    /// Removes a node and waits until that is certain.
    mutating func remove(_ id: Int) throws(Failure) {
        let deadline = monotonicNow() + MemberService.patience
        guard try members().contains(where: { $0.id == id }) else {
            throw .usage("node \(id) is not a member; see 'kvctl member list'")
        }
        while let member = try members().first(where: { $0.id == id }) {
            if member.state != .leaving { _ = try change(["REMOVE", "\(id)"], until: deadline) }
            if monotonicNow() >= deadline { throw MemberService.late }
            poll(nil, 0, 20)
        }
    }

    private static let late = Failure(
        "the membership change was proposed but is not committed yet; check 'kvctl member list', or run the same command again to resume"
    )

    /// Asks the leader for a change. Nil when it can't be known whether it has begun.
    private mutating func change(_ words: [String], until deadline: Instant) throws(Failure) -> Reply? {
        while true {
            let connection = try withLeader { $0.connection }
            let reply: Reply
            do throws(Failure) {
                reply = try connection.ask(["KV.MEMBER"] + words, deadline: monotonicNow() + .milliseconds(2000))
            } catch {
                if error.isClosed || error.isLate { return nil }
                throw error
            }
            guard reply.isError else { return reply }
            let text = reply.text ?? "error"
            // Another change, or another leader: in a moment.
            guard text.hasPrefix("TRYAGAIN") || text.hasPrefix("NOTLEADER"), monotonicNow() < deadline else {
                throw Failure(text.hasPrefix("ERR ") ? String(text.dropFirst(4)) : text)
            }
            poll(nil, 0, 50)
        }
    }

    /// Waits until a node votes, and shows how far it is. False when the time is up.
    mutating func waitForVote(of id: Int, seconds: Int, isShown: Bool) throws(Failure) -> Bool {
        let deadline = monotonicNow() + .milliseconds(UInt64(seconds) * 1000)
        var bar = ProgressBar("node \(id)", isWanted: isShown)
        defer { bar.clear() }
        while true {
            guard let member = try members().first(where: { $0.id == id }) else {
                throw Failure("node \(id) was removed from the cluster while catching up")
            }
            if member.state == .voting { return true }
            bar.show(
                words: member.isLinked
                    ? "is catching up, \(counted(member.lacks ?? 0, "entry", "entries")) to go" : "has not connected yet")
            if monotonicNow() >= deadline { return false }
            poll(nil, 0, 50)
        }
    }
}
