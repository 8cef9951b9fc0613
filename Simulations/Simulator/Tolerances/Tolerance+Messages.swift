extension Tolerance {
    /// Pub/sub, keyspace events and invalidations.
    static let messages: [Tolerance] = []
}
