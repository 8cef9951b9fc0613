import Base
import Database

// The sections of Redis's INFO, with the fields that apply here.
extension InfoSection {
    static let server = InfoSection(
        name: "server",
        metrics: [
            .constant("redis_version", Version.redis),
            .text("coracle_version", "Coracle version.") { _ in Version.coracle },
            .constant("redis_git_sha1", "00000000"), .constant("redis_git_dirty", "0"), .constant("redis_build_id", "0"),
            .text(
                "redis_mode",
                "`cluster` on the cluster port, `sentinel` on the Sentinel port or after SENTINEL, otherwise `standalone`."
            ) {
                ($0.client?.mode.reported ?? .standalone).rawValue
            },
            .text("os", "Operating system.") { $0.node.options.server.operatingSystem },
            .text("arch_bits", "Architecture word size, in bits.") { $0.node.options.server.architecture },
            .constant("monotonic_clock", "POSIX monotonic"),
            .text("multiplexing_api", "Network backend, set by `kvd --network`: `io_uring` or `epoll`.") {
                $0.driver.network
            },
            .gauge("process_id", "Process ID.") { Int($0.node.options.server.processID) },
            .text("run_id", "40 hexadecimal digits that identify this process; they change on restart.") { $0.node.runID },
            .gauge("tcp_port", "Client port; on the cluster port or the Sentinel port, that port.") { source in
                let server: ServerInformation = source.node.options.server
                return Int(
                    server.listeners.address(of: source.client?.listener ?? .ordinary, ordinary: nil)?.port ?? server.clientPort)
            },
            .gauge("server_time_usec", "Unix time on this node (INFO reports it in microseconds).") {
                Int($0.node.now.wall.microseconds)
            },
            .gauge("uptime_in_seconds", "Uptime in seconds.") { $0.node.uptimeSeconds },
            .gauge("uptime_in_days", "Uptime in days.") { $0.node.uptimeSeconds / 86_400 },
            .constant("hz", "10"), .constant("configured_hz", "10"),
            .text("executable", "Path of the `kvd` binary.") { $0.node.options.server.executable },
            .text("config_file", "Path of the configuration file (`kvd --config`).") { $0.node.options.server.configurationPath },
            .gauge("io_threads_active", "1 if `kvd --io-threads` is above 1.") { $0.driver.threadCount > 1 ? 1 : 0 },
        ])

    static let clients = InfoSection(
        name: "clients",
        metrics: [
            .gauge("connected_clients", "Open client connections.") { $0.node.clients.count },
            .gauge("cluster_connections", "Open peer connections.") { $0.node.peerLinks.count },
            .gauge("maxclients", "Maximum number of client connections.") { $0.node.context.configuration.clientsMax },
            .gauge("client_recent_max_input_buffer", "Largest pending input of any client, in bytes.") { source in
                source.node.clients.all.reduce(0) { max($0, $1.input.count) }
            },
            .gauge("client_recent_max_output_buffer", "Largest pending output of any client, in bytes.") { source in
                source.node.clients.all.reduce(0) { max($0, $1.output.count) }
            },
            .gauge("blocked_clients", "Clients of this node waiting in a blocking command or CLIENT PAUSE.") { source in
                source.node.clients.all.count { $0.requests.wait?.isBlocking == true }
                    + source.node.pause.paused.count { source.node.clients[$0.rawValue] != nil }
            },
            .gauge("total_blocking_keys", "Keys that clients of any node are blocked on, in this shard.") {
                $0.machine.blockingKeyCount
            },
            .gauge("tracking_clients", "Clients with client-side caching (CLIENT TRACKING) enabled.") {
                $0.node.tracker.clientCount
            },
            .gauge("pubsub_clients", "Clients of this node that have a subscription.") { $0.node.subscribers.all.count },
            .gauge("watching_clients", "Clients of this node that watch keys.") {
                $0.node.clients.all.count(where: \.isWatching)
            },
            .gauge("total_watched_keys", "Watched keys that this node knows of, in this shard.") { $0.machine.watchedKeyCount },
            .gauge("clients_in_timeout_table", "Clients of this node that are blocked in this shard with a timeout.") {
                $0.node.pause.sleeping.count + $0.node.replicaWaits.countWithTimeout
                    + $0.machine.blockedWithTimeoutCount(at: $0.node.id)
            },
            .gauge("total_blocking_keys_on_nokey", "Keys whose deletion unblocks a client (XREADGROUP).") {
                $0.machine.unblockOnDeleteKeyCount
            },
        ])

    private static func memoryLimit(_ name: String, _ help: String, _ bytes: @escaping @Sendable (MemoryBudget) -> Int) -> Metric
    {
        .gauge(name, help + ", in bytes; 0 if the nodes' memory is unknown.") {
            $0.machine.memory.budget.workBytes == MemoryBudget.unlimited ? 0 : bytes($0.machine.memory.budget)
        }
    }

    static let memory = InfoSection(
        name: "memory",
        metrics: [
            .gauge("used_memory", "Memory used by the data, in bytes.") { $0.usedMemory },
            .text("used_memory_human", "`used_memory`, human-readable.") { Metric.human($0.usedMemory) },
            .gauge("used_memory_rss", "Resident memory (RSS) of the process, in bytes.") { $0.driver.residentBytes },
            .text("used_memory_rss_human", "`used_memory_rss`, human-readable.") { Metric.human($0.driver.residentBytes) },
            .gauge("used_memory_peak", "Peak memory used by the data since startup, in bytes.") { $0.memoryPeak },
            .text("used_memory_peak_human", "`used_memory_peak`, human-readable.") { Metric.human($0.memoryPeak) },
            .text("used_memory_peak_perc", "`used_memory` as a percentage of `used_memory_peak`.") {
                Metric.Value.ratio($0.usedMemory * 100, of: $0.memoryPeak).text + "%"
            },
            .gauge("used_memory_dataset", "Same as `used_memory`.") { $0.usedMemory },
            .gauge("total_system_memory", "Total RAM of the machine, in bytes.") { $0.driver.systemMemoryBytes },
            .text("total_system_memory_human", "`total_system_memory`, human-readable.") {
                Metric.human($0.driver.systemMemoryBytes)
            },
            .gauge("used_memory_lua", "Memory used by the Lua engine, in bytes.") { $0.scripts.engineBytes },
            .text("used_memory_lua_human", "`used_memory_lua`, human-readable.") { Metric.human($0.scripts.engineBytes) },
            .gauge("used_memory_scripts", "Size of script and function source code, in bytes.") { $0.scripts.sourceBytes },
            .text("used_memory_scripts_human", "`used_memory_scripts`, human-readable.") { Metric.human($0.scripts.sourceBytes) },
            .gauge("number_of_cached_scripts", "Scripts in the EVALSHA cache.") { $0.scripts.scripts },
            .gauge("number_of_functions", "Functions available to FCALL.") { $0.scripts.functions },
            .gauge("number_of_libraries", "Function libraries loaded.") { $0.scripts.libraries },
            .gauge("maxmemory", "Memory limit for the keys, in bytes; 0 means no limit.") { $0.memoryLimit },
            .text("maxmemory_human", "`maxmemory`, human-readable.") { Metric.human($0.memoryLimit) },
            .text("maxmemory_policy", "Eviction policy.") { $0.machine.memory.parameters.policy.name.description },
            .gauge("node_memory_limit_bytes", "Memory limit of this process, in bytes; 0 if unknown.") {
                $0.node.memory.report.limitBytes
            },
            .gauge("node_memory_used_bytes", "Memory counted towards the process's limit, in bytes.") {
                $0.node.memory.report.usedBytes(data: $0.machine.dataBytes)
            },
            .gauge("node_buffer_bytes", "Memory held for requests, replies and copies for state files, in bytes.") {
                $0.node.memory.account.usedBytes
            },
            .gauge("node_buffer_limit_bytes", "Limit for `node_buffer_bytes`, in bytes; 0 if there is none.") {
                $0.node.memory.account.isLimited ? $0.node.memory.account.limitBytes : 0
            },
            memoryLimit("mem_free_bytes", "This shard's free memory, from which the next limits follow") { $0.limits.freeBytes },
            memoryLimit("mem_command_limit_bytes", "The largest command") { $0.limits.commandBytes },
            memoryLimit("mem_reply_limit_bytes", "The largest reply, Lua heap or intermediate result") { $0.workBytes },
            memoryLimit("mem_pop_limit_bytes", "The data that one command, script or transaction may pop") {
                $0.limits.poppedBytes
            },
            memoryLimit("mem_growth_limit_bytes", "The data that one command, script or transaction may add") {
                max(0, $0.nodeRemaining)
            },
            .gauge("writes_refused_for_memory", "1 while writes that may grow the data are refused with OOM.") {
                $0.machine.memory.budget.isExhausted ? 1 : 0
            },
            .text("memory_warning", "Warning about low memory, if any.") { $0.node.memory.warning },
            .number("mem_fragmentation_ratio", .gauge, "`used_memory_rss` divided by this node's own `used_memory`.") {
                .ratio($0.driver.residentBytes, of: $0.machine.usedMemory)
            },
            .gauge("mem_fragmentation_bytes", "`used_memory_rss` minus this node's own `used_memory`.") {
                $0.driver.residentBytes - $0.machine.usedMemory
            },
            .gauge("mem_not_counted_for_evict", "Part of this node's `used_memory` that is not keys, or is not yet freed.") {
                $0.machine.usedMemory - $0.machine.keyBytes
            },
            .gauge("mem_keys_bytes", "Memory used by keys and their values. Only this counts towards `maxmemory`.") {
                $0.machine.keyBytes
            },
            size("mem_pubsub_history_bytes", .history), size("mem_once_replies_bytes", .onceReplies),
            .gauge("mem_once_replies_limit_bytes", "The memory for KV.ONCE replies and ids; 0 if there is no limit.") {
                $0.once.shareBytes == MemoryBudget.unlimited ? 0 : $0.once.shareBytes
            },
            .gauge("once_replies", "KV.ONCE ids that are stored with their reply.") { $0.once.replyCount },
            .gauge("once_compact_ids", "KV.ONCE ids that are stored without their reply.") { $0.once.compactIDCount },
            .gauge("once_promised_window_seconds", "`once-window-seconds`.") {
                $0.once.promisedSeconds
            },
            .gauge("once_held_window_seconds", "This shard has forgotten no KV.ONCE id that is younger than this.") {
                $0.once.heldSeconds(at: max($0.node.now.wall, $0.machine.time))
            },
            .gauge("once_reply_window_seconds", "This shard has dropped no KV.ONCE reply that is younger than this.") {
                $0.once.replySeconds(at: max($0.node.now.wall, $0.machine.time))
            },
            size("mem_outboxes_bytes", .outboxes), size("mem_subscriptions_bytes", .subscriptions),
            size("mem_subscriber_positions_bytes", .positions), size("mem_blocked_commands_bytes", .blockedCommands),
            size("mem_watches_bytes", .watches), size("mem_scripts_bytes", .scripts),
            size("mem_cross_shard_bytes", .transactions),
            size("mem_slot_move_bytes", .move), size("mem_other_state_bytes", .other),
            .constant("mem_allocator", "libc"), .constant("active_defrag_running", "0"),
            .constant("lazyfree_pending_objects", "0"),
        ])

    private static func size(_ name: String, _ use: SystemUse) -> Metric {
        .gauge(name, "Estimated size of the \(use.noun), in bytes.") { $0.machine.memory.storedBytes(of: use) }
    }

    static let stats = InfoSection(
        name: "stats",
        metrics: [
            .counter("total_connections_received", "Client connections accepted.") {
                $0.statistics.connectionsReceived
            },
            .counter("total_commands_processed", "Commands received from this node's clients.") {
                $0.statistics.commandsDispatched
            },
            .gauge("instantaneous_ops_per_sec", "Recent rate of commands per second.") { Int($0.rates.commands) },
            .counter("total_net_input_bytes", "Bytes received from clients.") { $0.statistics.bytesIn },
            .counter("total_net_output_bytes", "Bytes sent to clients and peers.") {
                $0.driver.bytesWritten - $0.statistics.socketsAtReset.bytesWritten
            },
            .number("instantaneous_input_kbps", .gauge, "Recent input rate from clients, in KiB/s.") {
                .decimal($0.rates.bytesIn * 100 / 1024, digits: 2)
            },
            .number("instantaneous_output_kbps", .gauge, "Recent output rate to clients and peers, in KiB/s.") {
                .decimal($0.rates.bytesOut * 100 / 1024, digits: 2)
            },
            .counter("rejected_connections", "Connections rejected because of `maxclients` or protected mode.") {
                $0.statistics.connectionsRejected + $0.driver.refusedClients - $0.statistics.socketsAtReset.refusedClients
            },
            .counter("expired_keys", "Keys removed because their TTL expired.") {
                $0.dataStatistics.expiredKeys
            },
            .counter("expired_subkeys", "Hash fields removed because their TTL expired.") {
                $0.dataStatistics.expiredFields
            },
            .counter("evicted_keys", "Keys evicted to free memory.") { $0.dataStatistics.evictedKeys },
            .counter("oom_refusals", "Commands that this shard's memory budget refused. `errorstat_OOM` counts OOM replies.") {
                $0.dataStatistics.memoryRefusals
            },
            .counter("dropped_keyspace_events", "Keyspace events that were dropped because they exceeded a limit.") {
                $0.dataStatistics.droppedEvents
            },
            .constant("evicted_clients", "0"), .constant("total_eviction_exceeded_time", "0"),
            .constant("current_eviction_exceeded_time", "0"),
            .counter("keyspace_hits", "Key lookups that found the key.") { $0.dataStatistics.hits },
            .counter("keyspace_misses", "Key lookups that did not find the key.") { $0.dataStatistics.misses },
            .gauge("pubsub_channels", "Pub/sub channels with subscribers, in the whole cluster.") {
                $0.machine.clients.topics(.channel).topicCounts.channels
            },
            .gauge("pubsub_patterns", "Pub/sub patterns with subscribers, in the whole cluster.") {
                $0.machine.clients.topics(.pattern).topicCounts.patterns
            },
            .gauge("pubsubshard_channels", "Shard channels (SSUBSCRIBE) with subscribers, in this shard.") {
                $0.machine.topicCounts.shards
            },
            .constant("latest_fork_usec", "0"), .constant("total_forks", "0"),
            .gauge("tracking_total_keys", "Keys tracked for client-side caching.") { $0.node.tracker.keys.keyCount },
            .gauge("tracking_total_items", "Tracked pairs of a key and a client.") { $0.node.tracker.keys.pairCount },
            .gauge("tracking_total_prefixes", "Key prefixes tracked in BCAST mode.") { $0.node.tracker.prefixes.all.count },
            .counter("client_output_buffer_limit_disconnections", "Clients disconnected for exceeding the output buffer limit.") {
                $0.statistics.clientsClosedForOutputLimit
            },
            .counter("total_error_replies", "Error replies sent to clients or scripts.") { $0.statistics.errorReplies },
            .counter("total_reads_processed", "Socket reads.") { $0.driver.reads - $0.statistics.socketsAtReset.reads },
            .counter("total_writes_processed", "Socket writes.") { $0.driver.writes - $0.statistics.socketsAtReset.writes },
            .counter("acl_access_denied_auth", "Logins rejected for a wrong user name or password.") {
                $0.statistics.denials[Denial.Reason.auth.rawValue]
            },
            .counter("acl_access_denied_cmd", "Commands denied by an ACL command rule.") {
                $0.statistics.denials[Denial.Reason.command.rawValue]
            },
            .counter("acl_access_denied_key", "Commands denied by an ACL key rule.") {
                $0.statistics.denials[Denial.Reason.key.rawValue]
            },
            .counter("acl_access_denied_channel", "Commands denied by an ACL channel rule.") {
                $0.statistics.denials[Denial.Reason.channel.rawValue]
            },
        ])

    static let cpu = InfoSection(
        name: "cpu",
        metrics: [
            .number("used_cpu_sys", .counter, "System CPU time, in seconds.") {
                .decimal($0.driver.cpuMicroseconds().system, digits: 6)
            },
            .number("used_cpu_user", .counter, "User CPU time, in seconds.") {
                .decimal($0.driver.cpuMicroseconds().user, digits: 6)
            },
            .number("used_cpu_sys_main_thread", .counter, "System CPU time of the thread that executes commands, in seconds.") {
                .decimal($0.driver.threadCPUMicroseconds().system, digits: 6)
            },
            .number("used_cpu_user_main_thread", .counter, "User CPU time of the thread that executes commands, in seconds.") {
                .decimal($0.driver.threadCPUMicroseconds().user, digits: 6)
            },
        ])

    static let modules = InfoSection(
        name: "modules",
        metrics: [
            .rows("module", "The built-in modules.") { _ in
                BuiltInModule.all.map {
                    Metric.Row("", [("name", .text($0.name)), ("ver", .integer(Int64(BuiltInModule.version)))])
                }
            }
        ])
    static let cluster = InfoSection(
        name: "cluster",
        metrics: [.text("cluster_enabled", "1 on the cluster port, otherwise 0.") { $0.client?.listener == .cluster ? "1" : "0" }]
    )

    /// Shown only when asked for by name, because tools treat a server that shows this section as only a Sentinel.
    static let sentinel = InfoSection(
        name: "sentinel", shownBy: .name,
        metrics: [
            .gauge("sentinel_masters", "Master names under which Sentinel clients find the cluster.") {
                $0.machine.sentinelNames.count
            },
            .constant("sentinel_tilt", "0"), .constant("sentinel_tilt_since_seconds", "-1"),
            .constant("sentinel_running_scripts", "0"), .constant("sentinel_scripts_queue_length", "0"),
            .constant("sentinel_simulate_failure_flags", "0"),
            .rows("master", "Per master name: the address given to clients and the number of other nodes.") { source in
                let nodes = source.client.map { source.node.servingNodes(for: $0) } ?? []
                let others = max(0, nodes.count - 1)
                let sentinels: Int = source.client.map { source.node.otherSentinels(for: $0).count + 1 } ?? 0
                return source.machine.sentinelNames.enumerated().map { index, name in
                    Metric.Row(
                        "\(index)",
                        [
                            ("name", .text(name)), ("status", .text(source.node.replica.isRefusingCommands ? "odown" : "ok")),
                            ("address", .text(nodes.first?.address.text ?? "")), ("slaves", .integer(Int64(others))),
                            ("sentinels", .integer(Int64(sentinels))),
                        ])
                }
            },
        ])

    static let errorStatistics = InfoSection(
        name: "errorstats",
        metrics: [
            .rows("errorstat_", "Per error code: the number of error replies.") {
                $0.statistics.errors.map { Metric.Row($0.code, [("count", .integer(Int64(clamping: $0.count)))]) }
            }
        ])

    static let keyspace = InfoSection(
        name: "keyspace",
        metrics: [
            .rows(
                "db",
                "Per non-empty database: keys, keys with a TTL, their average TTL in milliseconds, and hashes with field TTLs."
            ) {
                $0.keyCounts.map { (counts: KeyCounts) -> Metric.Row in
                    Metric.Row(
                        "\(counts.database)",
                        [
                            ("keys", .integer(Int64(counts.keys))), ("expires", .integer(Int64(counts.expiring))),
                            ("avg_ttl", .integer(Int64(counts.averageTTL))),
                            ("subexpiry", .integer(Int64(counts.expiringHashes))),
                        ])
                }
            }
        ])

    static let commandStatistics = InfoSection(
        name: "commandstats", shownBy: .request,
        metrics: [
            .rows(
                "cmdstat_",
                "Per command: calls, total and average latency in microseconds, calls rejected before execution, "
                    + "and calls that returned an error."
            ) { source in
                source.statistics.commandCounts.filter { $0.calls + $0.rejected > 0 }.map {
                    let microseconds = ($0.times?.totalNanoseconds ?? 0) / 1000
                    return Metric.Row(
                        $0.name,
                        [
                            ("calls", .integer(Int64(clamping: $0.calls))), ("usec", .integer(Int64(clamping: microseconds))),
                            ("usec_per_call", .decimal(microseconds * 100 / max($0.calls, 1), digits: 2)),
                            ("rejected_calls", .integer(Int64(clamping: $0.rejected))),
                            ("failed_calls", .integer(Int64(clamping: $0.failed))),
                        ])
                }
            }
        ])

    static let latencyStatistics = InfoSection(
        name: "latencystats", shownBy: .request,
        metrics: [
            .rows("latency_percentiles_usec_", "Per command: p50, p99 and p99.9 latency, in microseconds.") {
                $0.statistics.commandCounts.compactMap { command -> Metric.Row? in
                    guard let times = command.times else { return nil }
                    let part: (Double) -> Metric.Value = { .decimal(times.percentile($0).rawValue, digits: 3) }
                    let columns = [("p50", part(0.5)), ("p99", part(0.99)), ("p99.9", part(0.999))]
                    return Metric.Row(command.name, columns, times: times)
                }
            }
        ])
}

extension Metric {
    /// Formats a byte count for people, such as "1.50K".
    static func human(_ bytes: Int) -> String {
        let units = ["B", "K", "M", "G", "T"]
        var value = bytes * 100
        var unit = 0
        while value >= 102_400 && unit < units.count - 1 {
            value /= 1024
            unit += 1
        }
        return unit == 0 ? "\(bytes)B" : Value.decimal(UInt64(max(0, value)), digits: 2).text + units[unit]
    }
}

extension MetricSource {
    fileprivate var once: OnceRetention { OnceRetention(machine) }
}
