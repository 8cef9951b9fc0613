import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Two replicas apply the same log, but only one restarts or serves a read. Cluster version 6 shows that each case makes a difference.
@Suite struct ReplicaHistoryTests {
    private func expectAgreement<Result: Equatable>(
        before: (LogDriver) -> Void, only: (LogDriver) throws -> Void = { try $0.reload() }, after: (LogDriver) -> Result,
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        for version: ClusterVersion in [.sixth, .newest] {
            let (one, other) = (LogDriver(version: version), LogDriver(version: version))
            before(one)
            before(other)
            try only(other)
            let agree = after(one) == after(other) && one.machine.digest() == other.machine.digest()
            expectEqual(agree, version != .sixth, "version \(version)", sourceLocation: sourceLocation)
        }
    }

    @Test func streamInfoHidesTheShapeOfItsTree() throws {
        try expectAgreement(
            before: { driver in
                driver.run("kv.set-parameter stream-node-max-entries 1")
                for id in 1...100 { driver.run("xadd x \(id) f v") }
                driver.run("xtrim x maxlen 60")
            }, after: { $0.run("kv.once id xinfo stream x") })
    }

    @Test func scanOfASparseTableEndsAtTheSameKey() throws {
        let hasher = SeededHash(seed: 1)
        var (keys, number): ([[UInt8]], UInt64) = ([], 0)
        while keys.count <= Subtable.entriesMax {
            number += 1
            withUnsafeBytes(of: number) { if hasher.hash(ByteView($0)) >> 54 == 1023 { keys.append(Array($0)) } }
        }
        try expectAgreement(
            before: { driver in
                for key in keys { driver.send(LogDriver.words("incr") + [key]) }
                driver.send(LogDriver.words("del") + keys.dropFirst(Subtable.mergedEntriesMax / 2 + 1))
            }, after: { $0.run("kv.once id scan 0 count 1") })
    }

    @Test func scriptIsChargedAlikeForExpiredFields() throws {
        try expectAgreement(
            before: { driver in
                for command in ["debug set-active-expire 0", "hset h a 1 b 2", "hpexpire h 5 fields 1 a"] { driver.run(command) }
                driver.advance(milliseconds: 10)
            }, only: { $0.read("hlen h") },
            after: { driver in
                driver.run("eval redis.call('hscan',KEYS[1],0) 1 h")
                return driver.execution.scriptMeter.work
            })
    }

    @Test func clientsThatWaitForDifferentTypesAreServedInOneOrder() throws {
        try expectAgreement(
            before: { driver in
                driver.run("xread block 0 streams k $", client: 2)
                driver.run("blpop k 0", client: 3)
                driver.run("xgroup create k g $ mkstream")
                driver.run("xreadgroup group g c block 0 streams k >", client: 4)
                driver.disconnect(2)
            }, after: { $0.exec("del k", "rpush k a") })
    }

    @Test func rareRefusalsInAForecastIgnoreEarlierForecasts() throws {
        final class Recorder: RareBranchChooser {
            var seeds: [UInt64?] = []

            func takes(_ name: StaticString, seed: UInt64?) -> Bool {
                if name.description == "growthRefused" { seeds.append(seed) }
                return false
            }
        }
        let commands = ["select \(Execution.rareRefusalDatabase)", "rpush a x", "copy a b replace", "lpop b 1"]
        let seeds = try [false, true].map { restarts in
            let (driver, recorder) = (LogDriver(), Recorder())
            driver.execution.budget.workBytes = 1 << 20
            driver.exec(commands)
            if restarts { try driver.reload() }
            driver.execution.budget.workBytes = 1 << 20
            _ = recorder.choose { driver.exec(commands) }
            return recorder.seeds
        }
        #expect(seeds[0].count == 2 && seeds[0] == seeds[1])
    }

    /// An aborted transaction across shards does this.
    @Test func hashCanBePutBackAfterAReadHasFoundAllItsFieldsExpired() throws {
        let driver = LogDriver("debug set-active-expire 0", "hsetex h px 5 fields 1 a 1")
        driver.advance(milliseconds: 10)
        driver.read("hlen h")
        let saved = DetachedValue(try #require(driver.execution.keyspace.find(ByteView("h"))))
        driver.run("del h")
        driver.execution.replace(ByteView("h"), in: driver.execution.keyspace, with: saved)
        driver.checkInvariants()
        expectEqual(driver.machine.keyCount(0), 1)
        expectEqual(driver.run("exists h"), ":0")
    }
}
