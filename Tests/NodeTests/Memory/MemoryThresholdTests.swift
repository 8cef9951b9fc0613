import Base
import Consensus
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Both sides of the thresholds in docs/internals/memory.md.
@Suite struct MemoryThresholdTests {
    private let bench: Bench
    private var memory: MemoryManager { bench.components.memory }
    private var machine: StateMachine { bench.replica.machine }

    init() throws {
        bench = try Bench { $0.limits.proposalWindowBytes = 100 }
        bench.joinCluster()
    }

    private func measure(resident: Int = 0, limit: Int?) {
        var sample: MemorySample = MemorySample()
        (sample.residentBytes, sample.privateFreeBytes) = (resident, limit.map { $0 - resident })
        memory.measured(sample)
    }

    @Test func eachPartOfTheBudgetIsRenewedAlone() throws {
        // The figures below are for a state without system keys.
        machine.execution.removeSystemKey(.historyID, .empty)
        try bench.execute("KV.SET-PARAMETER maxmemory 400")
        let report: MemoryReport = MemoryReport(limitBytes: 1000, dataLimitBytes: 400)
        // The data, the current bytes below maxmemory and below the node's limit, and the KiB of working memory.
        let kept: [[Int]] = [[0, 300, 250, 768], [0, 500, 150, 1280], [400, -5, 0, 1024], [401, 0, -9, 1024]]
        let renewed: [[Int]] = [
            [0, 299, 200, 1024], [0, 400, 251, 1024], [0, 400, 200, 767], [400, 1, 0, 1024], [399, 0, 0, 1024],
        ]
        for row in kept + [[399, 1, 0, 1024]] + renewed {
            var current: MemoryBudget = MemoryBudget()
            (current.maxmemoryCeiling, current.nodeCeiling, current.workBytes) = (row[1], row[2], row[3] << 10)
            machine.execution.budget = current
            let next: MemoryBudget? = MemoryGovernor().budget(for: machine, data: row[0], limitingNode: (NodeID(1), report))
            expectEqual(next != nil, renewed.contains(row), "\(row)")
        }
        machine.execution.budget = MemoryBudget()
        expectEqual(MemoryGovernor().budget(for: machine, data: 410, limitingNode: (NodeID(1), report))?.nodeRemaining, -10)
        for limit: Int in [1 << 59 - 1, 1 << 59] {
            try bench.execute("KV.SET-PARAMETER maxmemory \(limit)")
            machine.execution.budget = MemoryBudget()
            expectEqual(MemoryGovernor().budget(for: machine, data: 0, limitingNode: nil) == nil, limit == 1 << 59)
        }
    }

    /// They are about to become keys, so they can't live in the reserve as other system keys do.
    @Test func waitingChangesTakeTheirMemoryFromTheKeys() throws {
        func remaining() -> Int? {
            machine.execution.budget = MemoryBudget()
            let report = MemoryReport(limitBytes: 1 << 30, dataLimitBytes: 1 << 29)
            return MemoryGovernor().budget(for: machine, data: 1 << 20, limitingNode: (NodeID(1), report))?.nodeRemaining
        }
        try bench.execute("KV.CHANGES CREATE stream PREFIX k VALUES")
        try bench.execute("SET stream obstacle")
        let before = try #require(remaining())
        try bench.execute("SETRANGE k 100000 x")
        #expect(machine.execution.storedBytes(of: .changes) > 100_000)
        #expect(abs(try #require(remaining()) - before) < 1_000)
    }

    @Test func warningsBeginWithTheLastByte() {
        bench.takeLog()
        for (node, maxmemory, text): (Int, Int, String) in [(1, 1, ""), (1, 0, "…maxmemory"), (0, 1, "…add memory")] {
            (machine.execution.budget.nodeCeiling, machine.execution.budget.maxmemoryCeiling) = (node, maxmemory)
            measure(limit: nil)
            expectLines([memory.warning], text)
            expectEqual(bench.takeLog().count, 1 - node)
        }
        machine.execution.budget = MemoryBudget()
        measure(limit: 1_000_000)
        let charge = MemoryCharge(to: bench.context.account, bytes: 650_000 - memory.report.usedBytes(data: machine.dataBytes))
        for text in ["", "memory is low…"] {
            measure(limit: 1_000_000)
            expectLines([memory.warning], text)
            charge.bytes += 1
        }
        expectEqual(bench.context.payloads.unusedBytesMax, 15_625)
    }

    @Test func aLowNodeFreesTheSpareCapacityOfBuffers() {
        let clients: [ClientConnection] = [1, 2, 3].map(bench.connect)
        for (client, left) in zip(clients, [0, 0, 1]) {
            client.output.append(text: String(repeating: String(repeating: "x", count: 1024), count: 4096))
            client.output.truncate(to: left)
        }
        clients[1].addRequests(.logged)
        for isLow in [false, true] {
            measure(limit: 1)
            expectEqual(clients.map { $0.output.capacity < 4 << 20 }, [isLow, isLow, isLow])
            expectEqual(clients.map(\.output.count), [0, 0, 1])
        }
    }

    @Test func readsAreReportedEarlyAboveAQuarterOfTheQueueButNotOnAFullLink() throws {
        try bench.execute("KV.SET-PARAMETER maxmemory 100000000 maxmemory-policy allkeys-lfu lfu-log-factor 0")
        for key in 0..<16 { try bench.execute("SET \(key) v") }
        let links: [PeerLink] = [bench.link(to: 1), bench.link(to: 3)]
        for (link, count) in zip(links, [101, 100]) { link.output.buffer.append([UInt8](repeating: 0, count: count)) }
        _ = bench.read("GET 0")
        memory.afterProposing()
        expectEqual(links.map(\.output.count), [101, 141])
        for _ in 0..<128 { _ = bench.read("MGET 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15") }
        for left in [2048 * 13, 0] {
            memory.afterProposing()
            expectEqual(machine.execution.usage.queuedBytes, left)
            _ = bench.read("GET 0")
        }
    }

    @Test func evictionBeginsAboveTheTargetAndTakesAtMost4096Keys() throws {
        try bench.execute("MSET " + (0..<16_400).map { "\($0) v" }.joined(separator: " "))
        try bench.execute("KV.SET-PARAMETER maxmemory 255 maxmemory-policy allkeys-lru")
        let sizes: [Int] = [255, 256, 1 << 30].map { (data: Int) in
            var governor: MemoryGovernor = MemoryGovernor()
            return encodedBytes {
                governor.chooseEvictions(
                    from: machine, data: data, limitingNode: nil, at: machine.time, random: &bench.context.random, into: $0)
            }.count
        }
        expectEqual(sizes, [0, max(1, sizes[1]), 4096 * sizes[1]])
    }

    @Test func evictionRoundsGrowWhileWritersOutrunThem() throws {
        try bench.execute("DEBUG POPULATE 20000")
        try bench.execute("KV.SET-PARAMETER maxmemory 255 maxmemory-policy allkeys-lru")
        var governor: MemoryGovernor = MemoryGovernor()
        let areLarger: [Bool] = [1 << 30, 1 << 29, 1 << 30, 0, 1 << 31].map { (data: Int) in
            encodedBytes {
                governor.chooseEvictions(
                    from: machine, data: data, limitingNode: nil, at: machine.time, random: &bench.context.random, into: $0)
            }.count > 4096 * EvictedKey.byteCount
        }
        expectEqual(areLarger, [false, false, true, false, false])
    }
}
