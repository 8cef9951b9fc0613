import Database
import Structures

/// The parameters of Redis 7.2 that clients and test suites read or set. They have Redis's defaults, except where that would
/// misdescribe this server.
enum ParameterTable {
    private typealias Parameter = ServerConfiguration.Parameter
    private typealias Kind = ServerConfiguration.Kind

    static var all: [ServerConfiguration.Parameter] {
        limits + encodings + persistence + memory + replication + behaviour + process
    }

    private static func parameter(
        _ name: String, _ kind: Kind, _ value: String, replicated: Bool = false, alias: String? = nil
    ) -> Parameter {
        Parameter(name: name, kind: kind, value: value, isReplicated: replicated, alias: alias)
    }

    /// A parameter that takes effect on one node (`ServerConfiguration.set`). It is also an option of `kvd`.
    private static func node(
        _ name: String, _ kind: Kind, _ value: String, alias: String? = nil, _ placeholder: String, _ help: String
    ) -> Parameter {
        Parameter(name: name, kind: kind, value: value, isReplicated: false, alias: alias, option: (placeholder, help))
    }

    static let outputLimits = "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"
    private static let anyCount = Kind.integer(0...Int64(Int32.max))

    private static var limits: [Parameter] {
        [
            node(
                "maxclients", .integer(1...100_000), "10000", "n",
                "Maximum number of client connections, on all listeners together."),
            node(
                "timeout", anyCount, "0", "seconds",
                "Close a client connection that has been idle this long, except subscribers, monitors and blocked clients. "
                    + "0 means never."),
            node(
                "tcp-keepalive", anyCount, "300", "seconds",
                "Idle time before TCP keepalive probes on a new client connection, at most 32767. 0 turns them off."),
            parameter("tcp-backlog", .immutable, "511"),
            node(
                "proto-max-bulk-len", .memory(1 << 20...512 << 20), String(512 << 20), "size",
                "Maximum size of one argument of a command."),
            node(
                "client-query-buffer-limit", .memory(1 << 20...Int64.max), String(1 << 30), "size",
                "Maximum size of a client's unparsed input."),
            node(
                "client-output-buffer-limit", .outputLimits, outputLimits, "class hard soft seconds",
                "Disconnect a subscriber whose unsent output exceeds the hard limit, or the soft limit for that many seconds. "
                    + "Only the class 'pubsub' has an effect. Repeatable."),
        ]
    }

    private static var encodings: [Parameter] {
        [
            parameter("hash-max-listpack-entries", anyCount, "512", replicated: true, alias: "hash-max-ziplist-entries"),
            parameter("hash-max-listpack-value", anyCount, "64", replicated: true, alias: "hash-max-ziplist-value"),
            parameter(
                "list-max-listpack-size", .integer(Int64(Int32.min)...Int64(Int32.max)), "-2", replicated: true,
                alias: "list-max-ziplist-size"),
            parameter("list-compress-depth", anyCount, "0"),
            parameter("set-max-intset-entries", anyCount, "512", replicated: true),
            parameter("set-max-listpack-entries", anyCount, "128", replicated: true),
            parameter("set-max-listpack-value", anyCount, "64", replicated: true),
            parameter("zset-max-listpack-entries", anyCount, "128", replicated: true, alias: "zset-max-ziplist-entries"),
            parameter("zset-max-listpack-value", anyCount, "64", replicated: true, alias: "zset-max-ziplist-value"),
            parameter("hll-sparse-max-bytes", anyCount, "3000", replicated: true),
            parameter("stream-node-max-bytes", anyCount, "4096", replicated: true),
            parameter("stream-node-max-entries", anyCount, "100", replicated: true),
            parameter("stream-idmp-duration", .integer(StreamProducers.Summary.secondsRange), "100", replicated: true),
            parameter("stream-idmp-maxsize", .integer(StreamProducers.Summary.idsRange), "100", replicated: true),
            parameter("activerehashing", .boolean, "yes"),
        ]
    }

    private static var persistence: [Parameter] {
        [
            parameter("save", .text, ""),
            parameter("appendonly", .boolean, "yes"),
            parameter("appendfsync", .choice(["everysec", "always", "no"]), "always"),
            node(
                "commit-delay-us", .integer(0...1_000), "500", "microseconds",
                "The longest time that a busy leader waits for more writes, so that they share an fsync. "
                    + "From 0 (off) to 1000."),
            parameter("no-appendfsync-on-rewrite", .boolean, "no"),
            parameter("auto-aof-rewrite-percentage", anyCount, "100"),
            parameter("auto-aof-rewrite-min-size", .memory(0...Int64.max), String(64 << 20)),
            parameter("aof-use-rdb-preamble", .boolean, "yes"),
            parameter("aof-rewrite-incremental-fsync", .boolean, "yes"),
            parameter("aof-timestamp-enabled", .boolean, "no"),
            parameter("rdbcompression", .boolean, "yes"),
            parameter("rdbchecksum", .boolean, "yes"),
            parameter("rdb-save-incremental-fsync", .boolean, "yes"),
            parameter("sanitize-dump-payload", .choice(["yes", "no", "clients"]), "yes"),
            parameter("rdb-key-save-delay", .integer(Int64(Int32.min)...Int64(Int32.max)), "0"),
            parameter("key-load-delay", .integer(Int64(Int32.min)...Int64(Int32.max)), "0"),
            parameter("stop-writes-on-bgsave-error", .boolean, "yes"),
            parameter("dir", .immutable, ""),
            parameter("dbfilename", .text, "dump.rdb"),
        ]
    }

    private static var memory: [Parameter] {
        [
            parameter("maxmemory", .memory(0...Int64.max), "0", replicated: true),
            parameter(
                "maxmemory-policy", .choice(EvictionPolicy.allCases.map(\.name.description)), "noeviction", replicated: true),
            parameter("maxmemory-samples", anyCount, "5", replicated: true),
            parameter("lfu-log-factor", anyCount, "10", replicated: true),
            parameter("lfu-decay-time", anyCount, "1", replicated: true),
            parameter("maxmemory-eviction-tenacity", .integer(0...100), "10"),
            parameter("active-expire-effort", .integer(1...10), "1"),
            parameter("activedefrag", .choice(["no"]), "no"),
            parameter("active-defrag-cycle-min", .integer(1...99), "1"),
            parameter("active-defrag-cycle-max", .integer(1...99), "25"),
            parameter("active-defrag-ignore-bytes", .memory(1...Int64.max), String(100 << 20)),
            parameter("active-defrag-max-scan-fields", .integer(1...Int64.max), "1000"),
            parameter("active-defrag-threshold-lower", .integer(0...1000), "10"),
            parameter("active-defrag-threshold-upper", .integer(0...1000), "100"),
            parameter("jemalloc-bg-thread", .boolean, "no"),
            parameter("lazyfree-lazy-eviction", .boolean, "no"),
            parameter("lazyfree-lazy-expire", .boolean, "no"),
            parameter("lazyfree-lazy-server-del", .boolean, "no"),
            parameter("lazyfree-lazy-user-del", .boolean, "no"),
            parameter("lazyfree-lazy-user-flush", .boolean, "no"),
        ]
    }

    private static var replication: [Parameter] {
        [
            parameter("repl-backlog-size", .memory(1...Int64.max), String(1 << 20)),
            parameter("repl-backlog-ttl", .integer(0...Int64.max), "3600"),
            parameter("repl-diskless-load", .choice(["disabled", "on-empty-db", "swapdb"]), "disabled"),
            parameter("repl-diskless-sync", .boolean, "no"),
            parameter("repl-diskless-sync-delay", anyCount, "5"),
            parameter("repl-ping-replica-period", .integer(1...Int64(Int32.max)), "10", alias: "repl-ping-slave-period"),
        ]
    }

    private static var behaviour: [Parameter] {
        [
            parameter("databases", .immutable, "16"),
            parameter("hz", .integer(1...500), "10"),
            parameter("dynamic-hz", .boolean, "yes"),
            node(
                "slowlog-log-slower-than", .integer(-1...Int64.max), "10000", alias: "commandlog-execution-slower-than",
                "microseconds", "Record commands that execute for at least this long in SLOWLOG. -1 turns the slow log off."),
            node(
                "slowlog-max-len", .integer(0...Int64.max), "128", alias: "commandlog-slow-execution-max-len", "n",
                "Number of entries that SLOWLOG keeps."),
            node(
                "commandlog-request-larger-than", .integer(-1...Int64.max), "1048576", "bytes",
                "Record requests of at least this size in COMMANDLOG. -1 turns that log off."),
            node(
                "commandlog-reply-larger-than", .integer(-1...Int64.max), "1048576", "bytes",
                "Record replies of at least this size in COMMANDLOG. -1 turns that log off."),
            node(
                "commandlog-large-request-max-len", .integer(0...Int64.max), "128", "n",
                "Number of large requests that COMMANDLOG keeps."),
            node(
                "commandlog-large-reply-max-len", .integer(0...Int64.max), "128", "n",
                "Number of large replies that COMMANDLOG keeps."),
            node(
                "cluster-slot-stats-enabled", .boolean, "no", "yes|no",
                "Count each slot's execution time and traffic for CLUSTER SLOT-STATS. This slows every command."),
            node(
                "latency-monitor-threshold", .integer(0...Int64.max), "0", "ms",
                "Record delays of at least this length for LATENCY. 0 turns the monitor off."),
            node("latency-tracking", .boolean, "yes", "yes|no", "Keep a latency histogram for each command."),
            parameter("notify-keyspace-events", .events, "", replicated: true),
            parameter("pubsub-history-messages", .integer(0...1_000_000), "1000", replicated: true),
            parameter("pubsub-history-bytes", .memory(0...64 << 20), String(1 << 20), replicated: true),
            parameter("pubsub-history-seconds", .integer(0...604_800), "300", replicated: true),
            parameter("pubsub-resume-by-name", .boolean, "yes", replicated: true),
            parameter(
                "read-consistency", .choice(ReadConsistency.allCases.map(\.name.description)), "linearizable", replicated: true),
            parameter("read-lease-ms", .integer(ReadParameters.leaseMillisecondsRange), "100", replicated: true),
            parameter("read-max-staleness-ms", .integer(ReadParameters.stalenessMillisecondsRange), "1000", replicated: true),
            parameter("cross-shard-timeout-ms", .integer(CrossShardParameters.timeoutRange), "5000", replicated: true),
            parameter("cross-shard-max-bytes", .memory(CrossShardParameters.bytesRange), String(8 << 20), replicated: true),
            parameter("pipeline-order", .choice(PipelineOrder.allCases.map(\.name.description)), "strict", replicated: true),
            parameter("once-window-seconds", .integer(OnceParameters.windowRange), "600", replicated: true),
            parameter("once-max-replies", .integer(OnceParameters.repliesRange), "0", replicated: true),
            parameter("volatile-channels", .text, "", replicated: true),
            parameter("sentinel-master-names", .text, "mymaster", replicated: true),
            parameter("script-max-instructions", .integer(10_000...1_000_000_000_000), "2000000000", replicated: true),
            parameter("script-max-bytes", .memory(1 << 20...4 << 30), String(256 << 20), replicated: true),
            node(
                "lua-time-limit", anyCount, "5000", alias: "busy-reply-threshold", "ms",
                "Answer other clients with BUSY once a script has run this long. "
                    + "0 means never. Also called busy-reply-threshold."),
            parameter("proto-inline-max-len", .immutable, "65536"),
            parameter("replica-read-only", .choice(["no"]), "no", alias: "slave-read-only"),
            parameter("repl-timeout", anyCount, "60"),
            parameter("replicaof", .immutable, "", alias: "slaveof"),
            parameter("min-replicas-to-write", anyCount, "0", alias: "min-slaves-to-write"),
            node(
                "tracking-table-max-keys", .integer(0...Int64.max), "1000000", "n",
                "Number of keys tracked for client-side caching. 0 means no limit on their number."),
            parameter("close-on-oom", .boolean, "no"),
            parameter("cluster-enabled", .immutable, "no"),
            parameter("enable-debug-command", .immutable, "yes"),
            parameter("protected-mode", .boolean, "no", replicated: true),
        ]
    }

    private static var process: [Parameter] {
        [
            parameter("port", .immutable, "0"),
            parameter("bind", .immutable, ""),
            parameter("unixsocket", .immutable, ""),
            parameter("unixsocketperm", .immutable, "0"),
            parameter("daemonize", .immutable, "no"),
            parameter("supervised", .immutable, "no"),
            node(
                "loglevel", .choice(["debug", "verbose", "info", "notice", "warning", "error"]), "verbose", "level",
                "The lowest level that is logged."),
            parameter("logfile", .immutable, ""),
            parameter("pidfile", .immutable, ""),
            parameter("io-threads", .immutable, "1"),
            parameter("maxmemory-clients", .memory(0...0), "0"),
            parameter("requirepass", .password, "", replicated: true),
            parameter("aclfile", .immutable, ""),
            node("acllog-max-len", .integer(0...10_000), "128", "n", "Number of entries that ACL LOG keeps."),
            parameter("acl-pubsub-default", .choice(["allchannels", "resetchannels"]), "resetchannels", replicated: true),
        ]
    }
}
