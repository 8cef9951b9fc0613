import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What operators see of the KV.ONCE window.
@Suite struct OnceWindowTests {
    @Test func aShortWindowIsReported() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        cluster.machines[0].node?.machine.execution.indexes.onceReplies.limits.fallbackShareBytes = 1000
        expectEqual(cluster.call("CONFIG SET once-window-seconds 2"), "+OK")
        #expect(cluster.call("INFO memory").contains("once_held_window_seconds:86400"))
        for id in 1...60 { expectEqual(cluster.call("KV.ONCE \(id) INCR b"), ":\(id)") }
        cluster.skip(milliseconds: 1_000)
        #expect(cluster.call("INFO memory").contains("once_held_window_seconds:1"))
        #expect(cluster.call("KV.STATUS").contains("once-promised=2;once-held=1"))
    }

    @Test func slotsDoNotMoveToAShardThatWouldForgetIDs() throws {
        let old = Release(name: "old", semantics: Array(Release.current.semantics.prefix(6)))
        let cluster = try MiniCluster.serving(shards: 2) { if $0.id.shard.rawValue == 1 { $0.release = old } }
        cluster.skip(milliseconds: 1_500)
        expectLines([cluster.call("CONFIG SET once-window-seconds 5")], "-ERR 'once-window-seconds' needs cluster version 7…")
        cluster.machines[0].node?.machine.execution.indexes.onceReplies.limits.replies = 2
        for id in 1...3 { expectEqual(cluster.call("KV.ONCE \(id) INCR b"), ":\(id)") }
        #expect(cluster.call("KV.SHARD MOVE 3300 1").hasPrefix(":"))
        cluster.run(milliseconds: 50)
        #expect(cluster.call("KV.SHARD STATUS").contains("shard 1 has cluster version 6 and would forget KV.ONCE ids"))
        expectEqual(cluster.call("KV.ONCE 1 INCR b"), ":1")
    }
}
