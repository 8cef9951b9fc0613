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

        fileprivate var fields: Fields {
            ["source": source, "index": index, "term": term, "keys": keys, "entriesApplied": entriesApplied]
        }
    }

    let snapshot: SnapshotDirectory
    let shards: [Shard]
    let cluster: RestoredCluster

    private var missing: [NodeID] { shards.flatMap(\.missing) }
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

    var report: Report {
        let time: WallTime = WallTime(microseconds: Int64(clamping: snapshot.manifest.id.milliseconds) * 1000)
        var text: String = "restored snapshot \(snapshot.manifest.id) of cluster \(snapshot.clusterID): "
        text += shards.count == 1 ? shards[0].text : shardsText
        if !missing.isEmpty { text += "missing: \(missing.map { "node \($0)" }.joined(separator: ", "))\n" }
        text += "The snapshot is from \(CommandText.text(time)).\n\(guaranteeText)\n"
        let list: [Fields] = shards.enumerated().map { ["shard": $0] + $1.fields }
        var fields: Fields = ["snapshot": snapshot.manifest.id] + cluster.fields(replacing: snapshot.clusterID)
        fields +=
            shards.count == 1 ? shards[0].fields : ["shards": list, "keys": cluster.keys, "strict": snapshot.manifest.isStrict]
        fields += ["reach": "\(guarantee)", "missing": missing, "bytes": cluster.bytes]
        return Report(fields + cluster.account.fields + ["time": time], text: text + cluster.text)
    }
}
