import ArgumentParsing
import Base
import Client
import Database
import Glibc

/// `kvctl cluster add-shard` and `remove-shard`. They hold the directory's lock only briefly, so that a failed node can be
/// started while they wait for it.
enum ClusterShardResize {
    static func add(_ values: Values) throws(Failure) -> Int32 {
        let directory: ClusterDirectory = ClusterDirectory(values[Tool.data])
        let (before, server): (ClusterFile, String) = (try directory.file(), try ClusterDirectory.serverPath())
        let shard: ShardID = ShardID(before.settledShards.count)
        if shard.rawValue == ShardID.countMax { throw .usage("a cluster has at most \(ShardID.countMax) shards") }
        let service: ShardService = try ShardService(values)
        if !before.isLastShardPending, case let count = try service.progress(of: .first).shardCount, count != shard.rawValue {
            let advice: String = count < shard.rawValue ? "run 'kvctl cluster remove-shard' first" : "use 'kvctl shard add'"
            throw Failure("the cluster has \(counted(count, "shard")), but its cluster.json lists \(shard); \(advice)")
        }
        // Find free ports before the cluster changes for good.
        let grown: ClusterFile = try (before.isLastShardPending ? before : grown(before, in: directory, values))
            .withHoldOfEnvironment()
        let resize: ShardResize = ShardResize(service: service, values: values)
        let (isNew, nodes): (Bool, [ClusterFile.Node]) = (try resize.check(shard), grown.nodes(in: shard))
        let fields: Fields = ["shard": shard, "nodes": nodes.map { ["id": $0.id, "client": $0.client] as Fields }]
        let place: String = "shard \(shard) on \(nodes.map { "\($0.client)" }.joined(separator: ", "))"
        if values[ShardOptions.dryAdd] {
            Report(fields + ["dryRun": true], text: "would add \(place); nothing was changed\n").print(values)
            return 0
        }
        try update(directory) { cluster throws(Failure) in
            if cluster != before { throw Failure("another kvctl has changed the cluster meanwhile; try again") }
            cluster = grown
            try directory.write(grown)
            for node in grown.nodes(in: shard) where directory.process(of: node) == nil {
                _ = try directory.start(node, in: grown, server: server)
            }
        }
        var log: String { nodes.prefix(1).map { "\nnode \($0.id): \(directory.logTail(of: $0))" }.joined() }
        do throws(Failure) { if isNew { try resize.reach(shard, asking: nodes.first?.client) } } catch {
            let failure: Failure = Failure(error.message + log)
            // An earlier run may have proposed the shard already.
            if before.isLastShardPending { throw failure }
            try update(directory) { cluster in
                if cluster != grown { return }
                _ = ClusterCommands.stop(directory, nodes, isShown: false)
                cluster = before
            }
            throw failure
        }
        do throws(Failure) { try resize.add(shard) } catch {
            throw Failure(
                "\(error.message)\nRun the command again, or give up with '\(directory.tool) cluster remove-shard'\(log)")
        }
        try update(directory) { $0.isLastShardPending = false }
        Report(fields, text: "added \(place); give it slots with '\(directory.tool) shard rebalance'\n").print(values)
        return 0
    }

    /// The nodes' data directories are left for the operator to delete.
    static func remove(_ values: Values) throws(Failure) -> Int32 {
        let directory: ClusterDirectory = ClusterDirectory(values[Tool.data])
        guard let count = try directory.file().shardCount else { throw .usage("shard 0 is the only shard and can't be removed") }
        let (shard, isDryRun): (ShardID, Bool) = (ShardID(count - 1), values[ShardOptions.dryRun])
        let resize: ShardResize = ShardResize(service: try ShardService(values), values: values)
        let fields: Fields = try resize.remove(shard) { () throws(Failure) in
            try update(directory) { $0.isLastShardPending = true }
        }
        var paths: [String] = []
        if !isDryRun {
            try update(directory) { cluster throws(Failure) in
                if cluster.shardCount != count { throw Failure("another kvctl has changed the cluster meanwhile") }
                paths = cluster.nodes(in: shard).map(directory.directory)
                _ = ClusterCommands.stop(directory, cluster.nodes(in: shard), isShown: false)
                cluster.removeLastShard()
            }
        }
        let text: String = "removed shard \(shard); you can delete \(paths.map { "'\($0)'" }.joined(separator: ", "))\n"
        Report(fields + ["directories": paths], text: isDryRun ? "" : text).print(values)
        return 0
    }

    /// The cluster with a pending shard on the next free ports.
    private static func grown(_ cluster: ClusterFile, in directory: ClusterDirectory, _ values: Values) throws(Failure)
        -> ClusterFile
    {
        var grown: ClusterFile = cluster
        grown.appendShard()
        for _ in 0..<(values[ifGiven: ShardOptions.nodes] ?? cluster.nodes(in: .first).count) {
            let (client, peer): (Address, Address) = try ClusterResize.freeAddresses(grown)
            // A removed shard had the same IDs, and its directories may still exist.
            grown.appendNode(client: client, peer: peer, directory: directory.unusedName)
        }
        try grown.requireDistinctListeners()
        for node in grown.nodes.dropFirst(cluster.nodes.count) { try grown.requireFreeListeners(of: node) }
        return grown
    }

    /// Changes `cluster.json` under the lock, for which it waits up to a minute.
    private static func update(_ directory: ClusterDirectory, _ change: (inout ClusterFile) throws(Failure) -> Void)
        throws(Failure)
    {
        let lock: Int32 = try directory.lock(until: monotonicNow() + .milliseconds(60_000))
        defer { close(lock) }
        var cluster: ClusterFile = try directory.file()
        try change(&cluster)
        if try cluster != directory.file() { try directory.write(cluster) }
    }
}
