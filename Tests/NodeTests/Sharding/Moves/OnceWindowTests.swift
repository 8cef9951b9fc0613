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
}
