import Base
import Commands
import Consensus
import Storage
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// Rebuilding stopped shards while transactions are under way. The keys `b`, `c` and `a` belong to the shards 0, 1 and 2.
@Suite struct ShardedRecoveryTests {
    private static let keys = ["b", "c", "a"]

    private func start(nodes: UInt32 = 1) throws -> MiniCluster {
        let cluster = try MiniCluster.serving(shards: 3, nodes: nodes)
        try #require(cluster.call("MSET b 0 c 0 a 0") == "+OK")
        cluster.skip(milliseconds: 50)
        return cluster
    }

    private func stopped(_ cluster: MiniCluster, without absent: [Int] = []) throws -> [StoppedNode] {
        try cluster.machines.enumerated().filter { !absent.contains($0.offset) }.map { _, machine in
            // kvd writes this file; the node itself does not.
            let disk = MemoryDisk()
            disk.files = machine.disk.files
            disk.files[MemberList.fileName] = MemberList(cluster.machines.map(\.id).filter { $0.shard == machine.id.shard })
                .encode()
            return try StoppedNode(disk, identity: NodeIdentity(clusterID: cluster.clusterID, nodeID: machine.id, salt: 7))
        }
    }

    private func recover(
        _ nodes: [StoppedNode], limit: ShardedRecovery.Limit? = nil, time: WallTime? = nil, allowsMinority: Bool = false
    ) throws
        -> [StateMachine]
    {
        let slots = try #require(ShardedRecovery.slots(of: nodes, commands: .standard))
        var recovery = try ShardedRecovery(
            nodes, of: slots, limit: limit, time: time, allowsMinority: allowsMinority, commands: .standard)
        var states: [StateMachine] = []
        while let shard = try recovery.next() { states.append(shard.machine) }
        return states
    }

    private func check(_ states: [StateMachine]) throws -> CutVerification.Check {
        var verification = CrossShardVerification()
        for state in states { verification.add(state) }
        expectEqual(verification.checks.filter { $0.items != "shares" }.flatMap(\.problems), [])
        return try #require(verification.checks.first { $0.items == "shares" })
    }

    private func values(_ states: [StateMachine]) -> [String] {
        zip(states, Self.keys).map { state, key in
            // A read through the state machine would forbid changes until the next entry.
            Array(key.utf8).withView { state.execution.keyspaces[0].find($0) }.map { entry in
                entry.integer.map { "\($0)" } ?? String(decoding: entry.bytes.array, as: UTF8.self)
            } ?? ""
        }
    }

    private func send(_ commands: String, on index: Int, _ cluster: MiniCluster) {
        cluster.send(commands + "\r\n", cluster.connect(cluster.machines[index]), cluster.machines[index])
    }

    /// Runs one turn of one machine.
    private func step(_ index: Int, _ cluster: MiniCluster) {
        cluster.paused = Set(cluster.machines.indices).subtracting([index])
        cluster.now.instant = cluster.now.instant + .milliseconds(1)
        cluster.now.wall.microseconds += 1000
        cluster.settle(rounds: 1)
        cluster.paused = []
    }

    private func live(_ cluster: MiniCluster) -> [StateMachine] { cluster.machines.map { $0.node!.machine } }

    /// Stops an MSET at the first moment at which its home, shard 0, satisfies a condition.
    private func interrupted(when isReached: (TransactionSummary.Coordinated) -> Bool) throws -> MiniCluster {
        let cluster = try start()
        send("MSET b 1 c 1 a 1", on: 0, cluster)
        func isDone() -> Bool { TransactionSummary(live(cluster)[0])?.coordinated.contains(where: isReached) == true }
        // Shard 2 is slower, so that shard 1 votes first.
        for turn in 0..<2_000 where !isDone() { step(turn % 40 == 39 ? 2 : turn % 2, cluster) }
        try #require(isDone())
        return cluster
    }

    // MARK: transactions under way

    @Test(arguments: [1, 2, 3] as [UInt64]) func everyMomentOfConflictingTransactionsFitsAndReadsWhole(seed: UInt64) throws {
        let cluster = try start()
        send("MSET b 1 c 1 a 1", on: 0, cluster)
        send("MSET a 2 b 2 c 2", on: 2, cluster)
        send("MSET c 3 a 3 b 3", on: 1, cluster)
        send("EVAL \"for _, key in ipairs(KEYS) do redis.call('set', key, 4) end\" 3 a c b", on: 0, cluster)
        send("WATCH a\r\nMULTI\r\nSET c 5\r\nSET a 5\r\nSET b 5\r\nEXEC", on: 1, cluster)
        var random = RandomGenerator(seed: seed)
        var (shares, halves) = (0, 0)
        var applied: [LogIndex] = []
        for _ in 0..<500 {
            step(random.index(below: 3), cluster)
            if live(cluster).map(\.appliedIndex) == applied { continue }
            applied = live(cluster).map(\.appliedIndex)
            let result = try check(live(cluster))
            try #require(result.problems == [])
            shares += result.count

            let states = try recover(stopped(cluster))
            if Set(values(states)).count > 1 { halves += 1 }
            var completion = TransactionCompletion()
            for state in states { completion.add(state) }
            for state in states { completion.complete(state) }
            try #require(Set(values(states)).count == 1, "\(values(states))")
        }
        #expect(shares > 0 && halves > 0)
    }

    @Test func transactionThatTimedOutFitsWhileItsReleasesAreUnderWay() throws {
        let cluster = try interrupted { $0.locked.count == 2 }
        cluster.paused = [1, 2]
        for _ in 0..<200 where live(cluster)[0].shard?.transactions.openCount != 0 { cluster.skip(milliseconds: 100) }
        try #require(live(cluster)[0].shard?.transactions.openCount == 0)
        let result = try check(recover(stopped(cluster)))
        #expect(result.problems == [] && result.count == 2)
    }

    @Test func recoveredClusterCompletesACommittedTransaction() throws {
        let states = try recover(stopped(interrupted { $0.isCommitted }))
        expectEqual(values(states), ["1", "0", "0"])
        var completion = TransactionCompletion()
        completion.add(states[1])
        expectEqual(completion.missingHomes(of: states[1]), [ShardID(0)])

        let id = ClusterID(high: 77, low: 78)
        let files = states.enumerated().map { shard, state in
            state.resetMembersOfOtherShards(nodeCount: 1)
            return MiniCluster.files(state, node: ShardID(shard).node(1), of: 1, in: id)
        }
        let new = try MiniCluster(1, shards: 3, clusterID: id, files: files)
        new.skip(milliseconds: 1_500)
        expectEqual(new.call("MGET b c a"), "*3 1 1 1")
    }

    @Test(arguments: [false, true]) func lostShareIsReported(isCommitted: Bool) throws {
        let states = try recover(stopped(interrupted { isCommitted ? $0.isCommitted : $0.locked.count == 2 }))
        let id = try #require(TransactionSummary(states[1])?.shares.first?.id)
        states[1].shard?.transactions.participant.receive(
            TransactionMessage(kind: .release, id: id), from: .first, states[1].execution)
        let problem =
            isCommitted
            ? "is committed, but shard 1 has not executed its share and never will" : "counts on locks that shard 1 does not hold"
        try expectEqual(check(states).problems, ["transaction \(id) of shard 0 \(problem)"])
    }

    @Test func lostTransactionIsReportedForEachShare() throws {
        let states = try recover(stopped(interrupted { $0.locked.count == 2 }))
        let store = try #require(states[0].shard?.transactions.coordinator.store)
        let transaction = try #require(store.all.first)
        store.remove(transaction, states[0].execution)
        try expectEqual(
            check(states).problems,
            (0..<3).map {
                "transaction \(transaction.id) of shard 0 has a share in shard \($0) that it will never commit or release"
            })
    }

    /// Checks a cut in which shard 1 has taken a request, holds no share, and has sent at most this answer.
    private func verify(answer: TransactionMessage.Kind?) throws -> (id: UInt64, problems: [String]) {
        let cluster = try start()
        cluster.paused = [1, 2]
        _ = cluster.call("MSET b 1 c 1")
        let states = try recover(stopped(cluster))
        let id = try #require(states[0].shard?.transactions.coordinator.store.all.first).id
        let box = try #require(states[0].shard?.outboxes[ShardID(1)])
        let home = try #require(ShardOutline(states[0])).transactions
        let other = try #require(ShardOutline(states[1])).transactions
        let sent: [ShardOutline.Sent] = answer.map { [(home.id, home.received[1] + 1, id, $0)] } ?? []
        let participant = ShardOutline.Transactions(
            id: other.id, coordinated: other.coordinated, shares: other.shares, sent: other.sent + sent,
            received: [box.last, 0, 0])
        return (id, TransactionVerification(home: home, participant: participant).problems)
    }

    @Test func lostRequestIsReported() throws {
        let (id, problems) = try verify(answer: nil)
        expectEqual(problems, ["transaction \(id) of shard 0 waits for a vote that shard 1 will never send"])
    }

    @Test(arguments: [.busy, .lostWatch, .refused, .refusedForNow, .moved] as [TransactionMessage.Kind])
    func aRefusalUnderWayIsAVote(kind: TransactionMessage.Kind) throws { try expectEqual(verify(answer: kind).problems, []) }

    // MARK: causal time

    @Test(arguments: [0, 1, 2]) func everyTimeKeepsOrderAndWholeTransactionsWithAWrongClock(ahead: Int) throws {
        let cluster = try start()
        let first: WallTime = try #require(live(cluster).map(\.causalTime).max())
        cluster.machines[ahead].clockError = 400
        for command in ["SET b 1", "SET c 1", "SET a 1", "MSET b 2 c 2 a 2"] {
            try #require(cluster.call(command, on: 2) == "+OK")
        }
        cluster.skip(milliseconds: 200)
        let nodes: [StoppedNode] = try stopped(cluster)
        var times: [WallTime] = []
        for node in nodes { try node.forEachEntry(after: .zero) { times.append($0.causalTime ?? first) } }
        var seen: [String] = []
        for time in Set(times.map { max($0, first) }).sorted() {
            let states: [StateMachine] = try recover(nodes, time: time)
            var completion = TransactionCompletion()
            for state in states { completion.add(state) }
            states.forEach(completion.complete)
            let text: String = values(states).joined()
            if seen.last != text { seen.append(text) }
        }
        expectEqual(seen, ["000", "100", "110", "111", "222"])
    }

    @Test func causalTimeIsStoredAndLeavesLogTimeAlone() throws {
        let state: StateMachine = try recover(stopped(start()))[1]
        let (time, sessions): (WallTime, Int) = (state.time, state.sessionCount)
        let mark = WallTime(microseconds: time.microseconds + 60_000_000)
        let payload: [UInt8] = encodedBytes { buffer in
            CommandBatch.beginPayload(time: time, seed: 1, to: buffer)
            CausalMark.append(mark, to: buffer)
        }
        state.apply([Entry(term: state.appliedTerm, index: state.appliedIndex.next, kind: .command, payload: payload)])
        #expect(state.time == time && state.causalTime == mark && state.sessionCount == sessions)

        let (view, bytes, loader) = (try #require(state.openView()), ByteBuffer(), StateLoader(table: .standard))
        while !view.encode(into: bytes, budgetBytes: 1 << 20) {}
        try withExtendedLifetime(bytes) { try loader.load(bytes.view) }
        let loaded: StateMachine = try loader.finish()
        #expect(loaded.time == time && loaded.causalTime == mark)
    }

    @Test func idleShardAdvancesWhileItsLogIsRead() throws {
        let cluster = try start()
        for _ in 0..<20 {
            let reply: String = cluster.call("KV.SNAPSHOT LOG \(live(cluster)[1].appliedIndex.next)", on: 1)
            try #require(reply.hasPrefix("*8 "), "\(reply)")
            cluster.skip(milliseconds: 100)
            if cluster.now.wall.microseconds - live(cluster)[1].causalTime.microseconds > 1_000_000 {
                Issue.record("the shard's log is more than a second old")
            }
        }
    }

    // MARK: limits

    @Test func indexDropsOnlyEntriesThatNoOtherShardDependsOn() throws {
        let cluster = try start()
        let before = ShardedRecovery.Limit(shard: ShardID(1), index: live(cluster)[1].appliedIndex)
        try #require(cluster.call("SET c 1", "SET a 1") == "+OK +OK")
        try expectEqual(values(recover(stopped(cluster), limit: before)), ["0", "0", "1"])

        try #require(cluster.call("MSET b 2 c 2") == "+OK")
        cluster.skip(milliseconds: 200)
        let error = #expect(throws: ShardedRecoveryError.self) { try recover(stopped(cluster), limit: before) }
        guard case .inconsistent(let problems, before, []) = error else { throw try #require(error) }
        #expect(problems.count == 2 && problems[0].hasSuffix(" lost") && problems[1].hasSuffix(" never sent"), "\(problems)")
    }

    @Test func everyShardNeedsDirectoriesAndAQuorum() throws {
        let cluster = try start(nodes: 3)
        try expectEqual(values(recover(stopped(cluster, without: [0, 4, 8]))), ["0", "0", "0"])
        #expect(throws: ShardedRecoveryError.shardsMissing([ShardID(1)], shardCount: 3)) {
            try recover(stopped(cluster, without: [3, 4, 5]))
        }
        let minority = try stopped(cluster, without: [3, 4])
        let error = #expect(throws: ShardedRecoveryError.self) { try recover(minority) }
        guard case .shard(ShardID(1), .noQuorum) = error else { throw try #require(error) }
        try expectEqual(values(recover(minority, allowsMinority: true)), ["0", "0", "0"])
    }

    @Test func unshardedClusterMayHaveTheIDsOfSeveralShards() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0 && cluster.ask("SET a 1", cluster.machines[0]) == "+OK\r\n")
        let other = try StoppedNode(
            MemoryDisk(), identity: NodeIdentity(clusterID: cluster.clusterID, nodeID: NodeID(10_001), salt: 7))
        #expect(try ShardedRecovery.slots(of: [other] + stopped(cluster), commands: .standard) == nil)
    }
}
