import ArgumentParsing
import Base
import Client
import Commands
import Database
import Glibc
import Node
import Restoring
import Storage

/// `kvctl recover DIR...`: builds a new cluster from the data directories of a stopped one, up to a chosen entry or time.
enum RecoverCommand {
    private static let toIndex: Option<UInt64> = Option(
        "to-index", placeholder: "index", help: "The last log entry to apply.")
    private static let toTime: Option<Timestamp> = Option(
        "to-time", placeholder: "time", help: "Apply no entry later than this time, in UTC: 2026-11-21T15:04:05.678Z.")
    private static let allowMinority: Flag = Flag(
        "allow-minority", help: "Recover even if the directories don't form a quorum; acknowledged writes may be missing.")
    private static let directories: RestOfLine = RestOfLine(
        "directory", isRequired: true, help: "The data directories of the stopped nodes, or the directory of a local cluster.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "recover", on: .machine,
        abstract: "Builds a new cluster from the data directories of stopped nodes, up to a log index or a time.",
        discussion: """
            Use it when a log entry crashes every node, or to undo a recent command. The old directories are only read. The new cluster has \
            a new cluster ID and is written to --data, which must be empty or missing. Without --to-index and --to-time the whole log is \
            applied. 'kvctl log inspect --commands' shows indexes and times.

                kvctl --data ./new recover --to-index 4710 node-1 node-2 node-3

            For a sharded cluster, pass the directories of all shards. --to-index then applies to the shard that --shard names, \
            and --to-time to all shards.
            """,
        declares: [toIndex, Tool.shard, toTime, allowMinority, Tool.restoredNodes, Tool.clientPort, Tool.peerPort, directories],
        action: .recover)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let point = try point(values)
        let sources = try open(values[directories], apartFrom: values[Tool.data])
        // Keep the source directories locked until the end, so that their nodes can't start meanwhile.
        defer { withExtendedLifetime(sources) {} }
        var cluster: RestoredCluster = try RestoredCluster(values)
        var bar = ProgressBar("reading", isWanted: !values[Tool.json])
        defer { bar.clear() }
        var nodes: [StoppedNode] = []
        for source in sources {
            do throws(StorageError) {
                nodes.append(try StoppedNode(source.files, identity: try source.identity()) { bar.show(bytes: $0, of: $1) })
            } catch {
                throw Failure("can't read the node directory '\(source.path)': \(error). Leave it out to recover from the others")
            }
        }
        var shards: [RecoveryReportText.Shard] = []
        try recover(nodes, to: point, values) { recovery throws(Failure) in
            bar.clear()
            let machine: StateMachine = recovery.machine
            let bytes: Int = try cluster.add(
                machine, voters: recovery.voters.count, shardCount: machine.shard?.record.slots.shardCount ?? 1,
                stateBytes: machine.usedMemory)
            let logPath: String = zip(nodes, sources).first { $0.0.identity.nodeID == recovery.mostUpToDate }?.1.path ?? ""
            shards.append(RecoveryReportText.Shard(recovery, bytes: bytes, logPath: logPath))
        }
        try cluster.finish()
        RecoveryReportText(shards: shards, oldCluster: nodes[0].identity.clusterID, cluster: cluster).report.print(values)
        return 0
    }

    /// Calls `write` with the state of each shard, or once for an unsharded cluster. What it wrote is valid only if this returns.
    private static func recover(
        _ nodes: [StoppedNode], to point: PointInTimeRecovery.Target, _ values: Values,
        write: (PointInTimeRecovery) throws(Failure) -> Void
    ) throws(Failure) {
        var nodes: [StoppedNode] = nodes
        var slots: SlotMap? = try Self.slots(of: nodes, at: point, shard: values[ifGiven: Tool.shard])
        var time: WallTime?
        if case .time(let last) = point, let count = slots?.shardCount {
            time = last
            // Leave out the shards that were added after that time.
            nodes.removeAll { $0.identity.nodeID.shard.rawValue >= count }
            if count == 1 { slots = nil }
        }
        if let slots {
            let limit: ShardedRecovery.Limit? = try limit(point, shard: values[ifGiven: Tool.shard], in: slots)
            var recovery: ShardedRecovery = try explaining { () throws(ShardedRecoveryError) in
                try ShardedRecovery(
                    nodes, of: slots, limit: limit, time: time, allowsMinority: values[allowMinority], commands: .standard)
            }
            while let shard = try explaining({ () throws(ShardedRecoveryError) in try recovery.next() }) { try write(shard) }
            return
        }
        let recovery: PointInTimeRecovery
        do throws(PointInTimeRecoveryError) {
            recovery = try PointInTimeRecovery(nodes, to: point, allowsMinority: values[allowMinority], commands: .standard)
        } catch {
            throw Failure("can't recover: \(explain(error))")
        }
        if let record = recovery.machine.shard?.record, record.slots.shardCount > 1 {
            let others: [ShardID] = record.slots.shards.filter { $0 != record.shard }
            throw Failure("can't recover: \(explain(.shardsMissing(others, shardCount: record.slots.shardCount)))")
        }
        if values[ifGiven: Tool.shard] ?? 0 != 0 { throw .usage("the cluster is not sharded; omit --shard") }
        try write(recovery)
    }

    /// The shards of the cluster; nil if the nodes form one Raft group.
    private static func slots(of nodes: [StoppedNode], at point: PointInTimeRecovery.Target, shard: Int?) throws(Failure)
        -> SlotMap?
    {
        // Shard 0 may have begun unsharded, so ask the last shard first.
        let ordered: [StoppedNode] = nodes.sorted { $0.identity.nodeID > $1.identity.nodeID }
        guard let early = ShardedRecovery.slots(of: ordered, commands: .standard) else { return nil }
        // Shards may have been added or removed since, and shard 0 decides that.
        let limit: ShardedRecovery.Limit? = try limit(point, shard: shard, in: early)
        let first: [StoppedNode] = nodes.filter { $0.identity.nodeID.shard == .first }
        if first.isEmpty { return early }
        let end: PointInTimeRecovery.Target = (limit?.shard ?? .first) == .first ? point : .endOfLog
        let recovery: PointInTimeRecovery? = try? PointInTimeRecovery(first, to: end, allowsMinority: true, commands: .standard)
        if case .time = point, let recovery, recovery.machine.shard == nil { return SlotMap(shardCount: 1) }
        return recovery?.machine.shard?.record.slots ?? early
    }

    private static func limit(_ point: PointInTimeRecovery.Target, shard: Int?, in slots: SlotMap) throws(Failure)
        -> ShardedRecovery.Limit?
    {
        switch point {
        case .endOfLog, .time:
            if shard != nil { throw .usage("all shards are recovered together; use --shard only with --to-index") }
            return nil
        case .index(let index):
            if shard == nil { throw .usage("each shard has its own log; name the shard of --to-index with --shard") }
            return ShardedRecovery.Limit(
                shard: try ShardChoice(number: shard, node: nil).shard(of: slots.shardCount), index: index)
        }
    }

    private static func point(_ values: Values) throws(Failure) -> PointInTimeRecovery.Target {
        switch (values[ifGiven: toIndex], values[ifGiven: toTime]) {
        case (nil, nil): return .endOfLog
        case (let index?, nil): return .index(LogIndex(index))
        case (nil, let time?): return .time(time.endOfMillisecond)
        case (_?, _?): throw .usage("give either --to-index or --to-time, not both")
        }
    }

    /// Opens and locks the node directories. The directory of a local cluster expands to all its node directories.
    private static func open(_ paths: [String], apartFrom target: String) throws(Failure) -> [LogDirectory] {
        var sources: [LogDirectory] = []
        let place = resolved(target)
        for path in paths {
            if path.hasPrefix("-") { throw .usage("options go before the directories: '\(path)'") }
            if place.hasPrefix(resolved(path)) {
                throw .usage("'\(path)' must not be modified; pass a --data directory outside it")
            }
            let directory = ClusterDirectory(path)
            let cluster: ClusterFile? = try directory.fileIfPresent()
            for path in cluster?.nodes.map({ directory.directory(of: $0) }) ?? [path] {
                sources.append(try LogDirectory(path))
            }
        }
        if sources.isEmpty { throw .usage("name the data directory of at least one node") }
        return sources
    }

    /// The absolute path without symbolic links, ending with a slash. Its last components need not exist.
    private static func resolved(_ path: String) -> String {
        if let real = realpath(path, nil) {
            defer { free(real) }
            let text = String(cString: real)
            return text == "/" ? text : text + "/"
        }
        let components = path.split(separator: "/")
        guard let last = components.last, path != "." else { return path + "/" }
        let parent = (path.hasPrefix("/") ? "/" : "") + components.dropLast().joined(separator: "/")
        return resolved(parent.isEmpty ? "." : parent) + last + "/"
    }

    // MARK: errors

    private static func explaining<Value>(_ body: () throws(ShardedRecoveryError) -> Value) throws(Failure) -> Value {
        do throws(ShardedRecoveryError) { return try body() } catch { throw Failure("can't recover: \(explain(error))") }
    }

    private static let problemsMax: Int = 10

    private static func explain(_ error: ShardedRecoveryError) -> String {
        func list(_ shards: [ShardID]) -> String { shards.map { "shard \($0)" }.joined(separator: ", ") }
        switch error {
        case .nodes(let error): return explain(error)
        case .foreignNode(let node, let count):
            return "node \(node) belongs to none of the \(count) shards; leave out its directory"
        case .shardsMissing(let shards, let count):
            return
                "the cluster has \(count) shards, and no directory belongs to \(list(shards)). Pass the node directories of all "
                + "shards; if a shard has lost all of them, restore a snapshot"
        case .shard(let shard, let error):
            return "in shard \(shard), \(explain(error, indexOption: "--shard \(shard) --to-index"))"
        case .notThisShard(let shard, let count, let index):
            return "the state after entry \(index) of shard \(shard)'s log is not yet shard \(shard) of \(count). "
                + "Choose a later --to-index or --to-time, or restore a snapshot if its nodes have lost their data"
        case .inconsistent(let problems, let limit, let minorities):
            var lines: [String] = Array(problems.prefix(problemsMax))
            if problems.count > problemsMax { lines.append("and \(counted(problems.count - problemsMax, "more problem"))") }
            var advice: [String] = []
            if let limit { advice += ["use --to-time, which cuts all shards", "choose a --to-index above \(limit.index)"] }
            if !minorities.isEmpty { advice.append("add more directories of \(list(minorities))") }
            if advice.isEmpty { advice.append("copy the directories again after all nodes have stopped") }
            return "the recovered shards would not fit together, which could leave half of a transaction:\n"
                + lines.map { "  \($0)\n" }.joined()
                + "Nothing was written. Either \(advice.joined(separator: ", ")), or restore a snapshot"
        }
    }

    static func explain(_ error: PointInTimeRecoveryError, indexOption: String = "--to-index") -> String {
        func list(_ nodes: [NodeID]) -> String { nodes.isEmpty ? "none" : nodes.map { "\($0)" }.joined(separator: ", ") }
        switch error {
        case .differentClusters(let one, let other): return "the directories belong to different clusters, \(one) and \(other)"
        case .duplicateNode(let node):
            return "two of the directories belong to node \(node); name each node once, and leave out those of removed shards"
        case .noQuorum(let counted, let voters, let committed):
            return "the given nodes with complete data (\(list(counted))) are not a quorum of the voters (\(list(voters))), so "
                + "acknowledged writes after entry \(committed) may be missing. Add more directories, choose \(indexOption) \(committed) "
                + "or lower, or accept the loss with --allow-minority"
        case .beyondLog(let index, let last): return "there is no entry \(index); the log ends with entry \(last)"
        case .beforeCluster(let first):
            return
                "the cluster did not exist at that time: its first log entry is from \(CommandText.text(first)). Times are in UTC"
        case .compacted(let earliest?, let time):
            return "the logs are compacted beyond that point. The earliest possible one is \(indexOption) \(earliest)"
                + (time.map { " (\(CommandText.text($0)))" } ?? "") + "; for an earlier state, restore a snapshot"
        case .compacted: return "the logs are compacted and their state files are missing; restore a snapshot"
        case .unreadable(let node, let error): return "the files of node \(node) can't be read: \(error)"
        case .malformedEntry(let index):
            return "entry \(index) can't be decoded. Use the kvctl of the nodes' release, or \(indexOption) \(index.previous)"
        case .newerVersion(let version):
            return
                "the cluster has version \(version), and this kvctl supports versions up to \(ClusterVersion.newest); use a newer kvctl"
        }
    }
}
