import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The limits and routing of commands for several shards.
@Suite struct ShardRequestTests {
    private let bench: GuestBench

    init() throws { bench = try GuestBench() }

    /// Arguments that all refer to the same bytes.
    private func arguments(_ count: Int, over bytes: ByteView) -> Arguments {
        let arguments: Arguments = Arguments()
        arguments.removeAll(over: bytes)
        while arguments.count < count { arguments.append(offset: 0, count: bytes.count) }
        return arguments
    }

    @Test func commandForAllShardsHasAtMost64Mebibytes() {
        GuestBench.filler(1 << 20).withView { bytes in
            let (keys, large): (Command, Arguments) = (bench.command("KEYS *").0, arguments(64, over: bytes))
            for expected in [nil, "ERR a command for all shards has at most 67108864 bytes; it was not executed"] {
                expectEqual(bench.sharding.clusterWide.refusal(of: keys, large, in: bench.links.slots.owners), expected)
                large.append(offset: 0, count: 1)
            }
        }
    }

    /// Each of the two shards replies with about 30 kB.
    @Test(arguments: [true, false]) func repliesOfAllShardsShareTheMemoryLimit(listsKeys: Bool) {
        let long: String = String(repeating: "x", count: 30_000)
        for key in ["{a}", "{b}"] {
            expectEqual(bench.cluster.call(listsKeys ? "SET \(key)\(long) 1" : "SET \(key) \(long)"), "+OK")
        }
        for (share, start) in [(100_000, "*2"), (50_000, "-OOM")] {
            bench.context.account.limitBytes = bench.context.account.usedBytes + 2 * share
            let reply: String = bench.cluster.call(listsKeys ? "KEYS *" : "MGET {a} {b}")
            #expect(reply.hasPrefix(start))
            #expect(!reply.contains("was executed"))
        }
    }

    @Test func readThatNeedsLocksIsRefusedOnlyIfAllWritesAre() throws {
        let bench: GuestBench = try GuestBench { $0.limits.lockWaitsMax = 0 }
        for (refused, reply): (RefusedWrites, String) in [(.all, "-FULL"), (.growing, "")] {
            bench.report { ($0.role.refusedWrites, $0.diskError) = (refused, "FULL") }
            let client: ClientConnection = bench.client("MGET a b")
            bench.answerRead([])
            // The own shard answers too.
            bench.cluster.paused = [1]
            bench.resume()
            expectEqual(bench.replies(client), reply)
        }
        expectEqual(bench.context.statistics.crossShardReadFallbacks, 1)
        let client: ClientConnection = bench.client("MGET a b")
        bench.answerRead("-NO\r\n".utf8)
        expectEqual(bench.replies(client), "-NO")
        expectEqual(client.requests.answeredCount, 1)
    }

    @Test func replacedStateEndsOnlyTheRequestsThatItHasApplied() {
        let replica: Replica = bench.components.replication.replica
        bench.cluster.paused = [1]
        let applied: ClientConnection = bench.client("MSET b 1 a 1")
        bench.resume()
        let pending: ClientConnection = bench.client("SCRIPT FLUSH")
        replica.replaceMachine(with: replica.machine)
        bench.clients.callbacks.beforeProposing()
        expectEqual([applied.isClosing, pending.isClosing], [true, false])
    }

    @Test func anOutageEndsOwnWritesInOrder() {
        let client: ClientConnection = bench.client()
        var ended: [Int] = []
        for number in 0..<3 {
            bench.clients.own.write(bench.request("SET b 1", of: client), of: client) { _ in ended.append(number) }
        }
        bench.components.replication.disk.noteLog(isBlocked: true)
        bench.pass(milliseconds: 60_000)
        bench.clients.callbacks.afterProposing()
        expectEqual(ended, [0, 1, 2])
    }

    @Test func transactionLimitsWaitToTheQuorumOfEveryShard() {
        expectEqual(bench.client("MSET b 1 a 1").routing?.replicasMax, 0)
    }

    @Test func refusalWaitsForEarlierCommandsAndCountsAsActivity() {
        let command: Command = bench.command("DEBUG DIGEST").0
        let (busy, idle): (ClientConnection, ClientConnection) = (bench.client("GET a"), bench.client())
        bench.pass(milliseconds: 1)
        for client in [busy, idle] { bench.send("DEBUG DIGEST", client) }
        expectEqual(idle.activity.lastCommandAt, bench.now)
        expectEqual(bench.context.statistics.commandCounts[command.index].rejected, 1)
    }

    @Test func watchesSurviveTheStartOfShardingAndUnwatchKeepsItsOrder() {
        let client: ClientConnection = bench.client()
        client.isWatching = true
        bench.sharding.watches.followTopology(hasBecomeSharded: false, hasLostShard: false)
        #expect(!client.hasReplicatedState)
        bench.sharding.watches.followTopology(hasBecomeSharded: true, hasLostShard: false)
        #expect(client.hasReplicatedState)
        expectEqual(client.watchedShards, [.first])
        for line in ["WATCH a", "UNWATCH"] { bench.send(line, client) }
        #expect(client.isWatching)
        expectEqual(bench.client("WATCH a", "WATCH a", "UNWATCH").requests.count(.logged), 3)
    }

    @Test func brokenWatchIsStateOfItsShard() {
        let watches: ShardWatches = bench.sharding.watches
        for (shard, isOwn) in [(0, true), (1, false)] {
            let client: ClientConnection = bench.client()
            watches.breakWatch(in: ShardID(shard), of: client)
            expectEqual(client.hasReplicatedState, isOwn)
            #expect(client.shardRouting.hasHosts != isOwn)
        }
        expectEqual(watches.replacingRemoved([0, 1, 2].map(ShardID.init), of: bench.client()), [ShardID(1), .first])
    }

    @Test func blockCollectsItsNeedsAndKeepsItsFirstError() {
        let destinations: Destinations = Destinations(
            bench.context, bench.components.replication.replica, bench.components.clients.table, bench.links)
        let client: ClientConnection = bench.client("WATCH a")
        var needs: TransactionNeeds = TransactionNeeds()
        func add(_ line: String) {
            let (command, arguments): (Command, Arguments) = bench.command(line)
            _ = destinations.add(command, arguments, to: &needs, from: client)
        }
        for line in ["UNWATCH", "DEBUG DIGEST", "SCRIPT FLUSH"] { add(line) }
        expectEqual(needs.error?.contains("DEBUG DIGEST"), true)
        expectEqual([needs.shards.isEmpty, needs.publishes, needs.subscribes], [true, false, false])
        for digit in ["2", "1", "33"] { add("EVALSHA \(String(repeating: digit, count: 40)) 0") }
        expectEqual(needs.orderedScripts.map { $0[0] }, Array("12".utf8))
        // The only shard with slots may lose some before EXEC.
        bench.context.topology.learn(bench.links.slots.assigning(.all, to: .first, epoch: 1), at: bench.now)
        add("DBSIZE")
        #expect(needs.isAcrossShards)
        expectEqual([1, 2].map { destinations.exists(ShardID($0)) }, [true, false])
        let changes: UInt64 = bench.context.topology.changes
        expectEqual(destinations.needs(of: Arguments(), [], from: client).mapChanges, changes)
        expectEqual(bench.client("MULTI", "INCR b").transaction?.sharding.mapChanges, changes)
    }

    @Test func sourceIsNotSuppliedToAShardThatIsDown() {
        let sources: ScriptSources = bench.sharding.sources
        sources.remember(ByteView("return"))
        let digits: [UInt8] = hexadecimalDigits(of: SHA1.hash(ByteView("return")))
        sources.supply([digits], to: bench.clients.own)
        #expect(sources.isSupplyingOwnShard)
        bench.resume()
        #expect(!sources.isSupplyingOwnShard)
        bench.session.detach()
        bench.pass(milliseconds: 5_000)
        sources.supply([digits], to: bench.session)
        #expect(bench.session.isIdle)
    }
}
