import Base
import Node

@testable import Simulator

/// Clients whose commands involve another shard.
final class ShardedClientDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("lockedKeys", lockedKeys), exercise("remoteTracking", remoteTracking),
            exercise("overtakenReplies", overtakenReplies),
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.shardCount) = (1, 2)
    }

    private var near: String { key("k", in: 0) }
    private var far: String { key("k", in: 1) }

    /// A read of a locked key waits for the lock, later reads of its connection follow it, and other clients continue.
    func lockedKeys() throws(Violation) {
        let free: String = key("k", in: 0, slot: 1)
        let script: String = "EVAL_RO 'return redis.call(\"get\",KEYS[1])' 1 \(near)"
        try play(
            """
            hold
            d: MSET \(near) v \(far) w -> (nothing)
            a: GET \(near) & GET \(free) & PING
            b: \(script) & GET \(free)
            c: HGET \(near) <\((8 << 20) - 3 - near.count)> -> -CLUSTERDOWN…a read of more than 8388608 bytes…try again
            c: GET \(free) & MULTI & GET \(near) & EXEC -> nil & +OK & +QUEUED & (nothing)
            release
            d -> +OK
            a -> v & nil & +PONG
            b -> v & nil
            c -> [v]
            a: CONFIG RESETSTAT & MULTI & GET \(far) & EXEC -> 3× +… & [w]
            info commandstats cmdstat_exec.calls=1
            a: WATCH \(far) & MULTI & DISCARD & SET \(far) x -> 4× +OK
            a: MULTI & GET \(near) & MGET \(far) \(near) & EXEC -> 3× +… & [v [x v]]
            a: CLIENT KILL ID 10000000000000 -> -ERR client 10000000000000 is a connection of a node in shard 1, … that node
            a: CLIENT KILL ID 20000000000000 & CLIENT KILL ID 9999999999999 -> 2× :0
            a: CLUSTER ADDSLOTS 1 & KV.SHARDS -> -ERR…kvctl… & […]
            a: SETRANGE \(far) 20000 x & GET \(far) -> :20001 & x…x
            b: BLPOP \(near)l \(far)l 0 -> (nothing) & (nothing)
            b has flags=b
            b half-closes -> (close)
            """)
    }

    /// A key of another shard is invalidated once, and again after the reply if the invalidation has overtaken it.
    func remoteTracking() throws(Violation) {
        let stale: String = ">[invalidate [\(far)]]"
        try play("a: HELLO 3 & CLIENT TRACKING ON & CONFIG SET tracking-table-max-keys 1 -> %… & 2× +OK & (nothing)")
        for _ in 0..<2 {
            try play(
                """
                a: GET \(far) -> … & (nothing)
                b: SET \(far) v -> +OK
                a -> \(stale) & (nothing)
                a: MGET \(far) \(far)2 -> \(stale) & [v _] & \(stale) & (nothing)
                b: SET \(far)2 v & DEL \(far)2 -> +OK & :1
                a -> >[invalidate [\(far)2]] & (nothing)
                """)
        }
        try play(
            """
            a: CLIENT TRACKING ON OPTIN & GET \(far) -> +OK & v
            b: DEL \(far) -> :1
            a: CLIENT TRACKING OFF & CLIENT TRACKING ON BCAST -> 2× +OK & >[invalidate _]
            a: GET \(far) -> _ & (nothing)
            b: SET \(far) v -> +OK
            a -> \(stale)
            """)
    }

    /// After a lost link, the invalidation of all keys is repeated behind the replies that it has overtaken, and only then.
    func overtakenReplies() throws(Violation) {
        try play(
            """
            a: HELLO 3 & CLIENT TRACKING ON & GET \(far) -> %… & +OK & _
            b: HELLO 3 & CLIENT TRACKING ON & BLPOP \(near) 0 -> %… & +OK
            """)
        for _ in 0..<2 {
            try play(
                """
                a: GET \(far) -> _
                hold
                a: GET \(far) -> (nothing)
                release
                """)
            simulation.network.dropPeerConnections(server.index)
            try expect("a new link", within: nodeOptions.dialRetryMax) { (try? client("a").unreadCount) ?? 0 >= 2 }
            try play(
                """
                a -> >[invalidate _] & _ & >[invalidate _] & (nothing)
                b -> >[invalidate _]
                """)
        }
        try play(
            """
            c: RPUSH \(near) x -> :1
            b -> [\(near) x]
            a: MULTI & GET \(far) & EXEC -> 2× +… & [_] & (nothing)
            c: SET \(far) v -> +OK
            a -> >[invalidate [\(far)]]
            """)
    }
}
