import Base
import Testing

@testable import Simulator
@testable import TestSupport

/// A few short runs find each bug that only composed clients can trigger.
@Suite struct StatefulClientTests {
    static let faults = PlantedFault.allCases.filter { !$0.features.isEmpty }

    /// Leadership changes often, and connections break.
    private static func options(_ seed: UInt64, _ planted: PlantedFault?) -> RunOptions {
        var options = RunOptions(
            seed: seed, nodeCount: 3, duration: .milliseconds(1_500), planted: planted, statefulClients: true)
        options.faultWeights = [(.transferLeadership, 2), (.isolateNode, 1), (.resetClients, 2)]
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
            guard let violation = StatefulClientTests.options(seed, fault).run().violation else { continue }
            #expect(fault.breaks.contains(violation.kind), "\(fault.rawValue) was found as \(violation)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }

    @Test func statefulClientsPassWithoutAPlantedBug() {
        // Every run must pass. Which seed reaches all four features changes with the code.
        for seed in 1...5 as ClosedRange<UInt64> {
            var options = StatefulClientTests.options(seed, nil)
            options.favouredFeatures = [BlockingFeature.name, TransactionFeature.name, PubSubFeature.name, CachingFeature.name]
            let report = Simulation(options).run()
            let seen = report.statistics
            #expect(report.violation == nil, "\(report.summary)")
            if seen.given > 0 && seen.transactions > 0 && seen.messages > 0 && seen.invalidations > 0 { return }
        }
        Issue.record("no run has used all four features")
    }
}
