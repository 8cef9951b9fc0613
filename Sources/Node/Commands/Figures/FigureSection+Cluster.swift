import Base
import Consensus
import Database
import Storage

// What a node says of its files, of the others, and of its part in the cluster.
extension FigureSection {
    static let persistence = FigureSection(
        name: "persistence",
        figures: [
            .constant("loading", "0"), .constant("async_loading", "0"), .constant("current_cow_peak", "0"),
            .gauge("current_cow_size", "bytes of memory that exist only because of the state file that is being written") {
                $0.files.writing?.record.pendingBytes ?? 0
            },
            .gauge("current_save_keys_processed", "keys that are in it already") {
                $0.files.writing?.record.keysDone ?? 0
            },
            .gauge("current_save_keys_total", "keys that it will have") { $0.files.writing?.record.keysTotal ?? 0 },
            .gauge("rdb_changes_since_last_save", "changes of the state since the newest state file") {
                Int($0.machine.changes - min($0.files.changesAtSave, $0.machine.changes))
            },
            .gauge("rdb_bgsave_in_progress", "whether a state file is being written") {
                $0.files.writing == nil ? 0 : 1
            },
            .gauge("rdb_last_save_time", "when the newest one was written, in seconds since 1970") {
                Int($0.node.lastSaveSeconds)
            },
            .text("rdb_last_bgsave_status", "whether the last one could be written: `ok` or `err`") {
                $0.files.lastSucceeded ? "ok" : "err"
            },
            .gauge("rdb_last_bgsave_time_sec", "seconds that it took; -1 before the first") {
                $0.files.lastDuration.map { Int($0.rawValue / 1_000_000_000) } ?? -1
            },
            .gauge("rdb_current_bgsave_time_sec", "seconds since the one that is being written was begun; -1 when there is none")
            {
                source in
                source.files.writing.map { Int((source.node.now.instant - $0.began).rawValue / 1_000_000_000) } ?? -1
            },
            .counter("rdb_saves", "state files that were written") { $0.files.saves },
            .constant("aof_enabled", "1"), .constant("aof_rewrite_in_progress", "0"), .constant("aof_rewrite_scheduled", "0"),
            .constant("aof_last_bgrewrite_status", "ok"), .constant("aof_last_write_status", "ok"),
            .gauge("aof_current_size", "bytes of the log on disk") { $0.log.diskBytes },
            .constant("aof_pending_bio_fsync", "0"), .constant("aof_delayed_fsync", "0"),
            .gauge("state_file_bytes", "bytes of the newest state file") { $0.files.newest?.byteCount ?? 0 },
            .gauge("state_file_index", "the last entry of the log that is in it") {
                Int(($0.files.newest?.index ?? .zero).rawValue)
            },
            .gauge("log_first_index", "the first entry that is still in the log") {
                Int($0.raft.log.baseIndex.next.rawValue)
            },
            .counter("state_files_installed", "state files of other nodes that took the place of this node's state") {
                $0.statistics.stateFilesInstalled
            },
            .text("storage_warning", "what is wrong with the node's files or its clock; empty when all is well") {
                $0.node.storageWarning
            },
            .text("access_warning", "says so when anybody on the network is let in without a password; else empty") {
                $0.node.accessWarning
            },
        ])

    static let replication = FigureSection(
        name: "replication",
        figures: [
            .constant("role", "master"),
            .gauge("connected_slaves", "other nodes that are linked and that the asking client can reach") {
                $0.others.count
            },
            .rows("slave", "of each of them: where it takes clients, and up to where it is known to have the log") { source in
                source.others.enumerated().map { index, other in
                    var columns: [(name: String, value: Figure.Value)] = [
                        ("ip", .text(other.address.host)), ("port", .integer(Int64(other.address.port))),
                        ("state", .text("online")),
                    ]
                    if let offset = other.offset {
                        columns += [("offset", .integer(Int64(offset.rawValue))), ("lag", .integer(0))]
                    }
                    return Figure.Row("\(index)", columns + [("node", .integer(Int64(other.id.rawValue)))])
                }
            },
            .constant("master_failover_state", "no-failover"),
            // The history that is replicated has the cluster's name; there is none before it and no backlog beside the log.
            .text("master_replid", "the cluster's number, with 8 zeros") {
                "\($0.node.options.clusterID)" + String(repeating: "0", count: 8)
            },
            .constant("master_replid2", String(repeating: "0", count: 40)),
            .gauge("master_repl_offset", "the last entry that is known to be committed") {
                Int($0.raft.commitIndex.rawValue)
            },
            .constant("second_repl_offset", "-1"), .constant("repl_backlog_active", "0"), .constant("repl_backlog_size", "0"),
            .constant("repl_backlog_first_byte_offset", "0"), .constant("repl_backlog_histlen", "0"),
        ])

    static let coracle = FigureSection(
        name: "coracle",
        figures: [
            .gauge("node_id", "the node's number") { Int($0.node.id.rawValue) },
            .gauge("incarnation", "the number of this run of the node") { Int(clamping: $0.node.incarnation.rawValue) },
            .text("cluster_id", "the cluster's number, in hexadecimal") { "\($0.node.options.clusterID)" },
            .gauge("cluster_version", "by which rules the cluster works: the newest ones that all nodes know") {
                Int($0.machine.clusterVersion.rawValue)
            },
            .text("standing", "`whole`, or `returning` while the node resyncs after data loss or divergence") {
                $0.raft.isReturning || $0.node.isDiverged ? "returning" : "whole"
            },
            .gauge("diverged", "1 while the node refuses commands because its digest differed from the majority's") {
                $0.node.isDiverged ? 1 : 0
            },
            .gauge("digest_conflict", "1 while replicas report different digests and none has a majority") {
                $0.node.group.digests.conflict == nil ? 0 : 1
            },
            .counter("digest_checks", "digest comparisons in which a majority agreed with this node") {
                $0.node.group.digests.confirmedCount
            },
            .gauge("digest_checked_index", "the log index of the latest of them") {
                Int($0.node.group.digests.confirmedIndex.rawValue)
            },
            .counter("digest_mismatches", "digests of any node that this node saw differ from the majority's") {
                $0.node.group.digests.mismatchCount
            },
            .text("raft_role", "`leader`, `follower` or `candidate`") { Figure.text($0.raft.role) },
            .gauge("raft_term", "the term") { Int($0.raft.term.rawValue) },
            .gauge("raft_leader", "the node that leads; 0 when none is known") { Int($0.raft.leader?.rawValue ?? 0) },
            .gauge("raft_commit_index", "the last entry of the log that is known to be committed") {
                Int($0.raft.commitIndex.rawValue)
            },
            .gauge("raft_applied_index", "the last one that was applied") { Int($0.machine.appliedIndex.rawValue) },
            .gauge("raft_last_index", "the last one that the node has") { Int($0.raft.lastIndex.rawValue) },
            .gauge("raft_durable_index", "the last one that is on its disk") { Int($0.raft.durableIndex.rawValue) },
            .counter("leaderships", "times that the node became the leader") { $0.statistics.leaderships },
            .gauge("log_bytes", "bytes of the log on disk") { $0.log.diskBytes },
            .counter("turns", "turns of the node") { $0.statistics.turns },
            .counter("entries_proposed", "entries that it appended as the leader") { $0.statistics.entriesProposed },
            .counter("entry_bytes_proposed", "their bytes") { $0.statistics.entryBytesProposed },
            .counter("entries_applied", "entries that were applied") { $0.statistics.entriesApplied },
            .counter("commands_applied", "commands in them, whoever's they were") { $0.statistics.commandsApplied },
            .counter("reads", "reads of its clients") { $0.statistics.reads },
            .counter("read_requests", "times that it had the leadership confirmed for them") { $0.statistics.readRequests },
            .counter("proposals_forwarded", "batches of commands that went to the leader") { $0.statistics.proposalsForwarded },
            .gauge("proposals_waiting_bytes", "bytes of commands that are not yet seen applied") {
                $0.node.group.proposals.bytes
            },
            .counter("peer_frames_in", "frames from other nodes") { $0.statistics.peerFramesIn },
            .counter("peer_frames_out", "frames to other nodes") { $0.statistics.peerFramesOut },
            .text("disk_mode", "who writes the log: the kernel while the loop goes on, the loop itself (`inline`), or a `thread`")
            {
                $0.driver.diskMode.rawValue
            },
            .gauge("disk_direct", "whether that goes past the page cache") { $0.driver.isDiskDirect ? 1 : 0 },
            .counter("disk_writes", "durable writes to the log") { $0.driver.diskWrites },
            .counter("disk_bytes_written", "their bytes") { $0.driver.diskBytesWritten },
            .counter("socket_reads", "reads from sockets") { $0.driver.reads },
            .counter("socket_writes", "writes to sockets") { $0.driver.writes },
            .counter("short_writes", "writes that the socket did not take whole") { $0.driver.shortWrites },
            .counter("tls_connections", "connections with TLS, on all ports") { $0.driver.tlsConnections },
            .counter("connections_without_tls", "connections of clients without TLS where it is optional") {
                $0.driver.connectionsWithoutTLS
            },
            .counter("handshake_failures", "connections that failed at TLS or at the proof of membership") {
                $0.driver.handshakeFailures
            },
            .gauge("certificate_expiry_timestamp_seconds", "when the node's certificate expires; 0 without one") {
                Int(($0.driver.certificateExpiry?.milliseconds ?? 0) / 1000)
            },
            .gauge("links_by_certificate", "links with nodes that have proven themselves with TLS") { source in
                source.node.links.values.count { $0.isOpen && $0.proven?.by == .certificate }
            },
            .gauge("links_by_secret", "links with nodes that have proven themselves with the secret") { source in
                source.node.links.values.count { $0.isOpen && $0.proven?.by == .secret }
            },
            .counter("waits", "waits for events") { $0.driver.waits },
            .times("disk_write", "a durable write to the log") { $0.driver.diskWriteTime },
            .times("turn", "a turn") { $0.driver.turnTime },
            .times("queue", "from a command's being ready on the leader to its entry") { $0.statistics.queueTime },
            .times("replication", "from an entry's proposal to its commit, on the leader") { $0.statistics.replicationTime },
            .times("reply_hold", "replies that wait for a strict snapshot") { $0.statistics.holdTime },
        ])

    /// What INFO does not show.
    static let besides: [Figure] = [
        .gauge("keys", "keys of all databases") { source in (0..<16).reduce(0) { $0 + source.machine.keyCount($1) } },
        .gauge("client_buffer_bytes", "memory for input and output of clients") { source in
            source.node.clients.values.reduce(0) { $0 + $1.input.capacity + $1.output.capacity }
        },
        .gauge("link_buffer_bytes", "memory for output to other nodes") { source in
            source.node.links.values.reduce(0) { $0 + $1.output.capacity }
        },
        .gauge("buffer_bytes", "both together") { source in
            source.node.clients.values.reduce(0) { $0 + $1.input.capacity + $1.output.capacity }
                + source.node.links.values.reduce(0) { $0 + $1.output.capacity }
        },
        .gauge("bytes_per_key", "`used_memory` by keys") { source in
            let keys = (0..<16).reduce(0) { $0 + source.machine.keyCount($1) }
            return keys == 0 ? 0 : source.machine.usedMemory / keys
        },
        .gauge("nothing", "what a node has none of") { _ in 0 },
        .gauge("disk_room_bytes", "bytes that the disk has left") { Int(clamping: $0.node.room.free) },
        .gauge("disk_reserve_bytes", "bytes that the node keeps back, to go on") { Int(clamping: $0.node.room.needed) },
        .rows("link", "of each other member: whether there is a connection with it") { source in
            source.node.peers.map { peer in
                Figure.Row("\(peer.id)", [("open", .integer(source.node.openLink(to: peer.id) == nil ? 0 : 1))])
            }
        },
        .text("standing_reason", "why the node is `returning`") {
            $0.raft.isReturning ? $0.node.standingReason : $0.node.divergenceWarning ?? ""
        },
        .rows("peer", "of each other node: up to where it is known to have the log, and whether it answers (leader only)") {
            $0.raft.peers.map {
                Figure.Row(
                    "\($0.peer)",
                    [("match", .integer(Int64($0.matchIndex.rawValue))), ("active", .integer($0.recentActive ? 1 : 0))])
            }
        },
    ]
}

extension Figure {
    static func text(_ role: Role) -> String {
        switch role {
        case .leader: "leader"
        case .follower: "follower"
        case .preCandidate, .candidate: "candidate"
        }
    }
}
