import Base
import Database
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct UpgradeSimulationTests {
    @Test func knownFormatsAreThoseOfThePreviousVersion() {
        expectEqual(
            KnownFormats.previousRelease.version.rawValue, ClusterVersion.newest.rawValue - 1,
            "add the formats of the last release to KnownFormats.previousRelease")
        expectEqual(KnownFormats.previousRelease.version, .floor, "raise ClusterVersion.floor")
    }

    @Test(arguments: ["frame 3", "internal command 96", "system key 21", "message", "the parameter cluster-version"])
    func previousReleaseRejectsWhatItDoesNotKnow(format: String) {
        var options = RunOptions.quiet(seed: 1, nodes: 1, duration: .milliseconds(2_000))
        if format == "frame 3" { options.nodeCount = 3 } else { options.shardCount = 2 }
        options.omittedFeatures.removeAll { $0 == BankApplication.name }
        options.thinkTime = .milliseconds(50)
        options.mixesReleases = true
        let simulation = Simulation(options)
        let checker = simulation.checkers.formats
        switch format {
        case "frame 3": checker.known.frames.remove(3)
        case "internal command 96": checker.known.internalCommands[96] = 0
        case "system key 21": checker.known.systemKeys.remove(21)
        case "message": checker.known.messageKinds[199] = []
        default: checker.known.parameters.remove("cluster-version")
        }
        let report = simulation.run()
        #expect(report.violation?.kind == .compatibility && report.summary.contains("gets " + format), "\(report.summary)")
    }

    @Test func stepsOfAnExportCoverTheLog() throws {
        var options = RunOptions.quiet(seed: 1, nodes: 1, duration: .milliseconds(2_000))
        options.thinkTime = .milliseconds(50)
        options.stayAtPreviousVersion()
        let simulation = Simulation(options)
        let report = simulation.run()
        #expect(report.violation == nil && report.statistics.versions == [ReleaseReplay.version], "\(report.summary)")
        var steps: [ReplayStep] = []
        try ReleaseReplay(after: simulation).forEachStep(count: 3, of: nil) { steps.append($0) }
        expectEqual(steps.map(\.first), [LogIndex(1)] + steps.prefix(2).map(\.last.next))
        expectEqual(steps.last?.last.rawValue, report.statistics.committed)
    }

    @Test(.long) func aHeldUpgradeIsFinalized() {
        let drawn = (1...300).lazy.map { RunOptions.sharded(seed: $0, duration: .milliseconds(2_000)) }.filter(\.mixesReleases)
        let isFound = drawn.contains { options in
            let simulation = Simulation(options)
            if !simulation.world.isUpgradeHeld { return false }
            let report = simulation.run()
            #expect(report.violation == nil, "\(report.summary)")
            return Set(report.statistics.versions) == [.newest]
        }
        #expect(isFound)
    }

    @Test(.long) func shardsRunAtDifferentVersions() {
        let drawn = (1...300).lazy.map { RunOptions.sharded(seed: $0, duration: .milliseconds(800)) }.filter(\.mixesReleases)
        let isFound = drawn.contains { options in
            let report = options.run()
            #expect(report.violation == nil, "\(report.summary)")
            return Set(report.statistics.versions) == [.floor, .newest]
        }
        #expect(isFound)
    }
}
