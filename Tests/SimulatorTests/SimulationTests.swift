import Base
import Consensus
import Node
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct SimulationTests {
    private static func run(_ options: RunOptions) -> RunReport { options.run() }

    private static func options(_ seed: UInt64, planted: PlantedFault? = nil) -> RunOptions {
        RunOptions(seed: seed, duration: .milliseconds(1_500), planted: planted)
    }

    // The linearizability checker decides these seeds within its step limit. About 3 in 100, such as 6, leave a key undecided.
    @Test(.long, arguments: [1, 2, 3, 4, 5, 7] as [UInt64])
    func seedPassesAllChecks(seed: UInt64) {
        let report = SimulationTests.run(SimulationTests.options(seed))
        #expect(report.violation == nil, "\(report.summary)")
        #expect(report.statistics.acknowledged > 0 && report.statistics.elections > 0)
        expectEqual(report.statistics.undecided, 0)
    }

    @Test(.long) func sameSeedGivesTheSameTrace() {
        for seed in [21, 22] as [UInt64] {
            var lines: [[String]] = [[], []]
            let reports = (0...1).map { turn in
                let simulation = Simulation(SimulationTests.options(seed))
                simulation.tracer = { lines[turn].append($0) }
                return simulation.run()
            }
            expectEqual(reports[0].hash, reports[1].hash)
            expectEqual(reports[0].statistics, reports[1].statistics)
            expectEqual(lines[0], lines[1])
        }
    }

    @Test func forkMatchesTheSeedUpToItsStep() throws {
        let traces = (0...2 as ClosedRange<UInt64>).map { variant in
            var options = RunOptions(seed: 3, duration: .milliseconds(600))
            (options.variant, options.fork) = (variant, variant == 0 ? 0 : 1_000)
            var lines: [String] = []
            let simulation = Simulation(options)
            simulation.tracer = { if !$0.contains(" s option ") { lines.append($0) } }
            #expect(simulation.run().violation == nil)
            return lines
        }
        let fork = try #require(traces[1].firstIndex { $0.hasSuffix("forks from its seed") })
        #expect(fork > 10 && traces.allSatisfy { $0.prefix(fork) == traces[0].prefix(fork) })
        expectEqual(Set(traces.map { $0.filter { !$0.hasSuffix("forks from its seed") } }).count, 3)
    }

    @Test(.long) func differentSeedsGiveDifferentHashes() {
        let hashes = Set((1...4).map { SimulationTests.run(SimulationTests.options(UInt64($0))).hash.value })
        expectEqual(hashes.count, 4)
    }

    /// `forgetWrites` fails an assertion in a node, which would stop the test process. Run it with `kvsim --fault`.
    private static let worldFaults: [PlantedFault] = [
        .secondLeader, .otherState, .dropConnection, .swapReplies, .staleRead, .executeTwice, .loseReply, .deafNode,
        .expireEarly, .strayWrite, .hideScanned, .refuseWithoutCause,
    ]

    @Test(.long, arguments: worldFaults)
    func aPlantedFaultIsFound(fault: PlantedFault) {
        for seed in 1...20 as ClosedRange<UInt64> {
            guard let violation = SimulationTests.run(SimulationTests.options(seed, planted: fault)).violation else { continue }
            #expect(fault.breaks.contains(violation.kind), "\(fault.rawValue) was found as \(violation)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }

    /// Runs seeds with mostly one kind of fault until the planted bug fails a check. Without the bug, the same seed
    /// must pass.
    func expectFound(_ fault: PlantedFault, seeds: ClosedRange<UInt64>, _ shape: (inout RunOptions) -> Void) {
        func run(_ seed: UInt64, _ planted: PlantedFault?) -> RunReport {
            var options = RunOptions(seed: seed, nodeCount: 3, duration: .milliseconds(4_000), planted: planted)
            options.thinkTime = .milliseconds(20)
            options.delay = .microseconds(100)...Nanoseconds.microseconds(300)
            options.raft.uncommittedBytesMax = 64 << 20
            options.limits.proposalBytesMax = 64 << 20
            options.limits.unfragmentedBytesMax = 1 << 20
            options.limits.proposalWindowBytes = 16 << 20
            // After a failed read, the default retry delay would outlast the time that the cluster has to converge.
            let retryDelay = options.stateFiles.retryDelay
            options.stateFiles = StateFileOptions()
            options.stateFiles.retryDelay = retryDelay
            options.asksForSaves = false
            options.takesSnapshots = false
            options.scans = false
            shape(&options)
            return SimulationTests.run(options)
        }
        for seed in seeds {
            guard let violation = run(seed, fault).violation else { continue }
            #expect(fault.breaks.contains(violation.kind), "\(fault.rawValue) was found as \(violation)")
            let clean = run(seed, nil)
            #expect(clean.violation == nil, "\(clean.summary)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }

    @Test(.long) func unsyncedStateFilesAreFound() { expectFoundInStateFiles(.unsyncedStateFiles) }

    func expectFoundInStateFiles(_ fault: PlantedFault) {
        expectFound(fault, seeds: 1...20) { options in
            options.stateFiles.logBytesMin = 1 << 15
            options.stateFiles.tailBytes = 0
            options.stateFiles.chunkBytes = 4096
            options.log.segmentBytes = 8 * 4096
            options.faultWeights = fault == .keepUnknown ? [(.isolateNode, 1)] : [(.crashNode, 1)]
            options.faultInterval = .milliseconds(200)
            options.faultDuration = .milliseconds(fault == .keepUnknown ? 800 : 100)
            options.corruptsDisks = true
        }
    }

    @Test(.long) func leaseReadsAreStaleOnlyBeyondTheDriftBound() throws {
        func run(_ seed: UInt64, breaksBound: Bool) -> Violation? {
            var options = RunOptions(seed: seed, planted: .driftBeyondBound)
            if !breaksBound { options.planted = nil }
            return options.run().violation
        }
        let seed: UInt64 = try #require((1...20).first { run($0, breaksBound: true) != nil })
        expectEqual(run(seed, breaksBound: true)?.kind, .linearizability)
        #expect(run(seed, breaksBound: false) == nil)
    }

    @Test(.long) func aLeaderThatTrustsItsOwnClockIsFound() {
        expectFound(.trustOwnClock, seeds: 1...20) { options in
            options.faultWeights = [(.wallJump, 2), (.crashNode, 1)]
            options.faultInterval = .milliseconds(200)
        }
    }
}
