extension Tolerance {
    /// Errors that say that a command was not executed.
    static let refusals: [Tolerance] = []
}
