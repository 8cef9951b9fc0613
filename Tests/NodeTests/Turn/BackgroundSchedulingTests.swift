import Base
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// When a node encodes, verifies and frees data beside its clients' commands.
@Suite struct BackgroundSchedulingTests {
    @Test func commandsEntriesAndReadsEachSlowDownAJob() throws {
        let bench = try Bench { $0.stateFiles.idleDelay = .milliseconds(10) }
        let parts: NodeComponents = bench.components
        let (scheduler, budget): (BackgroundScheduler, BackgroundBudget) = (parts.scheduler, parts.replication.budget)
        expectEqual(budget.slice, 0)
        scheduler.afterProposing()
        expectEqual(budget.slice, 0)
        expectEqual(scheduler.activeDeadline, .never)
        bench.joinCluster()
        parts.replication.store.requestFile()
        parts.files.saver.afterProposing()
        scheduler.afterProposing()
        bench.pass(milliseconds: 50)
        scheduler.afterProposing()
        expectEqual(budget.slice, 131_072)
        for work: [UInt64] in [[1, 0, 0], [0, 1, 0], [0, 0, 1], [0, 0, 0], [1, 1, 0], [1, 0, 1]] {
            bench.pass(milliseconds: 50)
            bench.context.statistics.commandsDispatched += work[0]
            bench.context.statistics.entriesApplied += work[1]
            bench.context.statistics.readRequests += work[2]
            scheduler.afterProposing()
            expectEqual(budget.slice, work.contains(1) ? 16_384 : 131_072)
            expectEqual(budget.share(debt: 0), work[0] + work[2] > 0 ? 0.2 : 1)
        }
        // A state that would take over a minute raises the rate, here to 10,000 bytes per millisecond.
        budget.begin(stateBytes: 600_000_000)
        bench.pass(milliseconds: 1)
        scheduler.afterProposing()
        expectEqual(budget.slice, 10_000)
    }

    @Test(arguments: [false, true]) func droppedKeysAreFreedInSlicesOrOnRequest(purges: Bool) throws {
        let bench = try Bench()
        bench.joinCluster()
        try bench.execute("DEBUG POPULATE \(3 * StateMachine.freedPerEntry)")
        try bench.execute("FLUSHALL ASYNC")
        let (machine, freeing): (StateMachine, IdleFreeing) = (bench.replica.machine, bench.components.idleFreeing)
        let used: Int = machine.usedMemory
        expectEqual(machine.hasPendingFrees, true)
        expectFields(bench.info("memory"), "mem_not_counted_for_evict:\(used - machine.keyBytes)")
        if purges {
            expectEqual(bench.ask("MEMORY PURGE"), "+OK")
        } else {
            for _ in 0..<100 where bench.components.scheduler.activeDeadline != .never {
                bench.pass(milliseconds: 1)
                bench.components.scheduler.afterProposing()
                freeing.afterProposing()
            }
        }
        expectEqual(machine.hasPendingFrees, false)
    }

    @Test(arguments: [false, true]) func theResultOfAReadBackReachesItsFileOnceAndAsksForATurn(fails: Bool) throws {
        let bench = try Bench()
        let files: [FileReadBack] = ["a", "b"].map {
            FileReadBack(FileName($0), byteCount: 1, buildsState: false, options: bench.context.options)
        }
        for file in files + files { bench.disk.readMore(file) }
        expectEqual(bench.context.effects.disk.count, 2)
        let operation: UInt64 = bench.context.effects.disk[1].number
        for isFirst in [true, false] {
            let isTaken: Bool = fails ? bench.disk.diskRefused(operation, "EIO") : bench.disk.diskRead(operation, ByteView("x"))
            expectEqual([isTaken, bench.takeTurnRequest()], [isFirst, isFirst])
        }
        expectEqual(files.map(\.canAdvance), [false, true])
        expectEqual(files.map { bench.disk.isReadingBack($0.name) }, [true, false])
    }

    @Test func readingBackBuildsNoSecondStateAndCountsOnlyInvalidContent() throws {
        let console = try Console()
        console.cluster.holds = { _, action in if case .read = action { true } else { false } }
        console.expect("SET k v => +OK\nSAVE =>\nwait 100")
        let (disk, job): (Disk, StateFileJob) = (
            console.node.components.replication.disk, try #require(console.node.components.replication.store.writing)
        )
        let file: FileReadBack = disk.readBack(job.writer)
        file.asks(for: file.byteCount)
        console.machine.disk.files[file.name]?.withView(file.take)
        expectEqual(try file.advance(budgetBytes: 1_000_000), .complete)
        expectEqual(try file.finish().machine.keyCount(0), 0)
        _ = disk.noteFailure(of: file, .damaged(file: "a", offset: 0, reason: "EIO"))
        expectEqual(console.node.invalidFilesWritten, 0)
        _ = disk.noteFailure(of: file, file.invalidContent("its digest differs"))
        expectEqual(console.node.invalidFilesWritten, 1)
    }

    @Test func saveTimesAreWholeSecondsAndSurviveARestart() throws {
        let console = try Console()
        console.cluster.isDiskRunning = false
        console.expect("BGSAVE => +Background saving started\nwait 2000")
        console.cluster.isDiskRunning = true
        expectFields(console.info("persistence"), "rdb_current_bgsave_time_sec:2")
        expectFields(console.info("persistence"), "rdb_last_bgsave_time_sec:2")
        let second: Int64 = console.node.machine.time.milliseconds / 1000
        console.cluster.crash(0)
        try console.cluster.start(console.machine)
        console.expect("wait 1000\n2> LASTSAVE => :\(second)")
    }
}
