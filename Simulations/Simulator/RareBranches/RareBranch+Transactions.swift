extension RareBranch {
    /// The branches of commands across shards.
    static let ofTransactions: [RareBranch] = []
}
