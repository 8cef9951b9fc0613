import Base

/// The disk locations of one group's durable entries. It takes eight bytes per entry, and is stored in chunks so that growing
/// never copies all of it.
struct LocationIndex {
    /// The location of one entry's record.
    struct Location: Equatable {
        var segment: UInt64
        /// The offset of the record's header in the segment.
        var offset: Int
        /// The size of the record's payload.
        var payloadBytes: Int
    }

    /// The entries from `first` up to the next run are in `segment`.
    private struct Run {
        var first: UInt64
        var segment: UInt64
    }

    private static let chunkEntries = 4096
    /// One packed location per entry. The high 32 bits are the offset in units of 8 bytes, and the low 32 bits are the payload
    /// size.
    private var chunks: [[UInt64]] = []
    /// Index of the first slot of the first chunk.
    private var chunkBase: UInt64 = 0
    /// Ascending by index and by segment.
    private var runs: [Run] = []
    /// Index of the first entry; meaningless when empty.
    private(set) var first: UInt64 = 0
    /// The number of entries in the index.
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }
    /// The log index of the last entry. The index must not be empty.
    var last: UInt64 {
        check(count > 0, "an empty index has no last entry")
        return first + UInt64(count) - 1
    }
    /// The segment that holds the first entry, or nil when empty.
    var firstSegment: UInt64? { isEmpty ? nil : runs[0].segment }

    /// The first entry in a later segment than this one, if any.
    func firstIndex(afterSegment number: UInt64) -> UInt64? { isEmpty ? nil : runs.first { $0.segment > number }?.first }

    /// Adds the next entry.
    mutating func append(_ index: UInt64, at location: Location) {
        check(location.offset % 8 == 0 && location.offset >> 3 <= Int(UInt32.max), "a record begins at a multiple of 8")
        check(location.payloadBytes <= Int(UInt32.max), "a payload's size fits in 32 bits")
        if isEmpty {
            removeAll()
            first = index
            chunkBase = index
        }
        check(index == first + UInt64(count), "locations are contiguous")
        if runs.last?.segment != location.segment {
            check(runs.last.map { $0.segment < location.segment } ?? true, "later entries lie in later segments")
            runs.append(Run(first: index, segment: location.segment))
        }
        let slot = Int(index - chunkBase)
        if slot / LocationIndex.chunkEntries == chunks.count {
            var chunk: [UInt64] = []
            chunk.reserveCapacity(LocationIndex.chunkEntries)
            chunks.append(chunk)
        }
        chunks[chunks.count - 1].append(UInt64(location.offset >> 3) << 32 | UInt64(location.payloadBytes))
        count += 1
    }

    /// The location of entry `index`, or nil if it is not in the index.
    func location(of index: UInt64) -> Location? {
        guard count > 0, index >= first, index <= last else { return nil }
        let slot = Int(index - chunkBase)
        let packed = chunks[slot / LocationIndex.chunkEntries][slot % LocationIndex.chunkEntries]
        return Location(
            segment: runs[run(of: index)].segment, offset: Int(packed >> 32) << 3, payloadBytes: Int(packed & 0xFFFF_FFFF))
    }

    /// The bytes of log from entry `index` (or the first entry) through the last, including other records in between.
    func bytes(from index: UInt64) -> Int {
        guard count > 0, index <= last else { return 0 }
        let from = max(index, first)
        let start = run(of: from)
        var bytes = 0
        for position in start..<runs.count {
            let end = position + 1 < runs.count ? runs[position + 1].first - 1 : last
            bytes += offset(after: end) - offset(of: max(runs[position].first, from))
        }
        return bytes
    }

    /// The last entry that can be dropped while keeping at least `kept` bytes of log. 0 if the log is shorter than that.
    func lastIndex(keeping kept: Int) -> UInt64 {
        guard count > 0, bytes(from: first) > kept else { return 0 }
        // Binary search: the bytes after an entry decrease with its index.
        var low = first
        var high = last + 1
        while high - low > 1 {
            let middle = (low + high) / 2
            if bytes(from: middle) >= kept { low = middle } else { high = middle }
        }
        return low - 1
    }

    private func offset(of index: UInt64) -> Int { Int(packed(index) >> 32) << 3 }

    private func offset(after index: UInt64) -> Int {
        let packed = packed(index)
        return Int(packed >> 32) << 3 + LogFormat.recordBytes(payload: Int(packed & 0xFFFF_FFFF))
    }

    private func packed(_ index: UInt64) -> UInt64 {
        let slot = Int(index - chunkBase)
        return chunks[slot / LocationIndex.chunkEntries][slot % LocationIndex.chunkEntries]
    }

    /// The position of the run that holds `index`, by binary search.
    private func run(of index: UInt64) -> Int {
        var low = 0
        var high = runs.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if runs[middle].first <= index { low = middle } else { high = middle }
        }
        return low
    }

    /// Drops the entries from `index` on.
    mutating func truncate(from index: UInt64) {
        guard count > 0, index <= last else { return }
        guard index > first else { return removeAll() }
        count = Int(index - first)
        let slots = Int(index - chunkBase)
        let whole = (slots + LocationIndex.chunkEntries - 1) / LocationIndex.chunkEntries
        chunks.removeLast(chunks.count - whole)
        let kept = slots - (whole - 1) * LocationIndex.chunkEntries
        chunks[whole - 1].removeLast(chunks[whole - 1].count - kept)
        while let run = runs.last, run.first >= index { runs.removeLast() }
        check(!runs.isEmpty && last == index - 1, "truncation keeps the earlier entries")
    }

    /// Drops the entries through `index`.
    mutating func drop(through index: UInt64) {
        guard count > 0, index >= first else { return }
        guard index < last else { return removeAll() }
        count -= Int(index + 1 - first)
        first = index + 1
        runs.removeFirst(run(of: first))
        let dropped = Int(first - chunkBase) / LocationIndex.chunkEntries
        chunks.removeFirst(dropped)
        chunkBase += UInt64(dropped * LocationIndex.chunkEntries)
        check(first >= chunkBase && !chunks.isEmpty, "dropping a prefix keeps the later entries")
    }

    private mutating func removeAll() {
        chunks.removeAll()
        runs.removeAll()
        count = 0
    }
}
