import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Transfer

/// `kvctl snapshot restore --until TIME DIR`: builds a new cluster from a scheduled snapshot and the log archive after it.
struct ArchiveRestore {
    /// The value of `--until`.
    enum Time: ArgumentValue {
        case at(Timestamp)
        case latest

        init?(argument: String) {
            guard let time = argument == "latest" ? .latest : Timestamp(argument: argument).map(Time.at) else { return nil }
            self = time
        }

        static var expectation: String { Timestamp.expectation + ", or 'latest'" }
        var argumentText: String { if case .at(let time) = self { time.argumentText } else { "latest" } }
    }

    static let until: Option<Time> = Option(
        "until", placeholder: "time",
        help: "Replay the log archive up to this time, in UTC: 2026-11-21T15:04:05.678Z. 'latest' replays as far as all "
            + "shards are archived.")
    static let untilIndex: Option<UInt64> = Option(
        "until-index", placeholder: "index", help: "Replay the log archive up to and including this entry.")

    /// The point that the options name; nil if they name none.
    static func point(_ values: Values) throws(Failure) -> PointInTimeRecovery.Target? {
        switch (values[ifGiven: untilIndex], values[ifGiven: until]) {
        case (nil, nil): return try SkippedEntries.given(values) == nil ? nil : .endOfLog
        case (let index?, nil): return .index(LogIndex(index))
        case (nil, .at(let time)?): return .time(time.endOfMillisecond)
        case (nil, .latest?): return .endOfLog
        case (_?, _?): throw .usage("give either --until or --until-index, not both")
        }
    }

    private let backup: ClusterBackup
    private let isJSON: Bool

    static func run(_ path: String, _ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        guard let backup = try ClusterBackup.chosen(at: path) else {
            _ = try directoryEntries(path)
            throw Failure(
                "'\(path)' has no log archive. With --until, --until-index or --skip-index, pass the directory that was given to 'kvctl snapshot "
                    + "schedule', not one snapshot in it. A copy must include the directories 0-log-* or .log-*")
        }
        let skipping: SkippedEntries? = try SkippedEntries.given(values)
        if skipping != nil && backup.isSharded { throw SkippedEntries.refusalOfShards(in: path) }
        // An older release ended the archive when the cluster became sharded, and left only the one log. And after the last shard
        // was removed, the latest state is simply the end of shard 0's log.
        if backup.archives.contains(where: { $0.shard != .first }) && (point != .endOfLog || backup.shards.count > 1) {
            return try ShardedArchiveRestore.run(backup, values, to: point)
        }
        if values[ifGiven: Tool.shard] ?? 0 != 0 { throw .usage("the cluster is not sharded; omit --shard") }
        let target = try RestoreTarget(values[Tool.data])
        let isJSON: Bool = values[Tool.json]
        let result: ClusterBackup.State = try backup.state(
            of: .first, identity: nil, at: point, skipping: skipping, isQuiet: isJSON)
        if let fork = result.fork { try skipping?.requireEffect(fork, in: path) }
        if result.machine.shard?.record.slots.shardCount ?? 1 > 1 {
            throw Failure(
                "can't restore from '\(path)': it lacks a snapshot or the log archive of shard 1; choose a point before that shard was added"
            )
        }
        let clusterID: ClusterID = try ClusterUp.generateClusterID()
        let cluster = try ClusterFile(
            .init(
                nodes: values[ifGiven: Tool.restoredNodes] ?? result.header.configuration.voters.count,
                clientPort: values[ifGiven: Tool.clientPort], peerPort: values[ifGiven: Tool.peerPort]), clusterID: clusterID)
        let bytes: Int = try target.writeShard(
            result.machine, of: cluster, clusterID: clusterID, stateBytes: result.machine.usedMemory, isQuiet: isJSON)
        try target.finish(cluster)
        Console.output(ArchiveRestore(backup: backup, isJSON: isJSON).report(result, cluster, target, bytes: bytes))
        return 0
    }

    private func report(_ result: ClusterBackup.State, _ cluster: ClusterFile, _ target: RestoreTarget, bytes: Int) -> String {
        let path: String = target.path
        let machine: StateMachine = result.machine
        let keys: Int = (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }
        let applied = Int(machine.appliedIndex.rawValue - result.header.index.rawValue)
        if isJSON {
            let leftOut: [String] = result.leftOut.map { CommandText.json($0.command, index: $0.index, time: $0.time) }
            return JSON.object([
                ("snapshot", JSON.string("\(result.snapshot.id)")), ("directory", JSON.string(path)),
                ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
                ("oldCluster", JSON.string("\(backup.clusterID)")), ("source", "\(result.header.nodeID)"),
                ("index", "\(machine.appliedIndex)"), ("term", "\(machine.appliedTerm)"),
                ("time", "\(machine.time.milliseconds)"), ("keys", "\(keys)"), ("entriesApplied", "\(applied)"),
                ("bytes", "\(bytes)"), ("leftOut", JSON.object([("first", JSON.list(leftOut))])),
                ("skipped", result.fork.map(SkippedEntries.json) ?? "null"), target.account.field,
            ]) + "\n"
        }
        var text: String = "restored cluster \(backup.clusterID) through entry \(machine.appliedIndex) "
        text += "(\(CommandText.text(machine.time))): \(counted(keys, "key"))\n"
        text += "from '\(result.snapshot.path)' and \(counted(applied, "archived entry", "archived entries"))\n"
        text += result.fork.map(SkippedEntries.text) ?? ""
        if !result.leftOut.isEmpty {
            text += "the first commands that were left out:\n"
            for (index, time, command) in result.leftOut { text += "  " + CommandText.line(command, index: index, time: time) }
            text += "list them all:  kvctl log inspect --full --from-index \(machine.appliedIndex.next) "
            text += "\(shellWord(backup.archives.first?.path ?? backup.path))\n"
        }
        text += target.account.text + "\n"
        text += "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), "
        return text + "\(byteSize(Int64(bytes)))\n" + target.startHint
    }
}
