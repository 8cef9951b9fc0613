import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The invariants of transactions, and their rare branches. `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct TransactionAuditTests {
    private let cluster: ThreeShards = .withFragments()

    private func settleWithChecks() -> [String] {
        var isBusy = true
        while isBusy {
            isBusy = false
            for pair in 0..<9 {
                for shard in cluster.shards { shard.machine.checkInvariants() }
                if cluster.deliver(from: pair / 3, to: pair % 3) { isBusy = true }
            }
        }
        return cluster.takeReplies()
    }

    @Test(arguments: ["mset b 1 c 2", "flushall"]) func auditReportsAChangeOfALockedKey(command: String) {
        cluster.run("set c old")
        cluster.start(command)
        cluster.deliver(from: 0, to: 1)
        let audit = TransactionAudit()
        #expect(audit.violation(in: cluster[1].machine) == nil)
        cluster[1].execution.replace(ByteView("c"), in: cluster[1].execution.keyspaces[0], with: nil)
        expectEqual(
            audit.violation(in: cluster[1].machine),
            "a locked key stays as it is, but c of database 0 has changed or left the shard")
    }

    @Test func auditReportsATransactionThatGoesBack() throws {
        cluster.start("mset b 1 c 2")
        cluster.deliver(from: 0, to: 1)
        cluster.deliver(from: 1, to: 0)
        let audit = TransactionAudit()
        #expect(audit.violation(in: cluster[0].machine) == nil)
        try #require(cluster[0].state.transactions.coordinator.store.all.first).isCommitted = false
        #expect(audit.violation(in: cluster[0].machine)?.hasPrefix("a transaction only advances") == true)
    }

    @Test(arguments: ["shareMeetsLock", "valuesInFragments", "resultsInFragments"])
    func rareBranchLeavesTheResultsUnchanged(name: String) {
        let branch = OneBranch(name)
        cluster.run("sadd c x y")
        cluster.run("sadd b z")
        branch.choose {
            cluster.start("eval return(redis.call('sunionstore',KEYS[3],KEYS[1],KEYS[2])) 3 b c a")
            expectEqual(settleWithChecks(), [":0|:3"])
        }
        #expect(branch.taken > 0 && cluster.isIdle)
        expectEqual(cluster.run("scard a"), ":3")
    }

    @Test(arguments: ["transactionIDsUsedUp", "shareBounced", "gatheredCommandsUndone"])
    func rareBranchSendsTheRequestBackWithoutAnEffect(name: String) {
        cluster.run("set b 1")
        OneBranch(name).choose {
            cluster.start("rename b c")
            expectEqual(settleWithChecks(), [":-2"])
        }
        #expect(cluster.isIdle)
        expectEqual([cluster.run("exists b"), cluster.run("exists c")], [":1", ":0"])
    }
}
