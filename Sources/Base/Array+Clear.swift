extension Array {
    /// Removes all elements and keeps the capacity. Unlike `removeAll(keepingCapacity:)`, it is free for an empty array, which is
    /// the common case.
    @inlinable @inline(__always)
    package mutating func clear() { if !isEmpty { removeElements() } }

    /// Bulk removal calls the runtime with the element's metadata, which costs more than releasing one element.
    @inlinable @inline(never)
    mutating func removeElements() { if count == 1 { removeLast() } else { removeAll(keepingCapacity: true) } }
}
