import Base
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Whole nodes whose background work is slow, or falls behind.
@Suite struct BackgroundDebtTests {
    /// - Parameter stuck: the nodes whose state file makes no progress, counted from the leader.
    @Test(arguments: [[0], [1], [1, 2]]) func writersSlowDownIfTheLeaderOrAQuorumCannotSave(stuck: [Int]) throws {
        let console = try Console(nodes: 3) { $0.stateFiles.logBytesMin = 1 << 15 }
        let ids: [UInt32] = stuck.map { (console.node.id.rawValue - 1 + UInt32($0)) % 3 + 1 }
        console.cluster.holds = { machine, action in
            if case .publish = action { ids.contains(machine.id.rawValue) } else { false }
        }
        /// The simulated milliseconds for 400 kB.
        func write() -> UInt64 {
            let start: Instant = console.cluster.now.instant
            for _ in 0..<20 { expectEqual(console.ask("SET k " + String(repeating: "v", count: 20_000)), "+OK") }
            return (console.cluster.now.instant - start).rawValue / 1_000_000
        }
        _ = write()
        let time: UInt64 = write()
        expectEqual(time >= 80, stuck != [1], "\(time) ms")
        console.cluster.holds = { _, _ in false }
        console.cluster.run(milliseconds: 20)
        expectEqual(write() < 40, true)
    }

    @Test func aCostlyReplayMakesAFileDueAndAShorterOneOnlyAtExit() throws {
        let console = try Console()
        func files(afterApplying milliseconds: UInt64) -> UInt64 {
            console.ask("INCR n")
            console.node.components.replication.store.noteApplying(.milliseconds(milliseconds))
            console.cluster.run(milliseconds: 5)
            return console.node.stateFilesWritten
        }
        expectEqual([1_500, 1_500, 1_500].map(files), [0, 1, 1])
        console.report(.shutdownRequested)
        console.cluster.run(milliseconds: 5)
        expectEqual(console.machine.exit, 0)
        expectEqual(console.machine.stateFiles.count, 2)
    }

    @Test(arguments: [("", 1000, "complete"), ("", 4, "partial"), (" TIMEOUT 10000", 1000, "partial")])
    func aSnapshotWaitsForAPartWhileItAdvances(option: String, chunks: Int, outcome: String) throws {
        let console = try Console(nodes: 3) {
            $0.stateFiles.chunkBytes = 4096
            $0.stateFiles.idleTurnBytes = 4096
            $0.stateFiles.busyTurnBytes = 4096
        }
        console.ask("DEBUG POPULATE 80 k 1000")
        console.cluster.run(milliseconds: 100)
        let slow: UInt32 = console.node.id.rawValue % 3 + 1
        var writable: Int = 0
        console.cluster.holds = { machine, action in
            if machine.id.rawValue != slow { return false }
            if case .extend(_, let offset, _) = action { return offset >= writable }
            if case .publish = action { return writable < 120_000 }
            return false
        }
        let id: String = console.ask("KV.SNAPSHOT TAKE CAUSAL" + option)
        // One chunk is written every 800 ms, for 25 s.
        for step in 0..<500 {
            writable = min(step / 16, chunks) * 4096
            console.wait(50)
        }
        console.expect("KV.SNAPSHOT STATUS \(id) => [… state \(outcome) …]")
    }

    @Test(arguments: [false, true]) func aRequestedSaveFollowsAnAutomaticOne(waits: Bool) throws {
        let console = try Console()
        let store: StateFileStore = console.node.components.replication.store
        console.cluster.holds = { _, action in if case .publish = action { true } else { false } }
        store.noteApplying(.milliseconds(3_000))
        console.expect("wait 10\nINCR n => :1\n" + (waits ? "SAVE =>" : "BGSAVE => +Background saving started"))
        let first: FileName? = store.writing?.writer.name
        console.cluster.holds = { _, action in if case .publish(let name) = action { name != first } else { false } }
        console.wait(10)
        expectEqual([console.ask("", expectsReply: false), "\(store.files.count)"], ["", "1"])
        console.cluster.holds = { _, _ in false }
        console.wait(10)
        expectEqual([console.ask("", expectsReply: false), "\(store.files.count)"], [waits ? "+OK" : "", "2"])
    }

    @Test func aPartThatIsReadBackGivesWayBeforeWritesAreRefused() throws {
        let console = try Console()
        console.cluster.holds = { _, action in if case .read = action { true } else { false } }
        let id: String = console.ask("KV.SNAPSHOT TAKE")
        console.wait(100)
        console.report(.diskSpace(free: 1 << 30, fileSystem: 1))
        console.report(.diskSpace(free: console.node.components.replication.space.own.needed + 1000, fileSystem: 1))
        console.cluster.holds = { _, _ in false }
        console.expect("wait 100\nKV.SNAPSHOT STATUS \(id) => [… state aborted …]\nSET k v => +OK")
    }

    @Test func aDiskOfTheGuidesSizeRefusesNothingDuringOverwritesAndSnapshots() throws {
        let console = try Console {
            $0.stateFiles.logBytesMin = 1 << 15
            $0.stateFiles.tailBytes = 0
            $0.log.segmentBytes = 1 << 16
        }
        console.ask("DEBUG POPULATE 100 k 20000")
        // The reserve has a fixed part, which doesn't shrink with the options.
        let capacity: Int = 5 * console.node.machine.usedMemory + (2 << 20)
        var ids: [String] = []
        for step in 0..<250 {
            let used: Int = console.machine.disk.files.values.reduce(0) { $0 + $1.count }
            console.report(.diskSpace(free: UInt64(max(0, capacity - used)), fileSystem: 1))
            expectEqual(console.ask("SET k:\(step % 100) " + String(repeating: "v", count: 20_000)), "+OK")
            if step % 110 == 109 { ids.append(console.ask("KV.SNAPSHOT TAKE")) }
            console.wait(1)
        }
        for id in ids { console.expect("KV.SNAPSHOT STATUS \(id) => [… state complete …]") }
    }
}
