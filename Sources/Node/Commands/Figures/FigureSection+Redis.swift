import Base
import Database

// What Redis's INFO has, as far as it is true here.
extension FigureSection {
    static let server = FigureSection(
        name: "server",
        figures: [
            .constant("redis_version", Version.redis),
            .text("coracle_version", "this program's release") { _ in Version.coracle },
            .constant("redis_git_sha1", "00000000"), .constant("redis_git_dirty", "0"), .constant("redis_build_id", "0"),
            .text("redis_mode", "`standalone`, and `sentinel` for a connection that asked SENTINEL first") {
                ($0.client?.mode ?? .standalone).rawValue
            },
            .text("os", "operating system") { $0.node.options.server.operatingSystem },
            .text("arch_bits", "bits of an address") { $0.node.options.server.architecture },
            .constant("monotonic_clock", "POSIX monotonic"),
            .text("multiplexing_api", "`io_uring` or `epoll`, by `kvd --network`") { $0.node.driverStatistics.network },
            .gauge("process_id", "the process") { Int($0.node.options.server.processID) },
            .text("run_id", "40 hexadecimal digits that name this run of the node") { $0.node.runID },
            .gauge("tcp_port", "where it takes clients") { Int($0.node.options.server.clientPort) },
            .gauge("server_time_usec", "the node's time, in microseconds since 1970") { Int($0.node.now.wall.microseconds) },
            .gauge("uptime_in_seconds", "since the start of this run") { $0.node.uptimeSeconds },
            .gauge("uptime_in_days", "the same in days") { $0.node.uptimeSeconds / 86_400 },
            .constant("hz", "10"), .constant("configured_hz", "10"),
            .text("executable", "path of the program") { $0.node.options.server.executable },
            .text("config_file", "what `kvd --config` names") { $0.node.options.server.configurationPath },
        ])

    static let clients = FigureSection(
        name: "clients",
        figures: [
            .gauge("connected_clients", "connections of clients") { $0.node.clients.count },
            .gauge("cluster_connections", "connections with other nodes") { $0.node.links.count },
            .gauge("maxclients", "clients that the node takes at most") { $0.node.configuration.clientsMax },
            .gauge("client_recent_max_input_buffer", "bytes of the longest input that waits") { source in
                source.node.clients.values.reduce(0) { max($0, $1.input.count) }
            },
            .gauge("client_recent_max_output_buffer", "bytes of the longest output that waits") { source in
                source.node.clients.values.reduce(0) { max($0, $1.output.count) }
            },
            .gauge("blocked_clients", "clients of this node that wait for data, or in CLIENT PAUSE") { source in
                source.node.blockedClients + source.node.paused.count { source.node.clients[$0.rawValue] != nil }
            },
            .gauge("total_blocking_keys", "keys that anybody in the cluster waits for") { $0.machine.awaitedKeys },
            .gauge("tracking_clients", "clients that are told when keys change that they have read") {
                $0.node.caches.clientCount
            },
            .gauge("clients_in_timeout_table", "clients of this node whose wait ends by itself") {
                $0.node.sleeping.count + $0.machine.waitingWithDeadline(at: $0.node.id)
            },
            .gauge("total_blocking_keys_on_nokey", "those whose end somebody waits for, too (XREADGROUP)") {
                $0.machine.awaitedKeysThatAreNeeded
            },
        ])

    static let memory = FigureSection(
        name: "memory",
        figures: [
            .gauge("used_memory", "bytes that the data takes") { $0.machine.usedMemory },
            .text("used_memory_human", "for people") { Figure.human($0.machine.usedMemory) },
            .gauge("used_memory_rss", "bytes of memory that the process occupies") { $0.driver.residentBytes },
            .text("used_memory_rss_human", "for people") { Figure.human($0.driver.residentBytes) },
            .gauge("used_memory_peak", "the most bytes that the data took in this run") { $0.node.activity.memoryPeak },
            .text("used_memory_peak_human", "for people") { Figure.human($0.node.activity.memoryPeak) },
            .text("used_memory_peak_perc", "`used_memory` as a part of it") {
                Figure.Value.ratio($0.machine.usedMemory * 100, of: $0.node.activity.memoryPeak).text + "%"
            },
            .gauge("used_memory_dataset", "the same as `used_memory`") { $0.machine.usedMemory },
            .gauge("total_system_memory", "bytes of memory that the machine has") { $0.driver.systemMemoryBytes },
            .text("total_system_memory_human", "for people") { Figure.human($0.driver.systemMemoryBytes) },
            .gauge("used_memory_lua", "bytes of the engine for scripts") { $0.scripts.engineBytes },
            .text("used_memory_lua_human", "for people") { Figure.human($0.scripts.engineBytes) },
            .gauge("used_memory_scripts", "bytes of the texts of scripts and functions") { $0.scripts.sourceBytes },
            .text("used_memory_scripts_human", "for people") { Figure.human($0.scripts.sourceBytes) },
            .gauge("number_of_cached_scripts", "scripts that EVALSHA finds") { $0.scripts.scripts },
            .gauge("number_of_functions", "functions that FCALL finds") { $0.scripts.functions },
            .gauge("number_of_libraries", "libraries of functions") { $0.scripts.libraries },
            .gauge("maxmemory", "the limit on the data in bytes; 0 for none") { $0.machine.execution.memory.limit },
            .text("maxmemory_human", "for people") { Figure.human($0.machine.execution.memory.limit) },
            .text("maxmemory_policy", "the eviction policy") { $0.machine.execution.memory.policy.name.description },
            .gauge("node_memory_limit_bytes", "the most memory that this process can use; 0 if unknown") {
                $0.node.memory.gauge.report.limitBytes
            },
            .gauge("node_memory_used_bytes", "memory that counts towards that limit") {
                $0.node.memory.gauge.report.usedBytes(data: $0.machine.dataBytes)
            },
            .gauge("writes_refused_for_memory", "1 while writes that may grow the data are refused with OOM") {
                $0.machine.execution.budget.isExhausted ? 1 : 0
            },
            .text("memory_warning", "why memory needs attention; empty otherwise") { $0.node.memoryWarning },
            .number("mem_fragmentation_ratio", .gauge, "`used_memory_rss` by `used_memory`") {
                .ratio($0.driver.residentBytes, of: $0.machine.usedMemory)
            },
            .gauge("mem_fragmentation_bytes", "their difference") { $0.driver.residentBytes - $0.machine.usedMemory },
            .gauge("mem_not_counted_for_evict", "the part of `used_memory` that is about to be freed") {
                $0.machine.usedMemory - $0.machine.dataBytes
            },
            .constant("mem_allocator", "libc"), .constant("active_defrag_running", "0"),
            .constant("lazyfree_pending_objects", "0"),
        ])

    static let stats = FigureSection(
        name: "stats",
        figures: [
            .counter("total_connections_received", "connections of clients that were taken") {
                $0.statistics.connectionsReceived
            },
            .counter("total_commands_processed", "commands of this node's clients") { $0.statistics.commandsTaken },
            .gauge("instantaneous_ops_per_sec", "the same a second, lately") { Int($0.rates.commands) },
            .counter("total_net_input_bytes", "bytes from clients") { $0.statistics.bytesIn },
            .counter("total_net_output_bytes", "bytes to clients and other nodes") { $0.driver.bytesWritten },
            .number("instantaneous_input_kbps", .gauge, "KiB from clients a second, lately") {
                .decimal($0.rates.bytesIn * 100 / 1024, digits: 2)
            },
            .number("instantaneous_output_kbps", .gauge, "KiB to clients and other nodes a second, lately") {
                .decimal($0.rates.bytesOut * 100 / 1024, digits: 2)
            },
            .counter("rejected_connections", "connections that were refused, as there were `maxclients` or by protected mode") {
                $0.statistics.connectionsRejected
            },
            .counter("expired_keys", "keys that were removed when their time was over") {
                $0.machine.execution.statistics.expiredKeys
            },
            .counter("expired_subkeys", "fields of hashes that were removed so") {
                $0.machine.execution.statistics.expiredFields
            },
            .counter("evicted_keys", "keys that were evicted") { $0.machine.execution.statistics.evictedKeys },
            .counter("oom_refusals", "commands that were refused with OOM") { $0.machine.execution.statistics.memoryRefusals },
            .constant("evicted_clients", "0"), .constant("total_eviction_exceeded_time", "0"),
            .constant("current_eviction_exceeded_time", "0"),
            .counter("keyspace_hits", "keys that were looked for and there") { $0.machine.execution.statistics.hits },
            .counter("keyspace_misses", "keys that were looked for and not there") { $0.machine.execution.statistics.misses },
            .gauge("pubsub_channels", "channels that anybody in the cluster listens to") { $0.machine.topicCounts.channels },
            .gauge("pubsub_patterns", "patterns that anybody in the cluster listens to") { $0.machine.topicCounts.patterns },
            .gauge("pubsubshard_channels", "channels of SPUBLISH that anybody in the cluster listens to") {
                $0.machine.topicCounts.shards
            },
            .constant("latest_fork_usec", "0"), .constant("total_forks", "0"),
            .gauge("tracking_total_keys", "keys that clients keep copies of") { $0.node.caches.keys.keyCount },
            .gauge("tracking_total_items", "copies that they keep") { $0.node.caches.keys.pairCount },
            .gauge("tracking_total_prefixes", "prefixes of keys that they follow (BCAST)") { $0.node.caches.prefixes.all.count },
            .counter("client_output_buffer_limit_disconnections", "clients that were closed as they read too slowly") {
                $0.statistics.clientsClosedForOutput
            },
            .counter("total_error_replies", "errors that clients were answered with") { $0.statistics.errorReplies },
            .counter("total_reads_processed", "reads from sockets") { $0.driver.reads },
            .counter("total_writes_processed", "writes to sockets") { $0.driver.writes },
            .counter("acl_access_denied_auth", "logins with a wrong name or password") {
                $0.statistics.denials[Denial.Reason.auth.rawValue]
            },
            .counter("acl_access_denied_cmd", "commands that their user may not run") {
                $0.statistics.denials[Denial.Reason.command.rawValue]
            },
            .counter("acl_access_denied_key", "commands that were refused for a key") {
                $0.statistics.denials[Denial.Reason.key.rawValue]
            },
            .counter("acl_access_denied_channel", "commands that were refused for a channel") {
                $0.statistics.denials[Denial.Reason.channel.rawValue]
            },
        ])

    static let cpu = FigureSection(
        name: "cpu",
        figures: [
            .number("used_cpu_sys", .counter, "seconds of processor time in the kernel") {
                .decimal($0.driver.systemCPUMicroseconds, digits: 6)
            },
            .number("used_cpu_user", .counter, "seconds of processor time outside it") {
                .decimal($0.driver.userCPUMicroseconds, digits: 6)
            },
        ])

    static let modules = FigureSection(name: "modules", figures: [])
    static let cluster = FigureSection(name: "cluster", figures: [.constant("cluster_enabled", "0")])

    /// Tools take who shows it for a Sentinel and nothing else.
    static let sentinel = FigureSection(
        name: "sentinel", shownBy: .name,
        figures: [
            .gauge("sentinel_masters", "names by which clients of Sentinel know the cluster") { $0.machine.sentinelNames.count },
            .constant("sentinel_tilt", "0"), .constant("sentinel_tilt_since_seconds", "-1"),
            .constant("sentinel_running_scripts", "0"), .constant("sentinel_scripts_queue_length", "0"),
            .constant("sentinel_simulate_failure_flags", "0"),
            .rows("master", "of each of them: the node that clients are sent to, and how many others there are") { source in
                let nodes = source.client.map { source.node.servingNodes(for: $0) } ?? []
                let others = max(0, nodes.count - 1)
                return source.machine.sentinelNames.enumerated().map { index, name in
                    Figure.Row(
                        "\(index)",
                        [
                            ("name", .text(name)), ("status", .text(source.node.isRefusingCommands ? "odown" : "ok")),
                            ("address", .text(nodes.first?.address.text ?? "")), ("slaves", .integer(Int64(others))),
                            ("sentinels", .integer(Int64(nodes.count))),
                        ])
                }
            },
        ])

    static let errorStatistics = FigureSection(
        name: "errorstats",
        figures: [
            .rows("errorstat_", "of each kind of error reply: how many there were") {
                $0.statistics.errors.map { Figure.Row($0.code, [("count", .integer(Int64(clamping: $0.count)))]) }
            }
        ])

    static let keyspace = FigureSection(
        name: "keyspace",
        figures: [
            .rows("db", "of each database that is not empty: keys, those with a time limit, and their average milliseconds") {
                source in
                (0..<16).compactMap { database -> Figure.Row? in
                    let keys = source.machine.keyCount(database)
                    if keys == 0 { return nil }
                    return Figure.Row(
                        "\(database)",
                        [
                            ("keys", .integer(Int64(keys))),
                            ("expires", .integer(Int64(source.machine.expiringKeyCount(database)))),
                            ("avg_ttl", .integer(source.machine.averageTTL(database))),
                        ])
                }
            }
        ])

    static let commandStatistics = FigureSection(
        name: "commandstats", shownBy: .request,
        figures: [
            .rows(
                "cmdstat_",
                "of each command: calls, the time of all and of one from being taken to being answered, calls with a wrong number of "
                    + "arguments, and those that were answered with an error"
            ) { source in
                source.statistics.commandCounts.filter { $0.calls + $0.rejected > 0 }.map {
                    let microseconds = ($0.times?.totalNanoseconds ?? 0) / 1000
                    return Figure.Row(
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

    static let latencyStatistics = FigureSection(
        name: "latencystats", shownBy: .request,
        figures: [
            .rows("latency_percentiles_usec_", "of each command: the time that 50, 99 and 99.9 % of its calls did not exceed") {
                $0.statistics.commandCounts.compactMap { command -> Figure.Row? in
                    guard let times = command.times else { return nil }
                    let part: (Double) -> Figure.Value = { .decimal(times.percentile($0).rawValue, digits: 3) }
                    let columns = [("p50", part(0.5)), ("p99", part(0.99)), ("p99.9", part(0.999))]
                    return Figure.Row(command.name, columns, times: times)
                }
            }
        ])
}

extension Figure {
    /// Bytes for people: "1.50K".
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
