import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Transfer

/// `kvctl snapshot restore --until` for a sharded cluster: restores every shard to one causal time, and checks that they fit together.
struct ShardedArchiveRestore {
    /// What was restored for one shard. It does not keep the state.
    private struct Shard {
        let snapshot: ScheduledSnapshot
        let index: LogIndex
        let keys: Int
        let bytes: Int
        let leftOut: [ArchiveRecovery.ListedCommand]
    }

    private enum Outcome {
        case written(ClusterFile)
        /// The new cluster would complete a flush that this shard has begun by this entry.
        case openFlush(ShardID, LogIndex)
    }

    private static let leftOutMax: Int = 10
    /// `--until latest` warns if the archives end further apart.
    private static let spreadMax: Int64 = 5_000_000

    private let backup: ClusterBackup
    private let time: WallTime
    private var shards: [Shard] = []
    private var account: KeyAccount = KeyAccount()
    private var startHint: String = ""

    static func run(_ backup: ClusterBackup, _ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        var time: WallTime = try time(of: point, shard: values[ifGiven: Tool.shard], in: backup)
        while true {
            var restore: ShardedArchiveRestore = ShardedArchiveRestore(backup: backup, time: time)
            let path: String = values[Tool.data]
            switch try restore.write(to: RestoreTarget(path), values, allowsOpenFlush: point == .endOfLog) {
            case .written(let cluster):
                Console.output(values[Tool.json] ? restore.json(cluster, path) : restore.text(cluster, path))
                return 0
            case .openFlush(let home, let index): time = try restore.timeBeforeFlush(in: home, through: index)
            }
        }
    }

    /// A shard executes a flush, and writes its audit line, some entries after the client's request has reached the home shard.
    private func timeBeforeFlush(in home: ShardID, through index: LogIndex) throws(Failure) -> WallTime {
        let problem: String = "a FLUSHALL, FLUSHDB or SWAPDB was under way, and the new cluster would complete it"
        for archive in try backup.archives(of: home).reversed() {
            guard let request = try archive.lastEntry(with: TransactionSummary.flushCommands, through: index),
                let requested = try archive.causalTime(after: request.previous), requested <= time
            else { continue }
            Console.error(
                "at \(CommandText.text(time)) \(problem). Restoring to the moment before it was sent instead: "
                    + "--shard \(home) --until-index \(request.previous)\n")
            return WallTime(microseconds: requested.microseconds - 1)
        }
        throw failure(problem + ". Choose an earlier point")
    }

    private init(backup: ClusterBackup, time: WallTime) { (self.backup, self.time) = (backup, time) }

    private static func time(of point: PointInTimeRecovery.Target, shard: Int?, in backup: ClusterBackup) throws(Failure)
        -> WallTime
    {
        if case .index(let index) = point {
            guard let shard else { throw .usage("each shard has its own log; name the shard of --until-index with --shard") }
            return try backup.time(through: index, of: ShardID(shard))
        }
        if shard != nil { throw .usage("all shards are restored together; use --shard only with --until-index") }
        if case .time(let time) = point { return time }
        let ends: [(shard: ShardID, time: WallTime)] = try backup.ends().sorted { $0.time < $1.time }
        let (first, last): (WallTime, WallTime) = (ends[0].time, ends[ends.count - 1].time)
        if last.microseconds - first.microseconds > spreadMax {
            Console.error(
                "the archive of shard \(ends[0].shard) ends at \(CommandText.text(first)), so the other shards' writes up to "
                    + "\(CommandText.text(last)) are left out. To keep them, use 'kvctl shard replace \(ends[0].shard)' instead\n"
            )
        }
        if let newest = backup.snapshots.first(where: { $0.shards.count == $0.shardCount }),
            newest.parts.allSatisfy({ $0.base.time.microseconds - first.microseconds > spreadMax })
        {
            Console.error(
                "the log archive ends at \(CommandText.text(first)), but '\(newest.path)' is newer. To keep its writes, restore it "
                    + "without --until\n")
        }
        // Only a later entry proves that an archive is complete.
        return WallTime(microseconds: first.microseconds - 1)
    }

    private mutating func write(to target: RestoreTarget, _ values: Values, allowsOpenFlush: Bool) throws(Failure) -> Outcome {
        let clusterID: ClusterID = try ClusterUp.generateClusterID()
        var across: CrossShardVerification = CrossShardVerification()
        var cluster: ClusterFile?
        // Shard 0 says which shards the cluster had at that time.
        var identities: [UInt64?] = [nil]
        while shards.count < identities.count {
            let state: ClusterBackup.State = try backup.state(
                of: ShardID(shards.count), identity: identities[shards.count], at: .time(time), isQuiet: values[Tool.json])
            let machine: StateMachine = state.machine
            if !allowsOpenFlush && TransactionSummary(machine)?.hasOpenFlush == true {
                return .openFlush(ShardID(shards.count), machine.appliedIndex)
            }
            if shards.isEmpty, let first = machine.shard {
                identities = first.record.slots.shards.map { first.members(of: $0)?.identity }
            }
            if machine.shard?.record.slots.shardCount ?? 1 != identities.count {
                throw failure("a shard was being added or removed. Choose a time that is a second earlier or later")
            }
            let request = ClusterFile.Request(
                nodes: values[ifGiven: Tool.restoredNodes] ?? state.header.configuration.voters.count, shards: identities.count,
                clientPort: values[ifGiven: Tool.clientPort], peerPort: values[ifGiven: Tool.peerPort])
            let layout: ClusterFile = if let cluster { cluster } else { try ClusterFile(request, clusterID: clusterID) }
            cluster = layout
            across.add(machine)
            let bytes: Int = try target.writeShard(
                machine, of: layout, clusterID: clusterID, stateBytes: machine.usedMemory, isQuiet: values[Tool.json])
            let keys: Int = (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }
            shards.append(
                Shard(snapshot: state.snapshot, index: machine.appliedIndex, keys: keys, bytes: bytes, leftOut: state.leftOut))
        }
        if let problem = across.checks.flatMap(\.problems).first {
            throw failure(
                "the shards don't fit together: \(problem). That happens while a shard is being replaced, or has a cluster "
                    + "version below 6. Choose another time, or restore a snapshot without --until")
        }
        guard let cluster else { unreachable("a cluster has at least one shard") }
        try target.finish(cluster)
        account = target.account
        startHint = target.startHint
        return .written(cluster)
    }

    // MARK: output

    private func failure(_ reason: String) -> Failure {
        Failure("can't restore '\(backup.path)' to \(CommandText.text(time)): \(reason)")
    }

    private var keys: Int { shards.reduce(0) { $0 + $1.keys } }
    private var bytes: Int { shards.reduce(0) { $0 + $1.bytes } }

    /// The first commands of all shards, in causal order.
    private var leftOut: [(shard: ShardID, listed: ArchiveRecovery.ListedCommand)] {
        let all: [(shard: ShardID, listed: ArchiveRecovery.ListedCommand)] = shards.indices.flatMap { number in
            shards[number].leftOut.map { (ShardID(number), $0) }
        }
        return Array(all.sorted { $0.listed.time < $1.listed.time }.prefix(Self.leftOutMax))
    }

    private func text(_ cluster: ClusterFile, _ path: String) -> String {
        var text: String = "restored cluster \(backup.clusterID) to \(CommandText.text(time)): "
        text += "\(counted(shards.count, "shard")), \(counted(keys, "key"))\n"
        for (number, shard) in shards.enumerated() {
            text +=
                "shard \(number): through entry \(shard.index), \(counted(shard.keys, "key")), from '\(shard.snapshot.path)'\n"
        }
        if !leftOut.isEmpty {
            text += "the first commands that were left out:\n"
            for (shard, listed) in leftOut {
                text += "  " + CommandText.line(listed.command, index: listed.index, time: listed.time, shard: shard)
            }
            text += "list them all:\n"
            for (number, shard) in shards.enumerated() where !shard.leftOut.isEmpty {
                text +=
                    "  kvctl log inspect --full --shard \(number) --from-index \(shard.index.next) \(shellWord(backup.path))\n"
            }
        }
        text += account.text + "\n"
        text += "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), "
        return text + "\(byteSize(Int64(bytes)))\n" + startHint
    }

    private func json(_ cluster: ClusterFile, _ path: String) -> String {
        let list: [String] = shards.enumerated().map { number, shard in
            JSON.object([
                ("shard", "\(number)"), ("snapshot", JSON.string("\(shard.snapshot.id)")), ("index", "\(shard.index)"),
                ("keys", "\(shard.keys)"),
            ])
        }
        let first: [String] = leftOut.map { CommandText.json($1.command, index: $1.index, time: $1.time, shard: $0) }
        return JSON.object([
            ("directory", JSON.string(path)), ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
            ("oldCluster", JSON.string("\(backup.clusterID)")), ("time", "\(time.milliseconds)"), ("shards", JSON.list(list)),
            ("keys", "\(keys)"), ("bytes", "\(bytes)"), ("leftOut", JSON.object([("first", JSON.list(first))])), account.field,
        ]) + "\n"
    }
}
