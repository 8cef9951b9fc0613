import ArgumentParsing
import Base
import Client
import DistributedSnapshot
import Node
import Restoring

/// `kvctl snapshot show DIR`: prints a snapshot's nodes and channels, and decodes the frames that were in flight.
enum SnapshotShow {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory])
        let manifest: SnapshotManifest = snapshot.manifest
        var (nodes, channels, absent, damaged): ([Report], [Report], [NodeID], [String]) = ([], [], [], [])
        for shard in manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: values[Tool.json], toleratesDamage: true)
            nodes += parts.files.map { report($0, parts) }
            channels += parts.channels.map { report($0, parts) }
            absent += parts.absent
            damaged += parts.damaged
        }
        var text: String = "snapshot \(manifest.id)\(manifest.shardCount > 1 ? " of \(manifest.shardCount) shards" : "")"
        text += ", started by node \(manifest.initiator): \(manifest.outcome)"
        text += manifest.isStrict ? ", strict (point in time)\n" : ", consistent but not a point in time\n"
        text += nodes.map(\.text).joined()
        for node in absent { text += "node \(node): its part is not in the directory, or can't be read\n" }
        for reason in damaged { text += "    \(reason)\n" }
        for missing in manifest.missing { text += "node \(missing.node) is missing: \(missing.reason)\n" }
        if manifest.isAbridged {
            text += "the channels are not listed for more than \(SnapshotOptions.unabridgedParticipantsMax) nodes\n"
        }
        let fields: Fields = [
            "id": manifest.id, "initiator": manifest.initiator, "outcome": "\(manifest.outcome)", "strict": manifest.isStrict,
            "cluster": snapshot.clusterID, "shards": manifest.shardCount, "nodes": nodes.map(\.fields), "absent": absent,
            "damaged": damaged, "missing": SnapshotText.items(manifest).map(\.fields), "channels": channels.map(\.fields),
        ]
        Report(fields, text: text + channels.map(\.text).joined()).print(values)
        return damaged.isEmpty ? 0 : 1
    }

    private static func report(_ file: StoredPart, _ parts: SnapshotParts) -> Report {
        let state: LocalState = file.state
        let summary: SnapshotNodeSummary = SnapshotNodeSummary(file, parts.outline(of: file))
        var text: String = "node \(summary.node), incarnation \(summary.incarnation): \(state.role), term \(state.term), "
        text += "leader \(state.leader.map { "\($0)" } ?? "none"), log \(state.baseIndex.next) to \(state.lastIndex), "
        text += "committed \(state.commitIndex), applied \(state.appliedIndex), \(counted(summary.keys, "key")), "
        let fields: Fields = [
            "id": summary.node, "run": summary.incarnation, "role": summary.role, "term": state.term, "leader": state.leader,
            "firstIndex": state.baseIndex.next, "lastIndex": state.lastIndex, "commitIndex": state.commitIndex,
            "appliedIndex": state.appliedIndex, "keys": summary.keys, "digest": summary.digest,
        ]
        return Report(fields, text: text + "digest \(summary.digest)\n")
    }

    private static func report(_ channel: SnapshotManifest.Channel, _ parts: SnapshotParts) -> Report {
        let frames: [String] = SnapshotFrames.lines(parts, channel)
        var text: String = "channel \(channel.from.node) -> \(channel.to), number \(channel.number): "
        text += "\(channel.delivered) frames delivered, \(channel.inFlight) in flight"
        if channel.inFlight > 0 { text += " (\(channel.inFlightBytes) bytes)" }
        if channel.lost != 0 { text += ", \(channel.lost.map { "\($0)" } ?? "an unknown number") lost" }
        text += channel.isExact ? "\n" : ", not exact\n"
        let fields: Fields = [
            "from": channel.from.node, "to": channel.to, "number": channel.number, "delivered": channel.delivered,
            "inFlight": channel.inFlight, "inFlightBytes": channel.inFlightBytes, "lost": channel.lost,
            "exact": channel.isExact, "frames": frames,
        ]
        return Report(fields, text: text + frames.map { "    \($0)\n" }.joined())
    }
}
