import Base
import Consensus
import Database
import DistributedSnapshot
import Health
import Storage

// The INFO sections about a node's files, its peers and its role in the cluster.
extension InfoSection {
    static let persistence = InfoSection(
        name: "persistence",
        metrics: [
            .constant("loading", "0"), .constant("async_loading", "0"), .constant("current_cow_peak", "0"),
            .gauge("current_cow_size", "Extra memory, in bytes, held for the state file (Raft snapshot) being written.") {
                $0.files.writing?.record.pendingBytes ?? 0
            },
            .gauge("current_save_keys_processed", "Keys written so far to the state file in progress.") {
                $0.files.writing?.record.keysDone ?? 0
            },
            .gauge("current_save_keys_total", "Total keys to write to the state file in progress.") {
                $0.files.writing?.record.keysTotal ?? 0
            },
            .gauge("rdb_changes_since_last_save", "Changes to the data since the latest state file.") {
                Int($0.machine.changes - min($0.files.changesAtSave, $0.machine.changes))
            },
            .gauge("rdb_bgsave_in_progress", "1 while a state file is being written.") {
                $0.files.writing == nil ? 0 : 1
            },
            .gauge("rdb_last_save_time", "Unix time, in seconds, of the latest save; without one, of the node's start.") {
                Int($0.node.lastSaveSeconds)
            },
            .text("rdb_last_bgsave_status", "Result of the last attempt to write a state file: `ok` or `err`.") {
                $0.saves.lastSucceeded ? "ok" : "err"
            },
            .gauge("rdb_last_bgsave_time_sec", "Seconds taken to write the last state file; -1 before the first.") {
                $0.saves.lastDuration.map { Int($0.rawValue / 1_000_000_000) } ?? -1
            },
            .gauge("rdb_current_bgsave_time_sec", "Seconds spent on the state file in progress; -1 if there is none.") {
                source in
                source.files.writing.map { Int((source.node.now.instant - $0.began).rawValue / 1_000_000_000) } ?? -1
            },
            .counter("rdb_saves", "State files written.") { $0.saves.count },
            .constant("aof_enabled", "1"), .constant("aof_rewrite_in_progress", "0"), .constant("aof_rewrite_scheduled", "0"),
            .constant("aof_last_bgrewrite_status", "ok"), .constant("aof_last_write_status", "ok"),
            .gauge("aof_current_size", "Size of the Raft log on disk, in bytes.") { $0.log.diskBytes },
            .constant("aof_pending_bio_fsync", "0"), .constant("aof_delayed_fsync", "0"),
            .gauge("state_file_bytes", "Size of the latest state file, in bytes.") { $0.files.newest?.byteCount ?? 0 },
            .gauge("state_file_index", "Last log index included in the latest state file.") {
                Int(($0.files.newest?.index ?? .zero).rawValue)
            },
            .gauge("log_first_index", "First log index that has not been compacted.") {
                Int($0.raft.log.baseIndex.next.rawValue)
            },
            .text("state_file_fetch", "Progress of the state file that this node is fetching from another, if any.") {
                $0.files.fetching?.progressText ?? ""
            },
            .counter("state_files_installed", "State files received from other nodes and installed.") {
                $0.statistics.stateFilesInstalled
            },
            .text("storage_warning", "Warning about the node's files, disk or clock, if any.") {
                $0.node.storageWarning
            },
            .text("access_warning", "Warning if the node accepts remote clients without a password.") {
                $0.node.users.warning
            },
        ])

    /// The fields that a node adds to the replication section when it reports itself as a replica. It still accepts writes, and
    /// its reads are never stale.
    static let replicaMetrics: [Metric] = [
        .text("master_host", "Host of the leader's cluster port.") { $0.master?.host ?? "" },
        .gauge("master_port", "The leader's cluster port.") { Int($0.master?.port ?? 0) },
        .constant("master_link_status", "up"), .constant("master_sync_in_progress", "0"),
        .gauge("slave_repl_offset", "Raft commit index.") { Int($0.raft.commitIndex.rawValue) },
        .constant("slave_priority", "100"), .constant("slave_read_only", "0"),
    ]

    static let replication = InfoSection(
        name: "replication",
        metrics: [
            .text("role", "`master`. On the cluster port, followers report `slave`, and add `master_host` and related fields.") {
                $0.master == nil ? "master" : "slave"
            },
            .gauge("connected_slaves", "Connected peers of this shard that the client can reach; 0 if `role` is `slave`.") {
                $0.others.count
            },
            .rows("slave", "Per connected peer: its client address and the last log index it is known to have.") { source in
                source.others.enumerated().map { index, other in
                    var columns: [(name: String, value: Metric.Value)] = [
                        ("ip", .text(other.address.host)), ("port", .integer(Int64(other.address.port))),
                        ("state", .text("online")),
                    ]
                    if let offset = other.offset {
                        columns += [("offset", .integer(Int64(offset.rawValue))), ("lag", .integer(0))]
                    }
                    return Metric.Row("\(index)", columns + [("node", .integer(Int64(other.id.rawValue)))])
                }
            },
            .constant("master_failover_state", "no-failover"),
            // The replication id is the cluster id. There is no previous id, and no backlog other than the log.
            .text("master_replid", "Cluster ID, followed by the shard number in 8 hexadecimal digits (0 if unsharded).") {
                "\($0.node.options.clusterID)" + String(hexadecimal: UInt($0.node.ownShard.rawValue), digits: 8)
            },
            .constant("master_replid2", String(repeating: "0", count: 40)),
            .gauge("master_repl_offset", "Raft commit index.") {
                Int($0.raft.commitIndex.rawValue)
            },
            .constant("second_repl_offset", "-1"), .constant("repl_backlog_active", "0"), .constant("repl_backlog_size", "0"),
            .constant("repl_backlog_first_byte_offset", "0"), .constant("repl_backlog_histlen", "0"),
        ])

    static let coracle = InfoSection(
        name: "coracle",
        metrics: [
            .gauge("node_id", "ID of this node.") { Int($0.node.id.rawValue) },
            .gauge("incarnation", "Number that identifies this node process; it changes on every restart.") {
                Int(clamping: $0.node.context.incarnation.rawValue)
            },
            .text("machine", "The node's machine: `--machine`, or else the host that it announces.") {
                $0.node.options.server.listeners.location.machine
            },
            .text("zone", "The node's `--zone`, if it has one.") { $0.node.options.location.zone },
            .gauge("drained", "1 from KV.TRANSFER-LEADER DRAIN until KV.TRANSFER-LEADER UNDRAIN.") {
                $0.node.spreader.isDrained ? 1 : 0
            },
            .gauge("moves_leaders", "1 unless the node runs with `--move-leaders off`.") {
                $0.node.options.leaders.movesLeaders ? 1 : 0
            },
            .text("cluster_id", "Cluster ID, in hexadecimal.") { "\($0.node.options.clusterID)" },
            .text(
                "history_id",
                "The random ID of this shard's data, a hyphen, and the ID of the data that it was restored from: 0 if it began empty, 1 if it is older than such IDs."
            ) { $0.machine.historyID.text },
            .gauge(
                "cluster_version", "Active cluster version: the highest that all nodes of this shard support, unless it is held."
            ) {
                Int($0.machine.clusterVersion.rawValue)
            },
            .gauge("held_cluster_version", "The cluster version at which an upgrade is held; 0 without a hold.") {
                Int($0.node.upgrader.heldVersion?.rawValue ?? 0)
            },
            .text("standing", "`returning` while the node resyncs after data loss or divergence, otherwise `whole`.") {
                $0.raft.isResyncing || $0.node.replica.isDiverged ? "returning" : "whole"
            },
            .gauge("diverged", "1 while the node refuses commands because its digest differed from the majority's.") {
                $0.node.replica.isDiverged ? 1 : 0
            },
            .gauge("digest_conflict", "1 while replicas report different counters, or different digests without a majority.") {
                $0.node.digests.conflict == nil ? 0 : 1
            },
            .counter("digest_checks", "Digest comparisons in which a majority agreed with this node.") {
                $0.node.digests.confirmedCount
            },
            .gauge("digest_checked_index", "Log index of the latest successful digest comparison.") {
                Int($0.node.digests.confirmedIndex.rawValue)
            },
            .counter("digest_mismatches", "Times this node saw any node's digest differ from the majority's.") {
                $0.node.digests.mismatchCount
            },
            .text("raft_role", "Raft role: `leader`, `follower` or `candidate`.") { Metric.text($0.raft.role) },
            .gauge("raft_term", "Current Raft term.") { Int($0.raft.term.rawValue) },
            .gauge("raft_leader", "Node ID of the leader; 0 if no leader is known.") { Int($0.raft.leader?.rawValue ?? 0) },
            .gauge("raft_commit_index", "Highest log index known to be committed.") {
                Int($0.raft.commitIndex.rawValue)
            },
            .gauge("raft_applied_index", "Highest log index applied to the data.") { Int($0.machine.appliedIndex.rawValue) },
            .gauge("raft_last_index", "Index of the last entry in this node's log.") { Int($0.raft.lastIndex.rawValue) },
            .gauge("raft_durable_index", "Highest log index that is durable on this node's disk.") {
                Int($0.raft.durableIndex.rawValue)
            },
            .counter("leaderships", "Times this node became leader.") { $0.statistics.leaderships },
            .gauge("log_bytes", "Size of the Raft log on disk, in bytes.") { $0.log.diskBytes },
            .counter("turns", "Event-loop iterations (turns).") { $0.statistics.turns },
            .counter("entries_proposed", "Log entries this node appended as leader, except no-op and membership entries.") {
                $0.statistics.entriesProposed
            },
            .counter("entry_bytes_proposed", "Bytes of the log entries counted in entries_proposed.") {
                $0.statistics.entryBytesProposed
            },
            .counter("entries_applied", "Log entries applied.") { $0.statistics.entriesApplied },
            .counter("commands_applied", "Commands applied from the log: those of any node's clients, and internal ones.") {
                $0.statistics.commandsApplied
            },
            .counter("reads", "Reads that this node served outside the log, also for other shards' nodes.") {
                $0.statistics.reads
            },
            .counter("read_requests", "Read-index requests; each confirms leadership for a batch of reads.") {
                $0.statistics.readRequests
            },
            .text("read_consistency", "The cluster's default for reads: `linearizable`, `lease` or `local`.") {
                $0.node.replica.readParameters.consistency.name.description
            },
            .gauge("lease_held", "1 if this node is the leader and holds a read lease.") {
                $0.raft.holdsLease(at: $0.node.now.instant) ? 1 : 0
            },
            .counter("lease_read_batches", "Batches of lease reads, from any node, that this leader granted under its lease.") {
                $0.raft.lease.hits
            },
            .counter("lease_read_fallbacks", "Batches of lease reads that this leader confirmed with a quorum instead.") {
                $0.raft.lease.misses
            },
            .counter("local_read_batches", "Batches of local reads that this node answered without the leader.") {
                $0.statistics.localReadBatches
            },
            .counter("local_read_fallbacks", "Batches of local reads that needed a read index to meet their staleness bound.") {
                $0.statistics.localReadFallbacks
            },
            .counter("polls", "Writes that were tried on the read path, because they probably change nothing.") {
                $0.statistics.polls
            },
            .counter("poll_misses", "Polls that then went through the log.") { $0.statistics.pollMisses },
            .counter("proposals_forwarded", "Commands forwarded to the leader.") { $0.statistics.proposalsForwarded },
            .gauge("proposals_waiting_bytes", "Bytes of commands proposed but not yet applied.") {
                $0.node.proposer.queue.bytes
            },
            .gauge("oldest_request_seconds", "Age of the oldest unanswered request, other than a deliberate wait.") {
                $0.node.requests.longestWait.wholeSeconds
            },
            .gauge("oldest_disk_write_seconds", "Age of the oldest unfinished write to the log.") {
                $0.node.diskWatch.waitSeconds
            },
            .counter("peer_frames_in", "Frames received from peers.") { $0.statistics.peerFramesIn },
            .counter("peer_frames_out", "Frames sent to peers.") { $0.statistics.peerFramesOut },
            .text(
                "disk_mode", "How the log is written: asynchronously by the kernel, `inline` by the event loop, or by a `thread`."
            ) {
                $0.driver.diskMode.rawValue
            },
            .gauge("disk_direct", "1 if log writes bypass the page cache (O_DIRECT).") { $0.driver.isDiskDirect ? 1 : 0 },
            .counter("disk_writes", "Durable (fsynced) writes to the log.") { $0.driver.diskWrites },
            .counter("disk_bytes_written", "Bytes written to the log, state files and snapshot parts.") {
                $0.driver.diskBytesWritten
            },
            .counter("socket_reads", "Socket reads.") { $0.driver.reads },
            .counter("socket_writes", "Socket writes.") { $0.driver.writes },
            .counter("short_writes", "Socket writes that were only partly accepted.") { $0.driver.shortWrites },
            .counter("tls_connections", "TLS connections, on all ports.") { $0.driver.tlsConnections },
            .counter("connections_without_tls", "Plaintext client connections accepted while TLS is optional.") {
                $0.driver.connectionsWithoutTLS
            },
            .counter("handshake_failures", "Connections that failed the TLS handshake or peer authentication.") {
                $0.driver.handshakeFailures
            },
            .gauge("certificate_expiry_timestamp_seconds", "Unix time when the node's certificate expires; 0 without one.") {
                Int(($0.driver.certificateExpiry?.milliseconds ?? 0) / 1000)
            },
            .gauge("change_streams", "The rules of KV.CHANGES.") { $0.machine.changeStreams.ruleCount },
            .counter("change_entries", "Entries appended to the change streams in this shard.") {
                $0.dataStatistics.changeEntries
            },
            .counter(
                "changes_lost",
                "Entries that could not be stored, or were trimmed or evicted before a consumer group had read them."
            ) {
                $0.dataStatistics.lostChanges
            },
            .gauge("change_backlog_bytes", "The entries that wait in this shard for their change streams.") {
                $0.machine.memory.storedBytes(of: .changes)
            },
            .gauge("change_lag_seconds", "The age of the oldest of those entries.") { $0.node.changeLagSeconds },
            .gauge("change_entries_unread", "The largest lag of a consumer group of a change stream in this shard.") {
                $0.machine.changeStreams.unreadCount
            },
            .gauge("search_indexes", "The indexes of FT.CREATE.") { $0.machine.search.catalog.all(.index).count },
            .gauge("search_index_bytes", "The memory of this node's search indexes.") {
                $0.machine.local.search.engine?.memoryBytes ?? 0
            },
            .gauge("search_indexes_oversized", "Search indexes that don't fit into this node's memory.") {
                $0.machine.local.search.engine?.oversizedCount ?? 0
            },
            .gauge("import_active", "1 during a live import from Redis, while clients can't write.") {
                $0.machine.isImporting ? 1 : 0
            },
            .gauge("import_connected", "1 if a live import is active, has not failed, and has stored a batch in the last 30 s.") {
                $0.machine.importState.hasImporter(at: $0.node.now.wall.milliseconds) ? 1 : 0
            },
            .gauge("import_started_timestamp_seconds", "Unix time when the active live import began; 0 without one.") {
                Int($0.machine.importState.startTime / 1000)
            },
            .gauge("import_last_batch_timestamp_seconds", "Unix time of the active live import's last batch; 0 without one.") {
                Int($0.machine.importState.lastBatchTime / 1000)
            },
            .gauge(
                "last_backup_timestamp_seconds",
                "Unix time of the schedule's last verified snapshot. Without a schedule, of the newest snapshot whose part was "
                    + "downloaded from this node since it started. 0 if there is none."
            ) {
                let newest: SnapshotID? = $0.node.backupRecord.map { SnapshotID($0.snapshot) } ?? $0.node.archive.newestFetched
                return Int((newest?.milliseconds ?? 0) / 1000)
            },
            .gauge("links_by_certificate", "Peer links authenticated with a TLS certificate.") { source in
                source.node.peerLinks.count { $0.isOpen && $0.authenticatedPeer?.by == .certificate }
            },
            .gauge("links_by_secret", "Peer links authenticated with the cluster secret.") { source in
                source.node.peerLinks.count { $0.isOpen && $0.authenticatedPeer?.by == .secret }
            },
            .counter("waits", "Times the event loop polled for events.") { $0.driver.waits },
            .times("disk_write", "Latency of a durable (fsynced) log write.") { $0.driver.diskWriteTime },
            .times("turn", "Duration of one event-loop iteration (turn).") { $0.driver.turnTime },
            .times("queue", "Time that the first command of a log entry waits on the leader.") { $0.statistics.queueTime },
            .times("replication", "Commit latency on the leader, from proposing an entry to committing it.") {
                $0.statistics.replicationTime
            },
            .times("reply_hold", "Time that replies are held back during a strict snapshot.") { $0.statistics.holdTime },
        ])

    /// Metrics that INFO does not show.
    static let metricsOutsideInfo: [Metric] = [
        .gauge("keys", "Keys in all databases.") { source in (0..<16).reduce(0) { $0 + source.machine.keyCount($1) } },
        .gauge("client_buffer_bytes", "Memory used by client input and output buffers, in bytes.") { source in
            source.node.clients.all.reduce(0) { $0 + $1.input.capacity + $1.output.capacity }
        },
        .gauge("link_buffer_bytes", "Memory used by peer output buffers, in bytes.") { source in
            source.node.peerLinks.reduce(0) { $0 + $1.output.capacity }
        },
        .gauge("buffer_bytes", "Memory used by client and peer buffers, in bytes.") { source in
            source.node.clients.all.reduce(0) { $0 + $1.input.capacity + $1.output.capacity }
                + source.node.peerLinks.reduce(0) { $0 + $1.output.capacity }
        },
        .gauge("bytes_per_key", "`used_memory` divided by the number of keys.") { source in
            let keys = (0..<16).reduce(0) { $0 + source.machine.keyCount($1) }
            return keys == 0 ? 0 : source.machine.usedMemory / keys
        },
        .gauge("nothing", "Always 0, for Redis fields that have no equivalent.") { _ in 0 },
        .gauge("disk_room_bytes", "Free disk space, in bytes.") { Int(clamping: $0.node.space.own.free) },
        .gauge("disk_reserve_bytes", "Disk space the node reserves to keep operating, in bytes.") {
            Int(clamping: $0.node.space.own.needed)
        },
        .rows("link", "Per peer in this shard: 1 if this node is connected to it.") { source in
            source.node.transport.peers.map { peer in
                Metric.Row("\(peer.id)", [("open", .integer(source.node.transport.openLink(to: peer.id) == nil ? 0 : 1))])
            }
        },
        .text("health_report", "The input from this node to the findings of `kvctl`. Its format may change.") {
            $0.node.report.text
        },
        .text("standing_reason", "Why the node is resyncing (`standing` is `returning`).") {
            $0.raft.isResyncing ? $0.node.rejoin.lossReason : $0.node.divergenceWarning ?? ""
        },
        .rows("peer", "Per peer, on the leader only: its match index and whether it responded recently.") {
            $0.raft.peers.map {
                Metric.Row(
                    "\($0.peer)",
                    [("match", .integer(Int64($0.matchIndex.rawValue))), ("active", .integer($0.recentActive ? 1 : 0))])
            }
        },
    ]
}

extension Metric {
    static func text(_ role: Role) -> String {
        switch role {
        case .leader: "leader"
        case .follower: "follower"
        case .preCandidate, .candidate: "candidate"
        }
    }
}
