import Base
import Node

@testable import Simulator

/// Client-side caching on one node.
final class KeyTrackingDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("modes", modes), exercise("reads", reads),
            exercise("table", table) { $0.limits.trackedKeyBytesMax = 10 },
            exercise("prefixes", prefixes) { $0.limits.trackedPrefixesMax = 5 },
        ]
    }

    private let on: String = "CLIENT TRACKING ON"

    override func begin() throws(Violation) {
        try super.begin()
        try play("a: HELLO 3 -> %…\nb: HELLO 3 -> %…")
    }

    private func stale(_ keys: String) -> String { ">[invalidate [\(keys)]]" }

    private func totals(keys: Int, items: Int) -> String {
        "info stats tracking_total_keys=\(keys) tracking_total_items=\(items)"
    }

    /// Conflicting options are refused, the others are shown, and the log learns only of the first and last tracking client.
    func modes() throws(Violation) {
        let show: String = "CLIENT TRACKINGINFO"
        try play(
            """
            a: CLIENT TRACKING x & \(on) x & \(on) REDIRECT & \(on) BCAST PREFIX -> 4× -ERR syntax error
            a: \(on) REDIRECT 2 REDIRECT 3 & \(on) REDIRECT x & \(on) REDIRECT 99 -> -ERR A client… & -ERR value… & -ERR…exist
            a: \(on) PREFIX p & \(on) BCAST OPTIN & \(on) OPTIN OPTOUT -> -ERR PREFIX… & -ERR OPTIN and… & -ERR…specify both…
            a: CLIENT CACHING YES & \(show) -> -ERR…can be called only… & %[flags ~[off] redirect :-1 prefixes []]
            """)
        for (mode, other, word, wrong) in [("optin", "optout", "yes", "NO"), ("optout", "optin", "no", "YES")] {
            try play(
                """
                a: 2× \(on) \(mode) NOLOOP & \(show) -> 2× +OK & %[flags ~[on \(mode) noloop] redirect :0 prefixes []]
                a: \(on) \(other) & \(on) BCAST -> -ERR You can't switch OPTIN…mode. & -ERR You can't switch BCAST…mode.
                a: CLIENT CACHING \(wrong) & CLIENT CACHING x -> -ERR CLIENT CACHING \(wrong) is… & -ERR syntax error
                a: CLIENT CACHING \(word) & 2× \(show) -> +OK & 2× %[flags ~[on \(mode) caching-\(word) noloop]…
                a: PING & \(show) -> +PONG & %[flags ~[on \(mode) noloop]…
                b: \(on) & \(on) \(mode) & CLIENT TRACKING OFF -> 3× +OK
                entries 1
                a: CLIENT TRACKING OFF -> +OK
                entries 1
                """)
        }
        try play(
            """
            a: \(on) REDIRECT 3 & CLIENT GETREDIR & MGET k l m -> +OK & :3 & [_ _ _]
            d: \(on) REDIRECT 3 & GET m & SET k v -> +OK & nil & +OK
            c: SUBSCRIBE __redis__:invalidate -> [subscribe…
            d: SET l v -> +OK
            c -> [message __redis__:invalidate [l]]
            c leaves
            d: SET m v -> +OK
            a: \(show) -> >[tracking-redir-broken :3] & %[flags ~[on broken_redirect] redirect :3 prefixes []]
            d has flags=tR
            d: \(on) & GET k & SUBSCRIBE c -> +OK & v & [subscribe…
            a: DEL k -> :1
            d has flags=Pt
            """)
    }

    /// A key is tracked from its read until its next change, also within transactions and scripts and after CLIENT CACHING.
    func reads() throws(Violation) {
        let change: String = "c: MSET k v l v m v n v -> +OK"
        try play(
            """
            a: \(on) OPTIN & GET k & 2× CLIENT CACHING YES & GET l & GET m -> +OK & _ & 2× +OK & 2× _
            a: CLIENT CACHING YES & PING & GET k & CLIENT CACHING YES & nope & GET n -> 2× +… & _ & +OK & -ERR… & _
            b: \(on) OPTOUT & CLIENT CACHING NO & GET k & CLIENT CACHING NO & nope & GET l -> 2× +OK & _ & +OK & -ERR… & _
            b: CLIENT CACHING NO & CLIENT REPLY SKIP & GET k & GET m -> +OK & _
            b: CLIENT CACHING NO & MULTI & GET k & GET n & EXEC -> 4× +… & [_ _]
            \(change)
            a -> \(stale("l")) & \(stale("n"))
            b -> \(stale("l")) & \(stale("m"))
            a: MULTI & GET k & CLIENT CACHING YES & GET l & GET m & EXEC & GET n -> 5× +… & [v +OK v v] & v
            a: CLIENT ID & EVAL_RO 'return redis.call("get","k")' 0 -> :1 & v
            b: MULTI & GET k & SET k v & SET l v & GET l & EXEC -> 5× +… & [v +OK +OK v] & \(stale("k"))
            b: EVAL 'redis.call("get","m") redis.call("mset","m",1,"n",1) redis.call("get","n")' 1 k -> _ & \(stale("m"))
            \(change)
            a -> \(stale("l")) & \(stale("m"))
            b -> \(stale("l")) & \(stale("n"))
            b: MULTI & EVAL 'redis.call("get","k")' 0 & DEL k & EVAL 'return' 0 & EXEC -> 4× +… & [_ :1 _] & \(stale("k"))
            \(totals(keys: 0, items: 0))
            b: EVAL_RO 'for i=1,17 do redis.call("get",ARGV[1]) end' 0 <1000000> -> _ & >[invalidate _]
            a -> >[invalidate _]
            b: XGROUP CREATE s g 0 MKSTREAM & XLEN s & XGROUP CREATE s h 0 -> +OK & :0 & +OK
            a: \(on) GROUPS & XGROUP CREATE s i 0 & CLIENT TRACKING OFF -> 3× +OK
            b: XLEN s & XGROUP CREATE s j 0 -> \(stale("s")) & :0 & +OK
            """)
    }

    /// The table counts its keys and readers exactly, and invalidates its oldest keys beyond either limit.
    func table() throws(Violation) {
        try play(
            """
            a: \(on) NOLOOP & MGET k l k -> +OK & [_ _ _]
            b: \(on) & MGET k l m -> +OK & [_ _ _]
            \(totals(keys: 3, items: 5))
            a: 2× MSET k v m v -> 2× +OK
            b -> \(stale("k")) & \(stale("m"))
            \(totals(keys: 2, items: 3))
            b: DEL k & GET k & GET 12345678 -> :1 & 2× _ & (nothing)
            b: GET n -> _ & \(stale("l"))
            a -> \(stale("k")) & \(stale("l"))
            b: CONFIG SET tracking-table-max-keys 1 -> +OK & \(stale("k")) & \(stale("12345678"))
            \(totals(keys: 1, items: 1))
            b: FLUSHALL & CONFIG SET tracking-table-max-keys 0 & GET <10> -> +OK & >[invalidate _] & +OK & _
            a: CLIENT TRACKING OFF -> >[invalidate _] & +OK
            \(totals(keys: 1, items: 1))
            c: \(on) & EVAL 'for i=1,1100 do redis.call("get","n") redis.call("incr","n") end' 0 -> +OK & nil
            c: GET k & CLIENT TRACKING OFF -> nil & +OK
            b: CLIENT TRACKING OFF -> \(stale("x…")) & +OK
            \(totals(keys: 0, items: 0))
            """)
    }

    /// A client's prefixes don't overlap, and each gets one sorted message with the keys that a turn has changed under it.
    func prefixes() throws(Violation) {
        let add: String = "\(on) BCAST PREFIX"
        try play(
            """
            a: \(add) z PREFIX pq PREFIX p -> -ERR Prefix 'pq' overlaps with another provided prefix 'p'. Prefixes…
            a: \(add) p PREFIX z PREFIX pq -> -ERR Prefix 'p' overlaps with another provided prefix 'pq'. Prefixes…
            a: \(add) q PREFIX pp & \(add) z PREFIX p -> +OK & -ERR Prefix 'p' overlaps with an existing prefix 'pp'. Pre…
            a: CLIENT TRACKINGINFO & GET q -> %[flags ~[on bcast] redirect :0 prefixes [pp q]] & _
            b: \(on) & GET k & CLIENT TRACKING OFF & \(add) q PREFIX r PREFIX s NOLOOP -> +OK & _ & 2× +OK
            c: \(add) x PREFIX y -> -ERR the clients of this node would have 6 prefixes, over the limit of 5
            info stats tracking_total_prefixes=4 tracking_total_keys=1
            c: MSET q3 v q1 v p v k v
            b: MSET q2 v q1 v r v & MSET q2 v q4 v
            c: MSET q4 v pp v -> 2× +OK
            b -> 2× +OK & \(stale("q1 q3 q4"))
            a: CLIENT TRACKING OFF & 2× \(on) BCAST -> \(stale("q1 q2 q3 q4")) & \(stale("pp")) & 3× +OK
            a: CLIENT TRACKINGINFO & SET q v -> %[… prefixes []] & +OK & \(stale("q"))
            b: CLIENT TRACKING OFF -> \(stale("q")) & +OK
            info stats tracking_total_prefixes=1
            b: \(add) pp & DEL pp -> +OK & :1 & \(stale("pp"))
            a -> \(stale("pp"))
            """)
    }
}
