extension Tolerance {
    /// Closed connections, lost replies and late results.
    static let connections: [Tolerance] = []
}
