import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Applications parse INFO, KV.STATUS and MEMORY STATS, so field names, their order and the value formats must stay stable.
@Suite struct InfoFieldTests {
    /// Replies from the leader of three nodes, with every number replaced by 0.
    private static func replies(to commands: [String]) throws -> String {
        let cluster = try MiniCluster(3) { options in
            options.server.clientAddress = "127.0.0.1"
            options.server.clientPort = UInt16(7000 + options.id.rawValue)
            for index in options.members.indices { options.members[index].address = "127.0.0.1:\(7100 + index + 1)" }
        }
        let machine = cluster.machines[cluster.elect()]
        cluster.run(milliseconds: 100)
        let client = cluster.connect(machine)
        var text = ""
        for command in ["SET key value EX 100", "GET key", "INCR key"] + commands {
            cluster.send(command + "\r\n", client, machine)
            cluster.run(milliseconds: 5)
            let reply = cluster.take(client, machine)
            if commands.contains(command) { text += reply }
        }
        return text.replacing("\r\n", with: "\n").replacing(#/run_id:[0-9a-f]+/#, with: "run_id:0").replacing(
            #/history_id:[0-9a-f-]+/#, with: "history_id:0"
        ).replacing(
            #/[0-9]+/#, with: "0"
        )
        .replacing(#/0\.0[KMG]\n/#, with: "0B\n")
    }

    @Test func infoKeepsItsFields() throws {
        let text = try InfoFieldTests.replies(to: ["INFO everything"])
        expectEqual(text, InfoFieldTests.info + "\n\n")
    }

    @Test func statusAndMemoryStatsKeepTheirFields() throws {
        // Names and values alternate. A string is preceded by its length, and an integer by a colon.
        let text = try InfoFieldTests.replies(to: ["KV.STATUS", "MEMORY STATS"])
        let lines = text.replacing("$0\n", with: "").replacing("*0\n", with: "*\n").split(separator: "\n")
        // The report has only the fields that are not 0.
        let shown = lines.map { $0.contains(";role=leader") ? "…" : $0 }.joined(separator: " ")
        expectEqual(shown, InfoFieldTests.status.split(separator: "\n").joined(separator: " "))
    }

    private static let status = """
        * id :0 incarnation :0 cluster-id 0 cluster-version :0 held-cluster-version :0 version 0.0.0 report …
        role leader term :0 leader :0 commit-index :0 applied-index
        :0 last-index :0 durable-index :0 log-bytes :0 connected-clients :0 keys :0 used-memory :0 uptime-seconds :0
        proposals-waiting-bytes :0 standing whole peer-0-match :0 peer-0-active :0 peer-0-match :0 peer-0-active :0 drained :0
        moves-leaders :0 *
        total.allocated :0 startup.allocated :0 replication.backlog :0 clients.slaves :0 clients.normal :0
        cluster.links :0 aof.buffer :0 lua.caches :0 functions.caches :0 overhead.total :0 keys.count :0
        keys.bytes-per-key :0 dataset.bytes :0 allocator.resident :0 fragmentation 0
        """

    private static let info = """
        $0
        # Server
        redis_version:0.0.0
        coracle_version:0.0.0
        redis_git_sha0:0
        redis_git_dirty:0
        redis_build_id:0
        redis_mode:standalone
        os:Linux
        arch_bits:0
        monotonic_clock:POSIX monotonic
        multiplexing_api:epoll
        process_id:0
        run_id:0
        tcp_port:0
        server_time_usec:0
        uptime_in_seconds:0
        uptime_in_days:0
        hz:0
        configured_hz:0
        executable:
        config_file:
        io_threads_active:0

        # Clients
        connected_clients:0
        cluster_connections:0
        maxclients:0
        client_recent_max_input_buffer:0
        client_recent_max_output_buffer:0
        blocked_clients:0
        total_blocking_keys:0
        tracking_clients:0
        pubsub_clients:0
        watching_clients:0
        total_watched_keys:0
        clients_in_timeout_table:0
        total_blocking_keys_on_nokey:0

        # Memory
        used_memory:0
        used_memory_human:0B
        used_memory_rss:0
        used_memory_rss_human:0B
        used_memory_peak:0
        used_memory_peak_human:0B
        used_memory_peak_perc:0.0%
        used_memory_dataset:0
        total_system_memory:0
        total_system_memory_human:0B
        used_memory_lua:0
        used_memory_lua_human:0B
        used_memory_scripts:0
        used_memory_scripts_human:0B
        number_of_cached_scripts:0
        number_of_functions:0
        number_of_libraries:0
        maxmemory:0
        maxmemory_human:0B
        maxmemory_policy:noeviction
        node_memory_limit_bytes:0
        node_memory_used_bytes:0
        node_buffer_bytes:0
        node_buffer_limit_bytes:0
        mem_free_bytes:0
        mem_command_limit_bytes:0
        mem_reply_limit_bytes:0
        mem_pop_limit_bytes:0
        mem_growth_limit_bytes:0
        writes_refused_for_memory:0
        memory_warning:
        mem_fragmentation_ratio:0.0
        mem_fragmentation_bytes:-0
        mem_not_counted_for_evict:0
        mem_keys_bytes:0
        mem_pubsub_history_bytes:0
        mem_once_replies_bytes:0
        mem_once_replies_limit_bytes:0
        once_replies:0
        once_compact_ids:0
        once_promised_window_seconds:0
        once_held_window_seconds:0
        once_reply_window_seconds:0
        mem_outboxes_bytes:0
        mem_subscriptions_bytes:0
        mem_subscriber_positions_bytes:0
        mem_blocked_commands_bytes:0
        mem_watches_bytes:0
        mem_scripts_bytes:0
        mem_cross_shard_bytes:0
        mem_slot_move_bytes:0
        mem_other_state_bytes:0
        mem_allocator:libc
        active_defrag_running:0
        lazyfree_pending_objects:0

        # Persistence
        loading:0
        async_loading:0
        current_cow_peak:0
        current_cow_size:0
        current_save_keys_processed:0
        current_save_keys_total:0
        rdb_changes_since_last_save:0
        rdb_bgsave_in_progress:0
        rdb_last_save_time:0
        rdb_last_bgsave_status:ok
        rdb_last_bgsave_time_sec:-0
        rdb_current_bgsave_time_sec:-0
        rdb_saves:0
        aof_enabled:0
        aof_rewrite_in_progress:0
        aof_rewrite_scheduled:0
        aof_last_bgrewrite_status:ok
        aof_last_write_status:ok
        aof_current_size:0
        aof_pending_bio_fsync:0
        aof_delayed_fsync:0
        state_file_bytes:0
        state_file_index:0
        log_first_index:0
        state_file_fetch:
        state_files_installed:0
        storage_warning:
        access_warning:

        # Stats
        total_connections_received:0
        total_commands_processed:0
        instantaneous_ops_per_sec:0
        total_net_input_bytes:0
        total_net_output_bytes:0
        instantaneous_input_kbps:0.0
        instantaneous_output_kbps:0.0
        rejected_connections:0
        expired_keys:0
        expired_subkeys:0
        evicted_keys:0
        oom_refusals:0
        dropped_keyspace_events:0
        evicted_clients:0
        total_eviction_exceeded_time:0
        current_eviction_exceeded_time:0
        keyspace_hits:0
        keyspace_misses:0
        pubsub_channels:0
        pubsub_patterns:0
        pubsubshard_channels:0
        latest_fork_usec:0
        total_forks:0
        tracking_total_keys:0
        tracking_total_items:0
        tracking_total_prefixes:0
        client_output_buffer_limit_disconnections:0
        total_error_replies:0
        total_reads_processed:0
        total_writes_processed:0
        acl_access_denied_auth:0
        acl_access_denied_cmd:0
        acl_access_denied_key:0
        acl_access_denied_channel:0

        # Replication
        role:master
        connected_slaves:0
        slave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0,node=0
        slave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0,node=0
        master_failover_state:no-failover
        master_replid:0
        master_replid0:0
        master_repl_offset:0
        second_repl_offset:-0
        repl_backlog_active:0
        repl_backlog_size:0
        repl_backlog_first_byte_offset:0
        repl_backlog_histlen:0

        # CPU
        used_cpu_sys:0.0
        used_cpu_user:0.0
        used_cpu_sys_main_thread:0.0
        used_cpu_user_main_thread:0.0

        # Modules
        module:name=ReJSON,ver=0
        module:name=search,ver=0
        module:name=bf,ver=0

        # Errorstats
        errorstat_ERR:count=0

        # Cluster
        cluster_enabled:0

        # Keyspace
        db0:keys=0,expires=0,avg_ttl=0,subexpiry=0

        # Coracle
        node_id:0
        incarnation:0
        machine:
        zone:
        drained:0
        moves_leaders:0
        cluster_id:0
        history_id:0
        cluster_version:0
        held_cluster_version:0
        standing:whole
        diverged:0
        digest_conflict:0
        digest_checks:0
        digest_checked_index:0
        digest_mismatches:0
        raft_role:leader
        raft_term:0
        raft_leader:0
        raft_commit_index:0
        raft_applied_index:0
        raft_last_index:0
        raft_durable_index:0
        leaderships:0
        log_bytes:0
        turns:0
        entries_proposed:0
        entry_bytes_proposed:0
        entries_applied:0
        commands_applied:0
        reads:0
        read_requests:0
        read_consistency:linearizable
        lease_held:0
        lease_read_batches:0
        lease_read_fallbacks:0
        local_read_batches:0
        local_read_fallbacks:0
        polls:0
        poll_misses:0
        proposals_forwarded:0
        proposals_waiting_bytes:0
        oldest_request_seconds:0
        oldest_disk_write_seconds:0
        peer_frames_in:0
        peer_frames_out:0
        disk_mode:inline
        disk_direct:0
        disk_writes:0
        disk_bytes_written:0
        socket_reads:0
        socket_writes:0
        short_writes:0
        tls_connections:0
        connections_without_tls:0
        handshake_failures:0
        certificate_expiry_timestamp_seconds:0
        change_streams:0
        change_entries:0
        changes_lost:0
        change_backlog_bytes:0
        change_lag_seconds:0
        change_entries_unread:0
        search_indexes:0
        search_index_bytes:0
        search_indexes_oversized:0
        import_active:0
        import_connected:0
        import_started_timestamp_seconds:0
        import_last_batch_timestamp_seconds:0
        last_backup_timestamp_seconds:0
        links_by_certificate:0
        links_by_secret:0
        waits:0
        queue_p0_usec:0
        queue_p0_usec:0
        queue_max_usec:0
        replication_p0_usec:0
        replication_p0_usec:0
        replication_max_usec:0

        # Commandstats
        cmdstat_get:calls=0,usec=0,usec_per_call=0.0,rejected_calls=0,failed_calls=0
        cmdstat_incr:calls=0,usec=0,usec_per_call=0.0,rejected_calls=0,failed_calls=0
        cmdstat_set:calls=0,usec=0,usec_per_call=0.0,rejected_calls=0,failed_calls=0

        # Latencystats
        latency_percentiles_usec_get:p0=0.0,p0=0.0,p0.0=0.0
        latency_percentiles_usec_incr:p0=0.0,p0=0.0,p0.0=0.0
        latency_percentiles_usec_set:p0=0.0,p0=0.0,p0.0=0.0
        """
}
