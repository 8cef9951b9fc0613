import ArgumentParsing
import Base
import Client
import Consensus
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage

/// `kvctl snapshot restore DIR`: creates the data directory of a new cluster from a snapshot.
enum SnapshotRestore {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        if let point = try ArchiveRestore.point(values) { return try ArchiveRestore.run(values, to: point) }
        let isQuiet = values[Tool.json]
        let target = try RestoreTarget(values[Tool.data])
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory], isQuiet: isQuiet, toleratesDamage: true)
        let members = snapshot.parts.first?.header.configuration.voters.count
        let clusterID = try ClusterUp.generateClusterID()
        let cluster = try ClusterFile(
            .init(
                nodes: values[ifGiven: Tool.restoredNodes] ?? members, clientPort: values[ifGiven: Tool.clientPort],
                peerPort: values[ifGiven: Tool.peerPort]), clusterID: clusterID)
        let restoration = try restore(snapshot, values)
        let written = try target.write(
            restoration.machine, as: cluster, clusterID: clusterID, stateBytes: Int(clamping: stateBytes(snapshot, restoration)),
            isQuiet: isQuiet)
        let report = Report(snapshot, restoration, cluster, values[Tool.data], bytes: written)
        Console.output(isQuiet ? report.json : report.text)
        return 0
    }

    static func restore(_ snapshot: SnapshotDirectory, _ values: Values) throws(Failure) -> Restoration {
        do throws(RestorationError) {
            let restoration = try Restoration(snapshot.manifest, snapshot.parts, allowsMissing: values[Tool.allowPartial])
            if restoration.machine.clusterVersion <= .newest { return restoration }
            throw .notApplicable(
                restoration.source,
                "it has cluster version \(restoration.machine.clusterVersion), and this release supports versions up to "
                    + "\(ClusterVersion.newest)")
        } catch {
            var hint = ""
            if case .partsMissing = error {
                hint = "; --allow-partial restores from the available parts and reports what may be lost"
            }
            for reason in snapshot.damaged { hint += "\n  \(reason)" }
            throw Failure("can't restore '\(snapshot.path)': \(error)\(hint)")
        }
    }

    /// The size of the state in the source part, as an estimate for each new state file.
    private static func stateBytes(_ snapshot: SnapshotDirectory, _ restoration: Restoration) -> UInt64 {
        snapshot.parts.first { $0.part.nodeIncarnation.node == restoration.source }?.part.summary.stateBytes ?? 0
    }

    /// The output of a successful restore.
    private struct Report {
        private let snapshot: SnapshotID
        private let restoration: Restoration
        private let cluster: ClusterFile
        private let oldCluster: ClusterID
        private let path: String
        private let bytes: Int
        private let keys: Int

        init(
            _ snapshot: SnapshotDirectory, _ restoration: Restoration, _ cluster: ClusterFile, _ path: String, bytes: Int
        ) {
            self.snapshot = snapshot.manifest.id
            oldCluster = snapshot.clusterID
            self.restoration = restoration
            self.cluster = cluster
            self.path = path
            self.bytes = bytes
            keys = (0..<Execution.databases).reduce(0) { $0 + restoration.machine.keyCount($1) }
        }

        private var guarantee: String {
            switch restoration.guarantee {
            case .everything: "It contains every write that a node acknowledged before recording its part."
            case .majority:
                "It contains every write acknowledged before the snapshot started. Writes that the missing nodes acknowledged during the snapshot may be lost."
            case .minority:
                "Fewer than half of the nodes have a part in the snapshot: any write that the other nodes acknowledged may be lost, however old."
            }
        }

        var text: String {
            var text = "restored snapshot \(snapshot) of cluster \(oldCluster): the state after entry \(restoration.index) "
            text +=
                "(term \(restoration.term)), from the part of node \(restoration.source), \(counted(keys, "key"))\n"
            if !restoration.missing.isEmpty {
                text += "missing: \(restoration.missing.map { "node \($0)" }.joined(separator: ", "))\n"
            }
            text += "\(guarantee)\n"
            text +=
                "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), \(byteSize(Int64(bytes)))\n"
            return text + "start it:  kvctl --data \(shellWord(path)) cluster up --detach\n"
        }

        var json: String {
            JSON.object([
                ("snapshot", JSON.string("\(snapshot)")), ("directory", JSON.string(path)),
                ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
                ("oldCluster", JSON.string("\(oldCluster)")), ("source", "\(restoration.source)"),
                ("index", "\(restoration.index)"), ("term", "\(restoration.term)"), ("keys", "\(keys)"),
                ("entriesApplied", "\(restoration.entriesApplied)"), ("reach", JSON.string("\(restoration.guarantee)")),
                ("missing", "[" + restoration.missing.map { "\($0)" }.joined(separator: ",") + "]"), ("bytes", "\(bytes)"),
            ]) + "\n"
        }
    }
}
