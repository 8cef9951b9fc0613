import Database

extension SlotSet {
    /// The ranges, shortened for a table.
    var summary: String {
        if isEmpty { return "-" }
        return ranges.count <= 4 ? description : "\(SlotSet(Array(ranges.prefix(3)))) and \(ranges.count - 3) more ranges"
    }

    func union(_ other: SlotSet) -> SlotSet { SlotSet(ranges + other.ranges) }

    func subtracting(_ other: SlotSet) -> SlotSet { complement.union(other).complement }

    func intersection(_ other: SlotSet) -> SlotSet { subtracting(other.complement) }

    private var complement: SlotSet {
        SlotSet(zip([0] + ranges.map(\.upperBound), ranges.map(\.lowerBound) + [KeySlot.count]).map { $0..<$1 })
    }
}
