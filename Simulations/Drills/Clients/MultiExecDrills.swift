import Base
import Node

@testable import Simulator

/// The commands from MULTI to EXEC on their client's node.
final class MultiExecDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("endings", endings), exercise("localCommands", localCommands), exercise("secrets", secrets),
            exercise("sizeLimits", sizeLimits) { ($0.limits.commandBytesMax, $0.limits.queuedBytesMax) = (300, 400) },
            exercise("scarceResources", scarceResources),
        ]
    }

    private let aborted: String = "-EXECABORT Transaction discarded because of previous errors."

    /// Every end of a transaction releases its watched keys, and only one that writes or watches needs the log.
    func endings() throws(Violation) {
        try play(
            """
            a: MULTI & MULTI & WATCH k & EXEC & MULTI & DISCARD -> +OK & -ERR MULTI calls… & -ERR WATCH inside… & [] & 2× +OK
            a: MULTI & SAVE & GET k & EXEC -> +OK & -ERR Command not allowed inside a transaction & +QUEUED & \(aborted)
            a: MULTI & DEBUG RELOAD & KV.SHARD ABORT & EXEC -> +OK & 2× -ERR Command not allowed… & \(aborted)
            a: MULTI & GET & EXEC -> +OK & -ERR wrong number of arguments for 'get' command & \(aborted)
            a: MULTI & GET k & EXEC -> +OK & +QUEUED & [nil]
            entries 0
            info commandstats cmdstat_exec=calls=5,…failed_calls=3 cmdstat_discard.calls=1 cmdstat_save.rejected_calls=1
            info commandstats cmdstat_get=calls=1,…rejected_calls=1,… cmdstat_multi.calls=6
            """)
        let endings: KeyValuePairs<String, String> = [
            "MULTI & DISCARD": "2× +OK", "MULTI & EXEC": "+OK & []", "MULTI & EXEC x": "+OK & -EXECABORT…wrong number…",
            "EXEC x": "-EXECABORT…", "UNWATCH": "+OK", "MULTI & KV.ONCE <129> EXEC": "+OK & -EXECABORT…128…",
            "MULTI & CLIENT ID & KV.ONCE i EXEC": "+OK & +QUEUED & -EXECABORT…node-local…", "MULTI | RESET": "+OK & +RESET",
        ]
        for (commands, replies) in endings {
            try play(
                """
                a: WATCH k & \(commands) -> +OK & \(replies) & (nothing)
                a has watch=0 multi=-1
                mark
                a: MULTI & EXEC -> +OK & []
                entries 0
                """)
        }
        try play(
            """
            a: MULTI & SELECT 1 & KV.ONCE j INCR n & KV.ONCE i EXEC -> +OK & 2× +QUEUED & [+OK …]
            a: MULTI & KV.ONCE i EXEC -> +OK & -ERR this id was given…
            a: MULTI & DEL k & QUIT -> +OK & +QUEUED & +OK & (close)
            """)
    }

    /// Local commands run at their place in a transaction, are counted and monitored there, and put no password into the log.
    func localCommands() throws(Violation) {
        try play(
            """
            a: SET k v & MULTI & MONITOR & CLIENT ID & INCR k & GET k & EXEC -> 6× +… & [-ERR MONITOR isn't… :1 -ERR value… v]
            info errorstats errorstat_ERR.count=2
            info commandstats cmdstat_monitor.failed_calls=1 cmdstat_client|id.failed_calls=0 cmdstat_incr.failed_calls=1
            info commandstats cmdstat_get.failed_calls=0 cmdstat_exec.calls=1
            a: MULTI & WAIT 1 0 & HELLO 3 & GET n & EXEC & RESET -> 4× +… & [:0 %[…] _] & +RESET
            a: MULTI & CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru & CONFIG SET timeout 9 & EXEC -> 3× +… & [+OK +OK]
            a: CONFIG GET maxmemory & CONFIG GET maxmemory-policy & CONFIG GET timeout -> [… 1073741824] & […-lru] & [… 9]
            a: MULTI & CONFIG SET maxmemory x & CONFIG SET maxmemory 0 x & EXEC -> 3× +… & [-ERR… -ERR…]
            a: MULTI & CONFIG SET maxmemory 0 timeout 0 & EXEC -> +OK & -ERR in a transaction, one CONFIG SET… & \(aborted)
            a: MULTI & CONFIG SET masterauth x & EXEC -> +OK & -ERR…its password would be in the log & \(aborted)
            b: MONITOR -> +OK
            a: MULTI & SELECT 2 & DEL k & EXEC & MULTI & GET k & EXEC -> 3× +… & [+OK :0] & 2× +… & [nil]
            b -> …[0 …"MULTI" & …"SELECT" "2" & …[2 …"DEL" "k" & …[2 …"exec" & …"MULTI" & …[2 …"GET" "k" & …[2 …"exec"
            """)
    }

    /// The slow log hides user names and passwords, and nothing else.
    func secrets() throws(Violation) {
        let commands: [String] = [
            "AUTH ?", "AUTH ? ?", "HELLO 2 AUTH ? ? SETNAME n", "HELLO AUTH ? ? x", "HELLO", "MIGRATE h 1 k 0 1 AUTH ? COPY",
            "MIGRATE h 1 k 0 1 AUTH2 ? ? COPY", "CONFIG SET masterauth ? nope 1", "ACL DRYRUN default GET k",
            "ACL DRYRUN default AUTH", "KV.ONCE i SET k v", "ACL DRYRUN default CONFIG GET x", "ACL DRYRUN default nope x",
            "ACL DRYRUN default KV.ONCE i GET k",
        ]
        try play("a: CONFIG SET slowlog-log-slower-than 0 -> +OK")
        for command in commands {
            let shown: String = command.map { $0 == "?" ? "(redacted)" : String($0) }.joined()
            try play(
                """
                skip 5000
                a: \(command) & SLOWLOG GET 1 -> … & [[… [\(shown)] …]]
                """)
        }
        try play(
            """
            a: ACL DRYRUN default AUTH x & SLOWLOG GET 1 -> … & [[… [ACL DRYRUN default (redacted) (redacted)] …]]
            a: ACL SETUSER u on & SLOWLOG GET 1 -> +OK & [[… [ACL SETUSER (redacted) (redacted)] …]]
            """)
        server.harness.log = []
    }

    /// A command, a transaction and all queued transactions may have exactly their limit of bytes.
    func sizeLimits() throws(Violation) {
        try play(
            """
            a: SET k <272> | SET k <273> -> +OK & -ERR the command has 301 bytes, over the limit of 300; it was not executed
            a: CLIENT REPLY SKIP & SET k <273> & STRLEN k -> :272
            a: CLIENT REPLY SKIP & PING & SET k <273> & ECHO e -> -ERR the command has 301… & e
            a: DEL k & MULTI | SET k <273> & EXEC -> :1 & +OK & -ERR the command has 301… & \(aborted)
            a: MULTI & SET k <146> & SET k <147> & GET k -> 2× +… & -ERR a transaction has at most 300 bytes… & +QUEUED
            a has multi-mem=0
            b: MULTI & 2× SET k <146> -> +OK & 2× +QUEUED
            c: MULTI & SET k <96> & PING -> 2× +… & -ERR…node use 400 bytes, and the limit is 400; none of … was executed
            b leaves
            d: MULTI & 2× SET k <146> & EXEC -> 3× +… & [+OK +OK]
            """)
    }

    /// Without memory or disk space, a command that may grow the data is refused when it is queued, and again at EXEC.
    func scarceResources() throws(Violation) {
        try play(
            """
            a: SET k v & CONFIG SET maxmemory 1 -> 2× +OK & (nothing)
            a: MULTI & SET k w & EXEC -> +OK & -OOM… & \(aborted)
            a: DEL n & MULTI & SET k w & EXEC & CONFIG SET maxmemory 0 -> :0 & +OK & +QUEUED & -EXECABORT…OOM… & +OK
            b: MULTI & SET k w -> +OK & +QUEUED
            """)
        (server.nextResourceReportAt, server.harness.log) = (.never, [])
        world.post(.event(.diskSpace(free: 500_000, fileSystem: 1)), to: server)
        try play(
            """
            wait 4
            b: EXEC & SET k w & MULTI & SET k w & EXEC -> -EXECABORT…DISKFULL… & -DISKFULL… & +OK & -DISKFULL… & \(aborted)
            b: EVAL 'return redis.call("set","k","w")' 0 -> -DISKFULL…
            mark
            b: EVAL_RO 'return 1' 0 -> :1
            entries 0
            b: EVAL 'return ARGV[1] and redis.call("info") or redis.call("incr","n")' 0 & GET k -> -DISKFULL… & v
            b: MULTI & DEL k & EXEC -> +OK & +QUEUED & [:1]
            b: MULTI & DEL k -> +OK & +QUEUED
            """)
        server.disk.capacity = server.disk.usedBytes
        for _ in 0..<100 where !server.harness.log.contains(where: { $0.message.hasPrefix("writes are refused: ") }) {
            try play("c: DEL <20000>\nwait 1")
            world.post(.event(.diskSpace(free: 0, fileSystem: 1)), to: server)
        }
        try play(
            """
            c leaves
            b: EXEC & MULTI & GET k & EXEC -> -EXECABORT…DISKFULL… & +OK & +QUEUED & [nil]
            d: GET k & DEL k & GET k -> nil & -DISKFULL… & nil
            """)
        (server.nextResourceReportAt, server.disk.capacity) = (world.time, .max)
        try expectLog(server, .notice, "all writes are accepted again…", within: .milliseconds(3_000))
        server.harness.log = []
    }
}
