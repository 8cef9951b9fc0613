import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// When a node writes a state file by itself, and how much work it has in flight meanwhile.
@Suite struct OwnStateFileTests {
    @Test func theLogFromBeforeARestartCountsTowardsTheNextFile() throws {
        let console = try Console { $0.stateFiles.logBytesMin = 100_000 }
        func write() {
            _ = console.cluster.ask("*2\r\n$3\r\nDEL\r\n$70000\r\n" + String(repeating: "k", count: 70_000), console.machine)
        }
        write()
        console.cluster.crash(0)
        try console.cluster.start(console.machine)
        _ = console.cluster.elect()
        console.cluster.run(milliseconds: 100)
        expectEqual(console.machine.stateFiles.count, 0)
        write()
        console.cluster.run(milliseconds: 100)
        expectEqual(console.machine.stateFiles.count, 1)
    }

    @Test func encodingWaitsForASlowDisk() throws {
        let console = try Console { $0.stateFiles.chunkBytes = 4096 }
        console.cluster.holds = { _, action in if case .extend = action { true } else { false } }
        console.expect("DEBUG POPULATE 1000 k 1000 => +OK\nBGSAVE => +Background saving started\nwait 100\nwait 100")
        #expect((1...50).contains(console.machine.operations.count), "of about 250 chunks")
        console.cluster.holds = { _, _ in false }
        console.expect("wait 100\nINFO persistence => …rdb_saves:1…")
    }

    @Test func debugReloadReplaysAScriptThatNeededSeveralQuotas() throws {
        try Console { ($0.scriptSlice, $0.scriptQuota) = (500, 2000) }.expect(
            """
            EVAL "for i = 1, 5000 do end return redis.call('INCR', 'n')" 0 => :1
            DEBUG RELOAD NOSAVE => +OK
            SAVE => +OK
            EVAL "for i = 1, 5000 do end return redis.call('INCR', 'n')" 0 => :2
            DEBUG RELOAD NOSAVE => +OK
            """)
    }
}
