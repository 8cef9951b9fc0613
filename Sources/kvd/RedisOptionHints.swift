import Node

/// Advice for the names of redis.conf that are not options of `kvd`.
enum RedisOptionHints {
    static func hint(for name: String) -> String? {
        switch name {
        case "port", "bind": "use 'listen HOST:PORT'"
        case "dir": "use 'data'"
        case "requirepass": "put the password in a file, and name that with 'requirepass-file'"
        case "user": "put the users in a file, and name that with 'aclfile'"
        case "rename-command": "use ACL rules to deny commands"
        case "unixsocket": "use 'unix-socket'"
        case "unixsocketperm": "use 'unix-socket-permissions'"
        case "tls-port": "use 'listen' with 'tls-cert-file', and 'plain-listen' for a second port without TLS"
        case "tls-ca-cert-file", "tls-ca-cert-dir": "use 'tls-ca-file'"
        case "tls-auth-clients": "use 'client-tls mutual' or 'client-tls required'"
        case "tls-replication", "tls-cluster": "use 'peer-tls'"
        case "replicaof", "slaveof": "list the cluster's nodes in 'peers'"
        case "masterauth", "masteruser": "nodes authenticate each other with 'peer-secret-file' or 'peer-tls'"
        case "cluster-enabled": "use 'cluster-listen' for Redis Cluster clients"
        case "sentinel": "use 'sentinel-listen' for Sentinel clients"
        case "daemonize", "pidfile", "supervised": "kvd runs in the foreground; remove this line"
        case "logfile", "syslog-enabled": "kvd logs to standard error; redirect that instead"
        case "io-threads-do-reads": "I/O threads always read too; remove this line"
        case "include": "kvd reads only one file"
        case "loadmodule": "Coracle does not support modules"
        case "maxmemory": "set it for the whole cluster with CONFIG SET, or limit this process with 'memory-limit'"
        default:
            switch NodeParameter.scope(of: name) {
            case .cluster: "it applies to the whole cluster; set it once with CONFIG SET"
            case .noEffect: "it has no effect in Coracle; remove this line"
            case .readOnly: "it can't be changed in Coracle; remove this line"
            case .node, nil: nil
            }
        }
    }
}
