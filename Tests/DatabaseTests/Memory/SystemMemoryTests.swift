import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// State other than keys is limited by the nodes' size, and each kind refuses or drops only more of itself.
@Suite struct SystemMemoryTests {
    private let driver: LogDriver = LogDriver()
    private static let nodeBytes: Int = 128 << 20

    init() { driver.execution.budget.nodeLimitBytes = SystemMemoryTests.nodeBytes }

    private func filler(_ bytes: Int) -> String { String(repeating: "x", count: bytes) }

    /// Runs commands until one is refused, and returns how many were not.
    private func fill(_ use: SystemUse, _ run: (Int) -> String) -> Int {
        var (count, peak): (Int, Int) = (0, 0)
        while count < 2000, !run(count).contains("OOM the \(use.noun) are limited to") {
            count += 1
            peak = driver.execution.storedBytes(of: use)
        }
        let share: Int = driver.execution.share(of: use)
        #expect(count < 2000 && (share - 1 << 20...share + 1 << 20).contains(peak))
        expectEqual(driver.run("set plain 1", client: 9999), "+OK")
        driver.machine.checkAccounting()
        return count
    }

    @Test func noStateButKeysCountsAsKeys() throws {
        let before: Int = driver.machine.keyBytes
        expectEqual(driver.machine.systemBytes, 0)
        for command in ["publish c m", "kv.once id get k", "script load return", "watch w"] { driver.run(command) }
        driver.run("blpop l 0", client: 2)
        driver.run("subscribe c", client: 3)
        let sizes: [Int] = SystemUse.allCases.map(driver.execution.storedBytes)
        expectEqual(
            SystemUse.allCases.filter { sizes[$0.rawValue] > 0 },
            [.history, .onceReplies, .subscriptions, .blockedCommands, .watches, .scripts])
        #expect(driver.machine.keyBytes == before && driver.machine.systemBytes > 0)
        try driver.reload()
        expectEqual(SystemUse.allCases.map(driver.execution.storedBytes), sizes)
    }

    @Test(arguments: [ClusterVersion.fifth, .sixth]) func messagesAgeOutWithoutLaterOnes(version: ClusterVersion) {
        let driver: LogDriver = LogDriver(version: version)
        for number in 0..<300 { driver.run("publish c\(number % 3) m") }
        driver.advance(milliseconds: 299_000)
        expectEqual(driver.execution.pubSub.history.messageCount, 300)
        var entries: Int = 0
        while let due = driver.machine.nextExpiryTime, entries < 10 {
            driver.advance(milliseconds: max(0, due.milliseconds - driver.machine.time.milliseconds))
            entries += 1
        }
        #expect(driver.execution.pubSub.history.messageCount == (version == .sixth ? 0 : 300) && entries <= 2)
        expectEqual("c0".utf8.map { $0 }.withView { driver.execution.nextOffset(.channel, $0) }, 101)
        driver.machine.checkAccounting()
    }

    @Test(arguments: [(4, 100_000, 100), (4000, 1, 1500)])
    func theHistoryKeepsToItsShare(nameBytes: Int, messageBytes: Int, count: Int) {
        driver.execution.budget.nodeLimitBytes = 0
        for number in 0..<count { driver.run(["publish", filler(nameBytes) + "\(number)", filler(messageBytes)]) }
        driver.execution.budget.nodeLimitBytes = SystemMemoryTests.nodeBytes
        let share: Int = driver.execution.share(of: .history)
        #expect(driver.execution.storedBytes(of: .history) > share)
        for _ in 0..<20 where driver.machine.nextExpiryTime ?? driver.machine.time <= driver.machine.time {
            driver.advance(milliseconds: 0)
        }
        #expect((share / 2...share).contains(driver.execution.storedBytes(of: .history)))
    }

    @Test func onceDropsRepliesAtItsShare() {
        driver.run(["set", "k", filler(500_000)])
        driver.run("kv.once first incr n")
        for id in 0..<30 { #expect(driver.run("kv.once \(id) get k").hasPrefix("$500000")) }
        let share: Int = driver.execution.share(of: .onceReplies)
        #expect((share - 1 << 20...share).contains(driver.execution.storedBytes(of: .onceReplies)))
        expectEqual(
            [driver.run("kv.once first incr n"), driver.exec("incr n", once: "block")], ["-" + ErrorText.replyDropped, "*1|:2"])
    }

    @Test func version6RefusesOnceAtItsShare() {
        driver.machine.setVersion(.sixth)
        driver.run(["set", "k", filler(500_000)])
        expectEqual(driver.run("kv.once first incr n"), ":1")
        driver.run("kv.once waiting blpop l 0", client: 2)
        let count: Int = fill(.onceReplies) { driver.run("kv.once \($0) get k") }
        #expect(driver.exec("incr n", once: "block").hasPrefix("-EXECABORT Transaction discarded because of: OOM the stored"))
        expectEqual(driver.run("kv.once waiting blpop l 0", client: 3), "")
        driver.expect(
            """
            kv.once first incr n => :1
            get n => $1|1
            """, throughLog: true)
        driver.advance(milliseconds: 86_400_001)
        driver.expect("kv.once \(count) incr n => :2", throughLog: true)
    }

    @Test func blockedCommandsWatchesSubscriptionsAndScriptsHaveShares() {
        let name: String = filler(100_000)
        _ = fill(.blockedCommands) { driver.run(["blpop", name + "\($0)", "0"], client: UInt64(2 + $0)) }
        _ = fill(.watches) { driver.run(["watch", name + "\($0)"]) }
        _ = fill(.subscriptions) { driver.run(["subscribe", filler(4000) + "\($0)"], client: 99) }
        _ = fill(.scripts) { driver.run(["script", "load", "return \($0) --" + name], client: 98) }
        for number in 0..<100 { expectEqual(driver.run(["eval", "return 1 --\(number)" + name, "0"], client: 98), ":1") }
        #expect(driver.execution.storedBytes(of: .scripts) < 2 * driver.execution.share(of: .scripts) + 100_000)
    }

    @Test func eventsLeaveHalfOfTheOutboxToCommands() {
        let cluster: ThreeShards = ThreeShards.upgraded()
        let (shard, key): (ShardDriver, String) = (cluster[1], "{c}" + filler(100_000))
        shard.execution.budget.nodeLimitBytes = SystemMemoryTests.nodeBytes
        shard.changeSetting("kv.set-parameter notify-keyspace-events E$", from: ShardID.first.sender)
        for _ in 0..<100 { expectEqual(shard.run("set \(key) 1"), "+OK") }
        #expect(shard.state.outboxes[.first].byteCount <= shard.execution.share(of: .outboxes) / 2)
        expectEqual(shard.execution.local.statistics.droppedEvents + shard.state.outboxes[.first].last, 100)
        let published: Int = (0..<100).count { _ in shard.run("publish news \(key)") == ":0" }
        #expect((40...45).contains(published))
    }
}
