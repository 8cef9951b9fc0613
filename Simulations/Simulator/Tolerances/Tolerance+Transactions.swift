extension Tolerance {
    /// Commands and transactions across shards.
    static let transactions: [Tolerance] = []
}
