import Base
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct DivergenceSimulationTests {
    private func run(digestCheckInterval: Nanoseconds, nodes: Int = 3) -> RunReport {
        var options = RunOptions.quiet(seed: 1, nodes: nodes, duration: .milliseconds(1_500))
        options.faultWeights = [(.corruptReplica, 1)]
        options.faultInterval = .milliseconds(100)
        options.thinkTime = .milliseconds(50)
        options.stallBound = .milliseconds(2_000)
        options.digestCheckInterval = digestCheckInterval
        return Simulation(options).run()
    }

    /// With the longer interval, only different counters start a round.
    @Test(arguments: [200, 1_000_000] as [UInt64]) func corruptedReplicasAreRepaired(milliseconds: UInt64) {
        let report = run(digestCheckInterval: .milliseconds(milliseconds))
        #expect(report.violation == nil, "\(report.summary)")
        #expect(report.statistics.corruptions > 0 && report.statistics.installs >= report.statistics.corruptions)
    }

    /// Two nodes have no majority.
    @Test func unrepairedCorruptionFailsTheRun() {
        let report = run(digestCheckInterval: .milliseconds(1_000_000), nodes: 2)
        expectEqual(report.violation?.message.hasPrefix("a corrupted replica was not detected"), true, "\(report.summary)")
    }
}
