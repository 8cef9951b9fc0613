import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The origin sends a transaction to the shard with its largest values. `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct HomeChoiceTests {
    private let cluster: MiniCluster
    private let large: String = String(repeating: "v", count: 6_000)

    init() throws {
        cluster = try .serving(shards: 3)
        // The shards report their versions with their next status.
        cluster.skip(milliseconds: 2_000)
        expectEqual(cluster.call("CONFIG SET cross-shard-max-bytes 1000"), "+OK")
        expectEqual(cluster.call("RPUSH a job \(large)", "RPUSH b 1"), ":2 :1")
    }

    private var commits: [UInt64] {
        cluster.machines.map { UInt64($0.node!.machine.execution.local.statistics.transactionsCommitted) }
    }

    @Test(arguments: 0..<3) func scriptRunsWhereMostOfTheBytesAre(origin: Int) {
        let script: String = "\"redis.call('RPUSH',KEYS[1],2) return redis.call('LPOP',KEYS[2])\""
        expectEqual(cluster.call("EVAL \(script) 2 b a", "LLEN b", on: origin), "job :2")
        expectEqual(commits, [0, 0, 1])
        expectEqual(cluster.call("EVAL \(script) 2 b c", on: origin), "$-1")
        expectEqual(commits, [1, 0, 1])
    }

    @Test func scriptThatSortsByAPatternStaysAtItsFirstKey() {
        expectEqual(cluster.call("CONFIG SET cross-shard-max-bytes 100000", "SET {b}1 one"), "+OK +OK")
        let body: String = "return redis.call('SORT',KEYS[1],'GET','{b}*')"
        let library: String = "#!lua name=l\\nredis.register_function('f',function(KEYS) \(body) end)"
        let hash: String = cluster.call("SCRIPT LOAD \"\(body)\"")
        expectEqual(cluster.call("FUNCTION LOAD \"\(library)\""), "l")
        for call in ["EVAL \"\(body)\"", "EVALSHA \(hash)", "FCALL f"] { expectEqual(cluster.call("\(call) 2 b a"), "*1 one") }
    }

    @Test func renameOfALargeValueRunsAtItsDestination() {
        expectEqual(cluster.call("RENAME a c", "LLEN c"), "+OK :2")
        expectEqual(commits, [0, 1, 0])
        expectEqual(cluster.call("RENAME b a", "LLEN a"), "+OK :1")
        expectEqual(commits, [1, 1, 0])
        // The id stays in the first key's shard.
        expectEqual(cluster.call("KV.ONCE id RENAME c b", "LLEN b"), "+OK :2")
        expectEqual(commits, [1, 2, 0])
    }

    @Test func moveOfALargeElementRunsAtItsList() {
        expectEqual(cluster.call("LMOVE a f RIGHT LEFT", "LLEN a", "LLEN f"), "\(large) :1 :1")
        expectEqual(commits, [0, 0, 1])
    }

    @Test func blockingCommandInOnceIsRefusedWithARule() {
        #expect(cluster.call("KV.ONCE id BLPOP a b 1").contains(", or add a rule: kvctl shard pin "))
    }

    @Test func commandsThatDivideIgnoreTheLimit() {
        expectEqual(cluster.call("MSET f \(large) d \(large)"), "+OK")
        #expect(cluster.call("MULTI", "MGET f d", "EXEC").hasSuffix("*1 *2 \(large) \(large)"))
    }
}
