import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ClusterClockTests {
    private func now(_ milliseconds: UInt64, wall: Int64) -> Now {
        Now(instant: Instant(nanoseconds: milliseconds * 1_000_000), wall: WallTime(microseconds: wall * 1_000))
    }

    @Test func aCorrectClockIsUsed() {
        var clock = ClusterClock(tolerance: .milliseconds(100))
        for step in 1...100 {
            let time = clock.time(now(UInt64(step), wall: 50_000 + Int64(step)), log: WallTime(microseconds: 1))
            #expect(time.milliseconds == 50_000 + Int64(step) && clock.ahead == 0)
        }
    }

    /// If a node's clock is corrected before the node becomes leader, the wrong time never reaches the log.
    @Test func aCorrectedClockIsUsed() {
        var clock = ClusterClock(tolerance: .milliseconds(100))
        let log = WallTime(microseconds: 50_000_000)
        expectEqual(clock.time(now(10, wall: 3_650_000), log: log).milliseconds, 3_650_000)
        #expect(clock.time(now(20, wall: 50_020), log: log).milliseconds == 50_020 && clock.ahead == 0)
    }

    /// All machines were suspended, so the leader stamps entries before it has new readings.
    @Test func anOutvotedClockStaysOutvotedAfterALongPause() {
        var clock = ClusterClock(tolerance: .milliseconds(100))
        let log = WallTime(microseconds: 1)
        let correct = ClusterClock.Reading(offsets: 50_000_000...50_000_000, takenAt: Instant(nanoseconds: 0))
        _ = clock.time(now(0, wall: 250_000), log: log)
        clock.compare(with: .init(others: [correct, correct], quorum: 2), at: correct.takenAt)
        let later = now(6_000_000, wall: 6_250_000)
        _ = clock.time(later, log: log)
        clock.compare(with: .init(quorum: 2), at: later.instant)
        expectEqual(clock.time(later, log: log).milliseconds, 6_050_000)
    }

    /// While the clock lags the log's time, cluster time advances slightly slower until the clock catches up.
    @Test func timeNeverGoesBackOrStops() {
        var clock = ClusterClock(tolerance: .milliseconds(100))
        let log = WallTime(microseconds: 50_000_000)
        var last = clock.time(now(0, wall: 40_000), log: log)
        #expect(last.milliseconds == 50_000 && clock.ahead == 10_000_000)
        for step in 1...200_000 where step % 50 == 0 {
            let wall = 40_000 + Int64(step)
            let time = clock.time(now(UInt64(step), wall: wall), log: max(log, last))
            let passed = time.microseconds - last.microseconds
            #expect(passed >= 46_800 && passed <= 50_000)
            expectEqual(time.milliseconds == wall, step >= 160_000, "after \(step) ms")
            last = time
        }
        expectEqual(clock.ahead, 0)
    }

    /// All clocks briefly jump ahead and are set back. Locks still expire, and blocked clients still time out.
    @Test func expiryAndTimeoutsWorkAfterClocksAreSetBack() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[leader]
        let (client, waiting) = (cluster.connect(machine), cluster.connect(machine))
        cluster.now.wall.microseconds += 3_600_000_000
        cluster.run(milliseconds: 300)
        cluster.send("SET a 1\r\n", client, machine)
        cluster.run(milliseconds: 100)
        cluster.now.wall.microseconds -= 3_600_000_000
        cluster.send("SET lock me NX PX 1000\r\n", client, machine)
        cluster.send("BLPOP nothing 1\r\n", waiting, machine)
        cluster.run(milliseconds: 500)
        cluster.send("EXISTS lock\r\n", client, machine)
        cluster.run(milliseconds: 10)
        expectEqual(cluster.take(client, machine), "+OK\r\n+OK\r\n:1\r\n")
        cluster.run(milliseconds: 700)
        cluster.send("EXISTS lock\r\nKV.STATUS\r\n", client, machine)
        cluster.run(milliseconds: 10)
        let answer = cluster.take(client, machine)
        #expect(
            answer.hasPrefix(":0\r\n") && answer.contains("the cluster's time is 3599 s ahead of this node's clock"), "\(answer)")
        expectEqual(cluster.take(waiting, machine), "*-1\r\n")
    }

    /// How far a new entry's timestamp is ahead of the true time, in milliseconds.
    private func error(of cluster: MiniCluster) throws -> Int64 {
        let leader = cluster.elect()
        try #require(leader >= 0)
        expectEqual(cluster.ask("SET stamp 1", cluster.machines[leader], milliseconds: 1), "+OK\r\n")
        return try #require(cluster.machines[leader].node).machine.time.milliseconds - cluster.now.wall.milliseconds
    }

    @Test(arguments: [600_000, -600_000, 300, -300] as [Int64])
    func aClockJumpOnTheLeaderDoesNotMoveClusterTime(by jump: Int64) throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.machines[cluster.elect()]
        expectEqual(cluster.ask("SET lock me PX 1000", leader), "+OK\r\n")
        leader.clockError = jump
        try expectEqual(error(of: cluster), 0)
        cluster.run(milliseconds: 950)
        expectEqual(cluster.ask("EXISTS lock", leader, milliseconds: 40), ":1\r\n")
        expectEqual(cluster.ask("EXISTS lock", leader), ":0\r\n")
        let warning = "this node's clock is \(abs(jump) == 300 ? "300 ms" : "600 s") \(jump > 0 ? "ahead of" : "behind")"
        for machine in cluster.machines {
            expectEqual(cluster.ask("KV.STATUS", machine).contains(warning), machine === leader)
            expectEqual(machine.lines.count { $0.contains("clock") }, machine === leader ? 1 : 0)
        }
        leader.clockError = 0
        #expect(!cluster.ask("KV.STATUS", leader).contains("clock"))
    }

    /// After a full outage, the first entry of any new leader has the true time, which includes the downtime.
    @Test(arguments: 0..<5, [600_000, -600_000] as [Int64])
    func twoWrongClocksOfFiveAreOutvotedAtStartUp(first: Int, by jump: Int64) throws {
        let cluster = try MiniCluster(5)
        try expectEqual(error(of: cluster), 0)
        for index in 0..<5 { cluster.crash(index) }
        cluster.run(milliseconds: 5000)
        for index in [first, (first + 1) % 5] { cluster.machines[index].clockError = jump }
        for machine in cluster.machines { try cluster.start(machine) }
        try expectEqual(error(of: cluster), 0)
    }

    /// Two clocks that disagree form no majority. The monotonic clock shows which one jumped.
    @Test(arguments: [0, 1], [600_000, -600_000] as [Int64])
    func aClockJumpIsDetectedWhileANodeIsDown(place: Int, by jump: Int64) throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        cluster.crash((leader + 2) % 3)
        cluster.run(milliseconds: 2500)
        cluster.machines[(leader + place) % 3].clockError = jump
        cluster.run(milliseconds: 1000)
        try expectEqual(error(of: cluster), 0)
    }

    @Test(arguments: [0, 1]) func theEarlierOfTwoClocksIsUsedAtStartUp(wrong: Int) throws {
        let cluster = try MiniCluster(3)
        try expectEqual(error(of: cluster), 0)
        for index in 0..<3 { cluster.crash(index) }
        cluster.machines[wrong].clockError = 600_000
        for machine in cluster.machines.prefix(2) { try cluster.start(machine) }
        try expectEqual(error(of: cluster), 0)
    }

    @Test func delayedReadingsDoNotOutvoteACorrectClock() {
        var clock = ClusterClock(tolerance: .milliseconds(100))
        let present = now(20_000, wall: 70_000)
        _ = clock.time(present, log: WallTime(microseconds: 0))
        let late = ClusterClock.Reading(offsets: 40_000_000...50_000_100, takenAt: present.instant)
        clock.compare(with: .init(others: [late, late], quorum: 2), at: present.instant)
        #expect(clock.time(present, log: WallTime(microseconds: 0)) == present.wall && !clock.isOutvoted)
    }
}
