import Base
import Client
import Commands
import Database
import Restoring
import Storage

/// The newest state of a lost shard that the operator's files hold.
struct ReplacementSource {
    let machine: StateMachine
    /// Where it came from, for the report.
    let origin: String
    /// Where the schedule has moved the backups from before a data loss.
    private var earlierBackups: String?

    /// - Parameter paths: data directories of the shard's nodes, or one snapshot, or the directory of `snapshot schedule`.
    init(_ paths: [String], of shard: ShardID, in clusterID: ClusterID, isQuiet: Bool) throws(Failure) {
        if let option = paths.first(where: { $0.hasPrefix("-") }) {
            throw .usage("options go before the directories: '\(option)'")
        }
        let names: [String] = try directoryEntries(paths[0])
        if paths.count > 1 || names.contains(NodeIdentity.fileName.text) {
            (machine, origin) = try Self.recover(paths, of: shard, in: clusterID, isQuiet: isQuiet)
        } else if names.contains("manifest") {
            let snapshot: SnapshotDirectory = try SnapshotDirectory(paths[0])
            if snapshot.clusterID != clusterID { throw Failure("'\(paths[0])' is a snapshot of another cluster") }
            if !snapshot.manifest.shards.contains(shard) {
                throw Failure("'\(paths[0])' was taken before shard \(shard) was added")
            }
            machine = try snapshot.parts(of: shard, isQuiet: isQuiet, toleratesDamage: true).restore(allowsMissing: true).machine
            origin = "the snapshot '\(paths[0])'"
        } else {
            let backup: ClusterBackup = try ClusterBackup(paths[0], of: clusterID)
            if backup.snapshots.isEmpty {
                throw Failure("'\(paths[0])' is not a node's data directory, and holds no snapshot of cluster \(clusterID)")
            }
            let state: ClusterBackup.State = try backup.newestState(of: shard, identity: nil, isQuiet: isQuiet)
            let entries: Int = Int(state.machine.appliedIndex.rawValue - state.header.index.rawValue)
            machine = state.machine
            origin = "'\(state.snapshot.path)' and \(counted(entries, "archived entry", "archived entries"))"
            earlierBackups = try BackupDirectory.setAside(in: paths[0], of: clusterID).last
        }
    }

    /// Why the source may lack keys although it has their slots, and what to do. Call it before the plan changes the state.
    func doubt(_ plan: ReplacementPlan) -> String? {
        if plan.mayLackPlacedKeys {
            return "the placement rules have changed since the source was stored, and may have given shard \(plan.shard) keys "
                + "that other shards had then. Use a newer source, or restore the whole cluster"
        }
        if machine.shard?.record.identity == plan.storedMembers(of: plan.shard)?.identity { return nil }
        let suspicion: String = "may be from after shard \(plan.shard) lost its data"
        if machine.shard == nil, let earlierBackups {
            return "the newest backup is not sharded, and \(suspicion). Use the earlier ones in '\(earlierBackups)'"
        }
        return machine.storedKeyCount > 0 ? nil : "the source has no keys, and \(suspicion). Use an earlier source"
    }

    private static func recover(_ paths: [String], of shard: ShardID, in clusterID: ClusterID, isQuiet: Bool) throws(Failure)
        -> (StateMachine, String)
    {
        var bar: ProgressBar = ProgressBar("reading", isWanted: !isQuiet)
        defer { bar.clear() }
        var directories: [LogDirectory] = []
        defer { withExtendedLifetime(directories) {} }
        var nodes: [StoppedNode] = []
        for path in paths {
            let directory: LogDirectory = try LogDirectory(path)
            directories.append(directory)
            do throws(StorageError) {
                nodes.append(try StoppedNode(directory.files, identity: try directory.identity()) { bar.show(bytes: $0, of: $1) })
            } catch { throw Failure("can't read the node directory '\(path)': \(error)") }
            let identity: NodeIdentity = nodes[nodes.count - 1].identity
            if identity.clusterID != clusterID { throw Failure("'\(path)' belongs to another cluster, \(identity.clusterID)") }
            if identity.nodeID.shard != shard {
                throw Failure("'\(path)' belongs to shard \(identity.nodeID.shard), not \(shard)")
            }
        }
        do throws(PointInTimeRecoveryError) {
            let recovery: PointInTimeRecovery = try PointInTimeRecovery(
                nodes, to: .endOfLog, allowsMinority: true, commands: .standard)
            return (recovery.machine, "the data directory of node \(recovery.source)")
        } catch { throw Failure("can't read shard \(shard): \(RecoverCommand.explain(error))") }
    }
}
