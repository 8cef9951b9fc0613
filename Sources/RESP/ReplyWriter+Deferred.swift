import Base

// Aggregates whose length is known only when their elements are written: SCAN with a filter, KEYS, and the like.
extension ReplyWriter {
    /// Where an aggregate of unknown length starts. Aggregates end in the reverse order of their beginning, and the output is
    /// not consumed in between.
    package struct DeferredLength {
        fileprivate enum Kind { case array, map, set, keyed }
        fileprivate let kind: Kind
        /// The aggregate's byte offset from the front of the buffer.
        fileprivate let offset: Int
    }

    /// Begins an array; elements follow, then `end`.
    package func beginArray() -> DeferredLength { DeferredLength(kind: .array, offset: buffer.count) }

    /// Begins a map; keys and values follow, then `end` with the number of pairs.
    package func beginMap() -> DeferredLength { DeferredLength(kind: .map, offset: buffer.count) }

    /// Begins a map in which each entry starts with `keyed()`. Pass the number of entries to `end`.
    package func beginKeyed() -> DeferredLength { DeferredLength(kind: .keyed, offset: buffer.count) }

    /// Begins a set; elements follow, then `end`.
    package func beginSet() -> DeferredLength { DeferredLength(kind: .set, offset: buffer.count) }

    /// Inserts the aggregate's header before the elements written since `begun`.
    ///
    /// - Parameters:
    ///   - begun: the result of `beginArray`, `beginMap`, `beginKeyed` or `beginSet`.
    ///   - count: the number of elements, or of pairs in a map.
    package func end(_ begun: DeferredLength, count: Int) {
        check(count >= 0, "an aggregate has no negative length")
        if discards || !buffer.admits(0) { return }
        let body = buffer.count - begun.offset
        check(body >= 0, "an aggregate ends after its start")
        // Write the header after the body to learn its size, then move it to the front.
        switch begun.kind {
        case .array: array(count)
        case .map: map(count)
        case .set: set(count)
        case .keyed: keyed(count)
        }
        let size = buffer.count - begun.offset - body
        let header = buffer.view.slice(begun.offset + body, size)
        var saved: (UInt64, UInt64, UInt64) = (0, 0, 0)
        withUnsafeMutableBytes(of: &saved) { saved in
            check(size <= saved.count, "an aggregate's header fits its size limit")
            saved.copyMemory(from: header.rawBuffer)
            let start = UnsafeMutableRawPointer(mutating: buffer.view.start) + begun.offset
            (start + size).copyMemory(from: start, byteCount: body)
            for index in 0..<size { start.storeBytes(of: saved[index], toByteOffset: index, as: UInt8.self) }
        }
    }

    /// Discards everything written since `begun`, for a command that failed after it began to reply.
    package func withdraw(_ begun: DeferredLength) {
        if discards || !buffer.admits(0) { return }
        buffer.truncate(to: begun.offset)
    }
}
