import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Storage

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
        help: "Replay the log archive up to this time, in UTC: 2026-11-21T15:04:05.678Z. 'latest' replays all of it.")
    static let untilIndex: Option<UInt64> = Option(
        "until-index", placeholder: "index", help: "Replay the log archive up to and including this entry.")

    /// The point that the options name; nil if they name none.
    static func point(_ values: Values) throws(Failure) -> PointInTimeRecovery.Target? {
        switch (values[ifGiven: untilIndex], values[ifGiven: until]) {
        case (nil, nil): return nil
        case (let index?, nil): return .index(LogIndex(index))
        case (nil, .at(let time)?): return .time(time.endOfMillisecond)
        case (nil, .latest?): return .endOfLog
        case (_?, _?): throw .usage("give either --until or --until-index, not both")
        }
    }

    /// The state at the point, and where it came from.
    private struct Result {
        let snapshot: ScheduledSnapshot
        let header: StateFileHeader
        let machine: StateMachine
        let leftOut: [ArchiveRecovery.ListedCommand]
    }

    private let directory: ArchiveDirectory
    private let point: PointInTimeRecovery.Target
    private let snapshots: [ScheduledSnapshot]
    private let isJSON: Bool

    static func run(_ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        let path: String = values[Tool.snapshotDirectory]
        guard let directory = try ArchiveDirectory.chosen(at: path) else {
            _ = try directoryEntries(path)
            throw Failure(
                "'\(path)' has no log archive. With --until or --until-index, pass the directory that was given to 'kvctl snapshot "
                    + "schedule', not one snapshot in it. A copy must include the hidden directory .log-*. A sharded cluster has no log archive"
            )
        }
        let target = try RestoreTarget(values[Tool.data])
        let restore = ArchiveRestore(
            directory: directory, point: point, snapshots: try directory.snapshots(), isJSON: values[Tool.json])
        let result: Result = try restore.rebuild()
        let clusterID: ClusterID = try ClusterUp.generateClusterID()
        let cluster = try ClusterFile(
            .init(
                nodes: values[ifGiven: Tool.restoredNodes] ?? result.header.configuration.voters.count,
                clientPort: values[ifGiven: Tool.clientPort], peerPort: values[ifGiven: Tool.peerPort]), clusterID: clusterID)
        let bytes: Int = try target.write(
            result.machine, as: cluster, clusterID: clusterID, stateBytes: result.machine.usedMemory, isQuiet: restore.isJSON)
        Console.output(restore.report(result, cluster, target.path, bytes: bytes))
        return 0
    }

    /// Starts from the newest snapshot before the point. If a part is damaged, tries the other parts and then older snapshots.
    private func rebuild() throws(Failure) -> Result {
        var bar = ProgressBar("replaying", isWanted: !isJSON)
        defer { bar.clear() }
        let archive: LogArchive = try directory.log { bar.show(bytes: $0, of: $1) }
        var hasSkipped: Bool = false
        var reason: String = "every snapshot before that point is damaged"
        for snapshot in snapshots where snapshot.base.precedes(point) {
            for part in snapshot.parts {
                do throws(ArchiveRecoveryError) {
                    let recovery = try ArchiveRecovery(archive, from: part.base, to: point)
                    guard let machine = load(part) else {
                        hasSkipped = true
                        continue
                    }
                    let leftOut: [ArchiveRecovery.ListedCommand] = try recovery.replay(onto: machine)
                    return Result(snapshot: snapshot, header: part.header, machine: machine, leftOut: leftOut)
                } catch {
                    reason = explain(error)
                    // After a damaged part, the next one may be a lagging node's and older than the archive.
                    if !hasSkipped { throw Failure("can't restore from '\(directory.backups)': \(reason)") }
                }
            }
        }
        if hasSkipped { throw Failure("can't restore from '\(directory.backups)': \(reason)") }
        guard let oldest = snapshots.last else {
            throw Failure("'\(directory.backups)' has no snapshot of cluster \(directory.clusterID) to start from")
        }
        throw Failure(
            "can't restore from '\(directory.backups)': that point is before the oldest snapshot. The earliest possible one is "
                + option(oldest.base.index, oldest.base.time))
    }

    /// Nil, after a warning, if the part can't be read.
    private func load(_ part: ScheduledSnapshot.Part) -> StateMachine? {
        var bar = ProgressBar("reading", isWanted: !isJSON)
        let reason: String
        do throws(Failure) {
            let file = try MappedFile(part.path)
            do throws(StorageError) {
                defer { bar.clear() }
                return try SnapshotDirectory.part(in: file, directory.clusterID) { bar.show(bytes: $0, of: file.view.count) }
                    .machine
            } catch { reason = "\(error)" }
        } catch { reason = error.message }
        Console.error("skipping a snapshot part: \(reason)\n")
        return nil
    }

    // MARK: output

    private func option(_ index: LogIndex, _ time: WallTime) -> String { "--until-index \(index) (\(CommandText.text(time)))" }

    private func explain(_ error: ArchiveRecoveryError) -> String {
        switch error {
        case .gap(let gap, let index, let time):
            let later: ArchiveRecovery.Base? = snapshots.last { $0.base.index >= gap.last ?? gap.first }?.base
            return "\(gap). The nearest possible point before that is \(option(index, time))"
                + (later.map { ", and after it \(option($0.index, $0.time))" } ?? "")
        case .beyondArchive(let index, let time):
            return "that point is after the end of the archive, which is entry \(index) (\(CommandText.text(time))). "
                + "To restore everything that was archived, use --until latest"
        case .beforeCluster: return "the cluster did not exist at that time. Times are in UTC"
        case .differentHistory(let index):
            return "entry \(index) of the archive does not belong to the snapshot's log; the cluster was probably set up again "
                + "with the same ID. Restore a snapshot without --until"
        case .unreadable(let error): return directory.unreadable(error).message
        case .notApplicable(.malformedEntry(let index)):
            return "entry \(index) can't be decoded. Use the kvctl of the nodes' release, or --until-index \(index.previous)"
        case .notApplicable(let error): return RecoverCommand.explain(error)
        }
    }

    private func report(_ result: Result, _ cluster: ClusterFile, _ path: String, bytes: Int) -> String {
        let machine: StateMachine = result.machine
        let keys: Int = (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }
        let applied = Int(machine.appliedIndex.rawValue - result.header.index.rawValue)
        if isJSON {
            let leftOut: [String] = result.leftOut.map { CommandText.json($0.command, index: $0.index, time: $0.time) }
            return JSON.object([
                ("snapshot", JSON.string("\(result.snapshot.id)")), ("directory", JSON.string(path)),
                ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
                ("oldCluster", JSON.string("\(directory.clusterID)")), ("source", "\(result.header.nodeID)"),
                ("index", "\(machine.appliedIndex)"), ("term", "\(machine.appliedTerm)"),
                ("time", "\(machine.time.milliseconds)"), ("keys", "\(keys)"), ("entriesApplied", "\(applied)"),
                ("bytes", "\(bytes)"), ("leftOut", JSON.object([("first", JSON.list(leftOut))])),
            ]) + "\n"
        }
        var text: String = "restored cluster \(directory.clusterID) through entry \(machine.appliedIndex) "
        text += "(\(CommandText.text(machine.time))): \(counted(keys, "key"))\n"
        text += "from '\(result.snapshot.path)' and \(counted(applied, "archived entry", "archived entries"))\n"
        if !result.leftOut.isEmpty {
            text += "the first commands that were left out:\n"
            for (index, time, command) in result.leftOut { text += "  " + CommandText.line(command, index: index, time: time) }
            text += "list them all:  kvctl log inspect --full --from-index \(machine.appliedIndex.next) "
            text += "\(shellWord(directory.path))\n"
        }
        text += "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), "
        return text + "\(byteSize(Int64(bytes)))\nstart it:  kvctl --data \(shellWord(path)) cluster up --detach\n"
    }
}
