import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// TIME in transactions across shards. `b` and `f` belong to shard 0, and `c` to shard 1.
@Suite struct ShareTimeTests {
    private let time: String = "local\tt=redis.call('time')t=t[1]*1e6+t[2]"

    /// Whether a replica has loaded a state file meanwhile must make no difference.
    @Test(arguments: [false, true]) func timeFollowsTheWritesBeforeTheLastLock(reloads: Bool) {
        let cluster: ThreeShards = .withFragments(reloads: reloads)
        cluster.start("eval \(time)\treturn(t-redis.call('get','c')) 2 b c")
        cluster.advance(milliseconds: 10)
        cluster[0].run("eval \(time)\treturn(t) 1 f")
        cluster.advance(milliseconds: 10)
        cluster[1].run("eval \(time)\tredis.call('set','c',string.format('%d',t)) 1 c")
        cluster.advance(milliseconds: 10)
        expectEqual(cluster.settle(), [":0|:10000"])
    }
}
