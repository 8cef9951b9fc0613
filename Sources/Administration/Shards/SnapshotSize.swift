import ArgumentParsing
import Client
import Database
import DistributedSnapshot

/// Keeps a cluster at an earlier cluster version from growing beyond what its snapshots cover without the operator knowing it.
enum SnapshotSize {
    static let force: Flag = Flag(
        "force",
        help: "Continue even if the cluster then has more than \(SnapshotOptions.unabridgedParticipantsMax) nodes, and so no "
            + "snapshots before cluster version 8.")

    /// Nil if a snapshot covers that many nodes. `version` is evaluated only for a large cluster.
    static func problem(nodes: Int, version: @autoclosure () -> ClusterVersion) -> String? {
        if nodes <= SnapshotOptions.earlierParticipantsMax { return nil }
        let version: ClusterVersion = version()
        if version >= .abridgedManifests { return nil }
        let limit: Int =
            version >= .largeSnapshots ? SnapshotOptions.unabridgedParticipantsMax : SnapshotOptions.earlierParticipantsMax
        if nodes <= limit { return nil }
        return "with \(nodes) nodes the cluster can't be backed up until it is upgraded, because a snapshot at cluster version "
            + "\(version) covers at most \(limit)"
    }

    /// Throws, or warns if `isForced`.
    static func require(nodes: Int, version: @autoclosure () -> ClusterVersion = .newest, isForced: Bool) throws(Failure) {
        guard let problem = problem(nodes: nodes, version: version()) else { return }
        if !isForced { throw Failure("\(problem). Nothing was changed; to accept that, pass --force") }
        Console.error(Colour.yellow.paint("warning: \(problem)") + "\n")
    }

    /// The version of shard 0, which starts the snapshots. If no node tells it, the limit of 256 nodes is assumed.
    static func version(of listings: [ShardListing]) -> ClusterVersion {
        for address in listings.first?.members.filter(\.isLinked).compactMap(\.client) ?? [] {
            guard let number = (try? NodeStatus(of: address))?.number("cluster-version") else { continue }
            return ClusterVersion(rawValue: .init(clamping: number))
        }
        return .largeSnapshots
    }
}
