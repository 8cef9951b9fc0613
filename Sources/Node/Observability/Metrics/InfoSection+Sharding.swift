import Base
import Database

extension InfoSection {
    /// Only a sharded node reports it.
    static let sharding = InfoSection(
        name: "sharding",
        metrics: [
            .gauge("shard_id", "Number of this node's shard. Only a sharded node has this section.") {
                $0.node.ownShard.rawValue
            },
            .gauge("shards", "Number of shards in the cluster.") { $0.node.context.topology.slots.shardCount },
            .gauge("shards_available", "Shards for whose keys this node accepts commands.") {
                $0.node.shards.count(where: \.isAvailable)
            },
            .counter("shard_commands_forwarded", "Commands on keys or channels that this node forwarded to another shard.") {
                $0.statistics.commandsForwardedToShards
            },
            .counter(
                "shard_commands_executed",
                "Commands that this node executed for the clients of any node: its shard's writes, and the reads that it served."
            ) { $0.statistics.clientCommandsApplied + $0.statistics.reads },
            .gauge("shard_waiting_bytes", "Bytes of commands that this node holds for other shards.") {
                $0.node.endpoints.sessions.reduce(0) { $0 + $1.bytes }
            },
            .gauge("shard_feed_bytes", "Bytes of replies and messages kept until the nodes of other shards confirm them.") {
                $0.machine.feeds?.byteCount ?? 0
            },
            .gauge("shard_outbox_messages", "Messages from this shard that other shards have not acknowledged.") {
                $0.machine.shard?.outboxes.messageCount ?? 0
            },
            .counter(
                "cross_shard_transactions", "Commands and transactions across shards that this node's clients started with locks."
            ) {
                $0.statistics.crossShardTransactions
            },
            .counter("cross_shard_reads", "Reads and read-only transactions across shards that this node tried without locks.") {
                $0.statistics.crossShardReads
            },
            .counter("cross_shard_read_fallbacks", "Those of them that needed locks, because a key was locked or kept changing.")
            {
                $0.statistics.crossShardReadFallbacks
            },
            .counter(
                "cross_shard_groups", "Transactions in which this node combined its clients' concurrent writes across shards."
            ) {
                $0.statistics.writeGroups
            },
            .counter("cross_shard_group_fallbacks", "Those of them that were refused, so that the writes were sent one by one.") {
                $0.statistics.writeGroupFallbacks
            },
            .counter("pipeline_runs", "Groups of pipelined commands that this node sent to several shards at once.") {
                $0.statistics.pipelineRuns
            },
            .counter("pipeline_run_fallbacks", "Those of them that ended early, because of a lock, a move or a limit.") {
                $0.statistics.pipelineRunFallbacks
            },
            .counter("cross_shard_commits", "Transactions across shards that this shard coordinated and committed.") {
                $0.dataStatistics.transactionsCommitted
            },
            .counter("cross_shard_aborts", "Those that it aborted: for a watched key, a limit or a timeout.") {
                $0.dataStatistics.transactionsAborted
            },
            .gauge("cross_shard_open", "Transactions across shards that this shard is coordinating.") {
                $0.machine.shard?.transactions.openCount ?? 0
            },
            .gauge("shard_locks", "Keys and hash tags that are locked in this shard.") {
                $0.machine.shard?.transactions.lockCount ?? 0
            },
            .gauge("shard_parked_commands", "Commands that are waiting for a lock in this shard.") {
                $0.machine.shard?.transactions.parkedCount ?? 0
            },
            .counter("shard_lock_waits", "Commands and transactions that had to wait for a lock in this shard.") {
                $0.dataStatistics.lockWaits
            },
            .counter("shard_lock_wait_usec", "Total time that they waited, in microseconds.") {
                $0.dataStatistics.lockWaitMicroseconds
            },
            .counter("shard_lock_conflicts", "How often a transaction of this shard met a lock, and had to lock shard by shard.")
            {
                $0.dataStatistics.lockConflicts
            },
            .counter("shard_lock_timeouts", "Commands and transactions that were refused after cross-shard-timeout-ms.") {
                $0.dataStatistics.lockTimeouts
            },
            .gauge("shard_causal_lead_ms", "How far this shard's causal time is ahead of this node's clock, in milliseconds.") {
                Int(max(0, $0.machine.causalTime.milliseconds - $0.node.context.now.wall.milliseconds))
            },
            .gauge("shard_rolled_back", "1 if this shard has returned from an older copy of its disks, and so serves no clients.")
            {
                $0.node.replica.isRolledBack ? 1 : 0
            },
            .gauge("shard_replaced", "1 if the cluster has replaced this shard, and its nodes must be stopped.") {
                $0.node.replica.shardFault == .replaced ? 1 : 0
            },
            .gauge("shard_slots", "Slots that this shard owns.") {
                $0.machine.shard.map { $0.record.slots.slots(of: $0.record.shard).count } ?? 0
            },
            .gauge("shard_moving_slots", "Slots in the move that this shard is in; 0 if it is in none.") {
                $0.machine.shard.map { $0.moves.isIdle ? 0 : $0.moves.move.slots.count } ?? 0
            },
            .counter("shard_slots_moved_out", "Slots that this shard has given to another.") {
                $0.dataStatistics.slotsMovedOut
            },
            .counter("shard_slots_moved_in", "Slots that it has taken over.") { $0.dataStatistics.slotsMovedIn },
            .counter("shard_moves_aborted", "Moves out of this shard that were aborted.") {
                $0.dataStatistics.movesAborted
            },
            .counter(
                "shard_commands_bounced", "Commands that this shard sent back, for a moving slot or for lack of reply memory."
            ) {
                $0.dataStatistics.commandsBounced
            },
            .counter("shard_commands_resent", "Such commands that this node has sent again.") { $0.statistics.commandsResent },
            .gauge("shard_refused_nodes", "Nodes of other shards, such as removed ones, that were refused in the last 10 s.") {
                source in
                let context: NodeContext = source.node.context
                return context.peerRejections.recent(at: context.now.instant).count {
                    $0.hello?.sender.shard ?? context.id.shard != context.id.shard
                }
            },
            .gauge("shards_unreachable", "Other shards whose leader does not answer this node.") {
                $0.node.unreachableShards.count
            },
            .rows(
                "shard_unreachable",
                "Per such shard: for how many milliseconds, to how many of its nodes this one is linked, and why."
            ) { source in
                source.node.unreachableShards.map { (shard: UnreachableShard) -> Metric.Row in
                    let milliseconds: UInt64 = (source.node.context.now.instant - shard.since).rawValue / 1_000_000
                    let bytes: [UInt8] = shard.reason.utf8.filter { $0 >= 0x20 && !",=".utf8.contains($0) }
                    return Metric.Row(
                        "\(shard.shard)",
                        [
                            ("ms", .integer(Int64(clamping: milliseconds))), ("linked", .integer(Int64(shard.nodes))),
                            ("reason", .text(String(decoding: bytes, as: UTF8.self))),
                        ])
                }
            },
            .rows("shard", "Per shard: 1 if it is available, and the node ID of its leader (0 if none is known).") { source in
                source.node.shards.map {
                    Metric.Row(
                        "\($0.shard)",
                        [("available", .integer($0.isAvailable ? 1 : 0)), ("leader", .integer(Int64($0.leader?.rawValue ?? 0)))])
                }
            },
        ])

    /// The sections that a node has, in the order of `all`.
    static func all(of node: NodeView) -> [InfoSection] {
        node.shardLinks == nil ? all.filter { $0.name != sharding.name } : all
    }
}
