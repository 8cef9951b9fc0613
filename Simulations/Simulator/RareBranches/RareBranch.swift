/// A branch that the product takes when the simulator asks (`takesRareBranch`).
package struct RareBranch: Sendable {
    package let name: String
    package let meaning: String
    /// A run that enables it takes it once in this many opportunities, drawn from these values.
    let rates: [UInt64]
    /// Only sharded runs can take it.
    package let needsShards: Bool
    /// Whether it changes the state that a log gives. A real binary never takes it, and so can't replay such a log.
    package let isReplicated: Bool

    init(
        _ name: String, _ meaning: String, oneIn rates: [UInt64] = [2, 8, 32], needsShards: Bool = false,
        isReplicated: Bool = false
    ) {
        self.name = name
        self.meaning = meaning
        self.rates = rates
        self.needsShards = needsShards
        self.isReplicated = isReplicated
    }

    package static let all: [RareBranch] = ofNodes + ofData + ofTransactions + ofMoves
}
