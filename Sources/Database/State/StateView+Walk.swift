import Base

// The scan through the databases.
extension StateView {
    /// Continues the scan until `output` has `limit` bytes, `visitsMax` entries were visited, or a value was queued. Returns
    /// false when the scan is complete.
    func walk(_ output: ByteBuffer, limit: Int, visitsMax: Int) -> Bool {
        while database < sources.count {
            if isAtEnd || sources[database].keysDone == sources[database].keys {
                sources[database].dropped = nil
                database += 1
                bound = 0
                isAtEnd = false
                continue
            }
            walkSubtable(output, limit: limit, visitsMax: visitsMax)
            if output.count >= limit || visits >= visitsMax || !queue.isEmpty { return true }
        }
        return false
    }

    /// Scans the subtable that contains `bound`. It never stops between entries with the same tag.
    private func walkSubtable(_ output: ByteBuffer, limit: Int, visitsMax: Int) {
        let keyspace = sources[database].keyspace
        let directory = sources[database].dropped?.directory ?? keyspace.directory
        let directoryDepth = sources[database].dropped?.depth ?? keyspace.directoryDepth
        let word = directory[directoryDepth == 0 ? 0 : Int(bound >> UInt64(64 - directoryDepth))]
        let subtable = Keyspace.subtable(word)
        let depth = UInt64(word >> 48)
        // The subtable's lowest hash, and the number of hash bits below the tag.
        let first = depth == 0 ? 0 : (bound >> (64 - depth)) << (64 - depth)
        let below = 48 - depth
        let firstTag = Subtable.tag(bound, depth: Int(depth))
        // If subtables have merged since the last step, `bound` can fall between entries with the same tag.
        let isInTag = bound & ((1 << below) - 1) != 0
        var lastTag: UInt64?
        visits += 1
        let start: Int = Subtable.home(firstTag)
        for slot in start..<start + StateView.window { prefetchHead(subtable, slot) }
        for slot in start..<Subtable.slots {
            prefetchHead(subtable, slot + StateView.window)
            prefetchRest(subtable, slot + StateView.window / 2)
            guard let entry = subtable.entry(at: slot) else { continue }
            let tag = subtable.tag(at: slot)
            if tag < firstTag { continue }
            if tag != lastTag {
                if lastTag != nil, output.count >= limit || visits >= visitsMax || !queue.isEmpty {
                    bound = max(bound, first | tag << below)
                    return
                }
                lastTag = tag
            }
            if isInTag && tag == firstTag && keyspace.hashOf(entry.key) < bound { continue }
            visit(entry, output)
        }
        let (next, isOver) = first.addingReportingOverflow(depth == 0 ? 0 : 1 << (64 - depth))
        bound = next
        isAtEnd = isOver || depth == 0
    }

    /// How many slots ahead the scan prefetches, so that the cache misses overlap with the encoding of earlier keys.
    private static let window: Int = 16
    /// How much of each entry is prefetched.
    private static let prefetchedBytes: Int = 256

    @inline(__always)
    private func prefetchHead(_ subtable: Subtable, _ slot: Int) {
        if slot < Subtable.slots, let entry = subtable.entry(at: slot) { prefetch(entry.pointer, lines: 1) }
    }

    /// The head has arrived by now, and has the entry's size.
    @inline(__always)
    private func prefetchRest(_ subtable: Subtable, _ slot: Int) {
        guard slot < Subtable.slots, let entry = subtable.entry(at: slot) else { return }
        let last: Int = Int(bitPattern: entry.pointer) & 63 + min(entry.byteCount, StateView.prefetchedBytes) - 1
        prefetch(entry.pointer + 64, lines: last / 64)
    }
}
