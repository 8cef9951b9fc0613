import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Transfer

/// `kvctl snapshot export DIR FILE`: converts a snapshot into an RDB file, without a cluster.
enum SnapshotExport {
    private static let file: Argument<String> = Argument("file", help: "Path of the RDB file to write.")
    private static let replace: Flag = Flag("replace", help: "Overwrite an existing file.")
    private static let dropFieldTTLs: Flag = Flag(
        "drop-field-ttls", help: "Write hash fields without their TTLs, so that Redis before 7.4 and Valkey can load the file.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "export", on: .files, abstract: "Converts a snapshot into an RDB file for Redis 7.0 or later.",
        discussion: """
            The file has the keys and function libraries that restoring the snapshot would produce. The snapshot is verified \
            first and is not modified. The file appears only once it is complete. For a sharded cluster it has \
            the keys of the shard that --shard names.
            """,
        declares: [replace, dropFieldTTLs, Tool.allowPartial, Tool.shard, Tool.snapshotDirectory, file], action: .exportSnapshot)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let isJSON: Bool = values[Tool.json]
        let output: NewFile = try NewFile(values[file], replaces: values[replace])
        let snapshot = try SnapshotDirectory(values[Tool.snapshotDirectory])
        let shard: ShardID = try shard(values, of: snapshot)
        var reader: SnapshotReader = SnapshotReader(snapshot, isQuiet: isJSON)
        let restoration: Restoration = try reader.read { () throws(Failure) in
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: isJSON, toleratesDamage: true)
            let restoration: Restoration = try parts.restore(allowsMissing: values[Tool.allowPartial])
            return (restoration.machine, restoration)
        } unreadable: { (failure: Failure) throws(Failure) in
            throw failure
        }
        let export = try StateExport(
            restoration.machine, to: output, keepsFieldTTLs: !values[dropFieldTTLs], tool: "kvctl \(Version.coracle)",
            showsProgress: !isJSON)
        let dropped: Bool = values[dropFieldTTLs] && restoration.machine.hasFieldExpiries
        if isJSON {
            let fields: [(String, String)] = [
                ("snapshot", JSON.string("\(snapshot.manifest.id)")), ("index", "\(restoration.index)"),
                ("file", JSON.string(output.path)), ("version", "\(export.version)"), ("keys", "\(export.keys)"),
                ("libraries", "\(export.libraries)"), ("bytes", "\(output.bytesWritten)"), ("droppedFieldTTLs", "\(dropped)"),
                ("missing", JSON.list(restoration.missing.map { "\($0)" })),
            ]
            Console.output(JSON.object(fields) + "\n")
            return 0
        }
        var text: String = "exported \(counted(export.keys, "key")) and "
        text += "\(counted(export.libraries, "function library", "function libraries")) to '\(output.path)' "
        text += "(\(byteSize(Int64(output.bytesWritten))), RDB version \(export.version))\n"
        if dropped { text += "the TTLs of hash fields were dropped\n" }
        if export.version != RDBFormat.versionWritten {
            text +=
                "hash fields have TTLs, so the file needs Redis 7.4 or newer; for Valkey or an older Redis, use --drop-field-ttls\n"
        }
        if !restoration.missing.isEmpty {
            text += "writes may be missing, because the snapshot lacks \(counted(restoration.missing.count, "part"))\n"
        }
        Console.output(text)
        return 0
    }

    private static func shard(_ values: Values, of snapshot: SnapshotDirectory) throws(Failure) -> ShardID {
        let (number, count): (Int?, Int) = (values[ifGiven: Tool.shard], snapshot.manifest.shardCount)
        if count == 1 && number ?? 0 != 0 { throw .usage("the snapshot has only one shard; omit --shard") }
        return try ShardChoice(number: number, node: nil).shard(of: count == 1 ? nil : count)
    }
}
