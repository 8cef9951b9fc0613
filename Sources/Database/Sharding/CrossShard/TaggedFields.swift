import Base

/// Numbers by tag, so that a format can gain a field without a new flag. A missing field counts as 0.
///
///     UInt8 252 | UInt8 count | for each: UInt8 tag, varint value
struct TaggedFields<Tag: RawRepresentable<UInt8>> {
    /// No shard or database has this number, so it tells the fields from what older formats have in their place.
    private static var mark: UInt8 { 252 }

    private var fields: [(tag: UInt8, value: UInt64)] = []

    init() {}

    /// Reads nothing unless well-formed fields follow.
    init?(_ reader: inout ByteReader) {
        var rest: ByteReader = reader
        guard rest.integer(UInt8.self) == TaggedFields.mark, let count = rest.integer(UInt8.self) else { return nil }
        for _ in 0..<count {
            guard let tag = rest.integer(UInt8.self), let value = rest.variable() else { return nil }
            fields.append((tag, value))
        }
        reader = rest
    }

    subscript(tag: Tag) -> Int { fields.first { $0.tag == tag.rawValue }.map { Int(clamping: $0.value) } ?? 0 }

    mutating func add(_ tag: Tag, _ value: Int) { if value != 0 { fields.append((tag.rawValue, UInt64(value))) } }

    func append(to buffer: ByteBuffer) {
        buffer.append([TaggedFields.mark, UInt8(fields.count)])
        for field in fields {
            buffer.append(byte: field.tag)
            buffer.append(variable: field.value)
        }
    }
}
