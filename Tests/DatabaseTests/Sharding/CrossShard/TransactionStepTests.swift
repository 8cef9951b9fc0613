import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Shard 0 gets single steps of the two-phase commit, and the test plays shard 2.
@Suite struct TransactionStepTests {
    private let cluster = ThreeShards()
    private var shard: ShardDriver { cluster[0] }
    private var store: TransactionStore { shard.state.transactions.coordinator.store }
    private var sent: [TransactionMessage] { TransactionSummary(shard.machine)?.sent.map(\.message) ?? [] }
    private var steps: String { sent.map { "\($0.kind)" }.joined(separator: " ") }

    /// - Parameter id: nil for the shard's own first transaction.
    @discardableResult
    private func send(_ kind: TransactionMessage.Kind, _ id: UInt64? = nil, _ payload: [UInt8] = [], from node: UInt32 = 29_999)
        -> String
    {
        let message = TransactionMessage(kind: kind, id: id ?? store.all.first?.id ?? 0, payload: payload)
        return shard.send(.internalCommand, message.words, from: NodeID(node), connection: 0)
    }

    private func share(_ commands: String...) -> [UInt8] {
        Share(
            client: LogDriver.client(9), user: 0,
            calls: commands.map { Share.Call(database: 0, isPart: false, words: LogDriver.words($0)) }
        ).encoded
    }

    @Test func participantIgnoresRepeatedEarlyAndForeignSteps() throws {
        for node: UInt32 in [20_001, 39_999] { send(.lock, 1, share("incr b"), from: node) }
        #expect(cluster.isIdle)
        for id: UInt64 in [1, 1, 2, 3] { send(.lock, id, share("incr b")) }
        expectEqual(shard.execution.local.statistics.lockWaits, 2)
        send(.tryLock, 4, share("incr b"))
        send(.lock, 5, [0])
        send(.commit, 3)
        send(.release, 2)
        try shard.reload()
        expectEqual(TransactionSummary(shard.machine)?.shares.map(\.isLocked), [true, false])
        let start = shard.now.microseconds
        shard.now.microseconds += 70
        for _ in 0..<2 { send(.commit, 1) }
        expectEqual(steps, "locked busy refused done locked")
        expectEqual(shard.execution.local.statistics.lockWaitMicroseconds, 70)
        let holds: [Bool] = [start + 69, start + 70].map(shard.state.transactions.participant.hasLocks)
        expectEqual(holds, [false, true])
        send(.lock, 6, share("incr b"))
        shard.execution.budget.maxmemoryCeiling = 0
        send(.release, 3)
        expectEqual(sent.last?.kind, .refused)
        expectEqual(shard.execution.local.statistics.memoryRefusals, 1)
        #expect(cluster.isIdle)
    }

    @Test func coordinatorIgnoresAnswersThatItDidNotAskFor() throws {
        cluster.start("del b a")
        for kind: TransactionMessage.Kind in [.done, .doneWithoutReplies] { send(kind) }
        for node: UInt32 in [9_999, 19_999] { send(.refused, from: node) }
        let summary = try #require(TransactionSummary(shard.machine)?.coordinated.first)
        expectEqual("\(summary.locked) \(summary.asked)", "[0] [2]")
        for kind: TransactionMessage.Kind in [.busy, .locked, .locked, .busy, .moved, .lostWatch, .refused] { send(kind) }
        shard.state.transactions.coordinator.abortTransactions(with: ShardID(2), shard.execution)
        expectEqual(steps, "lock lock commit")
        expectEqual(send(.done, nil, Wire().text(":1\r\n").bytes), ":0|:1")
        let ends: [(TransactionMessage.Kind, String)] = [
            (.moved, ":-2"), (.lostWatch, ":0|*-1"), (.locked, "-ERR the values from shard 2"),
        ]
        for (kind, reply) in ends {
            cluster.start("rename b a")
            #expect(send(kind, nil, [0, 0]).hasPrefix(reply))
        }
        let counts = shard.execution.local.statistics
        expectEqual(
            [counts.transactionsCommitted, counts.transactionsAborted, counts.commandsBounced, counts.lockConflicts],
            [
                1, 2, 1, 1,
            ])
        expectEqual(store.byteCount, 0)
    }

    @Test func storedBytesFollowTheVotesAndSurviveAReload() throws {
        cluster.start("del b c a")
        send(.locked, nil, Wire().filled(10).bytes)
        let expected: Int = 6 + 4 * 32 + 256 + 10
        for _ in 0..<2 {
            expectEqual(store.byteCount, expected)
            try shard.reload()
        }
        send(.busy, from: 19_999)
        expectEqual(steps, "tryLock lock tryLock release")
        expectEqual(store.all.map(\.payloadBytes), [0])
        for node: UInt32 in [19_999, 29_999] { send(.locked, from: node) }
        send(.doneWithoutReplies)
        expectEqual(store.all.map(\.payloadBytes), [0])
    }

    @Test(arguments: [0, 1]) func eachSizeLimitIsExact(excess: Int) {
        func text(_ count: Int) -> String { String(repeating: "x", count: count + excess) }
        func expect(_ reply: String, refuses what: String) {
            expectEqual(reply.contains("the \(what) of a"), excess == 1, "\(reply)")
        }
        cluster.set("cross-shard-max-bytes", 128)
        expect(cluster.call("mset b 1 a \(text(121))"), refuses: "arguments")
        // A shipped string with a key of one byte takes five more bytes, and a bulk reply takes eight more.
        for (setup, command, what) in [
            ("set b \(text(128))", "msetnx b 1 c 1", "values"), ("set a \(text(123))", "msetnx f 1 a 1", "values"),
            ("set b \(text(123))", "copy b d", "changed values"),
            ("set b \(text(120))", "eval return(redis.call('get','b')) 2 b c", "replies"),
            (
                "set b 1", "eval redis.call('setrange','c',58,1)redis.call('setrange','e',\(58 + excess),1) 3 b c e",
                "changed values"
            ),
        ] {
            cluster.run(setup)
            expect(cluster.call(command), refuses: what)
        }
        let source = "return--" + text(120)
        shard.run("eval \(source) 0")
        let hash = Array(source.utf8).withView { SHA1.hash($0) }.map { String(256 + Int($0), radix: 16).dropFirst() }.joined()
        cluster.startMulti("get b", "evalsha \(hash) 1 a")
        expect(cluster.settle().joined(), refuses: "scripts")
        cluster.start("del b a")
        expect(send(.locked, nil, Array(text(128 + 2 * 256).utf8)), refuses: "values")
    }

    @Test func fullCoordinatorTakesOnlySmallVotes() {
        cluster.start("del b a")
        let cost = store.byteCount
        store.setPayload(1, of: store.all[0], to: [UInt8](repeating: 0, count: 64 << 20 - 2 * cost), shard.execution)
        cluster.start("del f aa")
        #expect(cluster.takeReplies().joined().contains("67108864 bytes of open transactions"))
        for (size, isRefused) in [(4_096, true), (4_095, false)] {
            cluster.start("del f a")
            expectEqual(store.count, 2)
            expectEqual(send(.locked, store.all.last?.id, Wire().filled(size).bytes).hasPrefix("-CLUSTERDOWN"), isRefused)
        }
    }

    @Test func parkedCommandsMayFillTheirLimit() {
        send(.lock, 1, share("incr b"))
        // A parked item costs 256 bytes, its arguments and its header: 8 bytes for each SET, and 5 for GET.
        let (set, get): (Int, Int) = (256 + 4 + 8, 256 + 4 + 5)
        for number in 0..<64 {
            let size: Int = 1 << 20 - set - (number == 0 ? get : 0)
            shard.send(.command, LogDriver.words("set b") + [[UInt8](repeating: 0, count: size)], from: nil, connection: 1)
        }
        #expect(shard.run("incr b", connection: 2).contains("bytes of commands that wait"))
        expectEqual(shard.run("get b", connection: 2), "")
        // A later command without a locked key still runs, unless it was too large to store.
        for (size, isExecuted) in [(256, true), (257, false)] {
            let replies = shard.run("set f " + String(repeating: "x", count: size - 4), connection: 2)
            #expect(replies.hasPrefix("-CLUSTERDOWN"))
            expectEqual(replies.hasSuffix("|+OK"), isExecuted)
            expectEqual(shard.run("get b", connection: 2), "")
        }
    }

    @Test func parkedCommandTimesOutToTheMicrosecond() throws {
        send(.lock, 1, share("incr b"))
        shard.run("watch f")
        shard.now.microseconds += 1
        shard.run("watch b")
        expectEqual(shard.execution.local.statistics.lockWaits, 1)
        try shard.reload()
        let due: Int64 = shard.now.milliseconds + 5_001
        expectEqual(shard.state.transactions.nextTimeout(shard.execution), due)
        for (step, count): (Int64, Int) in [(4_999_999, 1), (1, 0)] {
            shard.now.microseconds += step
            shard.tell(.nodeReturned)
            expectEqual(shard.state.transactions.parkedCount, count)
        }
        expectEqual(
            [shard.execution.local.statistics.lockTimeouts, shard.execution.local.statistics.lockWaitMicroseconds],
            [1, 5_000_000])
        expectEqual(shard.execution.indexes.watches.watcher(LogDriver.client(1))?.isBroken, true)
    }

    @Test func onlyEarlierIncarnationsOfTheSameNodeAreForgotten() throws {
        cluster.start("del b a")
        shard.run("get b")
        for command: InternalCommand in [.unwatched, .clientResumed, .feedReceived] { shard.tell(command, 1) }
        for (node, incarnation, parked): (UInt32, UInt64, Int) in [(1, 1, 3), (2, 2, 3), (1, 2, 0)] {
            shard.tell(.nodeReturned)
            shard.state.transactions.forgetClients(of: NodeID(node), before: Incarnation(incarnation), shard.execution)
            expectEqual(shard.state.transactions.parkedClients.count, min(parked, 1))
            try shard.reload()
            expectEqual(shard.state.transactions.parkedCount, parked)
            expectEqual(store.oldest?.isAnswered, parked == 0)
        }
        cluster.advance(milliseconds: 5_000)
        expectEqual(shard.execution.local.statistics.lockTimeouts, 1)
    }

    @Test func shareQueuedAfterAParkedCommandResumesAfterARestore() throws {
        shard.tell(.clusterVersion, UInt64(ClusterVersion.newest.rawValue))
        send(.lock, 1, share("incr b"))
        shard.run("del b f")
        for (id, key): (UInt64, String) in [(2, "f"), (3, "b")] { send(.lock, id, share("incr \(key)")) }
        expectEqual(sent.map(\.id), [1])
        shard.machine.resetSessions()
        try shard.reload()
        shard.tell(.nodeReturned, from: shard.id.node(2))
        expectEqual(steps, "locked locked")
        expectEqual(sent.map(\.id), [1, 2])
    }

    @Test(arguments: [("del b a", 4_999), ("eval redis.call('incr','a') 2 b a", 9_999)])
    func commitRestartsTheTimeoutAndAScriptDoublesIt(command: String, wait: Int64) throws {
        cluster.start(command)
        cluster.advance(milliseconds: 100)
        send(.locked)
        for step in [wait - 4_999, 4_999, 1] {
            #expect(cluster.takeReplies().isEmpty)
            cluster.advance(milliseconds: step)
            try shard.reload()
        }
        expectEqual(cluster.takeReplies(), [":-1"])
        #expect(shard.state.transactions.nextTimeout(shard.execution) == nil)
    }

    @Test func storedStateCompletesOnlyCommittedTransactions() {
        for (id, key): (UInt64, String) in [(1, "b"), (2, "f"), (3, "j")] { send(.lock, id, share("incr \(key)")) }
        cluster.startMulti("incr f")
        let messages: [(TransactionMessage.Kind, UInt64, Int)] = [(.commit, 1, 0), (.commit, 2, 1), (.lock, 4, 0)]
        let payload = shard.machine.payloadCompletingTransactions(
            messages.map {
                TransactionSummary.Sent(
                    from: ShardID(2), to: ShardID($2), number: 1, message: TransactionMessage(kind: $0, id: $1))
            })
        shard.driver.apply(payload)
        expectEqual(steps, "locked locked locked done")
        expectEqual(shard.machine.keyCount(0), 1)
        #expect(cluster.isIdle)
    }

    @Test func memoryIsChargedWhereAValueArrives() {
        func charges(_ command: String) -> [Int] {
            let before = cluster.shards.map(\.execution.budget.charged)
            cluster.call(command)
            return zip(cluster.shards, before).map { $0.execution.budget.charged - $1 }
        }
        cluster.run("set b value")
        expectEqual(charges("rename b a")[2], 10)
        expectEqual(charges("eval redis.call('rename','a','c') 3 b c a"), [0, 10, -10])
        expectEqual(charges("eval redis.call('rename','c','b') 2 b c"), [10, -10, 0])
        cluster.run("set a equal")
        cluster[2].execution.budget.maxmemoryCeiling = 0
        expectEqual(charges("msetnx f 1 d 1"), [0, 0, 0])
        expectEqual(cluster.call("rename b a"), ":0|+OK")
        shard.execution.budget.nodeCeiling = shard.execution.budget.charged
        #expect(cluster.call("msetnx f 1 c 1").hasPrefix("-OOM"))
        expectEqual(shard.execution.local.statistics.memoryRefusals, 1)
        expectEqual(cluster.call("eval return(redis.call('del','a')) 2 b a"), ":0|:1")
    }

    @Test(arguments: [9, 10]) func watchedValueThatHasExpiredAtTheHomeAborts(lead: Int64) {
        cluster.run("set a 1 px 10")
        cluster[2].run("watch a", from: NodeID(1))
        cluster.advance(milliseconds: lead, in: [0])
        cluster.startMulti("msetnx b 1 a 2", connection: 1, watched: [2])
        expectEqual(cluster.settle().joined(), lead == 10 ? ":0|*-1" : ":0|*1|:0")
        cluster.call("sunion b a")
        expectEqual(cluster[2].run("exists a"), lead == 10 ? ":0" : ":1")
    }
}
