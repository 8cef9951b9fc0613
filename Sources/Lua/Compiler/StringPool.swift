import Base

/// Interns strings, so that equal names in a script are one object and most lookups only compare addresses.
struct StringPool {
    private var slots: [ByteString?] = Array(repeating: nil, count: 64)
    private var count = 0

    /// The interned string with these bytes, or nil.
    func find(_ bytes: ByteView, hash: UInt32) -> ByteString? {
        var position = Int(hash) & (slots.count - 1)
        while let string = slots[position] {
            if string.storedHash == hash && string.view.equals(bytes) { return string }
            position = (position + 1) & (slots.count - 1)
        }
        return nil
    }

    /// Adds a string whose hash is known.
    mutating func add(_ string: ByteString) {
        if count * 2 >= slots.count { grow() }
        count += 1
        insert(string)
    }

    private mutating func insert(_ string: ByteString) {
        var position = Int(string.storedHash) & (slots.count - 1)
        while slots[position] != nil { position = (position + 1) & (slots.count - 1) }
        slots[position] = string
    }

    private mutating func grow() {
        let old = slots
        slots = Array(repeating: nil, count: old.count * 2)
        for string in old { if let string { insert(string) } }
    }
}
