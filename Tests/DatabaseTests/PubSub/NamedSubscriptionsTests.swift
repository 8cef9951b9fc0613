import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The index must give the same results as a scan over all subscribers of a name, because old log entries are applied through it.
@Suite struct NamedSubscriptionsTests {
    @Test(arguments: 1...4) func searchesMatchAScan(_ seed: UInt64) {
        var random = RandomGenerator(seed: seed)
        var (index, all) = (NamedSubscriptions(), [NamedSubscriptions.Member]())
        var delivered: UInt64 = 0
        for connection in UInt64(1)...600 {
            if !all.isEmpty && random.chance(2, in: 5) { index.remove(all.remove(at: random.index(below: all.count))) }
            let cohort = NamedSubscriptions.Cohort(
                topic: UInt64(random.index(below: 2)), name: UInt64(random.index(below: 2)),
                owner: NodeID(UInt32(1 + random.index(below: 3))), incarnation: Incarnation(1))
            let since = delivered + UInt64(random.index(below: 20))
            let isNamedLate = random.chance(1, in: 30)
            let own = NamedSubscriptions.Member(
                cohort: cohort, since: isNamedLate ? 0 : since, connection: connection,
                sent: isNamedLate ? nil : since + UInt64(random.index(below: 10)))
            index.insert(own)
            let others = all.filter { $0.cohort.topic == cohort.topic && $0.cohort.name == cohort.name }.sorted()
            all.append(own)
            delivered += UInt64(random.index(below: 3))
            let cohorts = index.cohorts(beside: own)
            expectEqual(cohorts.map(\.owner), Set(others.map(\.cohort.owner)).sorted())
            for one in cohorts {
                expectEqual(
                    index.first(in: one, after: delivered, beside: own), others.first { $0.cohort == one && $0.since > delivered }
                )
                let reached = all.filter { $0.cohort == one }.map { member in
                    member.sent.map { $0 >= delivered } == true ? member.since : delivered
                }
                expectEqual(index.deliveredToAll(in: one, by: delivered), reached.min())
            }
        }
    }
}
