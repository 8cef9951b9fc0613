import Base

/// Finds the places where an array has lost or gained elements. One command does either, but may do it in several places.
struct ArrayAlignment {
    /// How many more elements the searches that find nothing may visit.
    private var visitsLeft: Int
    private var isFirstDifference: Bool = true

    init(_ old: JSONNode, _ new: JSONNode) { visitsLeft = 4 * abs(old.count - new.count) + 65_536 }

    /// Call at a difference. Returns how many elements only `longer` has there; 0 if the element has changed instead.
    mutating func extraElements(in longer: JSONNode, at start: Int, against shorter: JSONNode, at next: Int) -> Int {
        let excess: Int = (longer.count - start) - (shorter.count - next)
        if excess == 0 || visitsLeft <= 0 { return excess }
        // Among repeated values, the search would split one range into many.
        if exchange(&isFirstDifference, with: false), let tree = longer.tree, let other = shorter.tree,
            tree.equalEntries(from: start + excess, as: other, from: next) == shorter.count - next
        {
            return excess
        }
        let wanted: JSONNode = shorter.child(at: next).value
        if let found = longer.children(from: start + 1).prefix(excess).first(where: { $0.value.isIdentical(to: wanted) }) {
            return found.position - start
        }
        visitsLeft -= excess
        return 0
    }
}
