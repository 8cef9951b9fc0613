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
        let differences: [SnapshotDifference] = try compare(first, second, limit: values[Tool.diffKeys], isQuiet: isQuiet)
        let text: String = differences[0].heading + differences.enumerated().map { "\nshard \($0)\n\($1.body)" }.joined()
        let report: Report = Report(["shards": differences.map(\.fields)], text: text)
        (differences.count == 1 ? Report(differences[0].fields, text: differences[0].text) : report).print(values)
        return 0
    }

    /// One difference for each shard, or one for the whole cluster if the snapshots divide the keys differently.
    private static func compare(_ first: SnapshotDirectory, _ second: SnapshotDirectory, limit: Int, isQuiet: Bool)
        throws(Failure)
        -> [SnapshotDifference]
    {
        var readers: [SnapshotReader] = [first, second].map { SnapshotReader($0, isQuiet: isQuiet) }
        var sides: [[ShardID: (side: SnapshotDifference.Side, slots: SlotSet)]] = [[:], [:]]
        func load(_ shard: ShardID, of index: Int) throws(Failure) -> (machine: StateMachine, slots: SlotSet) {
            let loaded: Loaded = try side(shard, &readers[index])
            let slots: SlotSet = readers[index].slots(of: loaded.machine)
            sides[index][shard] = (loaded.side, slots)
            return (loaded.machine, slots)
        }
        var data: [KeyspaceDifference] = []
        var haveSameRules: Bool = true
        for shard in first.manifest.shards {
            let (before, own): (StateMachine, SlotSet) = try load(shard, of: 0)
            var remaining: SlotSet = own
            var difference: KeyspaceDifference = KeyspaceDifference()
            // Unless slots have moved or the rules differ, the shard with the same number has all keys, and no other is read.
            for other in second.manifest.shards.filter({ $0 == shard }) + second.manifest.shards.filter({ $0 != shard }) {
                if haveSameRules && (sides[1][other]?.slots ?? .all).intersection(remaining).isEmpty { continue }
                let (after, slots): (StateMachine, SlotSet) = try load(other, of: 1)
                if before.sharding.rules != after.sharding.rules { haveSameRules = false }
                let part = KeyspaceDifference(from: before, to: after, in: (haveSameRules ? remaining : own, slots), limit: limit)
                difference.add(part, limit: limit)
                remaining = remaining.subtracting(slots)
            }
            data.append(difference)
        }
        for shard in second.manifest.shards where sides[1][shard] == nil { _ = try load(shard, of: 1) }
        let lists: [[SnapshotDifference.Side]] = sides.map { $0.sorted { $0.key < $1.key }.map(\.value.side) }
        if sides[0].mapValues(\.slots) == sides[1].mapValues(\.slots) && (haveSameRules || data.count == 1) {
            return data.indices.map { SnapshotDifference(before: lists[0][$0], after: lists[1][$0], data: data[$0]) }
        }
        let total: KeyspaceDifference = data.reduce(into: KeyspaceDifference()) { $0.add($1, limit: limit) }
        var whole: SnapshotDifference = SnapshotDifference(before: joined(lists[0]), after: joined(lists[1]), data: total)
        whole.coversAllShards = true
        return [whole]
    }

    private static func joined(_ shards: [SnapshotDifference.Side]) -> SnapshotDifference.Side {
        var side: SnapshotDifference.Side = shards.first { $0.problem != nil } ?? shards[0]
        side.nodes = shards.flatMap(\.nodes)
        return side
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
        var side = SnapshotDifference.Side(
            path: snapshot.path, id: "\(manifest.id)", cluster: "\(snapshot.clusterID)",
            milliseconds: Int64(clamping: manifest.id.milliseconds), outcome: "\(manifest.outcome)", isStrict: manifest.isStrict,
            nodes: parts.files.map { SnapshotNodeSummary($0, parts.outline(of: $0)) },
            source: Int(advanced.part.nodeIncarnation.node.rawValue),
            index: advanced.state.appliedIndex.rawValue)
        let plan: Result<Restoration.Plan, RestorationError> = parts.plan(allowsMissing: true)
        let source: NodeID = (try? plan.get().source) ?? advanced.header.nodeID
        let machine: StateMachine = try parts.database(of: source, allowsMismatch: true)
        do throws(RestorationError) {
            let restoration = try Restoration(plan.get(), machine)
            side.source = Int(restoration.source.rawValue)
            side.index = restoration.index.rawValue
            return (side, restoration.machine)
        } catch {
            side.problem = "\(error)"
            return (side, machine)
        }
    }
}
