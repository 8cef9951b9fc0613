import Base
import Structures

// The fast path for loading a listpack. Redis's listpack for a small hash, set or sorted set has the same entries as a
// `PackedList`. So it can be validated in one pass and copied, instead of adding each element with a search for duplicates.
extension ListpackReader {
    /// The kind of elements in the listpack, which determines the checks besides uniqueness.
    enum Meaning {
        case members
        case fieldsAndValues
        /// Members with scores, in the order of the scores.
        case membersAndScores

        fileprivate var elementsEach: Int { self == .members ? 1 : 2 }
    }

    /// The maximum listpack size for the fast path.
    private static let fastPathBytesMax = 1 << 20
    /// The maximum length of an integer's text, including the sign.
    private static let integerBytesMax = 20

    /// Copies a listpack into a packed list. Returns nil if it is corrupt, or if adding the elements one by one would give a
    /// different result: an element is too long, a duplicate, out of order or encoded differently than here, or there are too
    /// many. The caller then takes the slow path.
    ///
    /// - Parameters:
    ///   - entriesMax: the maximum number of members or fields in a packed list.
    ///   - bytesMax: the maximum size of an element.
    static func list(
        _ view: ByteView, of meaning: Meaning, entriesMax: Int, bytesMax: Int, seed: UInt64
    ) -> PackedList? {
        if view.count <= headerBytes || view.count > fastPathBytesMax || bytesMax < integerBytesMax { return nil }
        if Int(view.integer(at: 0, as: UInt32.self)) != view.count || view[view.count - 1] != 0xFF { return nil }
        let bytes = view.slice(headerBytes, view.count - headerBytes - 1)
        let count = Int(view.integer(at: 4, as: UInt16.self))
        let entries = count / meaning.elementsEach
        // An element has at least two bytes, and a count of 65535 means unknown.
        if count == 0 || count == 65535 || count > bytes.count / 2 { return nil }
        if entries > entriesMax || count != entries * meaning.elementsEach { return nil }
        guard let strings = plainStrings(bytes, meaning, count: count, bytesMax: bytesMax, seed: seed) else { return nil }
        if meaning == .membersAndScores, !isOrdered(bytes) { return nil }
        return PackedList(entries: bytes, count: count, isPlain: strings == highBytes(bytes))
    }

    /// The number of bytes with a value of 128 or more.
    private static func highBytes(_ bytes: ByteView) -> Int {
        let low: UInt64 = 0x0101_0101_0101_0101
        var (high, offset) = (0, 0)
        while bytes.count - offset >= 8 {
            // Sum the high bits of eight bytes at a time, in eight 8-bit counters.
            var (sums, left) = (UInt64(0), min(255, (bytes.count - offset) / 8))
            while left > 0 {
                sums &+= bytes.start.loadUnaligned(fromByteOffset: offset, as: UInt64.self) >> 7 & low
                offset += 8
                left -= 1
            }
            high += Int((sums & 0x00FF_00FF_00FF_00FF &+ sums >> 8 & 0x00FF_00FF_00FF_00FF) &* 0x0001_0001_0001_0001 >> 48)
        }
        while offset < bytes.count {
            high += Int(bytes[offset] >> 7)
            offset += 1
        }
        return high
    }

    /// Validates all entries in one pass: each must be well-formed, canonically encoded and not too long, and no member or field
    /// may repeat. Returns nil otherwise. Equal elements have equal encodings, so their bytes are compared.
    ///
    /// The result helps to decide `PackedList.isPlain`. If all entries are integers from 0 to 127 or strings of up to 63 bytes,
    /// it is the number of strings; otherwise it is -1. The strings are all ASCII if that number equals the count of bytes of 128
    /// or more.
    private static func plainStrings(
        _ bytes: ByteView, _ meaning: Meaning, count: Int, bytesMax: Int, seed: UInt64
    ) -> Int? {
        // Keep the table at most a quarter full, so that collisions are rare.
        let bits = Int.bitWidth - (4 * count / meaning.elementsEach).leadingZeroBitCount
        return withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 1 << bits) { table in
            table.initialize(repeating: 0)
            let step = meaning == .members ? 0 : 1
            var (place, left, isValue, strings, isPlain) = (0, count, 0, 0, true)
            while left > 0 {
                guard let (body, back) = canonicalEntrySizes(bytes, place, bytesMax: bytesMax, &strings, &isPlain) else {
                    return nil
                }
                if isValue == 0, !insert(bytes, place, body, into: table, seed: seed) { return nil }
                isValue ^= step
                place += body + back
                left -= 1
            }
            return place != bytes.count ? nil : isPlain ? strings : -1
        }
    }

    /// The sizes of an entry's body and backward length; nil if it is corrupt, not canonically encoded, or too long.
    @inline(__always)
    private static func canonicalEntrySizes(
        _ bytes: ByteView, _ position: Int, bytesMax: Int, _ strings: inout Int, _ isPlain: inout Bool
    ) -> (body: Int, back: Int)? {
        let left = bytes.count - position
        if left < 2 { return nil }
        let entry = bytes.start + position
        let lead = entry.load(as: UInt8.self)
        if lead & 0xC0 == 0x80 {
            // The usual case: a short string with a one-byte backward length.
            let count = Int(lead & 0x3F)
            if count + 1 >= left || count > bytesMax { return nil }
            if entry.load(fromByteOffset: count + 1, as: UInt8.self) != UInt8(count + 1) { return nil }
            strings += 1
            // A string whose first byte sorts after the digits can't be an integer.
            if count > 0, entry.load(fromByteOffset: 1, as: UInt8.self) >= 0x3A { return (count + 1, 1) }
            if PackedElement.canonicalInteger(ByteView(start: entry + 1, count: count)) != nil { return nil }
            return (count + 1, 1)
        }
        // An integer from 0 to 127 has only one encoding.
        if lead & 0x80 == 0 { return entry.load(fromByteOffset: 1, as: UInt8.self) == 1 ? (1, 1) : nil }
        isPlain = false
        guard let end = entryEnd(bytes, at: position, limit: bytes.count) else { return nil }
        let (body, element) = (PackedEntry.bodyBytes(entry), PackedEntry.decode(entry))
        if PackedEntry.bodyBytes(element) != body || end - position - body != PackedEntry.backBytes(body) { return nil }
        if !element.isInteger, element.bytes.count > bytesMax || PackedElement.canonicalInteger(element.bytes) != nil {
            return nil
        }
        return (body, end - position - body)
    }

    /// Adds a member's entry to the hash table; false if it is a duplicate.
    @inline(__always)
    private static func insert(
        _ bytes: ByteView, _ position: Int, _ body: Int, into table: UnsafeMutableBufferPointer<UInt32>, seed: UInt64
    ) -> Bool {
        let mask = table.count - 1
        let element = bytes.slice(position, body)
        var slot = Int(truncatingIfNeeded: hash(element, seed: seed) >> 32) & mask
        // Positions are stored plus one; 0 means empty.
        while table[slot] != 0 {
            let other = Int(table[slot]) - 1
            if bytes.slice(other, PackedEntry.bodyBytes(bytes.start + other)).equals(element) { return false }
            slot = (slot + 1) & mask
        }
        table[slot] = UInt32(position + 1)
        return true
    }

    /// Whether members ascend by score and then by bytes, and all scores are integers, which Redis encodes the same way.
    private static func isOrdered(_ bytes: ByteView) -> Bool {
        var position = bytes.start
        let end = position + bytes.count
        var last: (score: Int64, member: PackedElement)?
        while position < end {
            let member = PackedEntry.decode(position)
            let body = PackedEntry.bodyBytes(position)
            position += body + PackedEntry.backBytes(body)
            let score = PackedEntry.decode(position)
            if !score.isInteger || score.integer.magnitude >= 9_007_199_254_740_992 { return false }
            if let last {
                if last.score > score.integer { return false }
                if last.score == score.integer {
                    if last.member.withBytes({ before in member.withBytes { before.compare($0) } }) >= 0 { return false }
                }
            }
            last = (score.integer, member)
            let scoreBody = PackedEntry.bodyBytes(position)
            position += scoreBody + PackedEntry.backBytes(scoreBody)
        }
        return true
    }
}
