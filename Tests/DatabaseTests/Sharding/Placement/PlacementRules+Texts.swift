@testable import Database

extension PlacementRules {
    /// Each is `pattern=tag`, or a pattern whose keys are spread.
    init(texts: [String], onWholeKeys: Bool = true) {
        self.init(
            texts.map { text in
                let parts = text.split(separator: "=", omittingEmptySubsequences: false).map { Array($0.utf8) }
                return PlacementRule(pattern: parts[0], tag: parts.count > 1 ? parts[1] : nil, matchesWholeKey: onWholeKeys)
            })
    }
}
