extension Array {
    /// Removes all elements and keeps the capacity. Unlike `removeAll(keepingCapacity:)`, it is free for an empty array, which is
    /// the common case.
    @inlinable @inline(__always)
    package mutating func clear() { if !isEmpty { removeAll(keepingCapacity: true) } }
}
