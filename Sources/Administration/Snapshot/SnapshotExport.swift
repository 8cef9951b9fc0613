import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring
import Transfer

/// `kvctl snapshot export DIR FILE`: converts a snapshot into an RDB file, without a cluster.
enum SnapshotExport {
    /// The state to export, and where it came from.
    private struct Source {
        let machine: StateMachine
        let snapshot: SnapshotID
        let index: LogIndex
        let missing: [NodeID]
        var account: KeyAccount = KeyAccount()
    }

    private static let file: Argument<String> = Argument("file", help: "Path of the RDB file to write.")
    private static let replace: Flag = Flag("replace", help: "Overwrite an existing file.")
    private static let dropFieldTTLs: Flag = Flag(
        "drop-field-ttls",
        help:
            "Write RDB version 10, which Redis 7.0 and Valkey can load. It has no TTLs of hash fields, and no idempotent ids of streams."
    )

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "export", on: .files,
        abstract: "Converts a snapshot into an RDB file for Redis 7.0 or later (a newer one if the data needs it).",
        discussion: """
            The file has the keys and function libraries that restoring the snapshot would produce. The snapshot is verified \
            first and is not modified. The file appears only once it is complete. For a sharded cluster it has \
            the keys of the shard that --shard names. Given the directory of 'snapshot schedule', it exports the newest archived state.
            """,
        declares: [replace, dropFieldTTLs, Tool.allowPartial, Tool.shard, Tool.snapshotDirectory, file], action: .exportSnapshot)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let isJSON: Bool = values[Tool.json]
        let output: NewFile = try NewFile(values[file], replaces: values[replace])
        let source: Source
        if let backup = try ClusterBackup.chosen(at: values[Tool.snapshotDirectory], isForLatest: true) {
            source = try newestState(in: backup, values)
        } else {
            source = try state(in: try SnapshotDirectory(values[Tool.snapshotDirectory]), values)
        }
        let export = try StateExport(
            source.machine, account: source.account, to: output, keepsFieldTTLs: !values[dropFieldTTLs],
            tool: "kvctl \(Version.coracle)",
            showsProgress: !isJSON)
        let dropped: Bool = values[dropFieldTTLs] && source.machine.hasFieldExpiries
        let fields: Fields = [
            "snapshot": source.snapshot, "index": source.index, "file": output.path, "version": Int(export.version),
            "keys": export.keys, "libraries": export.libraries, "bytes": output.bytesWritten, "droppedFieldTTLs": dropped,
            "missing": source.missing,
        ]
        var text: String = "exported \(counted(export.keys, "key")) and "
        text += "\(counted(export.libraries, "function library", "function libraries")) to '\(output.path)' "
        text += "(\(byteSize(Int64(output.bytesWritten))), RDB version \(export.version))\n"
        text += export.account.text + "\n" + export.omitted.text
        if dropped { text += "the TTLs of hash fields were dropped\n" }
        if values[dropFieldTTLs] && source.machine.rdbVersion > RDBFormat.versionWithFieldExpiries {
            text += "streams lost their idempotent ids, and released entries got a consumer with an empty name\n"
        }
        if export.version > RDBFormat.versionWithFieldExpiries {
            text += "streams have idempotent ids or released entries, so the file needs Redis "
            text += "\(export.version == RDBFormat.versionWrittenMax ? "8.8" : "8.6") or newer; otherwise use --drop-field-ttls\n"
        } else if export.version != RDBFormat.versionWritten {
            text +=
                "hash fields have TTLs, so the file needs Redis 7.4 or newer; for Valkey or an older Redis, use --drop-field-ttls\n"
        }
        if !source.missing.isEmpty {
            text += "writes may be missing, because the snapshot lacks \(counted(source.missing.count, "part"))\n"
        }
        Report(fields + export.omitted.fields + export.account.fields, text: text).print(values)
        return 0
    }

    private static func state(in snapshot: SnapshotDirectory, _ values: Values) throws(Failure) -> Source {
        let shard: ShardID = try shard(values, of: snapshot.manifest.shardCount)
        var reader: SnapshotReader = SnapshotReader(snapshot, isQuiet: values[Tool.json])
        let restoration: Restoration = try reader.read { () throws(Failure) in
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: values[Tool.json], toleratesDamage: true)
            let restoration: Restoration = try parts.restore(allowsMissing: values[Tool.allowPartial])
            return (restoration.machine, restoration)
        } unreadable: { (failure: Failure) throws(Failure) in
            try leaveOutOpenWork(because: failure.message, values)
        }
        return Source(
            machine: restoration.machine, snapshot: snapshot.manifest.id, index: restoration.index, missing: restoration.missing,
            account: reader.account)
    }

    /// This needs no other shard, so it also works while shard 0 is down and no snapshot can be taken.
    private static func newestState(in backup: ClusterBackup, _ values: Values) throws(Failure) -> Source {
        let shard: ShardID = try shard(values, of: backup.shards.count)
        let state: ClusterBackup.State = try backup.newestState(of: shard, identity: nil, isQuiet: values[Tool.json])
        var source: Source = Source(
            machine: state.machine, snapshot: state.snapshot.id, index: state.machine.appliedIndex, missing: [])
        var completion: TransactionCompletion = TransactionCompletion()
        completion.add(state.machine)
        if let home = completion.missingHomes(of: state.machine).first {
            try leaveOutOpenWork(because: "the archive ends during a transaction or a move that shard \(home) decides", values)
        }
        source.account = completion.completeAndCount(state.machine)
        return source
    }

    private static func leaveOutOpenWork(because reason: String, _ values: Values) throws(Failure) {
        if !values[Tool.allowPartial] {
            throw Failure("\(reason)\n--allow-partial exports the keys without that shard's decision")
        }
        Console.error("\(reason)\nthe export lacks the effects of that shard's open transactions and moves\n")
    }

    private static func shard(_ values: Values, of count: Int) throws(Failure) -> ShardID {
        let number: Int? = values[ifGiven: Tool.shard]
        if count == 1 && number ?? 0 != 0 { throw .usage("the snapshot has only one shard; omit --shard") }
        return try ShardChoice(number: number, node: nil).shard(of: count == 1 ? nil : count)
    }
}
