import Base
import Node

@testable import Simulator

/// CONFIG, and the other commands with which an operator controls a node.
final class ConfigCommandDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("ranges", ranges), exercise("values", values) { $0.node.limits.clientsMax = 50 },
            exercise("operatorCommands", operatorCommands), exercise("transfers", transfers) { $0.nodeCount = 3 },
        ]
    }

    /// Rows of `name,default,lowest,highest`. A missing range is that of a 32-bit count, and `size` marks an amount of memory.
    /// A parameter that is not a number has another valid value instead of a range.
    private static let parameters: KeyValuePairs<NodeParameter.Scope, String> = [
        .node: """
        maxclients,10000,1,10000 timeout,0 tcp-keepalive,300 proto-max-bulk-len,536870912,1048576,536870912,size \
        client-query-buffer-limit,1073741824,1048576,max,size slowlog-log-slower-than,10000,-1,max slowlog-max-len,128,0,max \
        latency-monitor-threshold,0,0,max latency-tracking,yes,no busy-reply-threshold,5000 \
        tracking-table-max-keys,1000000,0,max acllog-max-len,128,0,10000 loglevel,verbose,error commit-delay-us,500,0,1000
        """,
        .cluster: """
        hash-max-ziplist-entries,512 hash-max-listpack-value,64 list-max-listpack-size,-2,-2147483648,2147483647 \
        set-max-intset-entries,512 set-max-listpack-entries,128 set-max-listpack-value,64 zset-max-listpack-entries,128 \
        zset-max-listpack-value,64 hll-sparse-max-bytes,3000 stream-node-max-bytes,4096 stream-node-max-entries,100 \
        maxmemory,0,0,max,size maxmemory-policy,noeviction,allkeys-lru maxmemory-samples,5 lfu-log-factor,10 lfu-decay-time,1 \
        notify-keyspace-events,,lK pubsub-history-messages,1000,0,1000000 pubsub-history-bytes,1048576,0,67108864,size \
        pubsub-history-seconds,300,0,604800 pubsub-resume-by-name,yes,no read-consistency,linearizable,local \
        read-lease-ms,100,0,200 read-max-staleness-ms,1000,1,3600000 cross-shard-timeout-ms,5000,10,60000 \
        cross-shard-max-bytes,8388608,128,33554432,size volatile-channels,,a* sentinel-master-names,mymaster,other \
        script-max-instructions,2000000000,10000,1000000000000 script-max-bytes,268435456,1048576,4294967296,size \
        protected-mode,no,yes acl-pubsub-default,resetchannels,allchannels
        """,
        .noEffect: """
        auto-aof-rewrite-min-size,67108864,0,max,size maxmemory-eviction-tenacity,10,0,100 active-expire-effort,1,1,10 \
        active-defrag-cycle-min,1,1,99 active-defrag-cycle-max,25,1,99 active-defrag-ignore-bytes,104857600,1,max,size \
        active-defrag-max-scan-fields,1000,1,max active-defrag-threshold-lower,10,0,1000 hz,10,1,500 appendonly,yes,no \
        active-defrag-threshold-upper,100,0,1000 repl-backlog-size,1048576,1,max,size repl-backlog-ttl,3600,0,max save,,1 \
        repl-ping-replica-period,10,1,2147483647 key-load-delay,0,-2147483648,2147483647 \
        rdb-key-save-delay,0,-2147483648,2147483647
        """,
    ]

    /// Each parameter has its default and its range, and only a cluster parameter goes through the log.
    func ranges() throws(Violation) {
        try reconfigure(leader) { $0.parameters = [] }
        let admin: Terminal = try open(leader)
        for (scope, rows) in Self.parameters {
            for text in rows.split(separator: " ") {
                var row: [String] = text.split(separator: ",", omittingEmptySubsequences: false).map {
                    $0 == "max" ? "\(Int.max)" : "\($0)"
                }
                if row.count == 2 { row += ["0", "2147483647"] }
                let (name, last, warnings): (String, LogIndex, Int) = (row[0], leader.seen.commitIndex, leader.warningCount)
                try admin.pipeline(["CONFIG GET \(name)": "[\(name) \(row[1])]", "CONFIG SET \(name) '\(row[1])'": "+OK"])
                try require(
                    (leader.seen.commitIndex > last) == (scope == .cluster) && leader.warningCount == warnings,
                    "\(name) has the wrong scope")
                try require(
                    NodeParameter.scope(of: name) == scope && ParameterCheck(name: name, value: row[1])?.isDefault == true,
                    "the tools misjudge \(name)")
                if let low = Int(row[2]), row.count > 3, let high = Int(row[3]), low > 0 || high < .max || row.count == 4 {
                    let wrong: String = "\(high < .max ? high + 1 : low - 1)"
                    try admin.check(["CONFIG SET \(name) \(wrong)": "-ERR…must be between \(low) and \(high) inclusive"])
                    if let option = NodeParameter.all.first(where: { $0.name == name }) {
                        let range: String =
                            high == .max ? "of at least \(low)" : "from \(low) to \(name == "maxclients" ? 100_000 : high)"
                        try require(
                            option.expectation(insteadOf: "x") ?? "",
                            matches: row.count == 4 ? "an integer \(range)" : "a size \(range) bytes…", name)
                        try require(option.expectation(insteadOf: row[1]) == nil && !option.isRepeatable, "kvd misjudges \(name)")
                    }
                }
                for value in row.prefix(4).dropFirst().reversed() {
                    try admin.pipeline(["CONFIG SET \(name) '\(value)'": "+OK", "CONFIG GET \(name)": "[\(name) \(value)]"])
                }
                try require(
                    leader.warningCount == warnings + (scope == .noEffect || name == "protected-mode" ? 1 : 0),
                    "\(name) has the wrong warnings")
            }
        }
    }

    /// CONFIG SET normalizes values, sets all or none, and passes them to the driver and to open connections.
    func values() throws(Violation) {
        let (admin, other): (Terminal, Terminal) = (try open(leader), try open(leader, .cluster))
        let limits: String = "client-output-buffer-limit"
        try admin.check(["CONFIG SET maxmemory-samples 07": "+OK", "CONFIG GET maxmemory-samples": "[… 7]"])
        for wrong in ["sentinel-master-names ''", "volatile-channels '\(numbered("c", 65))'"] {
            try admin.check(["CONFIG SET timeout 9 \(wrong)": "-ERR…", "CONFIG GET timeout": "[timeout 0]"])
        }
        try admin.pipeline([
            "CONFIG SET timeout 9 hz": "-ERR wrong number…", "CONFIG SET timeout 9 TIMEOUT 8": "-ERR…duplicate parameter",
            "CONFIG SET timeout 9 no 1": "-ERR Unknown option…'no'", "CONFIG SET timeout 9 port 1": "-ERR…immutable config",
            "CONFIG SET timeout +1": "-ERR…an integer", "CONFIG SET appendonly 1": "-ERR…'yes' or 'no'",
            "CONFIG SET appendfsync x": "-ERR…: everysec, always, no", "CONFIG SET maxmemory x": "-ERR…a memory value",
            "CONFIG SET maxmemory-clients 1": "-ERR…only 0…", "CONFIG SET requirepass (redacted)": "-ERR…placeholder…",
            "CONFIG SET timeout 9 notify-keyspace-events ?": "-ERR CONFIG SET failed…",
            "CONFIG SET maxclients 51": "-ERR…1 and 50 inclusive",
            "CONFIG GET TIMEOU? maxclients *-load-delay": "[maxclients 50 timeout 0]",
            "CONFIG REWRITE": "-ERR…without a config file",
            "CONFIG GET port bind databases cluster-enabled": "[bind 0.0.0.0 cluster-enabled no databases 16 port 7000]",
            "CONFIG SET appendonly YES appendfsync ALWAYS maxmemory-clients 0 \(limits) 'pubsub 1kb 0 0'": "+OK",
        ])
        try other.check(["CONFIG GET port databases cluster-enabled": "[cluster-enabled yes databases 1 port 7400]"])
        try other.check(["SUBSCRIBE c": "[subscribe c :1]"])
        other.stopReading()
        try admin.check(["PUBLISH c \(filler("x", count: 2_000))": ":…"])
        try require(try info(leader, "stats"), has: "client_output_buffer_limit_disconnections=1")
        other.close()
        try require(!leader.harness.log.contains { $0.message.hasSuffix("no effect") }, "an effective change causes a warning")
        try admin.check(["CONFIG SET \(limits) 'normal 1 1 1'": "+OK"])
        try expectLog(leader, .warning, "…for classes other than 'pubsub'…no effect")
        try require(NodeParameter.all.contains { $0.name == limits && $0.isRepeatable }, "kvd takes only one class of limits")
        let levels: KeyValuePairs<String, LogLine.Level> = [
            "debug": .debug, "verbose": .info, "notice": .notice, "warning": .warning, "error": .error,
        ]
        for (word, level) in levels {
            try admin.check(["CONFIG SET loglevel \(word) tcp-keepalive 7 maxclients 9": "+OK"])
            let settings: DriverSettings? = leader.harness.settings
            try require(
                settings?.logLevel == level && settings?.keepaliveSeconds == 7 && settings?.clientsMax == 9,
                "the driver misses a setting")
        }
        try admin.check(["CONFIG SET proto-max-bulk-len 1mb": "+OK"])
        admin.send(bytes: Array("*1\r\n$1048577\r\n".utf8))
        try admin.expect("-ERR Protocol error: invalid bulk length")
        try admin.expectClose()
        try reconfigure(leader) {
            ($0.server.configurationPath, $0.parameters) = (
                "kvd.conf", [("dir", "/data"), ("proto-max-bulk-len", "2mb"), (limits, "normal 1 1 1")]
            )
        }
        try expectLog(leader, .warning, "…no effect")
        try open(leader).check([
            "CONFIG GET dir proto-max-*": "[dir /data proto-max-bulk-len 2097152]", "CONFIG REWRITE": "-ERR kvd never…",
        ])
        try require(try info(leader, "clients"), has: "maxclients=50")
    }

    /// Rare commands validate their arguments and reply once, and SHUTDOWN stops the node without a reply.
    func operatorCommands() throws(Violation) {
        let (admin, line): (Terminal, String) = (try open(leader), filler("x", count: 1_023))
        for name in ["SENTINEL", "CLUSTER", "ACL", "CONFIG", "DEBUG", "SLOWLOG", "LATENCY", "MEMORY", "MODULE"] {
            try admin.check(["\(name) HELP": "[+\(name) …"])
        }
        try admin.pipeline([
            "CLUSTER HELP": "…the only shard.…the only shard and…the only slot…", "DEBUG ERROR 'MY text'": "-MY text",
            "DEBUG LOG a\(line)b": "+OK", "DEBUG CHANGE-REPL-ID": "+OK", "MEMORY PURGE": "+OK", "LOLWUT 1 VERSION": "-ERR…",
            "LOLWUT VERSION 5": "   …~\n\nA coracle floats (node 1 of 1, at the helm). Redis ver. 7.4.0\n",
            "WAIT 0 -1": "-ERR timeout is negative", "WAIT 0 x": "-ERR timeout is not…", "WAIT x 0": "-ERR value…",
            "WAIT 0 0": ":0", "WAITAOF -1 0 0": "-ERR…0 and 1", "WAITAOF 2 0 0": "-ERR…0 and 1",
            "WAITAOF 0 -1 0": "-ERR…positive", "WAITAOF 0 0 -1": "-ERR timeout is negative", "WAITAOF 0 0 0": "[:1 :0]",
            "WAITAOF 1 0 \(Int.max)": "[:1 :0]", "MULTI": "+OK", "WAIT 1 0": "+QUEUED", "EXEC": "[:0]",
            "SHUTDOWN NOW ABORT": "-ERR syntax error", "SHUTDOWN ABORT abort": "-ERR No shutdown…",
            "SHUTDOWN x": "-ERR syntax error", "KV.TRANSFER-LEADER": "-ERR no other node…", "KV.TRANSFER-LEADER 1": "+OK",
            "KV.TRANSFER-LEADER -1": "-ERR no such…", "KV.TRANSFER-LEADER 4294967297": "-ERR no such…",
        ])
        try expectLog(leader, .notice, "DEBUG LOG: a\(line)")
        for (command, saves, changes) in [
            ("RELOAD", 1, 0), ("RELOAD NOSAVE", 1, 1), ("LOADAOF", 1, 2), ("RELOAD MERGE NOFLUSH", 2, 0),
        ] {
            try write(at: leader)
            admin.send("DEBUG \(command)")
            try wait(.microseconds(60))
            try ask(leader, "DEBUG RELOAD", fails: "ERR another")
            try admin.expect("+OK", within: keepaliveInterval)
            try require(try info(leader, "persistence"), has: "rdb_saves=\(saves) rdb_changes_since_last_save=\(changes)")
        }
        for option in ["SAVE NOW", "NOSAVE FORCE"] {
            let last: Terminal = try open(leader)
            (leader.harness.mayExit, leader.isStopping) = (true, true)
            last.send("SHUTDOWN \(option)")
            try last.expectClose()
            try expectLog(leader, .notice, "client \(last.address) asked this node to exit (SHUTDOWN)")
            try expect("the exit", within: promptly) { leader.harness.exitCode == 0 }
            try reconfigure(leader) { _ in }
        }
    }

    /// KV.TRANSFER-LEADER runs only on the leader and one at a time, and Sentinel subscribers learn of the change.
    func transfers() throws(Violation) {
        let (old, target): (Machine, Machine) = (leader, followers[1])
        let (admin, subscriber): (Terminal, Terminal) = (try open(old), try open(followers[0], .sentinel))
        try subscriber.check(["SUBSCRIBE +switch-master": "…", "PSUBSCRIBE +s*": "…", "SUBSCRIBE +s*": "…", "PSUBSCRIBE x*": "…"])
        try open(target).check([
            "KV.TRANSFER-LEADER": "-NOTLEADER node \(old.id) leads: ask it", "KV.TRANSFER-LEADER \(old.id)": "+OK",
        ])
        try admin.pipeline(["KV.TRANSFER-LEADER \(target.id)": "+OK", "KV.TRANSFER-LEADER": "-ERR…already in progress"])
        try expectLog(old, .notice, "transferring leadership to node \(target.id), requested by \(admin.address)")
        let event: String = "+switch-master mymaster machine\(old.id) 7000 machine\(target.id) 7000"
        try subscriber.expect("[message \(event)]", "[pmessage +s* \(event)]", within: keepaliveInterval)
    }
}
