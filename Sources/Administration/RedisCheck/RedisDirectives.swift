/// What becomes of the directives of redis.conf that aren't cluster parameters.
enum RedisDirectives {
    /// The node parameters that have an effect, by their main names. kvd.conf takes them as they are.
    static let nodeParameters: Set<String> = [
        "timeout", "tcp-keepalive", "proto-max-bulk-len", "client-query-buffer-limit", "client-output-buffer-limit",
        "slowlog-log-slower-than", "slowlog-max-len", "acllog-max-len", "latency-monitor-threshold", "latency-tracking",
        "lua-time-limit", "tracking-table-max-keys", "commandlog-request-larger-than", "commandlog-reply-larger-than",
        "commandlog-large-request-max-len", "commandlog-large-reply-max-len", "cluster-slot-stats-enabled",
    ]

    /// The first entry with a matching prefix applies.
    private static let reasons: [(prefixes: [String], reason: String)] = [
        (["include"], "included files are not read; convert that file too"),
        (["loadmodule", "enable-module-command"], "Coracle can't load modules, and has JSON, search and Bloom filters built in"),
        (["rename-command"], "commands can't be renamed; deny the command with ACL rules instead"),
        (["enable-debug-command", "enable-protected-configs"], "ACL rules decide who may run DEBUG and CONFIG SET"),
        (["dir"], "Coracle can't use Redis's files; set 'data' to a new directory"),
        (["databases"], "Coracle always has 16 databases"),
        (
            ["append", "aof-", "auto-aof-", "no-appendfsync"],
            "every write is fsynced to the log of a quorum before it is acknowledged"
        ),
        (
            ["save", "dbfilename", "rdb", "stop-writes-on-"],
            "nodes write state files by themselves; for backups, use kvctl snapshot"
        ),
        (["min-replicas-", "min-slaves-"], "every write needs a quorum"),
        (["repl", "slave", "master", "primary", "dual-channel-"], "nodes replicate through Raft; list them in 'peers'"),
        (["cluster-"], "every node serves all keys; 'cluster-listen' serves Redis Cluster clients"),
        (["sentinel"], "every node answers Sentinel clients"),
        (["daemonize", "supervised", "pidfile"], "kvd runs in the foreground, under a service manager"),
        (["logfile", "syslog-"], "kvd logs to standard error"),
        (["tls-cert-file", "tls-key-file", "tls-ca-cert-file", "tls-auth-clients"], "it is converted only with 'tls-port'"),
        (["tls-"], "kvd has no such TLS setting; see docs/guides/encryption.md"),
        (["maxmemory-clients"], "client buffers count towards the node's 'memory-limit'"),
        (
            ["lazyfree-", "activerehashing", "active-expire-", "maxmemory-eviction-", "hz", "dynamic-hz"],
            "Coracle frees, rehashes, expires and evicts in bounded steps"
        ),
        (["activedefrag", "active-defrag-", "jemalloc-"], "Coracle doesn't use jemalloc, and defragments memory by itself"),
        (["io-threads-"], "I/O threads always both receive and send"),
        (["list-compress-depth"], "lists are not compressed"),
        (["sanitize-dump-payload"], "RESTORE always validates its payload"),
    ]

    static func reasonToOmit(_ name: String) -> String {
        reasons.first { $0.prefixes.contains { name.hasPrefix($0) } }?.reason ?? "Coracle has no such setting"
    }
}
