import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Nodes of different releases apply the same log, compare their digests, and verify each other's state files by them. So the digest
/// after a given log is fixed for every released cluster version. If this test fails, the change needs a new cluster version.
@Suite struct ReleasedDigestTests {
    /// `#` stands for a small number, and `%` for a letter.
    private static let commands: [String] = [
        "set s# %", "set s# # px #00", "append s# %", "incr n#", "del s# l#", "rename s# s#", "copy h# h# replace",
        "pexpire l# #00", "move s# 1",
        "rpush l# % %", "lpush l# #", "blpop l# l# 0.#", "brpop l# 0", "blmove l# l# left right 0", "blmpop 0 1 l# right count #",
        "sadd t# % #",
        "zadd z# # % 1.5 %", "bzpopmin z# 0", "bzmpop # 1 z# max count 2", "hset h# % # % %", "hpexpire h# #00 fields 1 %",
        "xadd x# * % #",
        "xtrim x# maxlen #", "xgroup create x# g# 0 mkstream", "xgroup destroy x# g#",
        "xreadgroup group g# % block 0 streams x# >",
        "xread block #00 streams x# $", "del x#", "watch s# h#", "watch l#", "unwatch", "kv.once i# incr n#",
        "kv.once j## blpop l# 0.#",
        "kv.once k## hgetall h#", "subscribe c#", "subscribe c#", "psubscribe c*", "ssubscribe c#", "unsubscribe", "publish c# %",
        "publish c# %%",
        "spublish c# %", "kv.subscribe c# from 0", "eval return(redis.call('set','s#',redis.call('time')[2])) 0",
        "script load return(#)",
    ]
    private static let rareCommands: [String] = [
        "flushdb", "swapdb 0 1", "script flush", "acl setuser u# on ~s* +@all", "acl deluser u#",
        "kv.set-parameter notify-keyspace-events KEA",
        "kv.set-parameter notify-keyspace-events \"\"", "kv.set-parameter pubsub-history-messages #",
        "kv.set-parameter pubsub-history-seconds #",
        "kv.set-parameter pubsub-history-messages 5 pubsub-history-seconds 3", "kv.set-parameter volatile-channels c#",
        "kv.set-parameter list-max-listpack-size # set-max-listpack-entries # hash-max-listpack-entries # zset-max-listpack-entries #",
    ]

    private func step(_ driver: LogDriver, _ random: inout RandomGenerator) {
        let (node, other): (UInt64, UInt64) = (1 + random.next(below: 3), 1 + random.next(below: 3))
        let client: UInt64 = (node - 1) * 100 + 1 + random.next(below: 3)
        let session = driver.machine.lastApplied(of: NodeID(UInt32(other))) ?? (Incarnation(1), 0)
        let recent: UInt64 = driver.machine.changes - min(driver.machine.changes, random.next(below: 30))
        var reference: ClientReference = LogDriver.client(client)
        reference.incarnation = Incarnation(driver.incarnations[UInt32(node)] ?? 1)
        driver.database = random.chance(1, in: 8) ? 1 : 0
        switch random.next(below: 100) {
        case 0..<8:
            driver.tell(.clientDisconnected, node: node, client, recent)
            driver.tell(.subscriberNamed, node: node, words: [Wire().u64(client).bytes, [UInt8(random.next(below: 2))]])
            driver.run("subscribe c\(random.next(below: 2))", client: client)
        case 8: driver.tell(.clientDisconnected, node: node, client)
        case 9..<12: driver.tell(.subscribersCaughtUp, node: node, recent)
        case 12..<14: driver.tell(.contactLost, node: node, other, session.incarnation.rawValue, recent)
        case 14:
            driver.tell(
                .nodeAbsent, node: node, other, session.incarnation.rawValue, session.number,
                driver.machine.appliedIndex.rawValue / 8 * 7)
        case 15..<18: driver.tell(.nodeReturned, node: node)
        case 18: driver.incarnations[UInt32(node), default: 1] += 1
        case 19..<28: driver.advance(milliseconds: random.chance(1, in: 8) ? 5000 : 100)
        case _ where driver.machine.isWaiting(reference): driver.tell(.unwatched, node: node, client)
        case 28..<31:
            let id: String = random.chance(1, in: 2) ? "" : "t\(random.next(below: 50))"
            driver.exec("incr n0", "rpush l0 a", watches: random.chance(1, in: 2), once: id)
        case let number:
            let list: [String] = number < 34 ? Self.rareCommands : Self.commands
            let parts: [String] = list[random.index(below: list.count)].map {
                $0 == "#" ? "\(random.next(below: 3))" : $0 == "%" ? ["a", "b", "c"][random.index(below: 3)] : String($0)
            }
            driver.run(parts.joined(), client: client)
            let delivery: UInt64 = driver.machine.pendingDelivery
            if delivery != 0 && random.chance(1, in: 2) { driver.tell(.deliveriesConfirmed, node: node, delivery) }
        }
        driver.execution.deliveries.removeAll()
    }

    @Test(
        arguments: [
            (1, 16_501_328_638_655_450_715), (2, 7_515_070_178_420_253_414), (3, 9_207_395_513_484_167_298),
            (4, 17_984_396_893_289_964_929),
        ] as [(UInt8, UInt64)])
    func aLogGivesTheSameDigestInEveryRelease(version: UInt8, expected: UInt64) throws {
        let driver: LogDriver = LogDriver(version: ClusterVersion(rawValue: version))
        var (random, digests) = (RandomGenerator(seed: UInt64(version)), Digest())
        for number in 1...2500 {
            step(driver, &random)
            if number % 25 == 0 { digests.append(driver.machine.digest()) }
            if number % 250 == 0 { try driver.reload() }
        }
        expectEqual(digests.low, expected)
    }

    /// Values of more than 64 KiB are hashed in chunks.
    @Test func longValuesHaveTheSameDigestInEveryRelease() throws {
        let driver: LogDriver = LogDriver(version: .fourth)
        for count in [65_535, 65_536, 65_537, 131_072] {
            for command in ["set s\(count)", "rpush l", "hset h \(count)", "xadd x * f"] {
                driver.send(LogDriver.words(command) + [Wire().filled(count).bytes])
            }
        }
        expectEqual(driver.machine.digest().low, 17_462_692_102_556_430_857)
        let bytes: [UInt8] = try EncodedState.bytes(of: driver.machine)
        try expectEqual(EncodedState.verify(bytes), driver.machine.digest())
        #expect(try EncodedState.load(bytes).get().usedMemory <= driver.machine.usedMemory)
    }
}
