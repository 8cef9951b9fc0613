import Base
import Node

@testable import Simulator

/// The replies of scripts that take the read path, or run for several turns.
final class ScriptReplyDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("routes", routes), exercise("slices", slices),
            exercise("busy", busy) { $0.limits.clientAheadBytesMax = 1_000 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.scriptSlice) = (1, 500)
    }

    /// A read-only script needs the log only to be cached, may call local commands, and keeps its place among the replies.
    func routes() throws(Violation) {
        let write: String = #"EVAL 'redis.call("info","cluster") return redis.call("incr","n")' 0"#
        try play(
            """
            a: EVAL_RO 'return 1' 0 & GET n & EVAL_RO 'return 2' 0 & PING & GET n | INCR n -> :1 & nil & :2 & +PONG & nil & :1
            entries 3
            a: INCR n | EVAL_RO 'return 1' 0 & GET n -> :2 & :1 & 2
            entries 1
            a: EVAL_RO 'return 3' 0
            """)
        try wait(.microseconds(50))
        try play(
            """
            a: PING & GET n & ECHO e -> :3 & +PONG & 2 & e
            a: EVAL_RO 'return redis.call("info","cluster")' 0 -> # Cluster…
            a: EVAL_RO 'return {redis.call("cluster","keyslot","k"),redis.call("slowlog","help")[1]}' 0 -> [:7629 +SLOWLOG…]
            a: EVAL_RO 'redis.setresp(3) return type(redis.call("memory","stats").map)' 0 -> table
            a: EVAL_RO 'return redis.call("slowlog","reset")' 0 & EVAL_RO 'return redis.call("slowlog","get","x")' 0 -> 2× -ERR…
            a: \(write) & GET n -> -ERR… & 2
            a: EVAL 'return ARGV[1] and redis.call("info") or redis.call("incr","n")' 0 & 2× GET n -> :3 & 2× 3
            """)
        try open(server, .cluster).check([#"EVAL_RO 'return redis.call("info","cluster")' 0"#: "…cluster_enabled:1…"])
    }

    /// A script that takes several turns is answered whole and in order, and is finished even if its client leaves.
    func slices() throws(Violation) {
        let loop: String = "'for i=1,20000 do end return 1' 0"
        try play(
            """
            a: 2× EVAL_RO \(loop) & GET n
            b: GET n -> nil
            a -> 2× :1 & nil
            a: PING & EVAL_RO \(loop) & GET n
            b: GET n -> nil
            a -> +PONG & :1 & nil
            a: DEL n & MULTI & INCR n & EVAL \(loop) & LLEN n & EVAL 'for i=1,2000 do end error()' 0 & CLIENT ID & EXEC
            a -> :0 & 6× +… & [:1 :1 -WRONGTYPE… -ERR… :1]
            info commandstats cmdstat_eval.failed_calls=1 cmdstat_llen.failed_calls=1 cmdstat_eval_ro.calls=3
            a: MULTI & EVAL \(loop) & CLIENT ID & INCR n & EXEC
            script runs
            a leaves
            b: GET n & CONFIG SET notify-keyspace-events Em -> 2 & +OK
            d: PSUBSCRIBE * -> [psubscribe…
            c: EVAL_RO 'redis.call("get","missing") for i=1,20000 do end' 0
            script runs
            c leaves
            b: GET n -> 2
            """)
        // The transaction is completed whether one or several slices remain when its client leaves.
        for steps in stride(from: 750, through: 2_250, by: 500) {
            try play("a: MULTI & EVAL 'for i=1,\(steps) do end' 0 & CLIENT ID & SET n \(steps) & EXEC\nscript runs")
            server.inbox.insert(.closed(try client("a").link, side: 1), at: 0)
            try play("a leaves\nb: GET n -> \(steps)")
        }
    }

    /// Reads that wait for an overdue script get BUSY in order, and SCRIPT KILL answers the script's client.
    func busy() throws(Violation) {
        let endless: String = "EVAL_RO 'while true do end' 0"
        try play("a: CONFIG SET busy-reply-threshold 1000 & SET k <1000> -> 2× +OK")
        for _ in 0..<2 {
            try play(
                """
                c stops
                c: GET k & 2× GET n -> (nothing)
                a: \(endless) & GET n
                script runs
                c reads -> x…
                a: STRLEN n
                b: GET n
                """)
            try wait(.microseconds(50))
            try play(
                """
                skip 1000
                c -> 2× -BUSY…
                b -> -BUSY…
                b: SET n 1 & SCRIPT KILL -> -BUSY… & +OK
                a -> -ERR Script killed… & nil & :0
                """)
        }
        try play("info commandstats cmdstat_eval_ro.failed_calls=2")
        server.harness.log = []
    }
}
