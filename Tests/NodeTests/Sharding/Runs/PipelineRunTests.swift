import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

extension ShardedClient {
    fileprivate var statistics: NodeStatistics { machine.node!.context.statistics }

    /// Sends the commands on a connection whose earlier pipelines have changed shards.
    fileprivate func pipeline(_ commands: [String]) -> String {
        if machine.node?.components.clients.table[id]?.login.isAccepted == false { self("ECHO x") }
        machine.node?.components.clients.table[id]?.runs.isExpected = true
        return self(commands.joined(separator: "\r\n"))
    }

    /// What arrives within a time that suffices for many log rounds.
    fileprivate func wait() -> String {
        cluster.run(milliseconds: 200)
        return self()
    }
}

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` and `g` to shard 1, and `a` and `d` to shard 2.
@Suite struct PipelineRunTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try .serving(shards: 3)
        cluster.skip(milliseconds: 1_500)
    }

    private func state(_ index: Int) -> StateMachine { cluster.machines[index].node!.machine }
    private var entryCount: UInt64 { (0..<3).reduce(0) { $0 + state($1).appliedIndex.rawValue } }

    /// Sets `b`, `c` and `a`, and waits until no more entries follow from that.
    private func fill() {
        expectEqual(cluster.call("MSET b 1 c 2 a 3"), "+OK")
        cluster.skip(milliseconds: 1_500)
    }

    /// Leaves `a` locked by an MSET whose home, shard 0, does not run.
    private func lockKeyAndPauseItsHome() {
        cluster.paused = [2]
        expectEqual(ShardedClient(cluster)("MSET b 1 a 1"), "")
        cluster.paused = [0]
        cluster.run(milliseconds: 5)
        expectEqual(state(2).shard!.transactions.lockCount, 1)
    }

    private func increments(_ keys: [String], times: Int) -> (commands: [String], replies: String) {
        (
            (1...times).flatMap { _ in keys.map { "INCR \($0)" } },
            (1...times).flatMap { count in keys.map { _ in ":\(count)" } }.joined(separator: " ")
        )
    }

    private func joined(_ parts: String...) -> String { parts.filter { !$0.isEmpty }.joined(separator: " ") }

    // MARK: reads

    @Test(arguments: 0..<3) func readRunAnswersInOrderAndWritesToNoLog(origin: Int) {
        fill()
        let (client, before): (ShardedClient, UInt64) = (ShardedClient(cluster, on: origin), entryCount)
        expectLines(
            [client.pipeline(["GET b", "GET c", "LLEN a", "GET g", "MGET a d", "STRLEN b", "PING"])],
            "1 2 -WRONGTYPE… $-1 *2 3 $-1 :1 +PONG")
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks, entryCount], [1, 0, before])
        expectLines([client("INFO commandstats")], "…cmdstat_llen:calls=1,…failed_calls=1…")
    }

    @Test func runUsesTheConnectionsDatabaseAndProtocol() {
        let client: ShardedClient = ShardedClient(cluster)
        client("HELLO 3", "SELECT 2", "ZADD a 1 x")
        expectEqual(client.pipeline(["GET b", "ZSCORE a x", "GET c"]), "_ ,1 _")
        expectEqual(client.statistics.pipelineRuns, 1)
    }

    @Test func onlyAConnectionThatChangesShardsGetsRuns() {
        fill()
        let client: ShardedClient = ShardedClient(cluster)
        expectEqual(client("GET a", "GET d", "GET a"), "3 $-1 3")
        expectEqual(client.statistics.pipelineRuns, 0)
        expectEqual(client("GET b", "GET c", "GET a", "GET b", "GET c"), "1 2 3 1 2")
        expectEqual(client.statistics.pipelineRuns, 1)
    }

    @Test func runMayBeginWithACommandThatArrivedInPieces() {
        fill()
        let client: ShardedClient = ShardedClient(cluster)
        client("ECHO x")
        cluster.send("*2\r\n$3\r\nGET\r\n$1", client.id, client.machine)
        expectEqual(client(), "")
        expectEqual(client.pipeline(["\r\nb", "GET c", "GET a"]), "1 2 3")
        expectEqual(client.statistics.pipelineRuns, 1)
        expectEqual(client("PING"), "+PONG")
    }

    @Test func readsAfterAChangedOneAreAskedAgain() {
        fill()
        let client: ShardedClient = ShardedClient(cluster)
        expectEqual(cluster.call("MGET b c a", "SET c 9"), "*3 1 2 3 +OK")
        let (reads, hits): (UInt64, UInt64) = (client.statistics.reads, state(0).execution.local.statistics.hits)
        expectEqual(client.pipeline(["GET b", "GET c", "GET a", "GET b"]), "1 9 3 1")
        // This shard has served the first read once, and the last one twice.
        expectEqual([client.statistics.reads - reads, client.statistics.pipelineRuns], [3, 1])
        expectEqual(state(0).execution.local.statistics.hits - hits, 2)
    }

    @Test(arguments: [1, 2]) func readRunEndsAtALock(origin: Int) {
        lockKeyAndPauseItsHome()
        let client: ShardedClient = ShardedClient(cluster, on: origin)
        expectEqual(client.pipeline(["GET c", "GET d", "GET c", "GET a", "GET g"]), "$-1 $-1 $-1")
        expectEqual(client.statistics.pipelineRunFallbacks, 1)
        cluster.paused = []
        expectEqual(client(), "1 $-1")
    }

    @Test func shardsLimitTheRepliesOfOneRound() {
        let value: String = String(repeating: "x", count: 10_000)
        expectEqual(cluster.call("SET a \(value)", "SET c \(value)"), "+OK +OK")
        let client: ShardedClient = ShardedClient(cluster)
        let replies: String = joined(client.pipeline((0..<80).map { $0 % 2 == 0 ? "GET a" : "GET c" }), client.wait())
        #expect(replies == Array(repeating: value, count: 80).joined(separator: " "))
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [2, 1])
    }

    @Test func deniedCommandEndsARun() {
        expectEqual(cluster.call("ACL SETUSER u on nopass ~[abc] +@all"), "+OK")
        let client: ShardedClient = ShardedClient(cluster)
        expectEqual(client("AUTH u x"), "+OK")
        expectLines([client.pipeline(["GET b", "GET c", "GET a", "GET d", "GET b"])], "$-1 $-1 $-1 -NOPERM… $-1")
        expectEqual(client.statistics.pipelineRuns, 1)
    }

    @Test func shardThatIsDownFailsOnlyItsOwnReads() {
        fill()
        let client: ShardedClient = ShardedClient(cluster)
        cluster.paused = [2]
        expectEqual(client.pipeline(["GET b", "GET c", "GET a", "GET b"]), "")
        cluster.skip(milliseconds: 10_000)
        expectLines([client()], "1 2 -CLUSTERDOWN… 1")
    }

    // MARK: read-only transactions

    @Test(arguments: 0..<3) func readOnlyTransactionTakesNoLocks(origin: Int) {
        fill()
        let (client, before): (ShardedClient, UInt64) = (ShardedClient(cluster, on: origin), entryCount)
        let transactions: UInt64 = client.statistics.crossShardTransactions
        let block: String = "MULTI\r\nGET b\r\nMGET a f c\r\nLLEN c\r\nEXISTS a b g\r\nEXEC"
        expectLines([client(block)], "…*4 1 *3 3 $-1 2 -WRONGTYPE… :2")
        expectLines([client("HELLO 3", block)], "…*4 1 *3 3 _ 2 -WRONGTYPE… :2")
        expectEqual(
            [client.statistics.crossShardReads, client.statistics.crossShardTransactions, entryCount], [2, transactions, before])
    }

    @Test func readOnlyTransactionReadsAgainAfterAChange() {
        let client: ShardedClient = ShardedClient(cluster)
        cluster.paused = [2]
        expectEqual(client("MULTI", "GET b", "GET c", "GET a", "EXEC"), "+OK +QUEUED +QUEUED +QUEUED")
        expectEqual(cluster.call("MSET b 1 c 1"), "+OK")
        cluster.paused = []
        expectEqual(client(), "*3 1 1 $-1")
        expectEqual(client.statistics.crossShardReadFallbacks, 0)
    }

    @Test func readOnlyTransactionWaitsForALock() {
        lockKeyAndPauseItsHome()
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        expectEqual(client("MULTI", "GET c", "GET a", "EXEC"), "+OK +QUEUED +QUEUED")
        cluster.paused = []
        expectEqual(client(), "*2 $-1 1")
        expectEqual(client.statistics.crossShardReadFallbacks, 1)
    }

    @Test func readThatHoldsLocksDelaysNoOtherRead() {
        lockKeyAndPauseItsHome()
        let (first, second): (ShardedClient, ShardedClient) = (ShardedClient(cluster, on: 1), ShardedClient(cluster, on: 1))
        expectEqual(first("MGET c a"), "")
        expectEqual(state(1).shard!.transactions.lockCount, 1)
        let before: UInt64 = entryCount
        expectEqual(second("MGET c d", "GET c"), "*2 $-1 $-1 $-1")
        expectEqual([second.statistics.crossShardReadFallbacks, entryCount], [1, before])
        cluster.paused = []
        expectEqual(first(), "*2 $-1 1")
    }

    @Test func readOnlyTransactionsInOneOtherShardWriteToNoLog() {
        fill()
        let (client, before): (ShardedClient, UInt64) = (ShardedClient(cluster), entryCount)
        let block: String = "MULTI\r\nGET a\r\nLLEN a\r\nMGET d a\r\nEXEC"
        let replies: String = "+OK +QUEUED +QUEUED +QUEUED *3 3 -WRONGTYPE… *2 $-1 3"
        expectLines([client(block, "GET a", block)], "\(replies) 3 \(replies)")
        expectEqual(entryCount, before)
        expectEqual(client("INCR a", "MULTI", "GET a", "EXEC"), ":4 +OK +QUEUED *1 4")
    }

    @Test func readOnlyTransactionInOneOtherShardWaitsForALock() {
        lockKeyAndPauseItsHome()
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        expectEqual(client("MULTI", "GET d", "GET a", "EXEC", "GET d"), "+OK +QUEUED +QUEUED")
        cluster.paused = []
        expectEqual(client(), "*2 $-1 1 $-1")
    }

    // MARK: writes

    @Test func writeRunWhoseReplyWasLostIsNotSentAgain() {
        func isRefusal(_ error: String) -> Bool { encodedError(error).withView { TransactionOutcome($0).isRefusalOfBlock } }
        #expect(isRefusal(TransactionItem.abortPrefix + ErrorText.maxmemory))
        #expect(!isRefusal(ErrorText.replyTooLarge(limit: 64 << 10, wasExecuted: true)))
    }

    @Test(arguments: 0..<3) func longWritePipelineIsOneTransaction(origin: Int) {
        let (client, before): (ShardedClient, UInt64) = (ShardedClient(cluster, on: origin), entryCount)
        let (commands, replies): ([String], String) = increments(["c", "a", "b"], times: 20)
        expectLines([client.pipeline(commands + ["LPUSH a x", "INCR b", "GET b"])], replies + " -WRONGTYPE… :21 21")
        #expect(entryCount - before <= 15)
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [1, 0])
        #expect((0..<3).allSatisfy { state($0).areTransactionsIdle })
    }

    @Test func shortWritePipelineIsSentOneByOne() {
        let client: ShardedClient = ShardedClient(cluster)
        let (commands, replies): ([String], String) = increments(["b", "a"], times: 16)
        expectEqual(joined(client.pipeline(commands), client.wait()), replies)
        expectEqual(client.statistics.pipelineRuns, 0)
    }

    @Test func writeRunThatMeetsALockIsSentOneByOne() {
        lockKeyAndPauseItsHome()
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        let (commands, replies): ([String], String) = increments(["c", "d"], times: 20)
        expectEqual(joined(client.pipeline(commands + ["INCR a", "INCR c"]), client.wait()), replies)
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [1, 1])
        expectEqual(state(1).shard!.transactions.lockCount, 0)
        cluster.paused = []
        expectEqual(client(), ":2 :21")
    }

    @Test func fullShardRefusesOnlyItsOwnWrites() {
        expectEqual(cluster.call("SETRANGE a 300000 x", "CONFIG SET maxmemory 250000"), ":300001 +OK")
        cluster.skip(milliseconds: 500)
        let client: ShardedClient = ShardedClient(cluster)
        let replies: String = joined(client.pipeline(increments(["b", "d"], times: 20).commands), client.wait())
        expectEqual(replies, (1...20).map { ":\($0) -\(ErrorText.maxmemory)" }.joined(separator: " "))
    }

    @Test func blockedClientIsServedBetweenPipelinedWrites() {
        let (worker, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster))
        expectEqual(worker("BLPOP a 0"), "")
        let (commands, replies): ([String], String) = increments(["b", "d"], times: 20)
        expectEqual(joined(client.pipeline(commands + ["RPUSH a x", "RPUSH a y"]), client.wait()), replies + " :1 :1")
        expectEqual(worker(), "*2 a x")
    }

    @Test(arguments: ["allkeys-lru", "volatile-lru"]) func fullCacheTakesWriteRuns(policy: String) {
        expectEqual(cluster.call("CONFIG SET maxmemory-policy \(policy)"), "+OK")
        expectEqual(cluster.call("CONFIG SET maxmemory 400000"), "+OK")
        let (client, value): (ShardedClient, String) = (ShardedClient(cluster), String(repeating: "x", count: 4_000))
        for round in 0..<8 {
            let keys: [String] = (0..<20).flatMap { number in ["b", "c", "a"].map { "{\($0)}\(round):\(number)" } }
            expectEqual(
                client.pipeline(keys.map { "SET \($0) \(value) EX 1000" }), keys.map { _ in "+OK" }.joined(separator: " "))
        }
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [8, 0])
        #expect((0..<3).allSatisfy { state($0).keyCount(0) < 100 })
    }

    @Test func refusalsPauseWriteRunsForLongerEachTime() {
        var (backoff, now): (RunBackoff, Instant) = (RunBackoff(), Instant(nanoseconds: 0))
        func admitted(after milliseconds: UInt64) -> Int {
            now = now + .milliseconds(milliseconds)
            return (0..<50).count { _ in backoff.admitRun(at: now) }
        }
        func end(_ count: Int, isRefused: Bool) { for _ in 0..<count { backoff.noteEnd(isRefused: isRefused, at: now) } }
        expectEqual(admitted(after: 0), 50)
        end(50, isRefused: true)
        expectEqual([admitted(after: 99), admitted(after: 1)], [0, 1])
        end(1, isRefused: true)
        expectEqual([admitted(after: 199), admitted(after: 1)], [0, 1])
        end(1, isRefused: false)
        expectEqual(admitted(after: 0), 2)
        end(2, isRefused: false)
        expectEqual(admitted(after: 0), 4)
    }

    // MARK: reads and writes together

    /// Every fifth command increments a counter, and the others read one. The counters begin at 0, and outlast the pipeline.
    private func mixed(_ count: Int, on keys: [String], _ values: inout [String: Int]) -> (commands: [String], replies: String) {
        var (commands, replies): ([String], [String]) = ([], [])
        for number in 0..<count {
            let key: String = keys[number % keys.count]
            if number % 5 == 0 { values[key, default: 0] += 1 }
            commands.append(number % 5 == 0 ? "INCR \(key)" : "GET \(key)")
            replies.append(values[key].map { number % 5 == 0 ? ":\($0)" : "\($0)" } ?? "$-1")
        }
        return (commands, replies.joined(separator: " "))
    }

    @Test(arguments: 0..<3) func fiveMixedPipelinesTakeAtMost50Entries(origin: Int) {
        let (client, before): (ShardedClient, UInt64) = (ShardedClient(cluster, on: origin), entryCount)
        var values: [String: Int] = [:]
        for _ in 0..<5 {
            let (commands, replies): ([String], String) = mixed(200, on: ["b", "c", "a", "f", "g", "d"], &values)
            expectEqual(client(commands.joined(separator: "\r\n")), replies)
        }
        #expect(entryCount - before <= 50)
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [5, 0])
    }

    @Test func mixedRunRepliesInTheConnectionsProtocol() {
        let client: ShardedClient = ShardedClient(cluster)
        client("HELLO 3", "SELECT 2", "HSET a x 1")
        let commands: [String] = (0..<20).flatMap { _ in ["ZADD b 1 x", "HGETALL a", "GET c", "ZSCORE b x", "GET a"] }
        expectLines([client.pipeline(commands)], ":1 %1 x 1 _ ,1 -WRONGTYPE… :0 %1 x 1 _ ,1 -WRONGTYPE…")
        expectEqual(client.statistics.pipelineRuns, 1)
    }

    @Test func fewWritesAmongManyReadsTakeNoLocks() {
        let client: ShardedClient = ShardedClient(cluster)
        let reads: [String] = (0..<50).flatMap { _ in ["EXISTS b", "EXISTS a"] }
        let replies: String = client.pipeline(reads + ["MSET b 1 f 1", "SET a 1"] + reads)
        expectEqual(replies.split(separator: " +OK +OK ").map { Set($0.split(separator: " ")) }, [[":0"], [":1"]])
        expectEqual([client.statistics.pipelineRuns, state(0).execution.local.statistics.transactionsCommitted], [2, 0])
    }

    @Test func mixedRunThatMeetsALockKeepsItsOrderAndItsReadRuns() {
        lockKeyAndPauseItsHome()
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        var values: [String: Int] = [:]
        let (commands, replies): ([String], String) = mixed(100, on: ["c", "d"], &values)
        expectEqual(joined(client.pipeline(commands + ["GET a", "INCR c"]), client.wait()), replies)
        #expect(client.statistics.pipelineRuns > 20)
        cluster.paused = []
        expectEqual(client(), "1 :11")
    }

    @Test func mixedRunMayReadAKeyThatAClientIsBlockedOn() {
        let (worker, client): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster))
        expectEqual(worker("BLPOP a 0"), "")
        expectLines([client.pipeline((0..<20).flatMap { _ in ["INCR b", "LLEN a"] })], ":1 :0 …:20 :0")
        expectEqual([client.statistics.pipelineRuns, client.statistics.pipelineRunFallbacks], [1, 0])
    }

    // MARK: per-slot order

    @Test func connectionOverridesTheClustersOrder() {
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        expectEqual(client("KV.PIPELINE"), "*4 order strict source cluster")
        expectEqual(cluster.call("CONFIG SET pipeline-order per-slot"), "+OK")
        expectEqual(client("KV.PIPELINE"), "*4 order per-slot source cluster")
        expectEqual(client("kv.pipeline strict", "KV.PIPELINE"), "+OK *4 order strict source connection")
        expectEqual(client("RESET", "KV.PIPELINE"), "+RESET *4 order per-slot source cluster")
        expectEqual(
            client("KV.PIPELINE STRICT", "KV.PIPELINE DEFAULT", "KV.PIPELINE"), "+OK +OK *4 order per-slot source cluster")
        expectLines(["KV.PIPELINE ANY", "KV.PIPELINE STRICT 1"].map { client($0) }, "-ERR syntax…", "-ERR syntax…")
    }

    @Test(arguments: ["strict", "per-slot"]) func onlyPerSlotOrderPassesASlowShard(order: String) {
        expectEqual(cluster.call("CONFIG SET pipeline-order \(order)"), "+OK")
        let client: ShardedClient = ShardedClient(cluster)
        cluster.paused = [2]
        let script: String = "EVAL \"return redis.call('INCR',KEYS[1])\" 1 b"
        let commands: [String] = ["GET a", "INCR b", "KV.ONCE id INCR c", "GET b", script, "KV.ONCE id INCR c", "LLEN b"]
        expectEqual(client.pipeline(commands), "")
        expectEqual(cluster.call("GET b", "GET c"), order == "strict" ? "$-1 $-1" : "2 1")
        cluster.paused = []
        expectLines([client.wait()], "$-1 :1 :1 1 :2 :1 -WRONGTYPE…")
    }

    @Test(arguments: [1, 2]) func perSlotReadsWaitForALockInOrder(origin: Int) {
        let client: ShardedClient = ShardedClient(cluster, on: origin)
        expectEqual(client("KV.PIPELINE PER-SLOT"), "+OK")
        lockKeyAndPauseItsHome()
        expectEqual(client.pipeline(["INCR c", "GET a", "INCR c", "GET d", "INCR c", "PING"]), ":1")
        cluster.paused = []
        expectEqual(client(), "1 :2 $-1 :3 +PONG")
    }

    @Test(arguments: [0, 2], ["STRICT", "PER-SLOT"]) func runKeepsItsOrderWhileASlotMoves(origin: Int, order: String) throws {
        let client: ShardedClient = ShardedClient(cluster, on: origin)
        expectEqual(client("KV.PIPELINE \(order)"), "+OK")
        // The slot of `a` stays frozen, because its target does not run.
        cluster.paused = [1]
        #expect(cluster.call("KV.SHARD MOVE 15495 1 MAXPAUSE 60000", on: 2).hasPrefix(":"))
        let source: ShardState = try #require(state(2).shard)
        cluster.machines[2].node?.components.replication.proposer.propose(.moveStep, source.moves.move.id, 1 << 20, 1 << 20)
        cluster.run(milliseconds: 2)
        try #require(source.moves.move.phase == .sealed)
        let (commands, replies): ([String], String) = increments(["a", "b", "d"], times: 20)
        expectEqual(client.pipeline(commands), "")
        expectEqual(cluster.call("GET b"), order == "STRICT" ? "$-1" : "20")
        cluster.paused = []
        expectEqual(client.wait(), replies)
        expectEqual(state(1).keyCount(0), 1)
    }
}

/// Two shards. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct PipelineRunPeerTests {
    @Test(.long, arguments: ["STRICT", "PER-SLOT"], ["GET", "INCR"]) func runSurvivesAFailover(order: String, name: String) throws
    {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        cluster.skip(milliseconds: 1_500)
        let client: ShardedClient = ShardedClient(cluster)
        expectEqual(client("KV.PIPELINE \(order)", "MSET b 0 a 0"), "+OK +OK")
        cluster.paused = [try #require(cluster.indexOfLeader(in: 1))]
        expectEqual(client.pipeline((0..<40).map { $0 % 2 == 0 ? "\(name) a" : "\(name) b" }), "")
        try cluster.failOver(shard: 1)
        expectEqual(client.wait(), (0..<40).map { name == "GET" ? "0" : ":\($0 / 2 + 1)" }.joined(separator: " "))
        expectEqual(client.statistics.pipelineRuns, 1)
    }

    @Test(.long) func forwardedReadsUseTheLeaseOnlyIfTheyAcceptIt() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        cluster.skip(milliseconds: 1_500)
        let leader: Console = Console(cluster, on: try #require(cluster.indexOfLeader(in: 1)))
        let (strict, relaxed): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster))
        // The first read makes the leader ask for its lease.
        expectEqual(relaxed("KV.CONSISTENCY LEASE", "GET a"), "+OK $-1")
        expectEqual(strict("GET a"), "$-1")
        expectEqual(leader.info()["lease_read_batches"], "0")
        expectEqual(relaxed("GET a"), "$-1")
        expectEqual(leader.info()["lease_read_batches"], "1")
    }
}
