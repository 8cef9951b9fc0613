extension Tolerance {
    /// Blocking commands, queues and streams.
    static let blocking: [Tolerance] = []
}
