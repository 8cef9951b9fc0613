extension RareBranch {
    /// The branches of values, scripts and the memory budget.
    static let ofData: [RareBranch] = []
}
