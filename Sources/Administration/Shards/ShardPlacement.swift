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

}
