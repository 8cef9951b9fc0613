extension Tolerance {
    /// What the checkers accept in the nodes' states, files and reports.
    static let nodes: [Tolerance] = []
}
