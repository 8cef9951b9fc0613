import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// The key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct SearchNodeTests {
    private func filled(shards: Int) throws -> MiniCluster {
        let cluster = try shards == 1 ? MiniCluster(1) : MiniCluster.serving(shards: shards)
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.call("HSET a t x", "HSET b t x,y", "FT.CREATE i SCHEMA t TEXT", "HSET c t y"), ":1 :1 +OK :1")
        return cluster
    }

    @Test func scoresAreTheSameOnOneShardAndOnThree() throws {
        let query = "FT.SEARCH i x|y WITHSCORES LIMIT 0 2"
        let (expected, cluster) = (try filled(shards: 1).call(query), try filled(shards: 3))
        expectLines([expected], "*7 :3 b …")
        expectEqual(cluster.call(query, on: 2), expected)
        expectEqual(cluster.call(query, on: 1, to: .cluster), expected)
        try cluster.moveSlot(of: "a", from: 2, to: 1)
        expectEqual(cluster.call(query, on: 2), expected)
        expectLines([cluster.call("FT.INFO i", on: 1)], "…+num_docs :3 …")
    }

    @Test func aTransactionOfSearchesGivesTheSameOnThreeShards() throws {
        func transact(_ cluster: MiniCluster, on index: Int) -> String {
            cluster.call(
                "MULTI", "FT.SEARCH i x|y WITHSCORES", "FT.SEARCH j *", "FT._LIST", "FT.SEARCH i * LIMIT 0 0", "EXEC", on: index)
        }
        let (expected, cluster) = (transact(try filled(shards: 1), on: 0), try filled(shards: 3))
        expectLines([expected], "…*4 *10 :3 b … -ERR Unknown index name… *1 i *1 :3")
        expectEqual(transact(cluster, on: 2), expected)
        try cluster.moveSlot(of: "a", from: 2, to: 1)
        expectEqual(transact(cluster, on: 1), expected)
        expectLines([cluster.call("MULTI", "DEL a", "FT._LIST", "EXEC", "EXISTS a")], "+OK +QUEUED -CROSSSLOT … -EXECABORT … :1")
        expectLines([cluster.call("WATCH a", "MULTI", "FT._LIST", "EXEC")], "+OK +OK +QUEUED -EXECABORT …")
    }

    @Test(arguments: [1, 3]) func aUserFindsAndDeletesOnlyItsKeys(shards: Int) throws {
        let cluster = try filled(shards: shards)
        expectEqual(cluster.call("ACL SETUSER u on nopass +@all ~a %R~c"), "+OK")
        expectEqual(cluster.call("AUTH u x", "FT.SEARCH i * NOCONTENT"), "+OK *3 :2 a c")
        for command in [
            "FT.DROPINDEX i DD", "FT.DROPINDEX i", "FT.ALTER i SCHEMA ADD t AS n NUMERIC", "FT.ALIASADD x i",
            "FT.CREATE j PREFIX 1 a SCHEMA t TAG",
        ] {
            expectLines([cluster.call("AUTH u x", command)], "+OK -NOPERM …")
        }
        expectEqual(cluster.call("EXISTS a b c", "ACL SETUSER u ~a* %R~c*"), ":3 +OK")
        expectEqual(
            cluster.call("AUTH u x", "FT.CREATE j PREFIX 1 a SCHEMA t TAG", "FT.CREATE k PREFIX 1 c SCHEMA t TAG"), "+OK +OK +OK")
        expectLines([cluster.call("AUTH u x", "FT.DROPINDEX k DD")], "+OK -NOPERM …")
        expectEqual(cluster.call("AUTH u x", "FT.ALIASADD x j", "FT.DROPINDEX x DD"), "+OK +OK +OK")
        expectEqual(cluster.call("FT._LIST", "EXISTS a", "EXISTS b c"), "*2 i k :0 :2")
    }

    @Test func anIndexIsBuiltWithoutAQuery() throws {
        let cluster = try filled(shards: 1)
        cluster.run(milliseconds: 200)
        for machine in cluster.machines {
            expectEqual(machine.node?.machine.internals.local.search.engine?.hasWork, false)
        }
    }
}
