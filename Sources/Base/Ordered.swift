extension Sequence {
    /// A stable sort like `sorted(by:)`, but cheaper to compile. `sorted(by:)` is specialized at every call site, which took a
    /// tenth of the optimizer's time for `Node`. Use this one except on hot paths.
    @inlinable
    package func ordered(by precedes: (Element, Element) -> Bool) -> [Element] {
        let all = Array(self)
        if all.count < 2 { return all }
        return places(all.count) { precedes(all[$0], all[$1]) }.map { all[$0] }
    }

    /// The counterpart of `sorted()`; see `ordered(by:)`.
    @inlinable
    package func ordered() -> [Element] where Element: Comparable { ordered(by: <) }
}

/// The indexes `0..<count`, sorted by `precedes`.
@inline(never) @usableFromInline
func places(_ count: Int, _ precedes: (Int, Int) -> Bool) -> [Int] { (0..<count).sorted(by: precedes) }
