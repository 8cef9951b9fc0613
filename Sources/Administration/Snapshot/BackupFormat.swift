import Database
import Transfer

/// The files in which snapshots and the log archive are stored (docs/internals/stored-formats.md).
enum BackupFormat {
    /// One compressed database for each shard, and archive files that never change.
    case current
    /// Each node's whole part, and archive files that grow, in a hidden directory. A cluster that can still go back to release 0.5.0
    /// gets these, because that release's `kvctl` would silently restore too little from the others.
    case release05

    /// - Parameter node: the INFO of a node.
    init(for node: ServerInfo) {
        self = node.number("cluster_version") == Int(ClusterVersion.sixth.rawValue) ? .release05 : .current
    }
}
