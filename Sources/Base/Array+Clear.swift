extension Array {
    /// Removes all elements and keeps the memory. Unlike `removeAll(keepingCapacity:)` it costs nothing where there are none, as in most lists of
    /// most turns.
    @inlinable @inline(__always)
    package mutating func clear() { if !isEmpty { removeAll(keepingCapacity: true) } }
}
