import ArgumentParsing
import Client
import Database

/// Adds and removes the last shard of a cluster. Both can be repeated after an interruption.
struct ShardResize {
    let service: ShardService
    let values: Values

    /// Checks the cluster if this is its second shard, and makes it sharded.
    func prepare(for shard: ShardID) throws(Failure) {
        let first: ShardProgress = try service.progress(of: .first)
        if shard.rawValue > first.shardCount { throw .usage("the next shard has the number \(first.shardCount), not \(shard)") }
        if shard.rawValue < first.shardCount || first.shardCount > 1 { return }
        try ShardCheck.require(service, values)
        // ENABLE is permanent, so don't begin what a missing node would keep from finishing.
        if !first.isSharded { try waitForMembers(isSharded: false) }
        try service.ask(.first, ["KV.SHARD", "ENABLE"])
        if !first.isSharded && !values[Tool.json] { Console.output("the cluster is sharded now; this is permanent\n") }
        try waitForMembers(isSharded: true)
    }

    /// A node that has not applied ENABLE would answer SCAN and FLUSHALL for shard 0 alone.
    private func waitForMembers(isSharded: Bool) throws(Failure) {
        var problem: String = ""
        _ = try service.wait(orFail: "every node must take part when the second shard is added, but \(problem)") {
            () throws(Failure) -> Bool? in
            for member in try service.listings()[0].members {
                problem = "node \(member.id) has not applied KV.SHARD ENABLE"
                do throws(Failure) {
                    if try service.progress(ofNode: member.id).isSharded || !isSharded { continue }
                } catch {
                    problem = "node \(member.id) does not: \(error.message)"
                    service.rediscover()
                }
                return nil
            }
            return true
        }
    }

    /// Adds a shard whose nodes are running, and waits until it accepts slots.
    func add(_ shard: ShardID) throws(Failure) {
        try service.ask(.first, ["KV.SHARD", "ADD", "\(shard)"])
        service.rediscover()
        _ = try service.wait(orFail: "shard \(shard) was added, but not all other shards have confirmed it; see 'kvctl status'") {
            () throws(Failure) -> Bool? in
            let progress: ShardProgress = try service.progress(of: shard)
            if progress.isLeaving { throw Failure("shard \(shard) is being removed; finish that first") }
            return progress.acceptsSlots ? true : nil
        }
    }

    /// Empties and removes the last shard. Returns the JSON fields of the result.
    ///
    /// - Parameter willLeave: called when the shard is empty.
    func remove(_ shard: ShardID, willLeave: () throws(Failure) -> Void = {}) throws(Failure) -> [(String, String)] {
        let count: Int = try service.progress(of: .first).shardCount
        if shard.rawValue > count { throw .usage("there is no shard \(shard): the last one is \(count - 1)") }
        if shard.rawValue < count - 1 { throw .usage("only the last shard can be removed, which is shard \(count - 1)") }
        let runner: MoveRunner = MoveRunner(service, values)
        // A shard that is leaving may stop responding at any moment.
        let isMember: Bool = shard.rawValue < count ? try !service.progress(of: shard).isLeaving : false
        let all: [ShardProgress] = isMember ? try runner.settled() : []
        let needsMoves: Bool = all.count == shard.rawValue + 1 && !all[shard.rawValue].slots.isEmpty
        let sizes: SlotSizes = try SlotSizes(of: needsMoves ? all : [], service, isShown: runner.isShown)
        let moves: [PlannedMove] =
            needsMoves ? RebalancePlanner(slots: all.map(\.slots), bytes: sizes.bytes).emptyLastShard() : []
        let fields: [(String, String)] = [("shard", "\(shard)")] + (try runner.run(moves, sizes: sizes))
        if values[ShardOptions.dryRun] { return fields }
        try willLeave()
        if isMember { try service.ask(shard, ["KV.SHARD", "REMOVE"]) }
        _ = try service.wait(
            orFail: "shard \(shard) is empty, but still finishes transactions or waits for clients to confirm popped elements; "
                + "keep its nodes running, and run the command again"
        ) { () throws(Failure) -> Bool? in
            for other in 0..<shard.rawValue where try service.progress(of: ShardID(other)).shardCount > shard.rawValue {
                return nil
            }
            return true
        }
        return fields
    }
}
