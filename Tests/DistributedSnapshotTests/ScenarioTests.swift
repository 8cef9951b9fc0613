import Testing

@testable import TestSupport

/// Plays `Simulations/Scenarios/snapshots/*.txt` and compares the output with each file. The oracle checks every cut.
/// `CORACLE_REWRITE=1 swift test --filter DistributedSnapshotTests` regenerates the files. Review the diff before you commit it.
@Suite struct ScenarioTests {
    private static let folder = ScenarioFolder("snapshots")

    @Test func scenarioFilesExist() { #expect(Self.folder.files.count >= 10) }

    @Test(arguments: folder.files) func scenarioMatchesItsGoldenFile(file: String) throws {
        let scenario = CutScenario()
        #expect(try Self.folder.play(file, scenario.carryOut) == nil)
        scenario.end()
        expectEqual(scenario.violations, [], "\(file)")
    }
}
