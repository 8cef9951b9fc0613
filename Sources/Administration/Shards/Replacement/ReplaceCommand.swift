import ArgumentParsing
import Base
import Client
import Commands
import Database
import Glibc
import Posix
import Storage
import Transfer

/// `kvctl shard replace N`: rebuilds a lost shard while the others serve (docs/guides/replacing-a-shard.md).
///
/// It keeps no state. Running it again begins another replacement, which supersedes an unfinished one.
struct ReplaceCommand {
    struct Shards: ArgumentValue {
        let numbers: [Int]

        init?(argument: String) {
            let words: [Substring] = argument.split(separator: ",", omittingEmptySubsequences: false)
            numbers = words.compactMap { Int($0) }.filter { (0..<ShardID.countMax).contains($0) }
            if numbers.count < words.count { return nil }
        }

        static var expectation: String { "numbers of shards, such as 2 or 2,5" }
        var argumentText: String { numbers.map { "\($0)" }.joined(separator: ",") }
    }

    private static let empty: Flag = Flag("empty", help: "Start the shard without keys.")
    private static let into: Option<String> = Option(
        "into", placeholder: "directory", help: "With --server: write the new data directories below this one.")
    private static let alsoLost: Option<Shards> = Option(
        "also-lost", placeholder: "shards", help: "Don't wait for these shards, which you will replace or remove next.")
    private static let allowPartial: Flag = Flag(
        "allow-partial", help: "Continue even if the source may lack keys of the shard. Missing slots start empty.")
    private static let dryRun: Flag = Flag("dry-run", help: "Report what would be restored and lost, and change nothing.")
    private static let number: Argument<Int> = Argument(
        "shard", help: "The lost shard's number, counted from 0.", problem: Tool.between(0, ShardID.countMax - 1))
    private static let sources: RestOfLine = RestOfLine(
        "source", help: "The directory of 'snapshot schedule', a snapshot, or surviving data directories of the shard's nodes.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "replace", on: .server, abstract: "Rebuilds a lost shard from backups, from a surviving data directory, or empty.",
        discussion: """
            The other shards keep serving and lose nothing. The shard loses the writes that the source lacks, so transactions \
            with it may be partial. The source is only read. In a local cluster kvctl stops the old nodes and starts the new \
            ones. With --server it writes their data directories, and you start them. After an interruption, run it again.
                kvctl shard replace 1 /backups
                kvctl --server 10.0.0.1:7001 shard replace --into ./new 1 ./node-10002
            """,
        declares: [empty, into, alsoLost, allowPartial, dryRun, Tool.wait, number, sources], action: .replaceShard)

    private let values: Values
    private let service: ShardService
    private let lost: LostShard
    private let clusterID: ClusterID
    /// The local cluster's directory, or that of `--into`.
    private let directory: ClusterDirectory

    private var shard: ShardID { lost.shard }
    private var isQuiet: Bool { values[Tool.json] }
    private var output: String { "\(directory.path)/shard-\(shard)" }

    static func run(_ values: Values) throws(Failure) -> Int32 {
        try ReplaceCommand(values).run()
        return 0
    }

    private init(_ values: Values) throws(Failure) {
        if values[Self.empty] != values[Self.sources].isEmpty { throw .usage("name either a source directory or --empty") }
        let (isLocal, target): (Bool, String?) = (values[ifGiven: Tool.server] == nil, values[ifGiven: Self.into])
        if isLocal && target != nil { throw .usage("--into needs --server; a local cluster keeps its nodes in --data") }
        if !isLocal && target == nil && !values[Self.dryRun] {
            throw .usage("with --server, name a directory for the new nodes with --into")
        }
        // An invalid value must stop the command before it changes anything.
        if isLocal { _ = try UpgradeCommand.holdInEnvironment() }
        self.values = values
        service = try ShardService(values)
        directory = ClusterDirectory(target ?? values[Tool.data])
        guard let id = ClusterID(text: service.cluster.clusterID) else { unreachable("a known cluster has a valid ID") }
        clusterID = id
        let count: Int = service.cluster.settledShards.count
        if values[Self.number] >= count { throw .usage("there is no shard \(values[Self.number]): the last one is \(count - 1)") }
        lost = LostShard(
            ShardID(values[Self.number]), alsoLost: values[ifGiven: Self.alsoLost]?.numbers.map { ShardID($0) } ?? [],
            count: count,
            service)
        if lost.healthy.isEmpty { throw Failure("no other shard is left; use 'kvctl snapshot restore' or 'kvctl recover'") }
    }

    private func run() throws(Failure) {
        try requireDown()
        if values[Self.dryRun] {
            let report: ReplacementReport = try build().report
            let text: String = report.text + "this was a dry run; nothing was changed\n"
            return Report(report.fields + ["dryRun": true], text: text).print(values)
        }
        try makeDirectory(directory.path)
        let (report, places): (ReplacementReport, [String]) = try replace()
        let fields: Fields = report.fields + ["dryRun": false, "directories": places]
        if service.isLocal {
            try waitUntilServing()
            return Report(fields, text: "shard \(shard) serves again; take a new snapshot\n").print(values)
        }
        let text: String =
            "the other shards now accept only these data directories:\n" + places.map { "    \($0)\n" }.joined()
            + "Stop the old nodes of shard \(shard). Copy each directory to its node's machine, and start kvd on it with the usual\n"
            + "options; --peers must list exactly these nodes for shard \(shard). The shard then joins by itself.\n"
        Report(fields, text: text).print(values)
    }

    private func requireDown() throws(Failure) {
        let leader: Int?
        do throws(Failure) { leader = try lost.leader() } catch {
            if error.cause != .noLeader { throw error }
            throw Failure("\(error.message)\nAll other shards must serve. If one of them is lost too, name it with --also-lost")
        }
        guard let leader else { return }
        throw Failure(
            "shard \(shard) is running, with node \(leader) as its leader; nothing was changed. If an earlier 'shard replace' was "
                + "interrupted, it needs nothing more. To replace the shard anyway, stop its nodes first")
    }

    /// Returns the new data directories.
    private func replace() throws(Failure) -> (ReplacementReport, [String]) {
        let lock: Int32 = try directory.lock()
        defer { close(lock) }
        if service.isLocal {
            _ = ClusterCommands.stop(directory, try directory.file().nodes(in: shard), isShown: !isQuiet)
        } else if !isAbsent(output) {
            throw Failure("'\(output)' holds a finished replacement. Start its nodes, or pass another --into to begin again")
        }
        let (machine, members, report): (StateMachine, ShardMembers, ReplacementReport) = try build()
        let files: ReplacementFiles = try ReplacementFiles(in: directory.path, of: shard)
        let nodes: [NodeID] = members.members.map(\.id)
        do throws(Failure) {
            try files.write(machine, for: nodes, in: clusterID, isQuiet: isQuiet)
            try requireDown()
        } catch {
            try? files.removeContents()
            throw error
        }
        // The orders end the open transactions, so another attempt could not list them.
        if !isQuiet { Console.output(report.text) }
        for (other, order) in report.plan.orders(for: members) {
            do throws(Failure) { try lost.ask(other, "REPLACE", order.encoded) } catch {
                let open: String = isQuiet ? report.unfinished.text : ""
                throw Failure("\(error.message)\n\(open)The replacement is unfinished; run the command again")
            }
        }
        if service.isLocal { return (report, try start(from: files)) }
        try ReplacementFiles.move(files.path, to: output)
        try syncDirectory(directory.path)
        return (report, nodes.map { "\(output)/node-\($0)" })
    }

    private func build() throws(Failure) -> (machine: StateMachine, members: ShardMembers, report: ReplacementReport) {
        var source: ReplacementSource?
        if !values[Self.empty] {
            source = try ReplacementSource(values[Self.sources], of: shard, in: clusterID, isQuiet: isQuiet)
        }
        let descriptions: [ShardDescription] = try lost.descriptions()
        let plan: ReplacementPlan
        do throws(ReplacementPlan.Refusal) {
            plan = try ReplacementPlan(replacing: shard, healthy: descriptions, source: source?.machine)
        } catch { throw Failure("can't replace shard \(shard): \(error.reason)") }
        if plan.slots.shardCount != service.cluster.settledShards.count {
            throw Failure("a shard is being added or removed; finish that first, or run the command again")
        }
        if let doubt = source?.doubt(plan) {
            if !values[Self.allowPartial] && !values[Self.dryRun] { throw Failure("\(doubt), or continue with --allow-partial") }
            Console.error("warning: \(doubt)\n")
        }
        let reached = source.map { (origin: $0.origin, index: $0.machine.appliedIndex, time: $0.machine.time) }
        let listings: [ShardListing] = try ShardListing.all(in: try service.ask(lost.healthy[0], ["KV.SHARDS"]))
        let identity: UInt64 = SystemClock.entropy() | 1
        // No shard has held as many elections as there have been seconds.
        let term: Term = Term(UInt64(clamping: SystemClock.wall().milliseconds / 1000))
        let (machine, account): (StateMachine, KeyAccount) = plan.build(identity: identity, term: term, commands: .standard) {
            other in
            listings.filter { $0.shard == other }.flatMap(\.members).sorted { $0.id < $1.id }.map {
                ShardMembers.Member(id: NodeID(UInt32($0.id)), address: $0.peer)
            }
        }
        // A pause that still holds comes with the settings.
        machine.dropPause()
        try account.requireBalance("Nothing was replaced; use another source, or restore the whole cluster")
        let report: ReplacementReport = ReplacementReport(plan: plan, source: reached, account: account)
        if source != nil && !report.emptySlots.isEmpty && !values[Self.allowPartial] && !values[Self.dryRun] {
            throw Failure(
                "the source lacks \(counted(report.emptySlots.count, "slot")) that moved to shard \(shard) later "
                    + "(\(report.emptySlots.summary)). Use a newer source, restore the whole cluster, or accept the loss of their "
                    + "keys with --allow-partial")
        }
        return (machine, ShardMembers(shard: shard, identity: identity, index: .zero, members: try members(plan)), report)
    }

    /// The new nodes have the IDs of the old ones, so that their options and certificates stay valid.
    private func members(_ plan: ReplacementPlan) throws(Failure) -> [ShardMembers.Member] {
        let local: [ShardMembers.Member] = service.cluster.nodes(in: shard).map {
            ShardMembers.Member(id: NodeID(UInt32($0.id)), address: service.isLocal ? "\($0.peer)" : "")
        }
        let members: [ShardMembers.Member] = service.isLocal ? local : plan.storedMembers(of: shard)?.members ?? local
        if members.isEmpty { throw Failure("the other shards don't know the nodes of shard \(shard)") }
        return members
    }

    // MARK: a local cluster

    /// The old directories keep their names, and `cluster.json` switches to the new ones at once.
    private func start(from files: ReplacementFiles) throws(Failure) -> [String] {
        var cluster: ClusterFile = try directory.file().withHoldOfEnvironment()
        for index in cluster.nodes.indices where cluster.shard(ofNode: cluster.nodes[index].id) == shard {
            let id: Int = cluster.nodes[index].id
            let name: String = directory.unusedName(ofNode: id)
            try ReplacementFiles.move(files.directory(of: NodeID(UInt32(id))), to: "\(directory.path)/\(name)")
            cluster.nodes[index].directory = name
        }
        rmdir(files.path)
        try syncDirectory(directory.path)
        try directory.write(cluster)
        let server: String = try ClusterDirectory.serverPath()
        for node in cluster.nodes(in: shard) { _ = try directory.start(node, in: cluster, server: server) }
        return cluster.nodes(in: shard).map(directory.directory)
    }

    private func waitUntilServing() throws(Failure) {
        do throws(Failure) {
            // A new shard answers only once it has heard from all others. Until then it may also reject this user.
            var problem: String = ""
            _ = try service.wait(orFail: problem) { () throws(Failure) -> Bool? in
                do throws(Failure) { try service.ask(shard, ["KV.SHARD", "STATUS"]) } catch {
                    problem = error.message
                    return nil
                }
                return true
            }
            _ = try service.wait(orFail: "not all other shards have a link to its leader") { () throws(Failure) -> Bool? in
                for other in lost.healthy {
                    let listed = try service.ask(other, ["KV.SHARDS"]).elements?.dropFirst(shard.rawValue).first
                    if listed?.number(named: "leader") ?? 0 == 0 || listed?.number(named: "available") != 1 { return nil }
                }
                return true
            }
        } catch {
            let log: String = try directory.file().nodes(in: shard).prefix(1).map { directory.logTail(of: $0) }.joined()
            throw Failure("shard \(shard) was replaced, but does not serve yet: \(error.message)\n\(log)")
        }
    }
}
