extension Tolerance {
    /// Replies and values that a model can't predict exactly.
    static let data: [Tolerance] = [pollSkipsSeenTime]
}
