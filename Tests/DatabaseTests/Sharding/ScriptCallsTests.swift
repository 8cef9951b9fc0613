import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ScriptCallsTests {
    /// The guest's reply is sent while the later script is suspended, and its report must precede the reply.
    @Test func longScriptAcrossShardsHoldsBackOnlyItsOwnCalls() {
        let cluster: ThreeShards = .upgraded()
        let (home, guest): (ShardDriver, NodeID) = (cluster[0], ShardID(1).node(1))
        let calls: ScriptCalls = home.state.scriptCalls
        for node in [guest, home.id.node(1)] { calls.set(.reads, for: node) }
        home.run("eval return(redis.call('get','b')) 1 b", from: guest)
        var early: [NodeID] = []
        home.driver.scriptSlice = 50
        home.driver.didSuspend = { early += calls.take().map(\.client.owner) }
        cluster.call("eval while(redis.call('incr','b')<200)do(redis.call)('get','b')end 2 b a")
        expectEqual(early, [guest])
        expectEqual(calls.take().count, 199)
    }
}
