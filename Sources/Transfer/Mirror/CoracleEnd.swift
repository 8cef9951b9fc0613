import Base
import Client
import Database
import RESP

/// Connects a mirror to a Coracle cluster: to one node for the values, and to a node of each shard for the changes.
final class CoracleEnd {
    private(set) var node: Address
    private let listed: () -> [Address]
    /// Set for the cluster of `--follow`, which has its own login and whose nodes this class has to find.
    private var access: Access?
    /// Their client addresses by node id.
    private var discovered: [Int: Address] = [:]
    private let stop: StopSignals
    /// Set by the first connection. Later ones accept no other cluster.
    private(set) var clusterID: String?
    /// As a source: those of the shards that the last feed followed.
    private var histories: [Int: HistoryID] = [:]
    /// Counts the interruptions, so that each attempt starts with other nodes.
    private var attempts: Int = 0
    /// Nodes that had unanswered writes when their connection was given up.
    private var unsettled: Set<Address> = []

    init(first: Address, nodes: @escaping () -> [Address], stop: StopSignals) {
        (node, listed, self.stop) = (first, nodes, stop)
    }

    convenience init(first: Address, given: [Address], access: Access, stop: StopSignals) {
        self.init(first: first, nodes: { given }, stop: stop)
        self.access = access
    }

    var option: String { access == nil ? "--server" : "--follow" }

    private func nodes() -> [Address] {
        var all: [Address] = listed()
        for (_, address) in discovered.ordered(by: { $0.key < $1.key }) where !all.contains(address) { all.append(address) }
        return all
    }

    /// Keeps the address of a node that is down. Without the permission to ask, the given nodes have to do.
    private func discover(through side: MirrorSide) throws(MirrorError) {
        if access == nil { return }
        let members: [Reply]? =
            side.kind == .coracle(isSharded: true)
            ? try side.first.attempt("KV.SHARDS").elements?.flatMap { $0.value(named: "nodes")?.elements ?? [] }
            : try side.first.attempt("KV.MEMBER", "LIST").elements
        guard let members else { return }
        var found: [Int: Address] = [:]
        for member in members {
            guard let id = member.number(named: "id") else { continue }
            found[id] = member.value(named: "client")?.text.flatMap { Address(argument: $0) } ?? discovered[id]
        }
        // From this machine, a node may be reachable only at the address that the operator gave.
        for address in listed() {
            if let info = try? link(to: address, timeout: .milliseconds(2000)).info { found[info.number("node_id")] = address }
        }
        discovered = found
    }

    /// Chooses the next node, after an interruption.
    func advance(leavesWrites: Bool) {
        if leavesWrites { unsettled.insert(node) }
        attempts += 1
        let known: [Address] = nodes()
        if !known.isEmpty { node = known[known.firstIndex(of: node).map { ($0 + 1) % known.count } ?? 0] }
    }

    private func link(to address: Address, timeout: Nanoseconds) throws(MirrorError) -> (link: MirrorLink, info: ServerInfo) {
        let link: MirrorLink = try MirrorLink("Coracle", timeout: timeout, stop: stop) { () throws(Failure) in
            try Connection(to: address, access: access).withLinearizableReads()
        }
        let info: ServerInfo = ServerInfo(try link.ask("INFO", "coracle", "sharding", "cluster").text ?? "")
        guard let cluster = info["cluster_id"] else {
            throw .interrupted(
                "\(address) is not a Coracle node" + (access == nil ? "; --server takes the address of Coracle" : ""))
        }
        if let clusterID, cluster != clusterID { throw .interrupted("\(address) now belongs to another cluster") }
        if info["shard_id"] != nil && info.number("cluster_enabled") == 1 {
            throw .interrupted("\(address) is a cluster port, which serves only one shard; use a node's ordinary port")
        }
        clusterID = cluster
        return (link, info)
    }

    /// - Parameter advice: what to do about an import by PSYNC. The two would overwrite each other's keys.
    func connect(ifImporting advice: String) throws(MirrorError) -> MirrorSide {
        let (link, info): (MirrorLink, ServerInfo) = try link(to: node, timeout: MirrorLink.controlTimeout)
        // A user who may not ask gets no protection.
        let status: Reply = try link.attempt("KV.IMPORT", "STATUS")
        // After any other error, such as CLUSTERDOWN, the state is unknown.
        if status.isError && status.errorCode != .noPermission { throw link.refusal(of: "KV.IMPORT STATUS", status) }
        if let state = status.elements?.dropFirst().first?.text, state != "inactive" {
            throw .fatal("the cluster has an unfinished import; \(advice)")
        }
        let isSharded: Bool = info["shard_id"] != nil
        // Only the order of one key's commands matters.
        if isSharded { try link.attempt("KV.PIPELINE", "PER-SLOT") }
        link.timeout = MirrorLink.dataTimeout
        let side: MirrorSide = MirrorSide(.coracle(isSharded: isSharded), [link])
        try discover(through: side)
        return side
    }

    // MARK: as the source

    /// Follows every shard that has slots. One node's reports for all shards would not do: those of another shard can arrive
    /// after the reply that `ChangeFeed.catchUp` waits for.
    ///
    /// The values need a connection of their own, because a tracking connection has the output limit of a subscriber.
    func feed(of side: MirrorSide, _ filter: KeyFilter) throws(MirrorError) -> ChangeFeed {
        let feed: ChangeFeed = ChangeFeed(filter)
        guard side.kind == .coracle(isSharded: true) else {
            feed.follow([try track(shard: 0, on: [node], feed)], source: .coracle(shards: [0]))
            return feed
        }
        let own: Int = try side.first.info("sharding").number("shard_id")
        var (links, numbers): ([MirrorLink], Set<Int>) = ([], [])
        for (number, members) in try CoracleEnd.shardsWithSlots(side.first) {
            links.append(try track(shard: number, on: (number == own ? [node] : []) + candidates(among: members), feed))
            numbers.insert(number)
        }
        // A removed shard's number may be used again.
        histories = histories.filter { numbers.contains($0.key) }
        feed.follow(links, source: .coracle(shards: numbers))
        return feed
    }

    /// With the client addresses of their nodes. Those that the asked node has no link to come only if there are no others.
    static func shardsWithSlots(_ link: MirrorLink) throws(MirrorError) -> [(number: Int, members: [Address])] {
        var shards: [(number: Int, members: [Address])] = []
        for (number, shard) in (try link.ask("KV.SHARDS").elements ?? []).enumerated() {
            if SlotSet(ofShard: shard)?.isEmpty != false { continue }
            let members: [Reply] = shard.value(named: "nodes")?.elements ?? []
            let linked: [Reply] = members.filter { $0.number(named: "linked") == 1 }
            let addresses: [String] = (linked.isEmpty ? members : linked).compactMap { $0.value(named: "client")?.text }
            shards.append((number, addresses.compactMap { Address(argument: $0) }))
        }
        if shards.isEmpty { throw .interrupted("\(link.name) reports no shard that has slots") }
        return shards
    }

    private func track(shard: Int, on candidates: [Address], _ feed: ChangeFeed) throws(MirrorError) -> MirrorLink {
        try link(toShard: shard, on: candidates) { (link: MirrorLink) throws(MirrorError) in
            try requireSameHistory(of: shard, link)
            feed.listen(to: link)
            try link.ask("HELLO", "3")
            try link.ask("CLIENT", "TRACKING", "ON", "BCAST", "GROUPS")
        }
    }

    /// Copying a source that has started again empty would delete the target's keys, which may be the only ones left.
    private func requireSameHistory(of shard: Int, _ link: MirrorLink) throws(MirrorError) {
        // After this read, the node's state is current.
        try link.ask("DBSIZE")
        let history = HistoryID(text: try link.info("coracle")["history_id"])
        if let earlier = histories[shard], !history.mayContinue(earlier) {
            throw .fatal(
                "\(link.name) has lost its data and started again empty, so the copy has stopped. The target keeps its keys; "
                    + "they may be the latest that exist. Import or save them before you start the copy again")
        }
        histories[shard] = history
    }

    // MARK: a node of each shard

    func link(toShard shard: Int, members: [Address]) throws(MirrorError) -> MirrorLink {
        try link(toShard: shard, on: candidates(among: members)) { _ in }
    }

    private func candidates(among members: [Address]) -> [Address] {
        let turn: Int = attempts % max(1, members.count)
        // From this machine, a node may be reachable only at an address that the operator gave.
        return Array(members[turn...] + members[..<turn]) + nodes().filter { !members.contains($0) }
    }

    private func link(toShard shard: Int, on candidates: [Address], prepare: (MirrorLink) throws(MirrorError) -> Void)
        throws(MirrorError) -> MirrorLink
    {
        var problem: String?
        for address in candidates {
            do throws(MirrorError) {
                let (link, info): (MirrorLink, ServerInfo) = try link(to: address, timeout: MirrorLink.controlTimeout)
                if info.number("shard_id") != shard { continue }
                try prepare(link)
                return link
            } catch {
                guard case .interrupted(let failure) = error else { throw error }
                problem = problem ?? failure.message
            }
        }
        throw .interrupted(problem ?? "the client address of no node of shard \(shard) is known; add one to \(option)")
    }

    // MARK: as the target

    /// Makes `side` the only connection of an import, on all nodes that respond.
    ///
    /// - Returns: why each of the others can't be reached, unless it has exited.
    func claim(_ side: MirrorSide, by claim: MirrorClaim) throws(MirrorError) -> [String] {
        try claim.take(side.first)
        var problems: [String] = []
        for address in nodes() where address != node {
            do throws(MirrorError) { _ = try link(to: address, beside: side, claim, timeout: .milliseconds(2000)) } catch {
                if let problem = try CoracleEnd.problem(error) { problems.append(problem) }
            }
        }
        return problems
    }

    /// A node that hangs proposes its clients' writes when it continues. After the cut-over, they would replace newer values.
    ///
    /// - Parameter asksAll: false asks only the nodes that this process has left writes with, and not those of an earlier one.
    func requireNoWritesInFlight(_ side: MirrorSide, _ claim: MirrorClaim, asksAll: Bool) throws(MirrorError) {
        for address in unsettled.union(asksAll ? nodes() : []) {
            do throws(MirrorError) {
                try link(to: address, beside: side, claim, timeout: MirrorLink.controlTimeout).ask("DBSIZE")
            } catch {
                if let problem = try CoracleEnd.problem(error) {
                    throw .interrupted(
                        "the cut-over waits for \(address), which may still have writes of kvctl (\(problem)). If that node "
                            + "is gone for good, or no kvctl has used it, start again with --replace --allow-unreachable-nodes")
                }
            }
            unsettled.remove(address)
        }
    }

    /// A link to a node, where no other connection of an import remains but that of `side`.
    private func link(to address: Address, beside side: MirrorSide, _ claim: MirrorClaim, timeout: Nanoseconds)
        throws(MirrorError) -> MirrorLink
    {
        let (link, info): (MirrorLink, ServerInfo) = try link(to: address, timeout: timeout)
        if try side.first.info("coracle")["node_id"] != info["node_id"] { try claim.take(link) }
        return link
    }

    /// Nil if the node has exited, which discards its clients' writes.
    private static func problem(_ error: MirrorError) throws(MirrorError) -> String? {
        guard case .interrupted(let failure) = error else { throw error }
        return failure.cause == .connectionRefused ? nil : failure.message
    }
}
