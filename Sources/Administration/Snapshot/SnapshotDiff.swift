import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring
import Transfer

/// `kvctl snapshot diff A B`: compares two snapshots, which may come from different clusters.
enum SnapshotDiff {
    private typealias Loaded = (side: SnapshotDifference.Side, machine: StateMachine)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let isQuiet = values[Tool.json]
        let (first, second) = (
            try SnapshotDirectory(values[Tool.firstSnapshot]), try SnapshotDirectory(values[Tool.secondSnapshot])
        )
        guard first.manifest.shardCount == second.manifest.shardCount else {
            throw Failure(
                "'\(first.path)' has \(counted(first.manifest.shardCount, "shard")) and '\(second.path)' has "
                    + "\(second.manifest.shardCount); only snapshots with the same number of shards can be compared")
        }
        var differences: [SnapshotDifference] = []
        var readers: [SnapshotReader] = [first, second].map { SnapshotReader($0, isQuiet: isQuiet) }
        for shard in first.manifest.shards {
            let before: Loaded = try side(shard, &readers[0])
            let after: Loaded = try side(shard, &readers[1])
            differences.append(
                SnapshotDifference(
                    before: before.side, after: after.side,
                    data: KeyspaceDifference(from: before.machine, to: after.machine, limit: values[Tool.diffKeys])))
        }
        if differences.count == 1 {
            Console.output(isQuiet ? differences[0].json + "\n" : differences[0].text)
        } else if isQuiet {
            Console.output(JSON.object([("shards", JSON.list(differences.map(\.json)))]) + "\n")
        } else {
            Console.output(differences[0].heading + differences.enumerated().map { "\nshard \($0)\n\($1.body)" }.joined())
        }
        return 0
    }

    private static func side(_ shard: ShardID, _ reader: inout SnapshotReader) throws(Failure) -> Loaded {
        let (snapshot, isQuiet): (SnapshotDirectory, Bool) = (reader.snapshot, reader.isQuiet)
        return try reader.read { () throws(Failure) in
            let loaded: Loaded = try side(try snapshot.parts(of: shard, isQuiet: isQuiet))
            return (loaded.side.problem == nil ? loaded.machine : nil, loaded)
        } unreadable: {
            Console.error("shard \(shard) may show half of a transaction, because \($0.message)\n")
        }
    }

    /// A snapshot's summary and restored data. If it can't be restored, uses the part with the highest applied index.
    private static func side(_ parts: SnapshotParts) throws(Failure) -> Loaded {
        let (snapshot, manifest): (SnapshotDirectory, SnapshotManifest) = (parts.directory, parts.directory.manifest)
        guard let advanced = parts.mostAdvanced else {
            throw Failure(
                "'\(snapshot.path)' contains no snapshot parts\(manifest.shardCount > 1 ? " of shard \(parts.shard)" : "")")
        }
        // Summarize first, because restoring modifies one of the parts' state machines.
        var side = SnapshotDifference.Side(
            path: snapshot.path, id: "\(manifest.id)", cluster: "\(snapshot.clusterID)",
            milliseconds: Int64(clamping: manifest.id.milliseconds), outcome: "\(manifest.outcome)", isStrict: manifest.isStrict,
            nodes: parts.files.map { SnapshotNodeSummary($0) }, source: Int(advanced.part.nodeIncarnation.node.rawValue),
            index: advanced.state.appliedIndex.rawValue)
        do throws(RestorationError) {
            let restoration = try Restoration(manifest, parts.files, shard: parts.shard, allowsMissing: true)
            side.source = Int(restoration.source.rawValue)
            side.index = restoration.index.rawValue
            return (side, restoration.machine)
        } catch {
            side.problem = "\(error)"
            return (side, advanced.machine)
        }
    }
}
