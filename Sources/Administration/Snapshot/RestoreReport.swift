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

        init(_ restoration: Restoration) {
            (source, index, term) = (restoration.source, restoration.index, restoration.term)
            (entriesApplied, guarantee) = (restoration.entriesApplied, restoration.guarantee)
            missing = restoration.missing
            keys = restoration.machine.keyCountOfAllDatabases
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
    let cluster: RestoredCluster

    private var missing: [NodeID] { shards.flatMap(\.missing) }
    private var milliseconds: Int64 { Int64(clamping: snapshot.manifest.id.milliseconds) }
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
        return "\(counted(shards.count, "shard")), \(counted(cluster.keys, "key"))\n"
            + shards.enumerated().map { "shard \($0): \($1.text)" }.joined() + time + "\n"
    }

    var text: String {
        var text: String = "restored snapshot \(snapshot.manifest.id) of cluster \(snapshot.clusterID): "
        text += shards.count == 1 ? shards[0].text : shardsText
        if !missing.isEmpty { text += "missing: \(missing.map { "node \($0)" }.joined(separator: ", "))\n" }
        return text + "The snapshot is from \(Timestamp(milliseconds: milliseconds).argumentText).\n\(guaranteeText)\n"
            + cluster.text
    }

    var json: String {
        var fields: [(String, String)] = [("snapshot", JSON.string("\(snapshot.manifest.id)"))]
        fields += cluster.fields(replacing: snapshot.clusterID)
        if shards.count == 1 {
            fields += shards[0].fields
        } else {
            let list: [String] = shards.enumerated().map { JSON.object([("shard", "\($0)")] + $1.fields) }
            fields += [("shards", JSON.list(list)), ("keys", "\(cluster.keys)"), ("strict", "\(snapshot.manifest.isStrict)")]
        }
        fields += [
            ("reach", JSON.string("\(guarantee)")), ("missing", JSON.list(missing.map { "\($0)" })), cluster.bytesField,
            cluster.account.field, ("time", "\(milliseconds)"),
        ]
        return JSON.object(fields) + "\n"
    }
}
