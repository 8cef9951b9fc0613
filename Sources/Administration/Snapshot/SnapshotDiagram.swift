import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring

/// `kvctl snapshot diagram DIR`: draws a space-time diagram from a snapshot's files.
enum SnapshotDiagram {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let output = values[ifGiven: Tool.diagram]
        if let output, !values[Tool.replaceDiagram], fileExists(output) {
            throw Failure("'\(output)' already exists; --replace overwrites it")
        }
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory])
        let svg = try diagram(of: snapshot).svg
        guard let output else {
            Console.output(svg)
            return 0
        }
        let file = try NewFile(output, replaces: values[Tool.replaceDiagram], isPrivate: false)
        try file.write(Array(svg.utf8))
        try file.finish()
        Console.output("wrote the diagram of snapshot \(snapshot.manifest.id) to \(output)\n")
        return 0
    }

    private static func diagram(of snapshot: SnapshotDirectory) throws(Failure) -> SpaceTime {
        let manifest = snapshot.manifest
        if manifest.isAbridged {
            throw Failure(
                "the snapshot has \(manifest.parts.count + manifest.missing.count) nodes, and a diagram shows at most "
                    + "\(SnapshotOptions.unabridgedParticipantsMax); use 'kvctl snapshot show'")
        }
        var (nodes, absent): ([SpaceTime.Node], [NodeID]) = ([], [])
        var (markers, flights): ([SpaceTime.Marker], [SpaceTime.InFlightFrames]) = ([], [])
        for shard in manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard)
            nodes += parts.files.map { file in
                SpaceTime.Node(
                    id: Int(file.state.nodeIncarnation.node.rawValue), note: "\(file.state.role), term \(file.state.term)",
                    recordedAt: Double(file.state.recordedAt.microseconds), heldFor: held(file))
            }
            markers += parts.files.flatMap(Self.markers)
            flights += parts.files.flatMap(Self.flights)
            absent += parts.absent
        }
        for missing in manifest.missing {
            nodes.append(SpaceTime.Node(id: Int(missing.node.rawValue), note: "missing", recordedAt: nil))
        }
        for node in absent {
            nodes.append(SpaceTime.Node(id: Int(node.rawValue), note: "part not found", recordedAt: nil))
        }
        nodes.sort { $0.id < $1.id }
        for index in nodes.indices where manifest.shardCount > 1 {
            nodes[index].shard = ShardID(ofNode: nodes[index].id).rawValue
        }
        let day = UTC.text(milliseconds: Int64(clamping: manifest.id.milliseconds))
        return SpaceTime(
            title: "Snapshot \(manifest.id)",
            subtitle: "started by node \(manifest.initiator), \(day) UTC, \(manifest.outcome), "
                + (manifest.isStrict ? "strict (point in time)" : "not a point in time"),
            nodes: nodes, markers: markers, flights: flights, notes: notes(snapshot, absent: absent))
    }

    /// How long the node held back replies, in microseconds: from recording its state to the last marker. 0 unless strict.
    private static func held(_ file: StoredPart) -> Double {
        guard file.part.summary.isStrict, let times = file.part.endedAfter else { return 0 }
        return Double(times.map(\.rawValue).max() ?? 0) / 1000
    }

    private static func markers(_ file: StoredPart) -> [SpaceTime.Marker] {
        file.part.summary.sources.enumerated().map { index, source in
            SpaceTime.Marker(
                from: Int(source.from.rawValue), to: Int(file.part.nodeIncarnation.node.rawValue),
                arrivedAfter: file.part.endedAfter.map { Double($0[index].rawValue) / 1000 }, absence: absence(source.end))
        }
    }

    private static func absence(_ end: ChannelEnd) -> String? {
        switch end {
        case .marker, .opening: nil
        case .restarted: "the sender restarted"
        case .timeLimit: "timed out"
        case .unknown: "the sender no longer knew the snapshot"
        }
    }

    private static func flights(_ file: StoredPart) -> [SpaceTime.InFlightFrames] {
        let to = file.part.nodeIncarnation.node
        return zip(file.part.summary.incoming, file.part.contents).filter { $0.0.inFlight > 0 }.map { channel, content in
            SpaceTime.InFlightFrames(
                from: Int(channel.from.node.rawValue), to: Int(to.rawValue), count: Int(clamping: channel.inFlight),
                bytes: Int(clamping: channel.inFlightBytes),
                frames: SnapshotPart.frames(of: content).map { SnapshotFrames.kind($0, from: channel.from.node, to: to) })
        }
    }

    private static func notes(_ snapshot: SnapshotDirectory, absent: [NodeID]) -> [String] {
        var notes = snapshot.manifest.missing.map { "Node \($0.node) is missing: \($0.reason)." }
        notes += absent.map { "The part of node \($0) is not in the directory." }
        for channel in snapshot.manifest.channels {
            let name = "Channel \(channel.from.node) → \(channel.to)"
            if let lost = channel.lost, lost > 0 { notes.append("\(name): \(lost) frames were lost when a link closed.") }
            if !channel.isExact { notes.append("\(name) is not exact: some in-flight frames are unknown.") }
        }
        return notes
    }
}
