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
            """,
        declares: [toIndex, toTime, allowMinority, Tool.restoredNodes, Tool.clientPort, Tool.peerPort, directories],
        action: .recover)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let point = try point(values)
        let isJSON = values[Tool.json]
        let sources = try open(values[directories], apartFrom: values[Tool.data])
        // Keep the source directories locked until the end, so that their nodes can't start meanwhile.
        defer { withExtendedLifetime(sources) {} }
        let target = try RestoreTarget(values[Tool.data])
        var bar = ProgressBar("reading", isWanted: !isJSON)
        defer { bar.clear() }
        var nodes: [StoppedNode] = []
        for source in sources {
            do throws(StorageError) {
                nodes.append(try StoppedNode(source.files, identity: try source.identity()) { bar.show(bytes: $0, of: $1) })
            } catch {
                throw Failure("can't read the node directory '\(source.path)': \(error). Leave it out to recover from the others")
            }
        }
        let recovery: PointInTimeRecovery
        do throws(PointInTimeRecoveryError) {
            recovery = try PointInTimeRecovery(nodes, to: point, allowsMinority: values[allowMinority], commands: .standard)
        } catch {
            throw Failure("can't recover: \(explain(error))")
        }
        bar.clear()
        let clusterID = try ClusterUp.generateClusterID()
        let cluster = try ClusterFile(
            .init(
                nodes: values[ifGiven: Tool.restoredNodes] ?? recovery.voters.count, clientPort: values[ifGiven: Tool.clientPort],
                peerPort: values[ifGiven: Tool.peerPort]), clusterID: clusterID)
        let bytes = try target.write(
            recovery.machine, as: cluster, clusterID: clusterID, stateBytes: recovery.machine.usedMemory, isQuiet: isJSON)
        let report = RecoveryReportText(
            recovery: recovery, oldCluster: nodes[0].identity.clusterID, cluster: cluster, path: target.path, bytes: bytes,
            logPath: zip(nodes, sources).first { $0.0.identity.nodeID == recovery.mostUpToDate }?.1.path ?? "")
        Console.output(isJSON ? report.json : report.text)
        return 0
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
            try cluster?.requireUnsharded(for: "recover", use: "snapshot restore")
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

    static func explain(_ error: PointInTimeRecoveryError) -> String {
        func list(_ nodes: [NodeID]) -> String { nodes.isEmpty ? "none" : nodes.map { "\($0)" }.joined(separator: ", ") }
        switch error {
        case .differentClusters(let one, let other): return "the directories belong to different clusters, \(one) and \(other)"
        case .duplicateNode(let node): return "two of the directories belong to node \(node); name each node once"
        case .noQuorum(let counted, let voters, let committed):
            return "the given nodes with complete data (\(list(counted))) are not a quorum of the voters (\(list(voters))), so "
                + "acknowledged writes after entry \(committed) may be missing. Add more directories, choose --to-index \(committed) "
                + "or lower, or accept the loss with --allow-minority"
        case .beyondLog(let index, let last): return "there is no entry \(index); the log ends with entry \(last)"
        case .beforeCluster(let first):
            return
                "the cluster did not exist at that time: its first log entry is from \(CommandText.text(first)). Times are in UTC"
        case .compacted(let earliest?, let time):
            return "the logs are compacted beyond that point. The earliest possible one is --to-index \(earliest)"
                + (time.map { " (\(CommandText.text($0)))" } ?? "") + "; for an earlier state, restore a snapshot"
        case .compacted: return "the logs are compacted and their state files are missing; restore a snapshot"
        case .unreadable(let node, let error): return "the files of node \(node) can't be read: \(error)"
        case .malformedEntry(let index):
            return "entry \(index) can't be decoded. Use the kvctl of the nodes' release, or --to-index \(index.previous)"
        case .newerVersion(let version):
            return
                "the cluster has version \(version), and this kvctl supports versions up to \(ClusterVersion.newest); use a newer kvctl"
        }
    }
}
