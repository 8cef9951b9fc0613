import Base

/// Takes one rare branch at every opportunity.
final class OneBranch: RareBranchChooser {
    let name: String
    var taken = 0

    init(_ name: String) { self.name = name }

    func takes(_ name: StaticString, seed: UInt64?) -> Bool {
        if name.description != self.name { return false }
        taken += 1
        return true
    }
}
