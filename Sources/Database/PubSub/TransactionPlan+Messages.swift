extension TransactionPlan {
    /// The shards whose scripts may publish a message of which neither shard 0 nor the client's node knows at the time of the reply.
    /// The home reports its messages before the reply, and a shard sends its messages to shard 0 before its own answer.
    package var shardsThatMayPublishLate: [ShardID] {
        if home == .first { return [] }
        var found: ShardSet = ShardSet()
        for step in steps where step.command.runsScript || step.command.kind == .once {
            if case .shard(let shard)? = step.place, shard != home, shard != .first { found.insert(shard) }
        }
        return found.shards
    }
}
