extension Tolerance {
    /// Slot moves and changes of the placement rules.
    static let moves: [Tolerance] = []
}
