// The pieces of which many stored formats and messages are made. A word is a length and that many bytes. Lengths and counts are varints.
extension ByteBuffer {
    /// The bytes that `body` appends to a new buffer. Its first capacity is still a fast size for the allocator.
    package static func bytes(_ body: (ByteBuffer) -> Void) -> [UInt8] {
        let buffer = ByteBuffer(capacity: 960)
        body(buffer)
        return withExtendedLifetime(buffer) { buffer.view.array }
    }

    @inlinable package func append(count: Int) { append(variable: UInt64(count)) }
    @inlinable package func append(flag: Bool) { append(byte: flag ? 1 : 0) }
    @inlinable package func append(word: [UInt8]) { word.withView { append(word: $0) } }

    @inlinable package func append(word: ByteView) {
        append(count: word.count)
        append(word)
    }

    package func append(words: [[UInt8]]) {
        append(count: words.count)
        for word in words { append(word: word) }
    }
}

extension ByteReader {
    package mutating func flag() -> Bool? { integer(UInt8.self).flatMap { $0 <= 1 ? $0 == 1 : nil } }
    @inlinable package mutating func word() -> ByteView? { variable().flatMap { bytes(Int(clamping: $0)) } }
    package mutating func words() -> [[UInt8]]? { list { $0.word()?.array } }

    /// Reads a count and that many elements, each of at least one byte.
    @inlinable package mutating func list<Element>(_ element: (inout ByteReader) -> Element?) -> [Element]? {
        guard let count = variable(), count <= remaining else { return nil }
        var elements: [Element] = []
        for _ in 0..<count {
            guard let next = element(&self) else { return nil }
            elements.append(next)
        }
        return elements
    }
}
