import Foundation
import Testing

/// Planted bugs and coverage marks go by names, which no compiler checks.
@Suite struct CatalogueTests {
    @Test(arguments: [("isPlanted", "CodeBug"), ("meets", "CoverageMark")])
    func theListHasTheNamesOfTheCode(function: String, list: String) throws {
        func names(_ files: [SourceFile], after call: String) -> [String] {
            files.flatMap(\.lines).joined().components(separatedBy: call + "(").dropFirst().compactMap { rest in
                let text = rest.drop { $0 == " " }
                return text.first == "\"" ? String(text.dropFirst().prefix { $0 != "\"" }) : nil
            }
        }
        let used = Set(names(try Tree.files(["Sources"]), after: function))
        let listed = names(
            try Tree.files(["Simulations/PlantedFaults"]).filter { $0.path.hasSuffix(list + ".swift") }, after: ".init")
        #expect(used.symmetricDifference(listed) == [])
        #expect(listed.count == used.count && used.count > 30)
    }
}
