import Base

/// A Lua table: an array for the keys 1, 2, 3…, and entries in the order in which their keys were first set.
///
/// `pairs` follows that order, so it depends neither on addresses nor on the seed of the hashes. Buckets hold the index of an
/// entry; entries of one bucket are chained. A key whose value became nil keeps its entry until the table grows, because a
/// traversal may be positioned on it.
///
/// Which keys are stored in the array part is decided as in Lua 5.1, and at the same moments: the result of `#` depends on it if
/// the array has holes.
package struct Table: BitwiseCopyable {
    let object: UnsafeMutableRawPointer

    @inline(__always)
    init(_ object: UnsafeMutableRawPointer) { self.object = object }

    @inline(__always)
    var fields: UnsafeMutablePointer<TableObject> { object.assumingMemoryBound(to: TableObject.self) }

    /// The value of a key, or nil; without metamethods.
    package func get(_ key: Value, _ heap: Heap) -> Value {
        if key.isString { return get(ByteString(key.address), heap) }
        if key.isNumber { return get(number: key.asNumber) }
        guard let entry = entry(of: key, hash: Table.hash(key)) else { return .nil }
        return entry.pointee.value
    }

    /// The value of a string key, or nil; without metamethods.
    @inline(__always)
    package func get(_ key: ByteString, _ heap: Heap) -> Value {
        guard let entry = entry(of: key, heap) else { return .nil }
        return entry.pointee.value
    }

    /// The value of an integer key, or nil; without metamethods.
    @inline(__always)
    package func get(_ key: Int) -> Value {
        let position = UInt(bitPattern: key &- 1)
        if position < UInt(fields.pointee.arrayCapacity) { return fields.pointee.array[Int(position)] }
        return getEntry(number: Double(key))
    }

    @inline(__always)
    func get(number key: Double) -> Value {
        let position = arrayIndex(key)
        if position >= 0 { return fields.pointee.array[position] }
        return getEntry(number: key)
    }

    /// Sets an array element of a new table, whose capacity must include the key.
    @inline(__always)
    package func fill(_ key: Int, _ value: Value) {
        check(key >= 1 && key <= Int(fields.pointee.arrayCapacity), "an array is filled only within its capacity")
        fields.pointee.array[key - 1] = value
    }

    /// The key's index in the array part, or -1.
    @inline(__always)
    func arrayIndex(_ key: Double) -> Int {
        // Keys above the capacity are excluded first, so the conversion to 32 bits can't trap.
        guard key >= 1 && key <= Double(fields.pointee.arrayCapacity) else { return -1 }
        let whole = Int32(key)
        return Double(whole) == key ? Int(whole) - 1 : -1
    }

    @inline(never)
    private func getEntry(number key: Double) -> Value {
        if fields.pointee.entryCount == 0 { return .nil }
        let value = Value(key == 0 ? 0 : key)
        guard let entry = entry(of: value, hash: Table.hash(value)) else { return .nil }
        return entry.pointee.value
    }

    /// The entry of a string key.
    @inline(__always)
    func entry(of key: ByteString, _ heap: Heap) -> UnsafeMutablePointer<Entry>? {
        let hash = heap.hash(key)
        let bits = Value(key).bits
        var position = fields.pointee.buckets[Int(hash & fields.pointee.bucketMask)]
        while position != Entry.none {
            let entry = fields.pointee.entries + Int(position)
            if entry.pointee.key.bits == bits { return entry }
            if entry.pointee.hash == hash, entry.pointee.key.isString,
                ByteString(entry.pointee.key.address).hasBytes(of: key, heap)
            {
                return entry
            }
            position = entry.pointee.next
        }
        return nil
    }

    /// The entry of a non-string key. A number must be normalized by `Value(_:)` and must not be -0.
    func entry(of key: Value, hash: UInt32) -> UnsafeMutablePointer<Entry>? {
        var position = fields.pointee.buckets[Int(hash & fields.pointee.bucketMask)]
        while position != Entry.none {
            let entry = fields.pointee.entries + Int(position)
            if entry.pointee.key.bits == key.bits { return entry }
            position = entry.pointee.next
        }
        return nil
    }

    func entry(ofAny key: Value, _ heap: Heap) -> UnsafeMutablePointer<Entry>? {
        key.isString ? entry(of: ByteString(key.address), heap) : entry(of: key, hash: Table.hash(key))
    }

    /// The hash of a non-string key. An object's hash comes from its address, which affects only the bucket chains.
    @inline(__always)
    static func hash(_ key: Value) -> UInt32 {
        // The double of a small integer has only high bits set, and a product's low bits depend only on the factors' low bits. So
        // fold the high half in first.
        let product = (key.bits ^ key.bits >> 32) &* 0x9E37_79B9_7F4A_7C15
        return UInt32(truncatingIfNeeded: product >> 32)
    }

    /// The result of `#table`: a *border*, an index whose value is not nil (or 0) and is followed by nil. If the array part is
    /// full, the search continues in the hash part.
    package var length: Int {
        let capacity = Int(fields.pointee.arrayCapacity)
        let array = fields.pointee.array
        if capacity > 0 && array[capacity - 1].isNil {
            // If there are several borders, find the one that Lua 5.1 finds.
            var low = 0
            var high = capacity
            while high - low > 1 {
                let middle = (low + high) / 2
                if array[middle - 1].isNil { high = middle } else { low = middle }
            }
            return low
        }
        if fields.pointee.entryCount == 0 { return capacity }
        return lengthBeyondArray(capacity)
    }

    private func lengthBeyondArray(_ capacity: Int) -> Int {
        var low = capacity
        var high = capacity + 1
        while !get(high).isNil {
            low = high
            if high > 1 << 31 { return low }
            high *= 2
        }
        while high - low > 1 {
            let middle = (low + high) / 2
            if get(middle).isNil { high = middle } else { low = middle }
        }
        return low
    }

    /// The table whose fields are the metamethods.
    package var metatable: Table? { fields.pointee.metatable.map { Table($0) } }

    /// Whether the table is read-only for scripts.
    package var isReadOnly: Bool { fields.pointee.header.flags.contains(.readOnly) }

    /// The next key and value of a traversal, or nil at its end. `position` starts at 0. Between steps, values may be changed or
    /// removed, but no keys may be added.
    package func next(_ position: inout Int) -> (key: Value, value: Value)? {
        let capacity = Int(fields.pointee.arrayCapacity)
        while position < capacity {
            let value = fields.pointee.array[position]
            position += 1
            if !value.isNil { return (Value(position), value) }
        }
        while position - capacity < Int(fields.pointee.entryCount) {
            let entry = fields.pointee.entries + (position - capacity)
            position += 1
            if !entry.pointee.value.isNil { return (entry.pointee.key, entry.pointee.value) }
        }
        return nil
    }

    /// Like `next(_:)`, but charges for skipped slots. A table whose keys were removed may have many.
    @inline(__always)
    func next(_ position: inout Int, _ heap: Heap) -> (key: Value, value: Value)? {
        let before = position
        let entry = next(&position)
        heap.charge(bytes: (position - before) * 8)
        return entry
    }

    /// Returns `hint` if it is the traversal position after `key`; otherwise nil.
    @inline(__always)
    func place(hint: Double, after key: Value) -> Int? {
        let capacity = Int(fields.pointee.arrayCapacity)
        guard hint >= 1 && hint <= Double(capacity + Int(fields.pointee.entryCount)) else { return nil }
        let place = Int(hint)
        let found = place <= capacity ? Value(place) : fields.pointee.entries[place - capacity - 1].key
        return found.bits == key.bits ? place : nil
    }

    /// The traversal position after `key`; nil if the table has no entry for it.
    func place(after key: Value, _ heap: Heap) -> Int? {
        if key.isNil { return 0 }
        if key.isNumber {
            let place = arrayIndex(key.asNumber)
            if place >= 0 { return place + 1 }
        }
        let normal = key.isNumber && key.asNumber == 0 ? Value(0) : key
        guard let entry = entry(ofAny: normal, heap) else { return nil }
        return Int(fields.pointee.arrayCapacity) + (entry - fields.pointee.entries) + 1
    }
}

/// A key and its value in a table's hash part.
struct Entry {
    /// Marks the end of a chain, or an empty bucket.
    static let none = UInt32.max

    var key: Value
    var value: Value
    var hash: UInt32
    /// The next entry of the same bucket.
    var next: UInt32
}

extension UnsafeMutablePointer<Entry> {
    /// The value's address.
    @inline(__always)
    var value: UnsafeMutablePointer<Value> {
        (UnsafeMutableRawPointer(self) + MemoryLayout<Value>.stride).assumingMemoryBound(to: Value.self)
    }
}

/// A table in the heap.
struct TableObject {
    var header: ObjectHeader
    var metatable: UnsafeMutableRawPointer?
    /// The array part: the values of the keys 1 to `arrayCapacity`.
    var array: UnsafeMutablePointer<Value>
    var arrayCapacity: UInt32
    /// Number of entries at which the next new key triggers a rehash.
    var entryLimit: UInt32
    /// The hash part: `entryCount` entries, with a capacity equal to the number of buckets.
    var entries: UnsafeMutablePointer<Entry>
    /// The first entry of each bucket.
    var buckets: UnsafeMutablePointer<UInt32>
    var entryCount: UInt32
    /// Number of buckets, a power of two, minus one.
    var bucketMask: UInt32
}
