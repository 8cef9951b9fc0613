import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Transfer

/// `kvctl snapshot diff A B`: compares two snapshots, which may come from different clusters.
enum SnapshotDiff {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let isQuiet = values[Tool.json]
        let before = try side(try SnapshotDirectory(values[Tool.firstSnapshot], isQuiet: isQuiet))
        let after = try side(try SnapshotDirectory(values[Tool.secondSnapshot], isQuiet: isQuiet))
        let difference = SnapshotDifference(
            before: before.side, after: after.side,
            data: KeyspaceDifference(from: before.machine, to: after.machine, limit: values[Tool.diffKeys]))
        Console.output(isQuiet ? difference.json + "\n" : difference.text)
        return 0
    }

    /// A snapshot's summary and restored data. If it can't be restored, uses the part with the highest applied index.
    private static func side(
        _ snapshot: SnapshotDirectory
    ) throws(Failure) -> (side: SnapshotDifference.Side, machine: StateMachine) {
        guard let advanced = snapshot.mostAdvanced else { throw Failure("'\(snapshot.path)' contains no snapshot parts") }
        let manifest = snapshot.manifest
        // Summarize first, because restoring modifies one of the parts' state machines.
        var side = SnapshotDifference.Side(
            path: snapshot.path, id: "\(manifest.id)", cluster: "\(snapshot.clusterID)",
            milliseconds: Int64(clamping: manifest.id.milliseconds), outcome: "\(manifest.outcome)", isStrict: manifest.isStrict,
            nodes: snapshot.parts.map { SnapshotNodeSummary($0) }, source: Int(advanced.part.nodeIncarnation.node.rawValue),
            index: advanced.state.appliedIndex.rawValue)
        do throws(RestorationError) {
            let restoration = try Restoration(manifest, snapshot.parts, allowsMissing: true)
            side.source = Int(restoration.source.rawValue)
            side.index = restoration.index.rawValue
            return (side, restoration.machine)
        } catch {
            side.problem = "\(error)"
            return (side, advanced.machine)
        }
    }
}
