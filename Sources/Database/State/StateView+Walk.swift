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
        var prefetched = 0
        for slot in Subtable.home(firstTag)..<Subtable.slots {
            if slot >= prefetched { prefetched = prefetchAhead(subtable, from: slot) }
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
    /// How many entries are prefetched together, so that their cache misses overlap (as in `KeyPrefetcher`).
    private static let window = 16
    /// How much of each entry is prefetched, one cache line at a time.
    private static let prefetchedBytes = 256

    /// Prefetches the entries of the next slots; returns the first slot after them.
    private func prefetchAhead(_ subtable: Subtable, from slot: Int) -> Int {
        let end = min(slot + StateView.window, Subtable.slots)
        var sum: UInt64 = 0
        for index in slot..<end {
            if let entry = subtable.entry(at: index) { sum &+= UInt64(entry.pointer.load(as: UInt8.self)) }
        }
        for index in slot..<end {
            guard let entry = subtable.entry(at: index) else { continue }
            let last = min(entry.byteCount, StateView.prefetchedBytes) - 1
            for offset in stride(from: 64, to: last, by: 64) {
                sum &+= UInt64(entry.pointer.load(fromByteOffset: offset, as: UInt8.self))
            }
            sum &+= UInt64(entry.pointer.load(fromByteOffset: last, as: UInt8.self))
        }
        prefetchSink &+= sum
        return end
    }
}
