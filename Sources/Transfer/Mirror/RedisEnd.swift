import Base
import Client
import RESP

/// Connects a mirror to the master of a Redis, or to all masters of a Redis Cluster.
final class RedisEnd {
    private let given: [Address]
    private let access: Access
    private let stop: StopSignals
    /// The nodes of the Redis Cluster at the last connection.
    private var discovered: [Address] = []

    init(_ addresses: [Address], access: Access, stop: StopSignals) {
        (given, self.access, self.stop) = (addresses, access, stop)
    }

    private func link(to address: Address, timeout: Nanoseconds) throws(MirrorError) -> MirrorLink {
        try MirrorLink("Redis", timeout: timeout, stop: stop) { () throws(Failure) in
            try Connection(to: address, access: access)
        }
    }

    /// The other Coracle cluster, if the first address that answers is one of its nodes. Otherwise `connect` reports any problem.
    func asCoracle() -> CoracleEnd? {
        for address in given {
            guard let info = try? link(to: address, timeout: MirrorLink.controlTimeout).info("server") else { continue }
            return info["coracle_version"] == nil ? nil : CoracleEnd(first: address, given: given, access: access, stop: stop)
        }
        return nil
    }

    func connect() throws(MirrorError) -> MirrorSide {
        var (masters, problems): ([Address], [String]) = ([], [])
        for address in given + discovered.filter({ !given.contains($0) }) {
            do throws(MirrorError) {
                let link: MirrorLink = try link(to: address, timeout: MirrorLink.controlTimeout)
                let info: ServerInfo = try RedisEnd.describe(link)
                if info.number("cluster_enabled") == 1 { return try connect(to: try RedisSlots(link)) }
                // A single address is checked by the caller, which knows whether waiting can help.
                if info["role"] == "slave" && given.count > 1 { throw .interrupted("\(link.name) is a replica") }
                masters.append(address)
            } catch {
                guard case .interrupted(let failure) = error else { throw error }
                if !problems.contains(failure.message) { problems.append(failure.message) }
            }
        }
        if masters.isEmpty { throw .interrupted(problems.prefix(3).joined(separator: "; ")) }
        if masters.count > 1 {
            throw .interrupted("\(masters[0]) and \(masters[1]) are both masters; --follow takes one master and its replicas")
        }
        return MirrorSide(.redis, [try link(to: masters[0], timeout: MirrorLink.dataTimeout)], access: access)
    }

    private func connect(to slots: RedisSlots) throws(MirrorError) -> MirrorSide {
        discovered = []
        for address in slots.masters + slots.replicas where !discovered.contains(address) { discovered.append(address) }
        var links: [MirrorLink] = []
        for address in slots.masters { links.append(try link(to: address, timeout: MirrorLink.dataTimeout)) }
        let side: MirrorSide = MirrorSide(.redisCluster(slots), links, access: access)
        try side.checkMasters()
        return side
    }

    /// The reply to INFO, of a server that is a Redis and has loaded its data.
    static func describe(_ link: MirrorLink) throws(MirrorError) -> ServerInfo {
        let reply: Reply = try link.attempt("INFO")
        if reply.isError { throw link.refusal(of: "INFO" + Access.redisAdvice(for: reply), reply) }
        let info: ServerInfo = ServerInfo(reply.text ?? "")
        if info["coracle_version"] != nil { throw .fatal("\(link.name) is a Coracle node, but kvctl expected a Redis there") }
        if info.number("loading") == 1 { throw .interrupted("\(link.name) is loading its data") }
        return info
    }

    /// Follows the changes of every master. If one of them refuses that, the feed reports nothing.
    func feed(of side: MirrorSide, _ filter: KeyFilter, _ progress: MirrorProgress) throws(MirrorError) -> ChangeFeed {
        let feed: ChangeFeed = ChangeFeed(filter)
        var links: [MirrorLink] = []
        for master in side.links {
            let link: MirrorLink = try link(to: master.address, timeout: MirrorLink.controlTimeout)
            feed.listen(to: link)
            if let refusal = try RedisEnd.startTracking(link) {
                progress.warnOnce(
                    "\(link.name) doesn't report changed keys (\(printable(refusal))), so kvctl compares all keys again and again"
                )
                return feed
            }
            links.append(link)
        }
        feed.follow(links, source: .redis)
        return feed
    }

    /// Returns the error if the server will never allow it.
    static func startTracking(_ link: MirrorLink) throws(MirrorError) -> String? {
        var reply: Reply = try link.attempt("HELLO", "3")
        if !reply.isError {
            reply = try link.attempt("CLIENT", "TRACKING", "ON", "BCAST")
        } else {
            // RESP2 has invalidations only as messages to a subscriber, which can be the tracking connection itself.
            reply = try link.attempt("CLIENT", "ID")
            if case .integer(let id) = reply {
                reply = try link.attempt("CLIENT", "TRACKING", "ON", "REDIRECT", "\(id)", "BCAST")
            }
            link.isSubscriber = true
            if !reply.isError { reply = try link.attempt("SUBSCRIBE", "__redis__:invalidate") }
        }
        if !reply.isError { return nil }
        let refusal: MirrorError = link.refusal(of: "CLIENT TRACKING", reply)
        guard case .fatal = refusal else { throw refusal }
        return reply.text ?? "error"
    }
}
