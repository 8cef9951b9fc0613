import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The rules of docs/internals/memory.md, with numbers.
@Suite struct MemoryAccountingTests {
    private func sample(resident: Int = 0, free: Int?, shared: Int? = nil, pool: UInt64 = 0) -> MemorySample {
        var sample = MemorySample()
        (sample.residentBytes, sample.privateFreeBytes, sample.sharedFreeBytes, sample.pool) = (resident, free, shared, pool)
        return sample
    }

    @Test func overheadIsMeasuredAtThePeakAndHalfOfTheFreedMemoryIsAvailable() {
        var gauge = MemoryGauge()
        // Resident, data and buffers, under a limit of 1000; then the used and the available bytes.
        let history: [[Int]] = [
            [600, 0, 0, 425, 375], [100, 60, 10, 100, 700], [100, 20, 10, 80, 720], [110, 60, 10, 110, 690],
            [110, 20, 10, 90, 710], [50, 100, 0, 100, 700], [100, 20, 0, 60, 740], [1200, 900, 0, 1000, -200],
            [1000, 100, 850, 900, -100],
        ]
        for row in history {
            gauge.take(sample(resident: row[0], free: 1000 - row[0]), data: row[1], buffers: row[2], nodesInPool: 2)
            expectEqual(
                [gauge.report.usedBytes(data: row[1]), gauge.report.availableBytes(data: row[1])], Array(row[3...]), "\(row)")
        }
        for (measured, limit) in [
            (sample(free: 400, shared: 900), 300), (sample(free: 200, shared: 900), 200), (sample(free: 0), 1),
        ] {
            gauge.take(measured, data: 0, buffers: 0, nodesInPool: 3)
            expectEqual(gauge.report.limitBytes, limit)
        }
        gauge.take(sample(resident: 5, free: nil), data: 0, buffers: 0, nodesInPool: 1)
        #expect(gauge.report == MemoryReport(limitBytes: 0, dataLimitBytes: 0, pool: 0) && gauge.report.usedBytes(data: 0) == 0)
    }

    @Test func workingMemoryAndCatchingUpFollowTheAvailableMemory() {
        func mebibytes(_ counts: Int...) -> [Int] { counts.map { $0 << 20 } }
        let report = MemoryReport(limitBytes: 1000 << 20, dataLimitBytes: 800 << 20)
        expectEqual(mebibytes(0, 600, 999).map { report.limits(data: $0).workBytes }, mebibytes(250, 100, 1))
        expectEqual(mebibytes(0, 100, 101, 200).map { report.catchUpBytes(held: $0, data: 0) }, mebibytes(0, 0, 1, 4))
        expectEqual(report.catchUpBytes(held: 1 << 20 + 7, data: 800 << 20), 7)
        expectEqual(mebibytes(0, 64).map { MemoryReport(limitBytes: $0).catchUpBytes(held: 9 << 20, data: 0) }, [0, 1 << 20])
    }

    @Test func theLargestCommandShrinksFasterThanTheWorkingMemory() {
        expectEqual(
            [1, 4, 8, 16, 32, 100].map { WorkLimits(workBytes: $0 << 20).commandBytes >> 20 }, [1, 1, 2, 8, 32, 100])
    }

    @Test func theSmallestNodeOfTheLargestQuorumLimitsTheData() {
        // A node with 0 has no known limit.
        for (limits, expected): ([Int], UInt32?) in [
            ([10, 30, 20], 3), ([0, 30, 20], 2), ([0, 0, 20], nil), ([10, 10, 10], 2), ([10, 30], 1), ([10], 1), ([0], nil),
        ] {
            let reports = limits.enumerated().map {
                (node: NodeID(UInt32($0 + 1)), report: MemoryReport(limitBytes: $1, dataLimitBytes: $1))
            }
            let limiting = MemoryGovernor.limitingNode(reports) { has in (1...3).count { has(NodeID($0)) } >= 2 }
            expectEqual(limiting?.node.rawValue, expected, "\(limits)")
        }
    }

    @Test func onlyConnectedPeersOfTheSameKnownPoolShareItsMemory() throws {
        let bench = try Bench()
        bench.link(to: 1)
        for (own, peers, limit): (UInt64, UInt64, Int) in [(7, 7, 450), (7, 8, 900), (0, 0, 900)] {
            var health = NodeHealth()
            health.memory = MemoryReport(limitBytes: 1, dataLimitBytes: 1, pool: peers)
            (bench.peer(1).health, bench.peer(3).health) = (health, health)
            bench.components.memory.measured(sample(free: nil, shared: 900, pool: own))
            #expect(bench.components.memory.report.limitBytes == limit && bench.components.memory.report.pool == own)
        }
    }

    @Test func clientAndPeerBuffersCountAsUsed() throws {
        let bench = try Bench()
        let (client, link, memory) = (bench.connect(), bench.link(to: 1), bench.components.memory)
        func used() -> Int {
            memory.measured(sample(free: 1 << 30))
            return memory.report.usedBytes(data: bench.replica.machine.dataBytes)
        }
        expectEqual(used(), bench.replica.machine.usedMemory)
        for buffer in [client.input, client.output, link.output.buffer] { buffer.append(zeros: 1 << 20) }
        bench.follow()
        bench.submit("SET k v")
        bench.proposer.sendToLeader()
        let others: Int = bench.replica.machine.usedMemory + bench.proposer.queue.bytes
        #expect(bench.proposer.queue.bytes > 0 && (3_000_000...(6 << 20)).contains(used() - others))
    }

    @Test func theBudgetIsRenewedWhenItIsOffByAQuarter() throws {
        let console = try Console()
        let granted: [[Int]] = [1000, 805, 795, 1055, 1065].map { limit in
            console.report(.memory(sample(free: limit << 20)))
            let budget: MemoryBudget = console.node.machine.internals.budget
            return [budget.nodeRemaining, budget.workBytes, budget.nodeLimitBytes].map { ($0 + 1 << 19) >> 20 }
        }
        expectEqual(granted, [[400, 250, 1000], [400, 250, 1000], [318, 199, 795], [318, 199, 795], [426, 266, 1065]])
        console.ask("CONFIG SET maxmemory 1000000")
        // Storing the budget has added a few bytes since.
        let granting: Int = console.node.machine.internals.budget.maxmemoryRemaining + console.node.machine.dataBytes
        #expect((1_000_000..<1_001_000).contains(granting))
        console.expect(
            "CONFIG SET maxmemory 1 => +OK\nINFO memory => …memory:1…warning:writes are refused: the data has reached maxmemory…")
    }

    @Test func lowMemoryIsLoggedAt65PercentAndEndsAt60() throws {
        let console = try Console()
        console.ask("SETRANGE k 4000000 a")
        console.report(.memory(sample(free: 1 << 30)))
        let used: Int = try #require(console.info("memory")["node_memory_used_bytes"].flatMap { Int($0) })
        func lines(atPerMille share: Int) -> [String] {
            for _ in 0..<2 { console.report(.memory(sample(free: used * 1000 / share))) }
            return console.takeLog()
        }
        let low: String = "memory is low: this node uses … of its … limit; writes are refused when a quorum reaches 80 %"
        expectLines(lines(atPerMille: 647))
        expectLines(lines(atPerMille: 653), low)
        expectLines(lines(atPerMille: 603))
        expectEqual(console.info("memory")["memory_warning"]?.fits(low), true)
        expectLines(lines(atPerMille: 797))
        expectFields(console.info("memory"), "writes_refused_for_memory:0")
        expectLines(lines(atPerMille: 803), "writes are refused: node 1 uses … of its … memory limit. Delete data or add memory")
        expectFields(console.info("memory"), "writes_refused_for_memory:1")
        expectLines(lines(atPerMille: 597), "memory is no longer low", "writes are accepted again: memory is available")
        expectFields(console.info("memory"), "writes_refused_for_memory:0 memory_warning:")
    }

    @Test func evictionStopsJustBelowItsTarget() throws {
        let console = try Console()
        func expectData(near target: Int, sourceLocation: SourceLocation = #_sourceLocation) {
            console.cluster.run(milliseconds: 5)
            let (data, margin) = (console.node.machine.dataBytes, target / 256)
            #expect(data <= target - margin && data > target - margin - 1500, sourceLocation: sourceLocation)
        }
        console.expect(
            """
            DEBUG POPULATE 1200 key 1000 => +OK
            CONFIG SET maxmemory-policy allkeys-random => +OK
            CONFIG SET maxmemory 1000000 => +OK
            """)
        expectData(near: 1_000_000)
        console.report(.memory(sample(free: 1_200_000)))
        expectData(near: console.node.components.memory.report.dataLimitBytes / 10 * 9)
        // A spike in buffers evicts only down to a quarter of the limit.
        try #require(console.node.components.clients.table[1]).input.append([UInt8](repeating: 32, count: 1_000_000))
        console.report(.memory(sample(free: 1_200_000)))
        expectData(near: 300_000)
    }

    @Test func readsAreReportedToPeersEveryFiveMilliseconds() throws {
        let bench = try Bench()
        bench.joinCluster()
        for line in ["KV.SET-PARAMETER maxmemory 1000000 maxmemory-policy allkeys-lfu lfu-log-factor 0", "SET k v"] {
            try bench.execute(line)
        }
        let link: PeerLink = bench.link(to: 3)
        let sent: [Int] = [0, 4, 1].map { (milliseconds: UInt64) in
            bench.pass(milliseconds: milliseconds)
            _ = bench.read("GET k")
            bench.components.memory.afterProposing()
            return bench.takeFrames(on: link).count { $0.type == .keyUsage }
        }
        expectEqual(sent, [1, 0, 1])
        bench.pass(milliseconds: 5)
        bench.components.memory.afterProposing()
        #expect(bench.takeFrames(on: link).isEmpty)
    }
}
