/// Measures the commands that scripts call.
@usableFromInline package struct ScriptMeter {
    /// What the command at work has done beyond reading its arguments and writing its reply, in instructions. From version 3 on it counts
    /// for stretches and the limit, so it comes from counts of keys, elements and bytes alone, never from how a node keeps them.
    @usableFromInline package var work = 0
    /// Whether the node's turn has taken long enough by its driver's clock. It only ends a slice, on which no result depends.
    package var isTurnLong: (() -> Bool)?
    /// Called before anything is compiled or run: a single step of that may take long. No result depends on it either.
    package var willWork: (() -> Void)?

    /// Counts elements that a search has passed.
    @inlinable package mutating func passed(elements: Int) { work &+= elements }
    /// Counts bytes that were read or filled.
    @inlinable package mutating func passed(bytes: Int) { work &+= bytes / 32 }
    /// Counts elements that were hashed, matched, sorted or stored.
    @inlinable package mutating func handled(elements: Int) { work &+= elements &* 16 }
}
