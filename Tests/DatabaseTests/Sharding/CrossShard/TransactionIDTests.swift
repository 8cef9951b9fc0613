import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct TransactionIDTests {
    private func cluster(version: UInt64) -> ThreeShards {
        let cluster = ThreeShards(reloads: true)
        for shard in cluster.shards { shard.tell(.clusterVersion, version) }
        return cluster
    }

    @Test(arguments: [6, 7] as [UInt64]) func replicaWithADriftedCounterStillCommits(version: UInt64) {
        let (cluster, drifted) = (cluster(version: version), cluster(version: version))
        drifted[0].execution.changeTracker.countChange()
        for replica in [cluster, drifted] { replica.start("mset b new c new") }
        cluster.settle()
        drifted[0].receiveAll(from: cluster[1])
        // In version 6 the votes name another transaction, so the key stays locked.
        expectEqual(drifted.run("get b"), version == 6 ? "" : "$3|new")
    }

    @Test func transactionsFromBeforeAndAfterAnUpgradeKeepTheirOrder() {
        let cluster = cluster(version: 6)
        cluster.start("mset b 1 c 1")
        cluster[0].tell(.clusterVersion, 7)
        cluster.start("mset b 2 c 2")
        expectEqual(
            cluster[0].state.transactions.coordinator.store.all.map { TransactionIDs.isLogPosition($0.id) }, [false, true])
        expectEqual(cluster.settle(), [":0|+OK", ":0|+OK"])
        expectEqual([cluster.run("get b"), cluster.run("get c")], ["$1|2", "$1|2"])
        #expect(cluster.isIdle)
    }

    @Test(arguments: [6, 7] as [UInt64]) func changeOfRulesWaitsOnlyForEarlierTransactions(version: UInt64) {
        let cluster = cluster(version: version)
        let before = cluster[2].machine.changes
        cluster.start("mset a 1 b 1")
        let store = cluster[2].state.transactions.coordinator.store
        expectEqual([before, before + 1].map { store.hasAny(begunBy: $0, cluster[2].execution) }, [false, true])
    }

    @Test func idsAscendAndAnEntryHasALimitedNumber() {
        var ids = TransactionIDs()
        let all = (0...TransactionIDs.perEntryMax).compactMap { _ in ids.next(in: LogIndex(5)) }
        expectEqual(Set(all).count, Int(TransactionIDs.perEntryMax))
        expectEqual(ids.next(in: LogIndex(6)), all.max().map { $0 + 1 })
        expectEqual(ids.next(in: LogIndex(1 << 62 - 1)).map(TransactionIDs.isLogPosition), true)
    }
}
