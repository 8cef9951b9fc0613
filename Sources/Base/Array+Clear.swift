extension Array {
    /// Removes all elements and keeps the capacity. Unlike `removeAll(keepingCapacity:)`, it is free for an empty array, which is
    /// the common case.
    @inlinable @inline(__always)
    package mutating func clear() { if !isEmpty { removeElements() } }

    /// Bulk removal calls the runtime with the element's metadata, which costs more than releasing a few elements.
    @inlinable @inline(never)
    mutating func removeElements() {
        if count > 8 { return removeAll(keepingCapacity: true) }
        while !isEmpty { removeLast() }
    }
}
