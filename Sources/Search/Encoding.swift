import Base

// The pieces of stored definitions, documents and the results of shards.
extension ByteBuffer {
    func append(sized bytes: ByteView) {
        append(variable: UInt64(bytes.count))
        append(bytes)
    }

    func append(sized bytes: [UInt8]) { bytes.withView { append(sized: $0) } }
    func append(count: Int) { append(variable: UInt64(count)) }
    func append(double: Double) { append(integer: double.bitPattern) }

    static func collect(_ body: (ByteBuffer) -> Void) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        body(buffer)
        return withExtendedLifetime(buffer) { buffer.view.array }
    }
}

extension ByteReader {
    mutating func sized() -> ByteView? { count().flatMap { bytes($0) } }
    /// Small enough that sums don't overflow.
    mutating func count() -> Int? { variable().flatMap { $0 < 1 << 48 ? Int($0) : nil } }
    mutating func double() -> Double? { integer(UInt64.self).map(Double.init(bitPattern:)) }

    /// Reads a count and that many elements.
    mutating func list<Element>(_ element: (inout ByteReader) -> Element?) -> [Element]? {
        guard let count = count(), count <= remaining else { return nil }
        var elements: [Element] = []
        for _ in 0..<count {
            guard let next = element(&self) else { return nil }
            elements.append(next)
        }
        return elements
    }
}
