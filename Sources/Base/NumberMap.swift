/// A dictionary keyed by ids that this process assigns (connections, links).
///
/// An attacker can't choose the keys, so one multiplication replaces SipHash, and a lookup takes a tenth of the instructions. The
/// order of `values` depends only on the insertions and removals.
@frozen @usableFromInline
package struct NumberMap<Value> {
    /// All values, without gaps.
    @usableFromInline package var values: [Value] = []
    @usableFromInline var keys: [UInt64] = []
    /// Indexes into `values`, or -1. Open addressing with linear probing, at most half full.
    @usableFromInline var slots = [Int32](repeating: -1, count: 16)

    /// An empty map.
    @inlinable package init() {}

    /// Number of values.
    @inlinable package var count: Int { keys.count }
    /// Whether the map is empty.
    @inlinable package var isEmpty: Bool { keys.isEmpty }

    /// The value of a key; setting nil removes it.
    @inlinable
    package subscript(key: UInt64) -> Value? {
        get { position(of: key).map { values[$0] } }
        set {
            if let newValue { update(newValue, forKey: key) } else { removeValue(forKey: key) }
        }
    }

    /// The index of a key's value in `values`.
    @inlinable @inline(__always)
    package func position(of key: UInt64) -> Int? {
        let position: Int32 = slots[slot(of: key)]
        return position < 0 ? nil : Int(position)
    }

    /// Removes a key and returns its value.
    @inlinable @inline(never) @discardableResult
    package mutating func removeValue(forKey key: UInt64) -> Value? {
        var hole = slot(of: key)
        let position = Int(slots[hole])
        if position < 0 { return nil }
        // Shift later keys back into the hole, unless that would move them before their home slot.
        let mask = slots.count - 1
        var next = (hole + 1) & mask
        while slots[next] >= 0 {
            if (next - home(of: keys[Int(slots[next])])) & mask >= (next - hole) & mask {
                (slots[hole], hole) = (slots[next], next)
            }
            next = (next + 1) & mask
        }
        slots[hole] = -1
        let last = keys.count - 1
        if position != last { slots[slot(of: keys[last])] = Int32(position) }
        keys.swapAt(position, last)
        values.swapAt(position, last)
        keys.removeLast()
        return values.removeLast()
    }

    @inlinable @inline(never)
    mutating func update(_ value: Value, forKey key: UInt64) {
        let found = slot(of: key)
        if slots[found] >= 0 {
            values[Int(slots[found])] = value
            return
        }
        slots[found] = Int32(keys.count)
        keys.append(key)
        values.append(value)
        if keys.count * 2 <= slots.count { return }
        slots = [Int32](repeating: -1, count: slots.count * 2)
        for position in keys.indices { slots[slot(of: keys[position])] = Int32(position) }
    }

    @inlinable
    func home(of key: UInt64) -> Int { Int(truncatingIfNeeded: (key &* 0x9E37_79B9_7F4A_7C15) >> 32) & (slots.count &- 1) }

    /// The slot that holds a key, or where it would be inserted.
    @inlinable
    func slot(of key: UInt64) -> Int {
        var slot = home(of: key)
        while slots[slot] >= 0 && keys[Int(slots[slot])] != key { slot = (slot &+ 1) & (slots.count &- 1) }
        return slot
    }
}

extension NumberMap: Sendable where Value: Sendable {}
