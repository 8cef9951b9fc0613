extension RareBranch {
    /// The branches of `Node`, `Consensus` and `Storage`.
    static let ofNodes: [RareBranch] = []
}
