import Base

/// The keys that enter or leave a shard: those of some slots. Neither the slots nor the rules change during a move.
struct KeySelection {
    private(set) var slots: SlotSet = SlotSet()
    private(set) var rules: PlacementRules = PlacementRules()
    /// In a change of the rules: a key is left out if these put it into the slots too.
    private(set) var unless: PlacementRules?

    func contains(_ key: ByteView) -> Bool {
        slots.contains(key, rules) && unless.map { slots.contains(key, $0) } != true
    }

    /// Whether all of a slot's keys in this shard are selected. With `unless`, the slot is one by those rules.
    func covers(slot: Int) -> Bool { slots.contains(slot) == (unless == nil) }
}
