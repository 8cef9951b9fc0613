import Base
import RESP
import Structures

/// Writes values in the RDB encodings that Redis 7.0 and later can read. The output depends only on the value, its encoding and
/// the seed, so it is the same on every node.
package struct RDBEncoder {
    let writer: RDBWriter
    private let keepsFieldExpiries: Bool

    /// An encoder that appends to `buffer`.
    ///
    /// - Parameter keepsFieldExpiries: whether to write hash field TTLs, which only Redis 7.4 and later can read.
    package init(_ buffer: ByteBuffer, keepsFieldExpiries: Bool = true) {
        writer = RDBWriter(buffer)
        self.keepsFieldExpiries = keepsFieldExpiries
    }

    private func type(_ type: RDBType) { writer.buffer.append(byte: type.byte) }

    /// Appends the type and value of a key.
    package func append(_ entry: StoredKey) {
        if entry.isString {
            type(.string)
            if let integer = entry.integer { writer.string(decimal: integer) } else { writer.string(entry.bytes) }
        } else {
            append(entry.collection)
        }
    }

    /// Appends the type and value of a collection.
    package func append(_ value: CollectionValue) {
        switch value {
        case let list as ListValue: append(list)
        case let set as SetValue: append(set)
        case let set as SortedSetValue: append(set)
        case let hash as HashValue: append(hash)
        case let stream as StreamValue: append(stream)
        default: unreachable("every kind of collection can be written")
        }
    }

    private func append(_ list: ListValue) {
        type(.listQuicklist2)
        var chunks = 0
        list.forEachChunk { _ in chunks += 1 }
        writer.length(chunks)
        list.forEachChunk { chunk in
            writer.length(2)
            writer.listpack(chunk)
        }
    }

    private func append(_ set: SetValue) {
        if set.encoding == .intset {
            type(.setIntset)
            writer.intset(IntegerSet(page: set.page))
            return
        }
        // Redis 7.0 has no listpack encoding for sets, so write the members one by one.
        type(.set)
        writer.length(set.count)
        set.forEach { member in
            writer.string(member)
            return true
        }
    }

    private func append(_ set: SortedSetValue) {
        if set.isPacked {
            type(.sortedSetListpack)
            writer.listpack { append in
                set.forEach { member, score in
                    append(member)
                    RDBEncoder.withElement(of: score, append)
                    return true
                }
            }
            return
        }
        type(.sortedSet2)
        writer.length(set.count)
        // From largest to smallest, as Redis does, so that a reader always inserts at the front of its skip list.
        set.forEachReversed(from: set.count - 1) { member, score in
            writer.string(member)
            writer.buffer.append(integer: score.bitPattern)
            return true
        }
    }

    /// A score as a listpack element: an integer or text.
    private static func withElement(of score: Double, _ body: (PackedElement) -> Void) {
        if score.magnitude < 9_007_199_254_740_992 && score == Double(Int64(score)) {
            body(PackedElement(integer: Int64(score)))
        } else {
            withText(of: score) { body(PackedElement($0)) }
        }
    }

    private func append(_ hash: HashValue) {
        // Fields that have expired but are not yet removed are omitted.
        if keepsFieldExpiries, let earliest = earliestUnexpired(hash) { return append(hash, earliest: earliest) }
        if hash.isPacked, hash.activeExpiries == nil {
            type(.hashListpack)
            return writer.listpack(PackedList(page: hash.page))
        }
        type(.hash)
        writer.length(hash.count)
        hash.forEach { field, value in
            writer.string(field)
            writer.string(value)
        }
    }
}

extension RDBEncoder {
    /// The earliest expiry time of the unexpired fields.
    private func earliestUnexpired(_ hash: HashValue) -> Int64? {
        if hash.earliestFieldExpiryTime == nil { return nil }
        var earliest: Int64?
        hash.forEach { field, _ in
            guard let expiryTime = field.withBytes({ hash.expiryTime(ofField: $0) }) else { return }
            earliest = min(earliest ?? expiryTime, expiryTime)
        }
        return earliest
    }

    private func append(_ hash: HashValue, earliest: Int64) {
        type(.hashExpiries)
        writer.buffer.append(integer: earliest)
        writer.length(hash.count)
        hash.forEach { field, value in
            // 0 for no TTL; otherwise the offset from the earliest expiry time, plus one.
            let expiryTime = field.withBytes { hash.expiryTime(ofField: $0) }
            writer.number(expiryTime.map { UInt64($0 - earliest) + 1 } ?? 0)
            writer.string(field)
            writer.string(value)
        }
    }
}
