import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Restoring
import Transfer

/// The output of a successful `kvctl snapshot restore`.
struct RestoreReport {
    /// What was restored for one shard. It does not keep the state.
    struct Shard {
        let source: NodeID
        let index: LogIndex
        let term: Term
        let entriesApplied: Int
        let guarantee: Restoration.Guarantee
        let missing: [NodeID]
        let keys: Int
        /// The size of its new state files.
        let bytes: Int

        init(_ restoration: Restoration, bytes: Int) {
            (source, index, term) = (restoration.source, restoration.index, restoration.term)
            (entriesApplied, guarantee) = (restoration.entriesApplied, restoration.guarantee)
            (missing, self.bytes) = (restoration.missing, bytes)
            keys = (0..<Execution.databases).reduce(0) { $0 + restoration.machine.keyCount($1) }
        }

        fileprivate var text: String {
            "the state after entry \(index) (term \(term)), from the part of node \(source), \(counted(keys, "key"))\n"
        }

        fileprivate var fields: [(String, String)] {
            [
                ("source", "\(source)"), ("index", "\(index)"), ("term", "\(term)"), ("keys", "\(keys)"),
                ("entriesApplied", "\(entriesApplied)"),
            ]
        }
    }

    let snapshot: SnapshotDirectory
    let shards: [Shard]
    let cluster: ClusterFile
    let path: String
    let account: KeyAccount
    let startHint: String

    private var missing: [NodeID] { shards.flatMap(\.missing) }
    private var keys: Int { shards.reduce(0) { $0 + $1.keys } }
    private var bytes: Int { shards.reduce(0) { $0 + $1.bytes } }
    /// The weakest of all shards.
    private var guarantee: Restoration.Guarantee { shards.map(\.guarantee).first { $0 != .everything } ?? .everything }

    private var guaranteeText: String {
        switch guarantee {
        case .everything: "It contains every write that a node acknowledged before recording its part."
        case .majority:
            "It contains every write acknowledged before the snapshot started. Writes that the missing nodes acknowledged during the snapshot may be lost."
        case .minority:
            "Fewer than half of the nodes have a part in the snapshot: any write that the other nodes acknowledged may be lost, however old."
        }
    }

    private var shardsText: String {
        let time: String =
            snapshot.manifest.isStrict
            ? "All shards are of one point in time."
            : "The shards are not of one point in time: of two writes during the snapshot, the earlier one may be missing."
        return "\(counted(shards.count, "shard")), \(counted(keys, "key"))\n"
            + shards.enumerated().map { "shard \($0): \($1.text)" }.joined() + time + "\n"
    }

    var text: String {
        var text: String = "restored snapshot \(snapshot.manifest.id) of cluster \(snapshot.clusterID): "
        text += shards.count == 1 ? shards[0].text : shardsText
        if !missing.isEmpty { text += "missing: \(missing.map { "node \($0)" }.joined(separator: ", "))\n" }
        text += "\(guaranteeText)\n\(account.text)\n"
        text +=
            "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), \(byteSize(Int64(bytes)))\n"
        return text + startHint
    }

    var json: String {
        var fields: [(String, String)] = [
            ("snapshot", JSON.string("\(snapshot.manifest.id)")), ("directory", JSON.string(path)),
            ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
            ("oldCluster", JSON.string("\(snapshot.clusterID)")),
        ]
        if shards.count == 1 {
            fields += shards[0].fields
        } else {
            let list: [String] = shards.enumerated().map { JSON.object([("shard", "\($0)")] + $1.fields) }
            fields += [("shards", JSON.list(list)), ("keys", "\(keys)"), ("strict", "\(snapshot.manifest.isStrict)")]
        }
        fields += [
            ("reach", JSON.string("\(guarantee)")), ("missing", JSON.list(missing.map { "\($0)" })), ("bytes", "\(bytes)"),
            account.field,
        ]
        return JSON.object(fields) + "\n"
    }
}
