/// Measures the work of the commands that a script calls.
@usableFromInline package struct ScriptMeter {
    /// The running command's cost in instructions, beyond reading its arguments and writing its reply. Since cluster version 3 it
    /// counts towards quotas and the limit. So it must derive only from counts of keys, elements and bytes, never from memory
    /// layout.
    @usableFromInline package var work = 0
    /// Returns whether the current event-loop iteration has run too long by the node's clock. This only ends a time slice and
    /// never affects results.
    package internal(set) var isLongRunning: (() -> Bool)?
    /// Called before compiling or running, where a single step may take long. It never affects results.
    package internal(set) var willWork: (() -> Void)?

    /// Charges for elements that a search skipped.
    @inlinable package mutating func passed(elements: Int) { work &+= elements }
    /// Charges for bytes that were read or filled.
    @inlinable package mutating func passed(bytes: Int) { work &+= bytes / 32 }
    /// Charges for elements that were hashed, matched, sorted or stored.
    @inlinable package mutating func handled(elements: Int) { work &+= elements &* 16 }
}
