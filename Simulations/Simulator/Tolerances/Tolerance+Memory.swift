extension Tolerance {
    /// Memory limits and eviction.
    static let memory: [Tolerance] = []
}
