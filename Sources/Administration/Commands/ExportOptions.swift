import ArgumentParsing
import Client
import Database
import Node
import Transfer

/// The command line of `kvctl export`.
enum ExportOptions {
    private static let file: Argument<String> = Argument("file", isRequired: false, help: "Path of the Redis RDB file.")
    private static let follow: Option<ServerList> = Option(
        "follow", placeholder: "host:port",
        help: "Copy the data into this Redis, Redis Cluster or other Coracle cluster, and keep it up to date.")
    private static let replace: Flag = Flag(
        "replace", help: "Overwrite an existing file. With --follow: accept a target with data, and delete what the source lacks."
    )
    private static let rdbVersion: Option<Int> = Option(
        "rdb-version", default: Int(RDBFormat.versionWritten), placeholder: "version",
        help:
            "RDB version of the file, from 10 to 14. The TTLs of hash fields need 12 (Redis 7.4), the idempotent ids of streams 13 "
            + "(Redis 8.6), and their released entries 14 (Redis 8.8).",
        problem: Tool.between(Int(RDBFormat.versionWritten), Int(RDBFormat.versionWrittenMax)))
    private static let finish: Flag = Flag(
        "finish", help: "With --follow: once the lag is zero, compare all keys and exit. SIGUSR1 does this for a running export.")
    private static let skipComparison: Flag = Flag(
        "skip-comparison", help: "With --follow: when finishing, exit as soon as the lag is zero.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "export", on: .server,
        abstract: "Exports keys and functions to an RDB file, a running Redis (7.0 or later) or another cluster.",
        discussion: """
            The cluster keeps serving writes, so the file is not a point-in-time snapshot: each key has a value that it \
            held at some time during the export. The file appears only once it is complete.

            With --follow, kvctl copies every key that changes. After a lost connection, it compares all keys and writes those \
            that differ. To finish, stop the writers and send SIGUSR1. The exit code is 0 if both sides are then equal. The \
            options that begin with --redis- apply to the target, even if it is a Coracle cluster.

                kvctl export --follow 10.0.0.9:6379 --replace
            """,
        declares: [
            file, replace, Tool.database, rdbVersion, follow, finish, skipComparison, ScanImportOptions.exclude,
            ScanImportOptions.allowUnreachableNodes,
        ] + Access.redisOptions,
        action: .exportFile)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        if let target = values[ifGiven: follow] { return try follow(target, values) }
        if values[finish] || values[skipComparison] { throw .usage("--finish and --skip-comparison require --follow") }
        if values[ScanImportOptions.allowUnreachableNodes] || !values[all: ScanImportOptions.exclude].isEmpty {
            throw .usage("--exclude and --allow-unreachable-nodes require --follow")
        }
        guard let path = values[ifGiven: file] else { throw .usage("give the path of an RDB file, or --follow HOST:PORT") }
        if path.contains(":") && !path.contains("/") && Address(argument: path) != nil {
            Console.error("warning: '\(path)' is taken as the name of a file. To copy into a server, use --follow\n")
        }
        let request: TransferRequest = TransferRequest(
            path: path, database: values[ifGiven: Tool.database], replaces: values[replace], isJSON: values[Tool.json]
        ) { () throws(Failure) in try Servers.connect(values).withLinearizableReads().coveringAllShards() }
        return try ExportCommand.run(request, version: UInt16(values[rdbVersion]), tool: "kvctl \(Version.coracle)")
    }

    private static func follow(_ target: ServerList, _ values: Values) throws(Failure) -> Int32 {
        if values[ifGiven: file] != nil || values[ifGiven: Tool.database] != nil || values[ifGiven: rdbVersion] != nil {
            throw .usage("--follow copies all databases into a running server, so it takes no file, --database or --rdb-version")
        }
        var options = MirrorCommand.Options()
        (options.replaces, options.finishes) = (values[replace], values[finish])
        (options.compares, options.isJSON) = (!values[skipComparison], values[Tool.json])
        return try mirror(.export, options, redis: target.addresses, values)
    }

    /// Also runs `kvctl import --follow --scan`.
    static func mirror(
        _ direction: MirrorCommand.Direction, _ options: MirrorCommand.Options, redis: [Address], _ values: Values
    ) throws(Failure) -> Int32 {
        var options: MirrorCommand.Options = options
        options.excludes = values[all: ScanImportOptions.exclude]
        options.awaitsAllNodes = !values[ScanImportOptions.allowUnreachableNodes]
        if !options.compares && !options.excludes.isEmpty {
            throw .usage("--skip-comparison relies on equal key counts, so it takes no --exclude")
        }
        let access: Access = try Access.redis(values)
        let first: Address = try Servers.connect(values).address
        let given: [Address] = values[ifGiven: Tool.server]?.addresses ?? []
        // Without the permission to discover the other nodes, the given ones have to do.
        var cluster: ClusterFile? = try? ClusterFile.chosen(values)
        var command = MirrorCommand(direction, options, redis: redis, access: access, first: first) {
            cluster = cluster?.rediscovered()
            return given + (cluster?.nodes.map(\.client) ?? []).filter { !given.contains($0) }
        }
        return try command.run()
    }
}
