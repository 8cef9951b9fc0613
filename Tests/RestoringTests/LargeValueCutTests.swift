import Base
import Commands
import Forms
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import NodeTestSupport
@testable import Restoring
@testable import TestSupport

/// A snapshot may cut a RENAME anywhere between the fragments of its value. `b` belongs to shard 0, and `a` to shard 2.
@Suite struct LargeValueCutTests {
    private func begin(home: Int) -> ThreeShards {
        let cluster = ThreeShards.upgraded()
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(home), allowsFragments: true)
        cluster.set("cross-shard-max-bytes", 200)
        cluster.run("rpush b" + String(repeating: " element", count: 100))
        cluster.run("rpush a old")
        cluster.start("rename b a")
        return cluster
    }

    private func lengths(_ states: [StateMachine]) -> [Int] {
        [states[0].entry(of: ByteView("b"), 0)?.elementCount ?? 0, states[2].entry(of: ByteView("a"), 0)?.elementCount ?? 0]
    }

    private func restored(_ cluster: ThreeShards) throws -> [StateMachine] {
        try cluster.shards.map { shard in
            let copy: StateMachine = try shard.machine.readBack().machine
            copy.resetSessions()
            return copy
        }
    }

    /// Without fragments, the shard refuses its second vote while it holds its locks.
    @Test(arguments: [false, true]) func everyCutOfAScriptWithALargeUndeclaredKeyIsValid(hasFragments: Bool) throws {
        let cluster: ThreeShards = hasFragments ? .withFragments() : .upgraded()
        cluster.set("cross-shard-max-bytes", 1024)
        cluster.run("setrange {a}large 2000 x")
        cluster.start("eval return(redis.call('append','{a}large','y')) 2 b a")
        while cluster.deliver(from: 0, to: 2) || cluster.deliver(from: 2, to: 0) {
            var verification = CrossShardVerification()
            for state in try restored(cluster) { verification.add(state) }
            expectEqual(verification.checks.filter { $0.items == "shares" }.flatMap(\.problems), [])
        }
        let reply: String = cluster.settle().joined()
        #expect(hasFragments ? reply == ":0|:2002" : reply.hasPrefix("-CROSSSLOT"), "\(reply)")
    }

    @Test(arguments: [0, 2]) func everyCutIsValidReadsWholeAndCompletes(home: Int) throws {
        var seen: Set<[Int]> = []
        for count in 0..<100 {
            let cluster = begin(home: home)
            var left = count
            while left > 0 && (cluster.deliver(from: 0, to: 2) || cluster.deliver(from: 2, to: 0)) { left -= 1 }
            let states = try restored(cluster)
            var (verification, completion) = (CrossShardVerification(), TransactionCompletion())
            for state in states {
                verification.add(state)
                completion.add(state)
            }
            expectEqual(verification.checks.filter { $0.items == "shares" }.flatMap(\.problems), [])
            for state in states { completion.complete(state) }
            seen.insert(lengths(states))
            #expect(states.allSatisfy { $0.stagedBytes == 0 })

            for (shard, state) in zip(cluster.shards, try restored(cluster)) { shard.driver.replaceMachine(with: state) }
            cluster.settle()
            #expect(lengths(cluster.shards.map(\.machine)) == [0, 100] && cluster.isIdle)
            if left > 0 { break }
        }
        expectEqual(seen, [[100, 1], [0, 100]])
    }
}
