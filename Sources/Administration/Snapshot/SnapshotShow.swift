import ArgumentParsing
import Client
import DistributedSnapshot
import Node

/// `kvctl snapshot show DIR`: prints a snapshot's nodes and channels, and decodes the frames that were in flight.
enum SnapshotShow {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory], isQuiet: values[Tool.json], toleratesDamage: true)
        Console.output(values[Tool.json] ? json(snapshot) + "\n" : text(snapshot))
        return snapshot.damaged.isEmpty ? 0 : 1
    }

    // MARK: text

    private static func text(_ snapshot: SnapshotDirectory) -> String {
        let manifest = snapshot.manifest
        var text = "snapshot \(manifest.id), started by node \(manifest.initiator): \(manifest.outcome)"
        text += manifest.isStrict ? ", strict (point in time)\n" : ", consistent but not a point in time\n"
        for file in snapshot.parts {
            let state = file.state
            let summary = SnapshotNodeSummary(file)
            text +=
                "node \(state.nodeIncarnation.node), incarnation \(state.nodeIncarnation.incarnation): \(state.role), term \(state.term), "
            text += "leader \(state.leader.map { "\($0)" } ?? "none"), log \(state.baseIndex.next) to \(state.lastIndex), "
            text += "committed \(state.commitIndex), applied \(state.appliedIndex), \(counted(summary.keys, "key")), "
            text += "digest \(summary.digest)\n"
        }
        for node in snapshot.absent { text += "node \(node): its part is not in the directory, or can't be read\n" }
        for reason in snapshot.damaged { text += "    \(reason)\n" }
        for missing in manifest.missing { text += "node \(missing.node) is missing: \(missing.reason)\n" }
        for channel in manifest.channels {
            text +=
                "channel \(channel.from.node) -> \(channel.to), number \(channel.number): \(channel.delivered) frames delivered, "
            text += "\(channel.inFlight) in flight"
            if channel.inFlight > 0 { text += " (\(channel.inFlightBytes) bytes)" }
            if channel.lost != 0 { text += ", \(channel.lost.map { "\($0)" } ?? "an unknown number") lost" }
            text += channel.isExact ? "\n" : ", not exact\n"
            for frame in SnapshotFrames.lines(snapshot, channel) { text += "    \(frame)\n" }
        }
        return text
    }

    // MARK: JSON

    private static func json(_ snapshot: SnapshotDirectory) -> String {
        let manifest = snapshot.manifest
        let nodes = snapshot.parts.map { file in
            let state = file.state
            let summary = SnapshotNodeSummary(file)
            return JSON.object([
                ("id", "\(state.nodeIncarnation.node)"), ("run", "\(state.nodeIncarnation.incarnation)"),
                ("role", JSON.string("\(state.role)")),
                ("term", "\(state.term)"), ("leader", state.leader.map { "\($0)" } ?? "null"),
                ("firstIndex", "\(state.baseIndex.next)"), ("lastIndex", "\(state.lastIndex)"),
                ("commitIndex", "\(state.commitIndex)"), ("appliedIndex", "\(state.appliedIndex)"), ("keys", "\(summary.keys)"),
                ("digest", JSON.string(summary.digest)),
            ])
        }
        let channels = manifest.channels.map { channel in
            JSON.object([
                ("from", "\(channel.from.node)"), ("to", "\(channel.to)"), ("number", "\(channel.number)"),
                ("delivered", "\(channel.delivered)"), ("inFlight", "\(channel.inFlight)"),
                ("inFlightBytes", "\(channel.inFlightBytes)"), ("lost", channel.lost.map { "\($0)" } ?? "null"),
                ("exact", "\(channel.isExact)"),
                ("frames", "[" + SnapshotFrames.lines(snapshot, channel).map { JSON.string($0) }.joined(separator: ",") + "]"),
            ])
        }
        let missing = manifest.missing.map {
            JSON.object([("node", "\($0.node)"), ("reason", JSON.string("\($0.reason)"))])
        }
        return JSON.object([
            ("id", JSON.string("\(manifest.id)")), ("initiator", "\(manifest.initiator)"),
            ("outcome", JSON.string("\(manifest.outcome)")), ("strict", "\(manifest.isStrict)"),
            ("cluster", JSON.string("\(snapshot.clusterID)")), ("nodes", "[" + nodes.joined(separator: ",") + "]"),
            ("absent", "[" + snapshot.absent.map { "\($0)" }.joined(separator: ",") + "]"),
            ("damaged", "[" + snapshot.damaged.map { JSON.string($0) }.joined(separator: ",") + "]"),
            ("missing", "[" + missing.joined(separator: ",") + "]"),
            ("channels", "[" + channels.joined(separator: ",") + "]"),
        ])
    }
}
