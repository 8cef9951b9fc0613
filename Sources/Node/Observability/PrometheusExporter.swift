import Base

/// Writes the metrics in the Prometheus text format, version 0.0.4. `InfoSection` defines the values and their help texts; this
/// file defines their Prometheus names.
enum PrometheusExporter {
    static let type: StaticString = "text/plain; version=0.0.4; charset=utf-8"

    static func text(_ source: MetricSource) -> String {
        var writer = Writer()
        writer.family("node_info", "gauge", "Node ID, cluster ID and software versions, as labels.")
        writer.sample(
            "node_info",
            [
                ("node", "\(source.node.id)"), ("cluster", "\(source.node.options.clusterID)"), ("release", Version.coracle),
                ("redis_version", Version.redis),
            ], "1")
        var seen: Set<String> = []
        for metric in InfoSection.all(of: source.node).flatMap(\.metrics) + InfoSection.metricsOutsideInfo {
            // The same field can appear in two sections.
            if metric.kind != .constant && seen.insert(metric.name).inserted { write(metric, source, to: &writer) }
        }
        return writer.text
    }

    private static func write(_ metric: Metric, _ source: MetricSource, to writer: inout Writer) {
        if let states = PrometheusName.states[metric.name] {
            writer.family(states.name, "gauge", metric.help)
            guard case .text(let present) = metric.value(source) else { return }
            for state in states.values { writer.sample(states.name, [("state", state)], state == present ? "1" : "0") }
            return
        }
        if metric.kind == .rows { return writeRows(metric, source, to: &writer) }
        guard let name = PrometheusName(metric) else { return }
        switch metric.value(source) {
        case .times(let times):
            writer.family(name.text, "histogram", metric.help)
            writer.histogram(name.text, [], times)
        case .text(let text):
            writer.family(name.text, "gauge", metric.help)
            writer.sample(name.text, [], text.isEmpty ? "0" : "1")
        case let value:
            writer.family(name.text, metric.kind == .counter ? "counter" : "gauge", metric.help)
            writer.sample(name.text, [], name.scaled(value))
        }
    }

    private static func writeRows(_ metric: Metric, _ source: MetricSource, to writer: inout Writer) {
        guard let columns = PrometheusName.columns[metric.name], case .rows(let rows) = metric.value(source) else { return }
        for column in columns.names {
            writer.family(column.name.text, column.isCounter ? "counter" : "gauge", column.help)
            for row in rows {
                guard let value = row.columns.first(where: { $0.name == column.column })?.value else { continue }
                writer.sample(column.name.text, [(columns.label, row.name)], column.name.scaled(value))
            }
        }
        guard let times = columns.times else { return }
        writer.family(times.name, "histogram", times.help)
        for row in rows { if let measured = row.times { writer.histogram(times.name, [(columns.label, row.name)], measured) } }
    }

    struct Writer {
        private(set) var text = ""

        mutating func family(_ name: String, _ type: String, _ help: String) {
            text += "# HELP coracle_\(name) \(Writer.escaped(help, quotes: false))\n# TYPE coracle_\(name) \(type)\n"
        }

        mutating func sample(_ name: String, _ labels: [(name: String, value: String)], _ value: String) {
            text += "coracle_\(name)"
            if !labels.isEmpty {
                text +=
                    "{" + labels.map { "\($0.name)=\"\(Writer.escaped($0.value, quotes: true))\"" }.joined(separator: ",") + "}"
            }
            text += " \(value)\n"
        }

        /// Bucket bounds in nanoseconds: powers of two from 16 microseconds to 17 seconds. They are also bucket bounds of
        /// `DurationHistogram`, so the counts are exact.
        private static let limits = (14...34).map { UInt64(1) << UInt64($0) }

        mutating func histogram(_ name: String, _ labels: [(name: String, value: String)], _ times: DurationHistogram) {
            for limit in Writer.limits {
                let bucket: [(name: String, value: String)] = [("le", Metric.Value.decimal(limit, digits: 9).text)]
                sample("\(name)_bucket", labels + bucket, "\(times.count(upTo: Nanoseconds(limit)))")
            }
            sample("\(name)_bucket", labels + [("le", "+Inf")], "\(times.count)")
            sample("\(name)_sum", labels, Metric.Value.decimal(times.totalNanoseconds, digits: 9).text)
            sample("\(name)_count", labels, "\(times.count)")
        }

        /// Escapes the characters that could end a line or a label value, so that user-supplied text can't break the format.
        static func escaped(_ text: String, quotes: Bool) -> String {
            var escaped = ""
            for scalar in text.unicodeScalars {
                switch scalar {
                case "\\": escaped += "\\\\"
                case "\n": escaped += "\\n"
                case "\"" where quotes: escaped += "\\\""
                default: escaped.unicodeScalars.append(scalar)
                }
            }
            return escaped
        }
    }
}

/// The Prometheus name of a `Metric`. It follows the Prometheus naming guide and uses base units.
struct PrometheusName {
    let text: String
    /// The exported value is the metric's value divided by 10 to this power.
    var digits = 0

    init(_ text: String, digits: Int = 0) {
        self.text = text
        self.digits = digits
    }

    /// Nil for a metric that is not exported. A metric that is not listed below keeps its INFO name.
    init?(_ metric: Metric) {
        if PrometheusName.omitted.contains(metric.name) { return nil }
        if let name = PrometheusName.names[metric.name] {
            self = name
        } else if metric.kind == .text {
            return nil
        } else if metric.kind == .times {
            text = "\(metric.name)_seconds"
        } else if metric.kind == .counter {
            text = (metric.name.hasPrefix("total_") ? String(metric.name.dropFirst(6)) : metric.name) + "_total"
        } else {
            text = metric.name
        }
    }

    /// Formats a value, converted to the Prometheus base unit.
    func scaled(_ value: Metric.Value) -> String {
        guard digits > 0, case .integer(let number) = value else { return value.text }
        return (number < 0 ? "-" : "") + Metric.Value.decimal(number.magnitude, digits: digits).text
    }

    /// Metrics that are not exported: they duplicate other metrics, can be derived from them, or depend on the client that asks.
    private static let omitted: Set<String> = [
        "uptime_in_days", "used_memory_dataset", "mem_fragmentation_ratio", "mem_fragmentation_bytes", "aof_current_size",
        "instantaneous_ops_per_sec", "instantaneous_input_kbps", "instantaneous_output_kbps", "total_reads_processed",
        "total_writes_processed", "connected_slaves", "master_repl_offset", "sentinel_masters", "buffer_bytes", "bytes_per_key",
        "nothing", "process_id", "tcp_port", "keys", "slave", "master", "module",
    ]

    private static let names: [String: PrometheusName] = [
        "server_time_usec": PrometheusName("time_seconds", digits: 6), "uptime_in_seconds": PrometheusName("uptime_seconds"),
        "shard_causal_lead_ms": PrometheusName("shard_causal_lead_seconds", digits: 3),
        "maxclients": PrometheusName("connected_clients_limit"), "cluster_connections": PrometheusName("node_connections"),
        "client_recent_max_input_buffer": PrometheusName("longest_client_input_bytes"),
        "client_recent_max_output_buffer": PrometheusName("longest_client_output_bytes"),
        "total_blocking_keys": PrometheusName("awaited_keys"),
        "total_blocking_keys_on_nokey": PrometheusName("awaited_keys_on_deletion"),
        "used_memory": PrometheusName("data_memory_bytes"), "used_memory_rss": PrometheusName("resident_memory_bytes"),
        "used_memory_peak": PrometheusName("data_memory_peak_bytes"),
        "total_system_memory": PrometheusName("system_memory_bytes"),
        "used_memory_lua": PrometheusName("script_engine_bytes"), "used_memory_scripts": PrometheusName("script_source_bytes"),
        "number_of_cached_scripts": PrometheusName("scripts"), "number_of_functions": PrometheusName("functions"),
        "number_of_libraries": PrometheusName("function_libraries"),
        "current_cow_size": PrometheusName("state_file_copied_bytes"),
        "current_save_keys_processed": PrometheusName("state_file_keys_written"),
        "current_save_keys_total": PrometheusName("state_file_keys_to_write"),
        "rdb_changes_since_last_save": PrometheusName("changes_since_state_file"),
        "rdb_bgsave_in_progress": PrometheusName("state_file_in_progress"),
        "rdb_last_save_time": PrometheusName("state_file_timestamp_seconds"),
        "rdb_last_bgsave_time_sec": PrometheusName("state_file_duration_seconds"),
        "rdb_current_bgsave_time_sec": PrometheusName("state_file_running_seconds"),
        "rdb_saves": PrometheusName("state_files_total"),
        "storage_warning": PrometheusName("storage_warning"), "tracking_total_keys": PrometheusName("tracked_keys"),
        "tracking_total_items": PrometheusName("tracked_copies"), "tracking_total_prefixes": PrometheusName("tracked_prefixes"),
        "total_net_input_bytes": PrometheusName("client_input_bytes_total"),
        "total_net_output_bytes": PrometheusName("socket_output_bytes_total"),
        "used_cpu_sys": PrometheusName("cpu_system_seconds_total"), "used_cpu_user": PrometheusName("cpu_user_seconds_total"),
        "used_cpu_sys_main_thread": PrometheusName("main_thread_cpu_system_seconds_total"),
        "used_cpu_user_main_thread": PrometheusName("main_thread_cpu_user_seconds_total"),
        "disk_bytes_written": PrometheusName("disk_written_bytes_total"),
        "entry_bytes_proposed": PrometheusName("proposed_bytes_total"),
        "maxmemory": PrometheusName("maxmemory_bytes"), "memory_warning": PrometheusName("memory_warning"),
        "disk_room_bytes": PrometheusName("disk_free_bytes"),
    ]

    /// The names of all metrics that these tables mention.
    static var allNamed: Set<String> { omitted.union(names.keys).union(states.keys).union(columns.keys) }

    /// Text metrics that take one of a fixed set of values.
    static let states: [String: (name: String, values: [String])] = [
        "raft_role": ("raft_role", ["leader", "follower", "candidate"]), "standing": ("standing", ["whole", "returning"]),
        "rdb_last_bgsave_status": ("state_file_outcome", ["ok", "err"]),
    ]

    /// For a `rows` metric: the label that identifies a row, and the metric for each column.
    struct Columns {
        struct Column {
            let column: String
            let name: PrometheusName
            let isCounter: Bool
            let help: String
        }

        let label: String
        let names: [Column]
        var times: (name: String, help: String)?
    }

    static let columns: [String: Columns] = [
        "errorstat_": Columns(
            label: "code",
            names: [counter("count", "errors_total", "Error replies sent to clients, by error code.")]),
        "db": Columns(
            label: "database",
            names: [
                gauge("keys", "database_keys", "Keys in the database."),
                gauge("expires", "database_expiring_keys", "Keys with a TTL in the database."),
                gauge("avg_ttl", "database_average_ttl_seconds", "Average remaining TTL of keys that have one.", digits: 3),
                gauge("subexpiry", "database_expiring_hashes", "Hashes with field TTLs in the database."),
            ]),
        "cmdstat_": Columns(
            label: "command",
            names: [
                counter("calls", "commands_total", "Commands received from this node's clients, by name."),
                counter("rejected_calls", "commands_rejected_total", "Commands rejected for a wrong number of arguments."),
                counter("failed_calls", "commands_failed_total", "Commands that returned an error."),
            ]),
        "latency_percentiles_usec_": Columns(
            label: "command", names: [],
            times: ("command_duration_seconds", "Command latency, from receiving the command to replying.")),
        "peer": Columns(
            label: "peer",
            names: [
                gauge("match", "peer_match_index", "Highest log index known to be on the peer (leader only)."),
                gauge("active", "peer_active", "1 if the peer responded recently (leader only)."),
            ]),
        "shard": Columns(
            label: "shard",
            names: [
                gauge("available", "shard_available", "1 if this node accepts commands for the shard's keys."),
                gauge("leader", "shard_leader", "Node ID of the shard's leader; 0 if no leader is known."),
            ]),
        "shard_unreachable": Columns(
            label: "shard",
            names: [gauge("linked", "shard_unreachable_linked_nodes", "Linked nodes of a shard whose leader does not answer.")]),
        "link": Columns(
            label: "peer", names: [gauge("open", "peer_linked", "1 if this node is connected to the peer.")]),
    ]

    private static func counter(_ column: String, _ name: String, _ help: String) -> Columns.Column {
        Columns.Column(column: column, name: PrometheusName(name), isCounter: true, help: help)
    }

    private static func gauge(_ column: String, _ name: String, _ help: String, digits: Int = 0) -> Columns.Column {
        Columns.Column(column: column, name: PrometheusName(name, digits: digits), isCounter: false, help: help)
    }
}
