import Simulator
import Testing

@testable import TestSupport

/// Plays `Simulations/Scenarios/cluster/*.txt` and compares the output with the expected output in each file.
/// `CORACLE_REWRITE=1 swift test --filter ClusterScenarioTests` rewrites the files. Review the diff before you commit it.
@Suite struct ClusterScenarioTests {
    private static let folder = ScenarioFolder("cluster")

    @Test func scenarioFilesExist() { #expect(Self.folder.files.count >= 4) }

    @Test(arguments: folder.files) func scenarioMatchesItsExpectedOutput(file: String) throws {
        let scenario = ClusterScenario()
        #expect(try Self.folder.play(file, scenario.carryOut) == nil)
        #expect(scenario.violation == nil, "\(file)")
    }

    @Test func invalidScenarioCommandsAreReported() {
        let commands = "> run 5\n> cluster 3\n> elect L\n> crash X\n> ghost GET x\n> ghost GET y"
        let text = playScenario(commands, ClusterScenario().carryOut)
        let lines = text.split(separator: "\n").filter { $0.hasPrefix("  ") }
        expectEqual(
            lines,
            [
                "  there is no cluster yet", "  L leads", "  no node is called X", "  no client is called ghost",
                "  no client is called ghost",
            ], "\(text)")
    }
}
