import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Rules that a later cluster version has changed. Entries of the earlier versions must keep their effect.
@Suite struct EarlierVersionRuleTests {
    @Test func aHugeTimeoutIsNoFloatInVersion1() {
        LogDriver(version: .first).expect("blpop l 1e400 => -ERR timeout is not a float or out of range", throughLog: true)
        LogDriver(version: .second).expect("blpop l 1e400 => -ERR timeout is out of range", throughLog: true)
    }

    /// An element is popped in each of the databases 0 and 3, and never delivered. The lists count the keys of databases 0 to 3.
    @Test(arguments: [
        ("flushdb", [0, 0, 0, 1], [0, 0, 0, 1]), ("swapdb 0 1", [1, 0, 0, 1], [0, 1, 0, 1]),
        ("swapdb 1 0", [1, 0, 0, 1], [0, 1, 0, 1]), ("swapdb 1 2", [1, 0, 0, 1], [1, 0, 0, 1]),
    ])
    func aRequeuedElementFollowsSwapdbFromVersion2(change: String, before: [Int], after: [Int]) {
        for (version, keys) in [(ClusterVersion.first, before), (.second, after)] {
            let driver: LogDriver = LogDriver(version: version)
            for database in [3, 0] {
                driver.database = database
                for command in ["rpush l a", "blpop l 0"] { driver.run(command, client: 2) }
            }
            driver.expect("\(change) => +OK", throughLog: true)
            let isDropped: Bool = version == .first && change == "flushdb"
            expectEqual(values(.pendingDelivery, driver).count, isDropped ? 1 : 2)
            driver.tell(.clientDisconnected, 2)
            expectEqual((0...3).map(driver.machine.keyCount), keys)
        }
    }

    @Test(arguments: [(ClusterVersion.first, UInt64(2)), (.second, 1)])
    func everyConsumerOfAGroupIsRetriedInVersion1(version: ClusterVersion, retries: UInt64) {
        let driver: LogDriver = LogDriver(version: version, "xgroup create s g $ mkstream")
        for client: UInt64 in 2...3 { driver.run("xreadgroup group g c block 0 streams s >", client: client) }
        driver.run("xadd s maxlen 0 1 f v")
        expectEqual(driver.execution.local.statistics.waitersTried, retries)
    }

    @Test func aScriptCanCallClusterSubcommandsFromVersion3() {
        for (version, reply) in [(ClusterVersion.second, "-…not allowed from script…"), (.third, "-…Unknown…")] {
            expectLines([LogDriver(version: version).run("eval return(redis.call('cluster','x')) 0")], reply)
        }
    }

    @Test func rulesMayNameTheCommandsOfRedisModulesFromVersion5() {
        for (version, reply) in [(ClusterVersion.fourth, "-ERR …Unknown command…"), (.fifth, "+OK")] {
            expectLines([LogDriver(version: version).run("acl setuser u +@json")], reply)
        }
    }

    @Test func aStoredReplyOfVersion1IsRepeatedInEveryLaterVersionUntilItExpires() throws {
        let driver: LogDriver = LogDriver(version: .first, "kv.once id incr n")
        for version in 2...UInt64(ClusterVersion.newest.rawValue) {
            driver.tell(.clusterVersion, version)
            try driver.reload()
            expectLines(
                ["kv.once id incr n", "kv.once id incr m"].map { driver.run($0) }, ":1", "-ERR this id was given to another…")
        }
        driver.advance(milliseconds: 86_400_000)
        driver.expect("kv.once id incr n => :2", throughLog: true)
        expectEqual([values(.onceReply, driver).count, values(.userOnceReply, driver).count], [0, 1])
    }

    @Test(arguments: [(ClusterVersion.third, "-ERR this id was given to another…"), (.fourth, ":1")])
    func theIDOfABlockedCommandBelongsToItsUserFromVersion4(version: ClusterVersion, reply: String) throws {
        let driver: LogDriver = LogDriver(version: version, "acl setuser u on nopass ~* +@all", "kv.once id blpop l 0")
        driver.user = try #require(driver.machine.users[name: Array("u".utf8)]).id
        expectLines([driver.run("kv.once id incr n", client: 2)], reply)
    }

    /// Byte 24 of a stored reply is its form: 2 for RESP2, 5 for an aborted transaction, 6 for both protocols.
    @Test(arguments: [(ClusterVersion.first, [UInt8(2), 5]), (.second, [5, 6]), (.third, [5, 6])])
    func storedRepliesKeepTheFormOfTheirVersion(version: ClusterVersion, forms: [UInt8]) {
        let driver: LogDriver = LogDriver(version: version, "kv.once a incr n")
        expectEqual(driver.exec(watches: true, once: "b"), "*-1")
        expectEqual(values(.onceReply, driver).map { $0[24] }.sorted(), forms)
    }

    private func values(_ kind: SystemKeyKind, _ driver: LogDriver) -> [[UInt8]] {
        var found: [[UInt8]] = []
        driver.execution.forEachSystemKey(kind) { _, value, _ in found.append(value.array) }
        return found
    }
}
