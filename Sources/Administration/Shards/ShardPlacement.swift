import Client

/// The hosts on which the shards' nodes run.
package struct ShardPlacement {
    private let listings: [ShardListing]

    package init(_ listings: [ShardListing]) { self.listings = listings }

    /// Nil if the queried node knows no address of the member that other machines can use.
    private static func host(of member: ShardListing.Member) -> String? {
        [Address(argument: member.peer), member.client].compactMap { $0?.host }.first { !["*", "0.0.0.0", "::"].contains($0) }
    }

    /// One for each host that runs several nodes of a shard.
    package var warnings: [String] {
        listings.flatMap { listing in
            Set(listing.members.compactMap(ShardPlacement.host)).sorted().compactMap { host in
                let ids: [String] = listing.members.filter { ShardPlacement.host(of: $0) == host }.map { "\($0.id)" }
                if ids.count < 2 { return nil }
                return "nodes \(ids.joined(separator: ", ")) of shard \(listing.shard) share the host \(host) and can fail "
                    + "together; move one with 'kvctl member replace'"
            }
        }
    }

    /// The nodes that should become leaders, so that the hosts have about as many leaders each. A shard changes its leader at most once.
    package var betterLeaders: [Int] {
        let hosts: [String?] = listings.map { listing in
            listing.members.first { $0.id == listing.leader }.flatMap(ShardPlacement.host)
        }
        var counts: [String: Int] = Dictionary(hosts.compactMap { $0.map { ($0, 1) } }, uniquingKeysWith: +)
        var chosen: [Int] = []
        for (listing, host) in zip(listings, hosts) {
            let others: [(id: Int, host: String)] = listing.members.filter(\.isLinked).compactMap { member in
                ShardPlacement.host(of: member).map { (member.id, $0) }
            }
            guard let host, let best = others.min(by: { counts[$0.host, default: 0] < counts[$1.host, default: 0] }),
                counts[best.host, default: 0] + 1 < counts[host, default: 0]
            else { continue }
            counts[host, default: 0] -= 1
            counts[best.host, default: 0] += 1
            chosen.append(best.id)
        }
        return chosen
    }
}
