import Base

// The pieces of stored definitions, documents and the results of shards.
extension ByteBuffer {
    func append(double: Double) { append(integer: double.bitPattern) }
}

extension ByteReader {
    /// Small enough that sums don't overflow.
    mutating func count() -> Int? { variable().flatMap { $0 < 1 << 48 ? Int($0) : nil } }
    mutating func double() -> Double? { integer(UInt64.self).map(Double.init(bitPattern:)) }
}
