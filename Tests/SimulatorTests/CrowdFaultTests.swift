import Base
import LongTests
import Testing

@testable import Simulator

/// Clients that wait for elements, move amounts, listen, or keep what they have read: each bug that only they can meet is found by a few short runs.
@Suite struct CrowdFaultTests {
    static let faults = PlantedFault.allCases.filter { !$0.crowd.isEmpty }

    /// Leaders come and go, and connections break.
    private static func options(_ seed: UInt64, _ planted: PlantedFault?) -> RunOptions {
        var options = RunOptions(seed: seed, nodeCount: 3, duration: .milliseconds(1_500), planted: planted, crowd: true)
        options.faultWeights = [(.transferLeadership, 2), (.isolateLeader, 1), (.resetClients, 2)]
        options.faultInterval = .milliseconds(150)
        options.faultDuration = .milliseconds(100)
        options.clientCount = 2
        options.generatorCount = 0
        options.takesSnapshots = false
        options.scans = false
        return options
    }

    @Test(.long, arguments: faults.filter(\.mutants.isEmpty)) func aPlantedFaultIsFound(fault: PlantedFault) {
        expectFound(fault)
    }

    func expectFound(_ fault: PlantedFault) {
        for seed in 1...20 as ClosedRange<UInt64> {
            guard let violation = CrowdFaultTests.options(seed, fault).run().violation else { continue }
            #expect(fault.breaks.contains(violation.kind), "\(fault.rawValue) was found as \(violation)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }

    @Test func withoutAFaultTheyKeepAllPromises() {
        var options = CrowdFaultTests.options(1, nil)
        options.producerCount = 1
        options.consumerCount = 4
        options.bankerCount = 2
        options.listenerCount = 2
        options.keeperCount = 2
        let report = Simulation(options).run()
        let seen = report.statistics
        #expect(report.violation == nil, "\(report.summary)")
        #expect(seen.given > 0 && seen.transactions > 0 && seen.messages > 0 && seen.invalidations > 0)
    }
}
