import Base
import RESP

/// A selection of metrics under the names that one command's reply uses.
struct MetricReply: Sendable {
    /// For `rows`, a `*` in the name stands for the names of the row and column.
    let metrics: [(name: String, metric: Metric)]

    /// - Parameter names: maps each name in the reply to the metric's name in INFO.
    private init(_ names: KeyValuePairs<String, String>) {
        metrics = names.map { ($0.key, InfoSection.metric($0.value)) }
    }

    static let status = MetricReply([
        "id": "node_id", "incarnation": "incarnation", "cluster-id": "cluster_id", "cluster-version": "cluster_version",
        "held-cluster-version": "held_cluster_version", "version": "coracle_version", "report": "health_report",
        "role": "raft_role", "term": "raft_term", "leader": "raft_leader", "commit-index": "raft_commit_index",
        "applied-index": "raft_applied_index", "last-index": "raft_last_index", "durable-index": "raft_durable_index",
        "log-bytes": "log_bytes", "connected-clients": "connected_clients", "keys": "keys", "used-memory": "used_memory",
        "uptime-seconds": "uptime_in_seconds", "proposals-waiting-bytes": "proposals_waiting_bytes", "standing": "standing",
        "standing-reason": "standing_reason", "peer-*": "peer", "warning": "storage_warning", "access-warning": "access_warning",
        "memory-warning": "memory_warning", "state-file-fetch": "state_file_fetch", "machine": "machine", "zone": "zone",
        "drained": "drained", "moves-leaders": "moves_leaders",
    ])

    static let memory = MetricReply([
        "total.allocated": "used_memory", "startup.allocated": "nothing", "replication.backlog": "nothing",
        "clients.slaves": "link_buffer_bytes", "clients.normal": "client_buffer_bytes", "cluster.links": "link_buffer_bytes",
        "aof.buffer": "proposals_waiting_bytes", "lua.caches": "nothing", "functions.caches": "nothing",
        "overhead.total": "buffer_bytes", "keys.count": "keys", "keys.bytes-per-key": "bytes_per_key",
        "dataset.bytes": "used_memory_dataset", "allocator.resident": "used_memory_rss",
        "fragmentation": "mem_fragmentation_ratio",
    ])

    /// Replies with names and values. Fields whose text is empty are omitted.
    func write(_ source: MetricSource, to writer: ReplyWriter) {
        var fields: [(name: String, value: Metric.Value)] = []
        for (name, metric) in metrics {
            switch metric.value(source) {
            case .text(""): continue
            case .rows(let rows):
                for row in rows {
                    for column in row.columns {
                        fields.append(("\(name.dropLast())\(row.name)-\(column.name)", column.value))
                    }
                }
            case let value: fields.append((name, value))
            }
        }
        writer.map(fields.count)
        for (name, value) in fields {
            writer.bulk(text: name)
            switch value {
            case .integer(let number): writer.integer(number)
            case .ratio(let part, let whole): writer.double(whole == 0 ? 0 : Double(part) / Double(whole))
            default: writer.bulk(text: value.text)
            }
        }
    }
}
