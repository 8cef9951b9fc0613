import Base
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct DivergenceSimulationTests {
    private func run(digestCheckInterval: Nanoseconds) -> RunReport {
        var options = RunOptions.quiet(seed: 1, nodes: 3, duration: .milliseconds(1_500))
        options.faultWeights = [(.corruptReplica, 1)]
        options.faultInterval = .milliseconds(100)
        options.thinkTime = .milliseconds(50)
        options.stallBound = .milliseconds(2_000)
        options.digestCheckInterval = digestCheckInterval
        return Simulation(options).run()
    }

    @Test func corruptedReplicasAreRepaired() {
        let report = run(digestCheckInterval: .milliseconds(200))
        #expect(report.violation == nil, "\(report.summary)")
        #expect(report.statistics.corruptions > 0 && report.statistics.installs >= report.statistics.corruptions)
    }

    @Test func undetectedCorruptionFailsTheRun() {
        let report = run(digestCheckInterval: .milliseconds(1_000_000))
        expectEqual(report.violation?.message.hasPrefix("a corrupted replica was not detected"), true, "\(report.summary)")
    }
}
