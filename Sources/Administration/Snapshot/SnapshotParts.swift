import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring

/// The parts of one shard of a stored snapshot, in memory. A whole sharded cluster may not fit into one machine's RAM.
struct SnapshotParts {
    let directory: SnapshotDirectory
    let shard: ShardID
    /// Sorted by node ID.
    let files: [SnapshotPartFile]
    /// One error message for each unreadable part.
    let damaged: [String]

    /// The nodes whose parts are in the manifest but not in the directory.
    var absent: [NodeID] { directory.manifest.parts(of: shard, notIn: files.map(\.part.nodeIncarnation.node)) }

    /// The channels that lead to this shard's nodes.
    var channels: [SnapshotManifest.Channel] {
        directory.manifest.channels.filter { directory.manifest.shard(of: $0.to) == shard }
    }

    /// The part with the highest applied index; nil if there are no parts.
    var mostAdvanced: SnapshotPartFile? {
        var best: SnapshotPartFile?
        for part in files where part.state.appliedIndex > best?.state.appliedIndex ?? .zero { best = part }
        return best ?? files.first
    }

    /// Changes the state of one of the parts, so call it last.
    ///
    /// - Parameter allowsMissing: the value of `--allow-partial`.
    func restore(allowsMissing: Bool) throws(Failure) -> Restoration {
        do throws(RestorationError) {
            let restoration: Restoration = try Restoration(directory.manifest, files, shard: shard, allowsMissing: allowsMissing)
            if restoration.machine.clusterVersion <= .newest { return restoration }
            throw .notApplicable(
                restoration.source,
                "it has cluster version \(restoration.machine.clusterVersion), and this release supports versions up to "
                    + "\(ClusterVersion.newest)")
        } catch {
            var hint: String = ""
            if case .partsMissing = error {
                hint = "; --allow-partial restores from the available parts and reports what may be lost"
            }
            for reason in damaged { hint += "\n  \(reason)" }
            throw Failure("can't restore '\(directory.path)': \(error)\(hint)")
        }
    }
}
