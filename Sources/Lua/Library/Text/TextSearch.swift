import Base

/// Substring search in time linear in the two lengths.
enum TextSearch {
    /// The index of the first occurrence of `needle` in `text` at or after `from`.
    static func firstIndex(of needle: ByteView, in text: ByteView, from: Int, _ heap: Heap) throws(Failure) -> Int? {
        if needle.isEmpty { return from }
        if needle.count == 1 { return text.firstIndex(of: needle[0], from: from) }
        // Find the start of the needle with the fast byte search, then compare the rest.
        let head = needle.slice(0, min(needle.count, 32))
        let tail = needle.dropFirst(head.count)
        var compared = 0
        var start = from
        while text.count - start >= needle.count {
            let positions = text.slice(start, text.count - start - tail.count)
            guard let offset = positions.firstIndex(of: head[0], followedBy: head.dropFirst(1)) else { return nil }
            let found = start + offset
            if tail.isEmpty || text.slice(found + head.count, tail.count).equals(tail) { return found }
            start = found + 1
            compared += tail.count
            if compared > 4 * text.count { return try firstIndexInOnePass(of: needle, in: text, from: start, heap) }
        }
        return nil
    }

    /// The linear-time fallback, which never moves backwards in the text (Knuth, Morris and Pratt, 1977).
    private static func firstIndexInOnePass(
        of needle: ByteView, in text: ByteView, from: Int, _ heap: Heap
    ) throws(Failure) -> Int? {
        let bytes = needle.count * 4
        try heap.requireMemory(forString: bytes)
        // For each prefix of the needle, the length of its longest proper suffix that is also a prefix.
        let borders = heap.state.pointee.allocator.allocate(bytes).bindMemory(to: Int32.self, capacity: needle.count)
        defer { heap.state.pointee.allocator.deallocate(borders, bytes) }
        borders[0] = 0
        var matched = 0
        for index in 1..<needle.count {
            while matched > 0, needle[index] != needle[matched] { matched = Int(borders[matched - 1]) }
            if needle[index] == needle[matched] { matched += 1 }
            borders[index] = Int32(matched)
        }
        matched = 0
        for index in from..<text.count {
            while matched > 0, text[index] != needle[matched] { matched = Int(borders[matched - 1]) }
            if text[index] == needle[matched] { matched += 1 }
            if matched == needle.count { return index + 1 - matched }
        }
        return nil
    }
}
