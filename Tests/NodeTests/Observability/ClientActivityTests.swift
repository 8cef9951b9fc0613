import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What INFO, KV.STATUS and the slow log report about a node's clients.
@Suite struct ClientActivityTests {
    @Test func aFollowerCountsItsReadsAndForwardedWrites() throws {
        let cluster = try MiniCluster(3)
        let follower: Int = (cluster.elect() + 1) % 3
        cluster.skip(milliseconds: 600)
        let client = ShardedClient(cluster, on: follower)
        for command in ["SET a x", "INCR a", "INCR", "GET a", "MULTI", "INCR a", "EXEC"] { client(command) }
        expectFields(
            infoFields(cluster.ask("INFO", client.machine)), "reads:1 read_requests:1 proposals_forwarded:3 total_error_replies:3"
        )
    }

    @Test func commandsThatASubscriberMayNotSendCountAsRejected() throws {
        try Console().expect(
            """
            2> SUBSCRIBE c\r\nGET k\r\nEXEC => [subscribe c :1] -ERR Can't execute 'get'… -EXECABORT …
            INFO commandstats => …cmdstat_get:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0…
            INFO errorstats => …errorstat_ERR:count=1…errorstat_EXECABORT:count=1…
            """)
    }

    @Test func waitingClientsAreCountedAndTheirWaitIsNotSlow() throws {
        let console = try Console()
        console.expect("2> BLPOP l 0.03 =>\n3> DEBUG SLEEP 0.005 =>\n4> BLPOP l 0 =>")
        expectFields(console.info("clients"), "clients_in_timeout_table:2")
        console.expect("wait 5\n3> => +OK\n3> WAIT 1 25 =>")
        expectFields(console.info("clients"), "blocked_clients:3 clients_in_timeout_table:2")
        console.expect("wait 31\n2> => nil\n3> => :0\nRPUSH l a => :1\n4> => [l a]\nSLOWLOG LEN => :0")
        expectFields(console.info("clients"), "blocked_clients:0 clients_in_timeout_table:0")
    }

    @Test func aLowDiskIsShownInTheStatusAndOnTheDashboard() throws {
        let console = try Console()
        expectLines([console.get("/cluster.json")], #"…"diskShort":0,…"#)
        console.report(.diskSpace(free: 0, fileSystem: 1))
        expectLines([console.get("/cluster.json")], #"…"diskShort":1,…"#)
        console.expect(
            "KV.STATUS => … warning the disk has 0 MiB free, and this node needs a reserve of … MiB; writes are refused …")
    }

    @Test func infoShardingCountsForwardedCommandsTransactionsAndMoves() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let client = ShardedClient(cluster)
        func expect(_ fields: String, on index: Int = 0, sourceLocation: SourceLocation = #_sourceLocation) {
            expectFields(
                infoFields(cluster.ask("INFO sharding", cluster.machines[index])), fields, sourceLocation: sourceLocation)
        }
        for command in ["SET a 1", "GET a"] { client(command) }
        expect("shard_commands_forwarded:2 cross_shard_transactions:0 cross_shard_reads:0")
        for command in ["MGET a b", "MSET a 1 b 1"] { client(command) }
        expect("cross_shard_transactions:1 cross_shard_reads:1 cross_shard_read_fallbacks:0 cross_shard_open:0 shard_locks:0")
        client("CONFIG RESETSTAT")
        expect("shard_commands_forwarded:0 cross_shard_transactions:0 cross_shard_reads:0")
        cluster.paused = [1]
        client("KV.SHARD MOVE 0-8191 1")
        expect("shard_moving_slots:8192 shard_slots:8192")
        cluster.paused = []
        cluster.skip(milliseconds: 1_000)
        expect("shard_moving_slots:0 shard_slots:0 shard_slots_moved_out:8192")
        expectLines([client("KV.SHARDS", "CLUSTER INFO")], "… shard :0 first-slot :-1 last-slot :-1 … cluster_size:1 …")
    }
}
