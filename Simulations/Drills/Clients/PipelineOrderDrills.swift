import Base
import Node

@testable import Simulator

/// Which commands of a pipeline a node takes at once, and which wait.
final class PipelineOrderDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("ordering", ordering),
            exercise("commandsInFlight", commandsInFlight) {
                ($0.limits.clientProposalsMax, $0.limits.proposalBytesMax) = (3, 1_000)
            },
            exercise("expectedReplies", expectedReplies) { $0.limits.clientAheadBytesMax = 100_000 },
            exercise("fragments", fragments) {
                ($0.limits.unfragmentedBytesMax, $0.limits.fragmentBytesMax) = (1_000, 500)
                $0.limits.fragmentWindowBytes = 900
            },
            exercise("suppressedReplies", suppressedReplies), exercise("driverHints", driverHints),
            exercise("missedKeys", missedKeys) { $0.limits.fragmentBytesMax = 100 },
        ]
    }

    /// A command waits or goes through the log only where the table in docs/internals/read-path.md says so.
    func ordering() throws(Violation) {
        try play(
            """
            a: SET k v & GET k & PING & SELECT 1 & GET k & SELECT 0 | INFO cluster -> +OK & v & +PONG & +OK & nil & +OK & #…
            a: GET k & SET k w & ACL HELP & nope & GET | CLIENT INFO -> v & +OK & [+ACL… & -ERR unknown… & -ERR wrong… & id=1…
            entries 2
            info coracle reads=0 read_requests=0
            a: GET k & PUBSUB NUMPAT & MULTI & GET k & EXEC & ECHO e | -> w & :0 & +OK & +QUEUED & [w] & e
            b: GET k & CLUSTER KEYSLOT k & CONFIG GET timeout | -> w & :7629 & [timeout 0]
            c: GET k & SENTINEL MYID & ECHO <65532> | ECHO <65533> -> w & … & 2× x…
            entries 0
            info coracle reads=5 read_requests=3
            b: GET k
            a: GET k
            c: GET k
            a: STRLEN k & INCR n | -> w & :1 & :1
            b -> w
            c -> w
            info coracle reads=7 read_requests=4
            a: GET k & MULTI & GET n & EXEC & MULTI & INCR n & EXEC | -> w & +OK & +QUEUED & [1] & +OK & +QUEUED & [:2]
            a: INCR n & MULTI & GET n & EXEC & PING | CONFIG GET maxmemory -> :3 & +OK & +QUEUED & [3] & +PONG & [maxmemory 0]
            a: MULTI & SELECT 1 & EXEC | GET k -> +OK & +QUEUED & [+OK] & nil
            a: 2× INCR n & SELECT 0 & MULTI & INCR n & EXEC & SELECT 2 | -> :1 & :2 & 2× +OK & +QUEUED & [:4] & +OK
            a has db=2
            d: PSUBSCRIBE p | GET k
            a: PUBSUB NUMPAT -> :1
            d -> [psubscribe p :1] & -ERR Can't execute 'get'…
            d: PUNSUBSCRIBE & GET k -> [punsubscribe p :0] & w
            d: 2× INCR n | -> :5 & :6
            a: GET <1048000> & GET <1000> | INCR n -> 2× nil & :1
            """)
    }

    /// A client waits at its own limit of commands in flight and at the node's limit of bytes, and continues at once.
    func commandsInFlight() throws(Violation) {
        for tracking in ["OFF", "ON"] {
            try play(
                """
                a: CLIENT TRACKING \(tracking) & 3× SET k v | SET k v -> 5× +OK
                a: 3× GET k | GET k -> 4× v
                a: 2× GET k & MULTI & GET k & EXEC & MULTI & GET k | EXEC -> 2× v & +OK & … & [v] & +OK & … & [v]
                a: 2× DEL n & MULTI & DEL n & EXEC & MULTI & DEL n | EXEC -> 2× :0 & +OK & … & [:0] & +OK & … & [:0]
                a: SET k <900> & SET k <100> | SET k v
                b: | DEL n
                c: MULTI & DEL n | EXEC -> +OK & +QUEUED & [:0]
                b -> :0
                a -> 3× +OK
                """)
        }
    }

    /// Beyond 16 commands, or after a reply of 16 KiB, the log takes only commands whose expected replies fit the output limit.
    func expectedReplies() throws(Violation) {
        let (part, transaction): (String, String) = ("GETRANGE s 0 0", "MULTI & 2× GETRANGE s 0 0")
        try play(
            """
            a: MSET s <25000> large <16374> small <16373> -> +OK
            a: DEL n & 19× \(part) & SET s <25000> | \(part) -> :0 & 19× x & +OK & x
            a: 16× DEL n & RANDOMKEY & 4× GET s | GET s -> 17× … & 5× x…
            a: 3× GET n -> 3× nil
            a: GETDEL n & 5× GET n | GET n -> 7× nil
            a: GET s & 4× GET n -> x… & 4× nil
            a: GETDEL n & 8× GET n | -> 9× nil
            a: GET small -> x…
            a: GETDEL n & 8× GET n | -> 9× nil
            a: DEL n & GET large -> :0 & x…
            a: GETDEL n & 6× GET n | GET n -> 8× nil
            b: 15× \(part) & DEL n | -> 15× x & :0
            b: 16× \(part) | DEL n -> 16× x & :0
            b: 16× \(part) & MULTI & DEL n | EXEC -> 18× … & [:0]
            b: 15× GET n & MULTI & GET n & EXEC | DEL n -> 18× … & :0
            b: 15× GET n & DBSIZE & DEL n | -> 15× nil & :3 & :0
            c: 15× DEL n & \(transaction) & EXEC & \(transaction) & EXEC & \(transaction) & EXEC |
            c: MULTI & DEL n & EXEC & MULTI & GET small | EXEC -> 32× … & [x…]
            c: GET s -> x…
            c: MULTI & DEL n & 5× \(part) & EXEC & MULTI & 5× \(part) | EXEC -> 14× … & [x x x x x]
            """)
    }

    /// A command over the limit is logged two fragments at a time, one such command after another, even if its client leaves.
    func fragments() throws(Violation) {
        try play(
            """
            a: SET k <996> & MULTI & SET k <996> & EXEC | -> 2× +OK & +QUEUED & [+OK]
            a: MULTI & GET <997> & EXEC -> +OK & +QUEUED & [nil]
            entries 1
            a: | SET k <997> & STRLEN k -> +OK & :997
            mark
            a: SET k <3700> -> +OK
            entries 4
            a: MULTI & GET <998> | EXEC -> +OK & +QUEUED & [nil]
            a: SET k <3000>
            b: APPEND k <2000>
            c: MULTI & APPEND k <1000> | EXEC
            d: STRLEN k & MULTI & DEL n & EXEC | -> :3700 & +OK & +QUEUED & [:0]
            a -> +OK
            b -> :5000
            c -> +OK & +QUEUED & [:6000]
            a has qbuf=0 tot-mem=1536
            a: CLIENT REPLY SKIP & SET k <2000> & STRLEN k & PING -> :2000 & +PONG
            a: HELLO 3 & SUBSCRIBE c -> %… & >[subscribe c :1]
            a: SET k <5000>
            a leaves
            wait 4
            b: STRLEN k & PUBSUB NUMSUB c -> :5000 & [c :0]
            """)
    }

    /// CLIENT REPLY SKIP drops exactly one reply on every path, and OFF drops all but those of subscriptions.
    func suppressedReplies() throws(Violation) {
        let skip: String = "CLIENT REPLY SKIP"
        try play(
            """
            a: \(skip) & INCR n & INCR n & \(skip) & GET n & \(skip) & PING & \(skip) & nope & GET n -> :2 & 2
            a: \(skip) & MULTI & INCR n & EXEC & \(skip) & CLIENT REPLY ON -> +QUEUED & [:3] & +OK
            a: \(skip) & CONFIG SET maxmemory-samples 7 & \(skip) & CONFIG SET pubsub-resume-by-name no & ECHO e -> e
            a: \(skip) & EVAL 'return redis.call("incr","n")' 0 & GET n -> 4
            a: \(skip) & BLPOP l 0 & ECHO e -> (nothing)
            b: RPUSH l x -> :1
            a -> e
            a: CLIENT REPLY OFF & \(skip) & INCR n & PING & MULTI & CLIENT ID & EXEC & CLIENT REPLY ON & GET n -> +OK & 5
            a: CLIENT REPLY OFF & SUBSCRIBE c & RESET & \(skip) & RESET & PING -> [subscribe c :1] & +RESET & +PONG
            a: CLIENT REPLY maybe -> -ERR syntax error
            """)
    }

    /// The driver may defer polling only while writes wait for the disk, and no other command came in the last 10 ms.
    func driverHints() throws(Violation) {
        let (ordinary, cluster): (Terminal, Terminal) = (try client("a"), try open(server, .cluster))
        let rows: [(Terminal, KeyValuePairs<String, String>)] = [
            (ordinary, ["PING": "+PONG"]), (ordinary, ["GET k": "nil"]),
            (ordinary, ["MULTI": "+OK", "GET k": "+QUEUED", "EXEC": "[nil]"]),
            (ordinary, ["PUBLISH volatile m": ":0"]), (cluster, ["PUBSUB NUMPAT": ":0"]),
        ]
        try play("a: CONFIG SET volatile-channels volatile -> +OK")
        for (terminal, commands) in rows {
            try terminal.pipeline(commands)
            for (pause, mayDefer) in [(9, false), (0, true)] {
                try play("wait \(pause)")
                for _ in 0..<4 {
                    try play("b: DEL k")
                    try wait(.microseconds(30))
                }
                try require(server.node?.canDeferClientPolling == mayDefer, "after \(commands), deferring is not \(mayDefer)")
                try expect("entries to apply", within: promptly) { server.node?.hasEntriesToApply == true }
                try play("b -> 4× :0")
                try wait(.microseconds(400))
                try require(server.node.map { $0.canDeferClientPolling || $0.hasEntriesToApply } == false, "an idle node is busy")
            }
        }
    }

    /// A read publishes one event for each missing key that is not longer than a fragment, and a hit writes nothing.
    func missedKeys() throws(Violation) {
        try play(
            """
            a: SELECT 3 & SET k v & CONFIG SET notify-keyspace-events Em -> 3× +OK
            b: SUBSCRIBE __keyevent@3__:keymiss -> [subscribe … :1]
            a: MGET m k <100> <101> n o -> [nil v nil nil nil nil]
            b -> [message … m] & [message … \(filler("x", count: 100))] & [message … n] & [message … o]
            mark
            a: GET k & GET <101> -> v & nil
            entries 0
            """)
    }
}
