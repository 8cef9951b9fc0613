extension Tolerance {
    /// Slot moves and changes of the placement rules.
    static let moves: [Tolerance] = [fullTargetFailsMove]

    static let fullTargetFailsMove: Tolerance = Tolerance(
        "fullTargetFailsMove", when: "a target reports a lack of memory in a run with a memory limit or with `moveTargetIsFull`",
        page: "guides/scaling.md", says: "It stops at once if the target runs out of memory or disk space")
}
