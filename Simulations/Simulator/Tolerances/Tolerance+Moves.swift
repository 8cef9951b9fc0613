extension Tolerance {
    /// Slot moves and changes of the placement rules.
    static let moves: [Tolerance] = [olderTargetFailsMove, olderTargetRefusesFilter, fullTargetFailsMove]

    static let olderTargetFailsMove: Tolerance = Tolerance(
        "olderTargetFailsMove", when: "a target below cluster version 7 can't read what the source sends",
        page: "guides/upgrading.md", says: "A shard that holds more, or any id without its reply, can't move slots to it.")
    static let olderTargetRefusesFilter: Tolerance = Tolerance(
        "olderTargetRefusesFilter",
        when: "a target below cluster version 8 can't read the keys, and another shard has had a Bloom filter",
        page: "guides/upgrading.md", says: "a move of the filter's slot is aborted.")
    static let fullTargetFailsMove: Tolerance = Tolerance(
        "fullTargetFailsMove", when: "a target reports a lack of memory in a run with a memory limit or with `moveTargetIsFull`",
        page: "guides/scaling.md", says: "It stops at once if the target runs out of memory or disk space")
}
