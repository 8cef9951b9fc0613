import Base
import Foundation
import Testing

@Suite struct SnapshotMutantTests {
    @Test(
        arguments: [
            ("ignoreColours", true, ["causality"]),
            ("noMarkersAtOpening", false, ["causality"]),
            ("noMarkersAtOpening", false, ["content"]),
            ("stopRecordingEarly", false, ["content"]),
            ("anyRunTakesPart", false, ["causality", "content"]),
            // The counts in the manifest detect it without an oracle, also in production.
            ("ignoreColours", true, ["contradiction"]),
            ("noMarkersAtOpening", false, ["contradiction"]),
            ("stopRecordingEarly", false, ["contradiction"]),
        ])
    func mutantIsFoundByTheOracle(mutant: String, losesMarkers: Bool, words: [String]) {
        for seed in 1...UInt64(400) {
            let violations = MutantSwitch.with([mutant]) { CutRun(seed: seed, plan: .init(losesMarkers: losesMarkers)).run() }
            if violations.contains(where: { violation in words.contains { violation.contains($0) } }) { return }
        }
        Issue.record("no seed finds \(mutant) by \(words)")
    }
}
