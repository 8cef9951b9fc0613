import Base

// Scanning in hash order. A position is the first 48 bits of a key's hash: small enough for clients that read cursors as doubles,
// and independent of the table's layout, so that a cursor stays valid on every node and while the table grows or shrinks. Keys
// with equal positions are always returned together.
extension Keyspace {
    /// The exclusive upper bound of positions.
    static let positionEnd: UInt64 = 1 << 48

    static func position(_ hash: UInt64) -> UInt64 { hash >> 16 }

    /// Calls `body` with entries from position `cursor` on, in order of hash and key, until about `count` were seen.
    ///
    /// - Parameter mayEndEarly: as in Redis, also end after 10 * `count` buckets (here subtables) of a sparse table. That depends
    ///   on the layout, so the cursor must not become replicated state.
    /// - Returns: the next cursor, or 0 at the end.
    package func scan(from cursor: UInt64, count: Int, mayEndEarly: Bool = true, _ body: (StoredKey) -> Void) -> UInt64 {
        var seen: Int = 0
        return scan(from: cursor, subtablesMax: mayEndEarly && count <= .max / 10 ? count * 10 : .max) { entry in
            body(entry)
            seen += 1
            return seen < count
        }
    }

    /// The same until `body` returns false. It still gets the other keys of that position.
    func scan(from cursor: UInt64, subtablesMax: Int = .max, while body: (StoredKey) -> Bool) -> UInt64 {
        if cursor >= Keyspace.positionEnd { return 0 }
        var (position, subtablesLeft): (UInt64, Int) = (cursor, subtablesMax)
        while subtablesLeft > 0 {
            let index = directoryDepth == 0 ? 0 : Int(position >> UInt64(48 - directoryDepth))
            let subtable = Keyspace.subtable(directory[index])
            if let next = scan(subtable, from: position, body) { return next % Keyspace.positionEnd }
            subtablesLeft -= 1
            let span: UInt64 = 1 << UInt64(48 - subtable.depth)
            position = (position / span + 1) * span
            if position >= Keyspace.positionEnd { return 0 }
        }
        return position
    }

    /// One page of SCAN. If `isAligned`, it extends to the next multiple of `ScanCursor.positionStep`.
    package func scanPage(from start: UInt64, count: Int, isAligned: Bool, mayEndEarly: Bool, _ body: (StoredKey) -> Void)
        -> UInt64
    {
        var next: UInt64 = scan(from: start, count: count, mayEndEarly: mayEndEarly, body)
        if !isAligned { return next }
        let end: UInt64 = (next + ScanCursor.positionStep - 1) / ScanCursor.positionStep * ScanCursor.positionStep
        while next != 0 && next < end {
            next = scan(from: next, count: 1) { if Keyspace.position(hashOf($0.key)) < end { body($0) } }
        }
        return end % Keyspace.positionEnd
    }

    /// Scans one subtable. Returns the next position once `body` has returned false, or nil at the subtable's end.
    private func scan(_ subtable: Subtable, from position: UInt64, _ body: (StoredKey) -> Bool) -> UInt64? {
        if subtable.count == 0 { return nil }
        var wantsMore: Bool = true
        var slot = Subtable.home(Subtable.tag(position << 16, depth: subtable.depth))
        while slot < Subtable.slots {
            // Entries are scattered over the heap, so without this each one is a cache miss.
            if slot + 16 < Subtable.slots, let ahead = subtable.entry(at: slot + 16) { prefetch(ahead.pointer, lines: 3) }
            guard let entry = subtable.entry(at: slot) else {
                slot += 1
                continue
            }
            let tag = subtable.tag(at: slot)
            slot += 1
            var last = hashOf(entry.key)
            if slot < Subtable.slots, subtable.entry(at: slot) != nil, subtable.tag(at: slot) == tag {
                last = scanTied(subtable, &slot, tag, position, first: (last, entry), &wantsMore, body)
                if Keyspace.position(last) < position { continue }
            } else {
                if Keyspace.position(last) < position { continue }
                wantsMore = body(entry)
            }
            if !wantsMore { return Keyspace.position(last) + 1 }
        }
        return nil
    }

    /// Keys with the same tag are stored in insertion order, so they are sorted first. Returns the hash of the last key passed to
    /// `body`, or a hash below `position` if there was none.
    @inline(never)
    private func scanTied(
        _ subtable: Subtable, _ slot: inout Int, _ tag: UInt64, _ position: UInt64, first: (UInt64, StoredKey),
        _ wantsMore: inout Bool, _ body: (StoredKey) -> Bool
    ) -> UInt64 {
        var tied: [(hash: UInt64, entry: StoredKey)] = [(first.0, first.1)]
        while slot < Subtable.slots, let entry = subtable.entry(at: slot), subtable.tag(at: slot) == tag {
            tied.append((hashOf(entry.key), entry))
            slot += 1
        }
        tied.sort { $0.hash != $1.hash ? $0.hash < $1.hash : $0.entry.key.compare($1.entry.key) < 0 }
        var last = first.0
        for (hash, entry) in tied {
            if Keyspace.position(hash) >= position {
                if !wantsMore, Keyspace.position(hash) != Keyspace.position(last) { return last }
                if !body(entry) { wantsMore = false }
            }
            last = hash
        }
        return last
    }

    /// A random key that `isAlive` accepts; nil if there is none. The choice is independent of the layout and nearly uniform: a
    /// random position, then one of the keys that follow it.
    package func randomEntry(_ random: inout RandomGenerator, isAlive: (StoredKey) -> Bool) -> StoredKey? {
        if count == 0 { return nil }
        for _ in 0..<100 {
            var cursor = random.next() >> 16
            var left = random.index(below: min(count, Keyspace.randomCandidates))
            var chosen: StoredKey?
            // Wrap around if the scan reaches the end first.
            for _ in 0..<2 where left >= 0 {
                repeat {
                    cursor = scan(from: cursor, count: left + 1) { entry in
                        if left < 0 { return }
                        chosen = entry
                        left -= 1
                    }
                } while cursor != 0 && left >= 0
            }
            check(left < 0, "the chosen rank is below the key count")
            if let chosen, isAlive(chosen) { return chosen }
        }
        var alive: StoredKey?
        var cursor: UInt64 = 0
        repeat {
            cursor = scan(from: cursor, count: 64) { if alive == nil, isAlive($0) { alive = $0 } }
        } while cursor != 0 && alive == nil
        return alive
    }

    private static let randomCandidates = 16
}
