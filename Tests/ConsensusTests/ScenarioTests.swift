import Testing

@testable import TestSupport

/// Runs `Simulations/Scenarios/consensus/*.txt` and compares the output with the files. `CORACLE_REWRITE=1 swift test --filter
/// ScenarioTests` regenerates them. Review the diff before you commit it.
@Suite struct ScenarioTests {
    private static let folder = ScenarioFolder("consensus")

    @Test func thereAreScenarios() { #expect(Self.folder.files.count >= 10) }

    @Test(arguments: folder.files) func aScenarioMatchesItsGoldenFile(file: String) throws {
        let scenario = Scenario()
        #expect(try Self.folder.play(file, scenario.carryOut) == nil)
        expectEqual(scenario.violations, [], "\(file)")
    }
}
