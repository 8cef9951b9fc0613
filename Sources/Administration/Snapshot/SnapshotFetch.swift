import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Restoring

/// `kvctl snapshot fetch ID DIR`: downloads a snapshot that the nodes still store.
enum SnapshotFetch {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let cluster = try ClusterFile.chosen(values)
        let stop = StopSignals()
        let target = try SnapshotTarget(values[Tool.snapshotDirectory])
        let isQuiet = values[Tool.json]
        var collector = try SnapshotCollector(cluster, SnapshotID(values[Tool.snapshotID]), isQuiet: isQuiet, stop: stop)
        let collected = try collector.collect(
            into: target, allowsAbsent: values[Tool.allowMissing], fullCopies: values[SnapshotCollector.fullCopies])
        SnapshotText.report(collected, target.path).print(values)
        return collected.manifest.outcome == .complete && collected.absent.isEmpty ? 0 : 1
    }
}

/// Formats the result of a download.
enum SnapshotText {
    static func report(_ collected: SnapshotCollector.Collected, _ path: String) -> Report {
        let manifest = collected.manifest
        let strict = manifest.isStrict ? ", strict (point in time)" : ", consistent but not a point in time"
        var text = "snapshot \(manifest.id) is \(manifest.outcome)\(strict): \(counted(collected.parts.count, "part")), "
        text += "\(collected.bytes) bytes in \(path)\n"
        if manifest.outcome != .complete { text += "missing: \(missing(manifest))\n" }
        if !collected.absent.isEmpty { text += "no longer available: \(SnapshotInfo.text(collected.absent))\n" }
        let stored: [NodeID] = collected.parts.map { NodeID(UInt32(clamping: $0.node)) }
        for shard in manifest.shards where manifest.shardCount > 1 {
            let members: [NodeID] = (manifest.parts.map(\.nodeIncarnation.node) + manifest.missing.map(\.node)).filter {
                $0.shard == shard
            }
            if SnapshotManifest.isMajority(stored, of: members) { continue }
            text += "only \(stored.count { $0.shard == shard }) of the \(members.count) nodes of shard \(shard) "
            text += "have a part, but a restore needs a quorum of every shard\n"
        }
        let parts: [Fields] = collected.parts.map { ["node": $0.node, "bytes": $0.bytes] }
        let fields: Fields = [
            "id": manifest.id, "directory": path, "initiator": manifest.initiator, "outcome": "\(manifest.outcome)",
            "strict": manifest.isStrict, "parts": parts, "missing": items(manifest).map(\.fields),
            "absent": collected.absent.map(\.fields),
        ]
        return Report(fields, text: text)
    }

    /// The missing nodes and reasons on one line.
    static func missing(_ manifest: SnapshotManifest) -> String { SnapshotInfo.text(items(manifest)) }

    static func items(_ manifest: SnapshotManifest) -> [SnapshotInfo.Missing] {
        manifest.missing.map { .init(node: Int($0.node.rawValue), reason: "\($0.reason)") }
    }
}
