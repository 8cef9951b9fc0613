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
        let isJSON: Bool = values[Tool.json]
        var items: Items = Items()
        for shard in snapshot.manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: isJSON, toleratesDamage: true)
            items.nodes += parts.files.map { isJSON ? json($0, parts) : text($0, parts) }
            items.channels += parts.channels.map { isJSON ? json($0, parts) : text($0, parts) }
            items.absent += parts.absent
            items.damaged += parts.damaged
        }
        Console.output(isJSON ? json(snapshot, items) + "\n" : text(snapshot.manifest, items))
        return items.damaged.isEmpty ? 0 : 1
    }

    /// What the parts of all shards contain. Nodes and channels are already formatted.
    private struct Items {
        var nodes: [String] = []
        var channels: [String] = []
        var absent: [NodeID] = []
        var damaged: [String] = []
    }

    // MARK: text

    private static func text(_ manifest: SnapshotManifest, _ items: Items) -> String {
        var text = "snapshot \(manifest.id)\(manifest.shardCount > 1 ? " of \(manifest.shardCount) shards" : "")"
        text += ", started by node \(manifest.initiator): \(manifest.outcome)"
        text += manifest.isStrict ? ", strict (point in time)\n" : ", consistent but not a point in time\n"
        text += items.nodes.joined()
        for node in items.absent { text += "node \(node): its part is not in the directory, or can't be read\n" }
        for reason in items.damaged { text += "    \(reason)\n" }
        for missing in manifest.missing { text += "node \(missing.node) is missing: \(missing.reason)\n" }
        return text + items.channels.joined()
    }

    private static func text(_ file: StoredPart, _ parts: SnapshotParts) -> String {
        let state = file.state
        let summary = SnapshotNodeSummary(file, parts.outline(of: file))
        var text =
            "node \(state.nodeIncarnation.node), incarnation \(state.nodeIncarnation.incarnation): \(state.role), term \(state.term), "
        text += "leader \(state.leader.map { "\($0)" } ?? "none"), log \(state.baseIndex.next) to \(state.lastIndex), "
        text += "committed \(state.commitIndex), applied \(state.appliedIndex), \(counted(summary.keys, "key")), "
        return text + "digest \(summary.digest)\n"
    }

    private static func text(_ channel: SnapshotManifest.Channel, _ parts: SnapshotParts) -> String {
        var text =
            "channel \(channel.from.node) -> \(channel.to), number \(channel.number): \(channel.delivered) frames delivered, "
        text += "\(channel.inFlight) in flight"
        if channel.inFlight > 0 { text += " (\(channel.inFlightBytes) bytes)" }
        if channel.lost != 0 { text += ", \(channel.lost.map { "\($0)" } ?? "an unknown number") lost" }
        text += channel.isExact ? "\n" : ", not exact\n"
        return text + SnapshotFrames.lines(parts, channel).map { "    \($0)\n" }.joined()
    }

    // MARK: JSON

    private static func json(_ snapshot: SnapshotDirectory, _ items: Items) -> String {
        let manifest = snapshot.manifest
        let missing = manifest.missing.map {
            JSON.object([("node", "\($0.node)"), ("reason", JSON.string("\($0.reason)"))])
        }
        return JSON.object([
            ("id", JSON.string("\(manifest.id)")), ("initiator", "\(manifest.initiator)"),
            ("outcome", JSON.string("\(manifest.outcome)")), ("strict", "\(manifest.isStrict)"),
            ("cluster", JSON.string("\(snapshot.clusterID)")), ("shards", "\(manifest.shardCount)"),
            ("nodes", JSON.list(items.nodes)), ("absent", JSON.list(items.absent.map { "\($0)" })),
            ("damaged", JSON.list(items.damaged.map { JSON.string($0) })), ("missing", JSON.list(missing)),
            ("channels", JSON.list(items.channels)),
        ])
    }

    private static func json(_ file: StoredPart, _ parts: SnapshotParts) -> String {
        let state = file.state
        let summary = SnapshotNodeSummary(file, parts.outline(of: file))
        return JSON.object([
            ("id", "\(state.nodeIncarnation.node)"), ("run", "\(state.nodeIncarnation.incarnation)"),
            ("role", JSON.string("\(state.role)")),
            ("term", "\(state.term)"), ("leader", state.leader.map { "\($0)" } ?? "null"),
            ("firstIndex", "\(state.baseIndex.next)"), ("lastIndex", "\(state.lastIndex)"),
            ("commitIndex", "\(state.commitIndex)"), ("appliedIndex", "\(state.appliedIndex)"), ("keys", "\(summary.keys)"),
            ("digest", JSON.string(summary.digest)),
        ])
    }

    private static func json(_ channel: SnapshotManifest.Channel, _ parts: SnapshotParts) -> String {
        JSON.object([
            ("from", "\(channel.from.node)"), ("to", "\(channel.to)"), ("number", "\(channel.number)"),
            ("delivered", "\(channel.delivered)"), ("inFlight", "\(channel.inFlight)"),
            ("inFlightBytes", "\(channel.inFlightBytes)"), ("lost", channel.lost.map { "\($0)" } ?? "null"),
            ("exact", "\(channel.isExact)"), ("frames", JSON.list(SnapshotFrames.lines(parts, channel).map { JSON.string($0) })),
        ])
    }
}
