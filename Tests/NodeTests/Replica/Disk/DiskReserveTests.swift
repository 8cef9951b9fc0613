import Base
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The disk reserve, and what a node does and reports without it (docs/guides/sizing.md).
@Suite struct DiskReserveTests {
    private let mebibyte: UInt64 = 1 << 20

    @Test func theReserveCoversTheMissingStateFilesASegmentAndRecentGrowth() throws {
        let console = try Console()
        func reserve() -> Int {
            console.report(.diskSpace(free: 1 << 30, fileSystem: 1))
            return Int(console.node.components.replication.space.own.needed) - 1 << 20
        }
        for (bytes, files) in [(1000, 3), (100_000, 2), (300_000, 1), (400_000, 1)] {
            _ = reserve()
            let written: Int = console.node.components.replication.disk.log.writtenBytes
            console.ask("SETRANGE k \(bytes) a")
            let (used, growth) = (
                console.node.machine.usedMemory, console.node.components.replication.disk.log.writtenBytes - written
            )
            let idle: Int = files * used + min(used, 1 << 18)
            expectEqual([reserve(), reserve()], [idle + 4 * growth, idle])
            console.expect("BGSAVE => +Background saving started\nwait 100")
        }
    }

    @Test func nodesOnOneDiskAddUpTheirReservesAndLogEachChangeOnce() throws {
        let bench = try Bench()
        let space: DiskSpace = bench.components.replication.space
        space.measured(free: 0, fileSystem: 0)
        #expect(space.own.level == .sufficient && space.deadline == .never)
        for (node, fileSystem): (UInt32, UInt64) in [(1, 7), (3, 8)] {
            bench.link(to: node)
            (bench.peer(node).diskSpace.needed, bench.peer(node).diskSpace.fileSystem) = (
                40 * mebibyte - space.own.needed, fileSystem
            )
        }
        func lines(free: UInt64) -> [String] {
            space.measured(free: free, fileSystem: 7)
            return bench.takeLog()
        }
        expectLines(lines(free: 40 * mebibyte))
        #expect(bench.info()["storage_warning"] == "" && !bench.takeTurnRequest())
        expectLines(
            lines(free: 40 * mebibyte - 1),
            "warning: the disk is nearly full: 39 MiB are free, the reserve is 41 MiB, and node 2 uses 0 MiB for its log, "
                + "0 MiB for state files and 0 MiB for snapshot parts. Free space, or delete data")
        expectEqual(bench.info()["storage_warning"], "the disk has 39 MiB free, and this node needs a reserve of 41 MiB")
        #expect(
            bench.takeTurnRequest() && bench.disk.log.keepsFewSpares
                && bench.get("/metrics").contains("\ncoracle_storage_warning 1\n"))
        let checks: [Bool] = [0, 999, 1].map { (milliseconds: UInt64) in
            bench.pass(milliseconds: milliseconds)
            return space.runDueCheck()
        }
        expectEqual(checks, [true, false, true])
        expectLines(lines(free: 50 * mebibyte - 1))
        expectLines(lines(free: 50 * mebibyte), "notice: the disk has enough free space again: 50 MiB are free, …")
        bench.pass(milliseconds: 1000)
        #expect(!space.runDueCheck() && space.deadline == .never && !bench.disk.log.keepsFewSpares)
    }

    @Test func theQuorumsLevelDecidesWhichWritesAreRefused() throws {
        let bench = try Bench()
        let space: DiskSpace = bench.components.replication.space
        bench.joinCluster()
        for node: UInt32 in [1, 3] {
            bench.link(to: node)
            let report = (free: UInt64(node) * mebibyte, needed: 5 * mebibyte, fileSystem: UInt64(node))
            (bench.peer(node).diskSpace.free, bench.peer(node).diskSpace.needed, bench.peer(node).diskSpace.fileSystem) = report
        }
        let commands: [String] = ["GET k", "DEL k", "KV.ONCE id DEL k", "KV.ONCE id OTHER", "SET k v", "EVAL return 0"]
        func refused(_ first: DiskSpaceReport.Level, _ third: DiskSpaceReport.Level) -> [String] {
            bench.takeLog()
            (bench.peer(1).diskSpace.level, bench.peer(3).diskSpace.level) = (first, third)
            space.evaluate()
            return commands.filter { space.refusal(of: bench.command($0).0, bench.command($0).1) != nil }
        }
        let shortage: String =
            "node 1 has 1 MiB of disk free and needs a reserve of 6 MiB, node 3 has 3 MiB of disk free and needs a reserve of 6 MiB"
        #expect(refused(.exhausted, .sufficient) == [] && bench.takeLog() == [])
        expectEqual(refused(.exhausted, .low), ["SET k v", "EVAL return 0"])
        expectLines(bench.takeLog(), "warning: writes that may grow the data are refused: \(shortage)")
        #expect(refused(.low, .low).count == 2 && bench.takeLog() == [])
        expectEqual(refused(.exhausted, .exhausted), Array(commands.dropFirst()))
        expectLines(bench.takeLog(), "warning: writes are refused: \(shortage)")
        expectEqual(refused(.sufficient, .sufficient), [])
        expectLines(bench.takeLog(), "notice: all writes are accepted again: a quorum has enough free disk space")
        // A lost quorum is not a full disk.
        for link: UInt64 in [1, 3] { bench.transport.closed(PeerLinkID(link)) }
        expectEqual(refused(.low, .low), [])
    }

    @Test func theLogLeavesRoomForTheNextStateFileIfThatFits() throws {
        let bench = try Bench { $0.log.segmentBytes = 1 << 16 }
        bench.follow()
        try bench.execute("SETRANGE k 200000 a")
        let used: Int = bench.replica.machine.usedMemory
        let withTwoSegments: Int = 3 * used + 131_072
        let allowed: [Int?] = [1 << 30, withTwoSegments, withTwoSegments - 1, used, used - 1].map { (free: Int) in
            bench.components.replication.space.measured(free: UInt64(free), fileSystem: 1)
            return bench.disk.log.segmentsAllowed
        }
        expectEqual(allowed, [nil, 2, 1, 0, (used - 1) >> 16])
    }

    @Test func newSegmentsCountBeforeTheNextMeasurement() throws {
        let console = try Console { $0.log.segmentBytes = 1 << 16 }
        let (space, log) = (console.node.components.replication.space, console.node.components.replication.disk.log)
        let before: Int = log.diskBytes
        console.report(.diskSpace(free: 8 << 16, fileSystem: 1))
        for number in 0..<20 { console.ask("DEL k\(number)") }
        let allowed: Int = try #require(log.segmentsAllowed)
        space.evaluate()
        #expect(log.diskBytes > before && allowed < 7)
        expectEqual(log.segmentsAllowed, allowed)
    }

    @Test func aNodeThatCannotCreateItsFirstSegmentExits() throws {
        let bench = try Bench()
        bench.context.lifecycle.isIncarnationDurable = false
        bench.disk.log.append(incarnation: bench.context.incarnation)
        bench.components.logWriter.finishTurn()
        let creation: DiskOperation = try #require(bench.context.effects.disk.first)
        #expect(!bench.components.replication.space.segmentRefused(creation.number + 100, "full"))
        #expect(bench.components.replication.space.segmentRefused(creation.number, "full") && bench.context.effects.exit == 74)
        expectEqual(bench.takeLog().first?.fits("error: no space left: full; the node stops …"), true)
    }

    @Test func aNodeWithoutASegmentStallsAndResumesByItself() throws {
        let console = try Console { $0.log.segmentBytes = 1 << 16 }
        console.cluster.refusesGrowingFiles = true
        console.cluster.holds = { _, action in if case .create = action { true } else { false } }
        func run(_ milliseconds: UInt64) {
            console.wait(milliseconds)
            let refused: [DiskOperation] = console.machine.operations
            console.machine.operations = []
            for operation in refused { console.report(.diskRefused(number: operation.number, reason: "full")) }
        }
        func stall() {
            // Deleting the same missing key again and again would bypass the log.
            for number in 0..<100 where !console.node.components.replication.disk.log.isOutOfSegments {
                console.ask("DEL k\(number)", expectsReply: false)
                run(0)
            }
            console.report(.diskSpace(free: 0, fileSystem: 0))
            for _ in 0..<4 { run(1000) }
        }
        stall()
        let lines: [String] = console.takeLog()
        expectEqual(lines.count { $0.hasPrefix("no space left for the next log segment") }, 1)
        expectEqual(lines.count { $0.hasPrefix("the disk is nearly full") }, 1)
        expectEqual(lines.count { $0.hasPrefix("writes are refused") }, 1)
        #expect(lines.contains { $0.hasPrefix("a state file could not be written") })
        console.expect("2> DEL k => -DISKFULL node 1 has 0 MiB of disk free … writes resume")
        console.expect(
            "2> KV.STATUS => …the node is stalled: no disk space for its log; …; writes are refused until space is freed…")
        run(1000)
        #expect(!console.node.isRefusingCommands)
        run(1)
        console.expect("2> GET k => -DISKFULL this node's disk is full …")
        expectEqual(console.get("/ready"), "not ready: its disk is full\n")

        console.cluster.holds = { _, _ in false }
        for _ in 0..<3 { console.wait(1000) }
        // The client whose write was pending was disconnected, because the outcome was unknown.
        console.expect("=> (closed)\n2> SET k v => +OK")
        expectEqual(console.takeLog().count { $0.hasPrefix("the disk has enough free space again") }, 1)
    }

    @Test func aLowDiskGetsStateFilesOnlyWhileTheyFreeSpace() throws {
        let console = try Console()
        console.ask("SETRANGE large 500000 a")
        console.report(.diskSpace(free: 1, fileSystem: 1))
        let written: [UInt64] = ["DEL other", "DEL other", "DEL large", "DEL third"].map { command in
            console.ask(command)
            for _ in 0..<30 { console.wait(505) }
            return console.node.stateFilesWritten
        }
        expectEqual(written, [2, 2, 4, 4])
    }

    @Test func theOlderStateFileMakesRoomOnlyIfTheDiskRefusedTheLastOne() throws {
        let console = try Console()
        let saver: StateFileSaver = console.node.components.files.saver
        func filesAfterReclaiming() -> Int {
            saver.dropOlderFileIfSaveFailed()
            return console.node.components.replication.store.files.count
        }
        for _ in 0..<2 { console.expect("INCR n => :…\nSAVE => +OK") }
        expectEqual(filesAfterReclaiming(), 2)
        console.cluster.published = { machine, name in machine.disk.files[name]?[100] ^= 1 }
        console.expect("INCR n => :3\nSAVE => -ERR the state file could not be written: …")
        saver.saveWithoutDelay()
        #expect(filesAfterReclaiming() == 2 && console.node.components.replication.store.isPaused)
        console.cluster.refusesGrowingFiles = true
        console.expect("SAVE => -ERR the state file could not be written: the disk is full")
        #expect(filesAfterReclaiming() == 1 && !console.node.components.replication.store.isPaused && filesAfterReclaiming() == 1)
        console.expect("SAVE => -ERR …")
        saver.saveWithoutDelay()
        #expect(!console.node.components.replication.store.isPaused)
    }

    @Test func theLogBeforeTheOnlyStateFileMakesRoomIfTheDiskRefusedTheNextOne() throws {
        let console = try Console()
        console.expect("INCR n => :1\nSAVE => +OK")
        console.node.components.replication.space.measured(free: 1, fileSystem: 1)
        console.node.components.files.saver.dropOlderFileIfSaveFailed()
        expectEqual(console.node.raft.baseIndex, .zero)
        console.cluster.refusesGrowingFiles = true
        console.expect("DEL n => :1\nSAVE => -ERR the state file could not be written: the disk is full")
        console.node.components.files.saver.dropOlderFileIfSaveFailed()
        expectEqual(console.node.components.replication.store.files.map(\.index), [console.node.raft.baseIndex])
    }

    @Test(arguments: [false, true]) func aStalledLeaderHandsOverToAPeerThatHasSegments(hasSegments: Bool) throws {
        let bench = try Bench()
        bench.link(to: 1)
        bench.lead()
        bench.peer(1).diskSpace.level = hasSegments ? .low : .exhausted
        // The bench's log has no segment, and no space for one.
        bench.components.replication.space.measured(free: 0, fileSystem: 1)
        bench.disk.log.append(incarnation: bench.context.incarnation)
        bench.components.replication.space.evaluate()
        bench.components.files.reclaimer.finishTurn()
        #expect(bench.components.replication.store.isWanted)
        expectEqual(bench.ask("KV.TRANSFER-LEADER 1"), hasSegments ? "-ERR a leadership transfer is already in progress" : "+OK")
    }

    @Test func anIdleLogIsSealedAfterASecond() throws {
        let console = try Console()
        console.ask("SET k v")
        let log: WriteAheadLog = console.node.components.replication.disk.log
        let grew: [Bool] = [1000, 1, 5000].map { (milliseconds: UInt64) in
            let before: Int = log.writtenBytes
            console.wait(milliseconds)
            return log.writtenBytes > before
        }
        expectEqual(grew, [false, true, false])
    }
}
