import Health
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Values in fragments, between whole nodes. `b` belongs to shard 0, and `a` to shard 1.
@Suite struct FragmentedValueTests {
    /// A RENAME runs in the destination's shard, and a COPY in the source's.
    private static let commands = [("RENAME b a", "+OK"), ("COPY b a", ":1")]

    /// Returns when shard 1 has the first fragments.
    private func start(_ command: String, nodes: UInt32) throws -> (MiniCluster, ConnectionID) {
        let cluster = try MiniCluster.serving(shards: 2, nodes: nodes)
        // The shards report their versions with their next status.
        cluster.skip(milliseconds: 2_000)
        expectEqual(cluster.call("CONFIG SET cross-shard-max-bytes 200", "SETRANGE b 9999 x"), "+OK :10000")
        let client = cluster.connect(cluster.machines[0])
        cluster.send(command + "\r\n", client, cluster.machines[0])
        func hasFragments() -> Bool { cluster.machines[Int(nodes)...].contains { $0.node!.machine.stagedBytes > 0 } }
        for _ in 0..<1_000 where !hasFragments() { cluster.settle(rounds: 1) }
        try #require(hasFragments())
        return (cluster, client)
    }

    @Test(arguments: [0, 1]) func largeElementTravelsWithItsValue(origin: Int) throws {
        let cluster = try MiniCluster.serving(shards: 2)
        cluster.skip(milliseconds: 2_000)
        let large: String = String(repeating: "x", count: 500)
        func call(_ commands: String...) -> String {
            let client = cluster.connect(cluster.machines[origin])
            cluster.send(commands.map { $0 + "\r\n" }.joined(), client, cluster.machines[origin])
            cluster.run(milliseconds: 300)
            return cluster.take(client, cluster.machines[origin]).split(separator: "\r\n").joined(separator: " ")
        }
        expectEqual(call("CONFIG SET cross-shard-max-bytes 200", "RPUSH b y \(large)", "SADD {b}s \(large)"), "+OK :2 :1")
        expectEqual(call("LMOVE b a RIGHT LEFT", "LLEN b", "LLEN a"), "$500 \(large) :1 :1")
        expectEqual(call("BLMOVE a b LEFT LEFT 0", "LLEN b", "LLEN a"), "$500 \(large) :2 :0")
        expectEqual(call("SMOVE {b}s {a}s \(large)", "SCARD {b}s", "SCARD {a}s"), ":1 :0 :1")
        expectEqual(
            call("WATCH b", "MULTI", "INCR {a}n", "LMOVE b a LEFT LEFT", "EXEC"), "+OK +OK +QUEUED +QUEUED *2 :1 $500 \(large)")
    }

    @Test(arguments: commands) func transferContinuesAfterAFailover(command: String, reply: String) throws {
        let (cluster, client) = try start(command, nodes: 3)
        try cluster.failOver(shard: 1)
        cluster.run(milliseconds: 200)
        expectEqual(cluster.take(client, cluster.machines[0]), reply + "\r\n")
        expectEqual(cluster.call("STRLEN a", "GETRANGE a -1 -1"), ":10000 x")
    }

    @Test(arguments: commands.map(\.0)) func theHomeReportsTheAgeOfTheCopy(command: String) throws {
        let (cluster, _) = try start(command, nodes: 1)
        func reports() -> [NodeReport] { cluster.machines.map { $0.node!.components.view.report } }
        cluster.isDiskRunning = false
        cluster.skip(milliseconds: 4_000)
        expectEqual(reports().map { $0.copySeconds >= 2 }, command == "RENAME b a" ? [false, true] : [true, false])
        #expect(reports()[0].crossShardWaitSeconds >= 2)
        cluster.isDiskRunning = true
        cluster.skip(milliseconds: 7_000)
        expectEqual(reports().map { $0.copySeconds + $0.crossShardWaitSeconds }, [0, 0])
    }

    @Test(arguments: commands.map(\.0)) func fullDiskInTheReceiverAbortsTheTransfer(command: String) throws {
        let (cluster, client) = try start(command, nodes: 1)
        Console(cluster, on: 1).report(.diskSpace(free: 900_000, fileSystem: 7))
        cluster.run(milliseconds: 200)
        let reply = cluster.take(client, cluster.machines[0])
        #expect(reply.hasPrefix("-DISKFULL shard 1 is low on disk space"), "\(reply)")
        expectEqual(cluster.call("STRLEN a", "STRLEN b"), ":0 :10000")
    }
}
