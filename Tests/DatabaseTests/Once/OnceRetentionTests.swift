import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What KV.ONCE keeps when memory is short. The share is 32 KiB, and earlier versions would keep ten ids of each user.
@Suite struct OnceRetentionTests {
    private let driver = LogDriver(version: .sixth)
    private let share = 32 << 10
    private let dropped = "-" + ErrorText.replyDropped
    private var retention: OnceRetention { OnceRetention(driver.execution) }
    private var held: Int { retention.heldSeconds(at: driver.now) }
    private var storedBytes: Int { driver.execution.storedBytes(of: .onceReplies) }

    init() { limit(driver) }

    private func limit(_ driver: LogDriver) {
        driver.execution.indexes.onceReplies.limits = OnceLimits(replies: 10, fallbackShareBytes: share)
    }

    private func upgrade() { driver.tell(.clusterVersion, 7) }

    private func send(_ id: Int) -> String { driver.run("kv.once \(id) incr n") }

    /// Uses new ids, which must all be executed.
    private func use(_ ids: ClosedRange<Int>, every milliseconds: Int64 = 1) {
        for id in ids {
            driver.pass(milliseconds: milliseconds)
            expectEqual(send(id), ":\(id)")
        }
    }

    @Test(arguments: [false, true]) func repliesStayWhileThereIsRoom(isUpgraded: Bool) {
        if isUpgraded { upgrade() }
        use(1...100, every: 60_000)
        expectEqual([held, retention.promisedSeconds], isUpgraded ? [86_400, 600] : [540, 0])
        expectEqual(send(1), isUpgraded ? ":1" : ":101")
    }

    @Test func theOldestRepliesAreDroppedBeforeAnyID() throws {
        use(1...5)
        upgrade()
        use(6...800)
        try driver.reload()
        let count = retention.compactIDCount
        #expect(storedBytes <= share && count > 600 && count + retention.replyCount == 800)
        expectEqual((1...800).map(send), (1...800).map { $0 <= count ? dropped : ":\($0)" })
        expectEqual([held, retention.replySeconds(at: driver.now)], [86_400, 0])
        expectEqual(driver.run("kv.once 1 decr n"), "-" + ErrorText.idOfExecutedCommand)
        driver.machine.checkAccounting()
    }

    @Test func idsBeyondTheWindowMakeRoomForTheRepliesWithinIt() {
        upgrade()
        driver.run("kv.set-parameter once-window-seconds 100")
        use(1...1000, every: 1000)
        expectEqual([retention.replySeconds(at: driver.now), retention.replyCount], [100, 100])
        #expect((500..<900).contains(held))
    }

    @Test func overloadShortensTheWindowByExactlyWhatIsReported() {
        upgrade()
        driver.run("kv.set-parameter once-window-seconds 1400")
        use(1...1500, every: 1000)
        let seconds = held
        #expect((900..<1400).contains(seconds) && storedBytes <= share && retention.replyCount > 20)
        for id in 1501 - seconds...1500 { #expect([dropped, ":\(id)"].contains(send(id))) }
        expectEqual(send(1500 - seconds), ":1501")
        driver.pass(milliseconds: 600_000)
        #expect(held > retention.promisedSeconds)
    }

    @Test func largeRepliesAfterManyOldIDsKeepToTheShare() {
        upgrade()
        use(1...1200)
        driver.run("setrange s 3000 x")
        driver.pass(milliseconds: 3_600_000)
        for id in 0..<100 {
            #expect(driver.run("kv.once large\(id) get s").hasPrefix("$3001") && storedBytes <= share + share / 4)
        }
        #expect(held >= 3600)
    }

    @Test func aBusyUserTakesNothingFromAQuietOne() throws {
        upgrade()
        driver.run("acl setuser busy on nopass ~* +@all")
        driver.run("kv.once 1000 incr quiet")
        driver.user = try #require(driver.machine.users[name: Array("busy".utf8)]).id
        use(1...1400)
        driver.user = 0
        expectEqual([driver.run("kv.once 1000 incr quiet"), send(1001)], [":1", ":1401"])
    }

    @Test func lossesFromBeforeTheUpgradeAreReported() {
        use(1...30, every: 1000)
        upgrade()
        expectEqual(held, 9)
    }

    @Test func aLowerLimitAndExpiryTakeEffectInBoundedSteps() {
        upgrade()
        driver.execution.budget.nodeLimitBytes = 1 << 30
        use(1...600)
        driver.run("kv.set-parameter once-max-replies 1")
        expectEqual(retention.compactIDCount, OnceRetention.stepsPerEntry)
        for _ in 0..<9 where driver.machine.nextExpiryTime ?? driver.now <= driver.now { driver.tick() }
        #expect(retention.replyCount == 1 && driver.machine.nextExpiryTime ?? driver.now > driver.now)
        driver.advance(milliseconds: 86_400_000 - 300)
        expectEqual([send(301), send(300)], [dropped, ":601"])
        driver.advance(milliseconds: 86_400_000)
        expectEqual([driver.execution.system.count, retention.replyCount, retention.compactIDCount], [0, 0, 0])
    }

    @Test func abortedAndBlockedCommandsKeepTheirMeaning() {
        upgrade()
        driver.run("kv.set-parameter once-max-replies 1")
        expectEqual(driver.exec("incr m", watches: true, once: "t"), "*-1")
        for client in [UInt64(2), 3] { driver.run("kv.once pop blpop q 0", client: client) }
        use(1...1, every: 0)
        expectEqual(driver.exec("incr m", once: "t"), "*-1")
        driver.run("watch w")
        expectEqual([driver.exec("incr m", watches: true, once: "t"), driver.exec("incr m", once: "t")], ["*1|:1", "*1|:1"])
        driver.run("rpush q x y")
        expectEqual([2, 3].map(driver.takeReplies), ["*2|$1|q|$1|x", "*2|$1|q|$1|x"])
        use(2...2, every: 0)
        driver.run("watch w")
        expectEqual([driver.exec("incr m", watches: true, once: "t"), driver.run("kv.once pop blpop q 0")], [dropped, dropped])
    }

    @Test func aReplicaThatKeepsRestartingStaysEqual() throws {
        use(1...8)
        upgrade()
        use(9...1300, every: 200)
        driver.run("setrange s 900 x")
        for id in 0..<150 {
            driver.pass(milliseconds: 20_000)
            driver.run("kv.once large\(id) get s")
        }
        let other = LogDriver(version: .sixth)
        for (index, payload) in driver.log.enumerated() {
            if index % 97 == 5 { try other.reload() }
            limit(other)
            other.apply(payload)
        }
        expectEqual(try EncodedState.bytes(of: other.machine).count, try EncodedState.bytes(of: driver.machine).count)
        expectEqual(other.execution.system.digest(withVersions: true), driver.execution.system.digest(withVersions: true))
        #expect(retention.compactIDCount < 500 && driver.execution.system.count - retention.replyCount < 25, "small pages join")
    }

    @Test func otherSystemKeysAreFoundThroughTheDirectory() throws {
        func counts() -> [Int] {
            [SystemKeyKind.watch, .waiter].map { kind in
                var count = 0
                driver.execution.forEachSystemKey(kind) { _, _, _ in count += 1 }
                return count
            }
        }
        upgrade()
        driver.run("watch a b")
        use(1...250)
        driver.run("watch c")
        driver.run("blpop q 1", client: 2)
        for _ in 0..<2 {
            #expect(driver.execution.indexes.directory.isActive && counts() == [3, 1])
            try driver.reload()
        }
        driver.run("unwatch")
        driver.advance(milliseconds: 2000)
        expectEqual(counts(), [0, 0])
    }
}
