import Base

/// One member's log: the terms of all entries, run-length encoded, and a cache of the newest entries.
///
/// Votes, append checks and rejection hints need the term at any index, so terms are kept for the whole log. That costs 16 bytes
/// per leadership. Entries are needed only near the end, so their cache is bounded. Older entries are read from disk through
/// `RaftEffects.loads`.
package struct RaftLog: Sendable {
    /// The index just before the first entry. A state file covers it; without one it is zero. It never decreases.
    package private(set) var baseIndex: LogIndex
    package private(set) var baseTerm: Term
    package private(set) var lastIndex: LogIndex
    package private(set) var lastTerm: Term
    /// Ascending by index and term. The first run starts right after the base.
    package private(set) var runs: [TermRun]
    /// Memory used by the cached entries.
    package private(set) var cachedBytes = 0

    /// The cached entries are `storage[head...]`. The evicted prefix is removed once it is more than half of the array.
    private var storage: [Entry] = []
    private var head = 0
    /// The latest slice. The disk and the peers usually ask for the same one, so they share one array.
    private var shared: [Entry] = []

    /// The memory that an entry uses in addition to its payload.
    static let entryOverheadBytes = 64

    init(baseIndex: LogIndex, baseTerm: Term, runs: [TermRun], lastIndex: LogIndex, tail: [Entry]) {
        check(runs.isEmpty == (lastIndex == baseIndex), "a log has term runs when it has entries")
        check(runs.isEmpty || runs[0].first == baseIndex.next, "the first term run begins right after the base")
        check(runs.isEmpty || runs[0].term >= baseTerm, "terms ascend from the base")
        for (run, next) in zip(runs, runs.dropFirst()) {
            check(run.first < next.first && run.term < next.term, "term runs ascend")
        }
        check(tail.isEmpty || tail.last?.index == lastIndex, "the cached tail ends where the log ends")
        self.baseIndex = baseIndex
        self.baseTerm = baseTerm
        self.lastIndex = lastIndex
        self.runs = runs
        lastTerm = runs.last?.term ?? baseTerm
        check(runs.isEmpty || runs[runs.count - 1].first <= lastIndex, "the last term run has an entry")
        storage = tail
        var index = firstCachedIndex
        for entry in tail {
            check(entry.index == index && term(at: index) == entry.term, "the cached tail matches the log's indexes and terms")
            cachedBytes += Self.cost(of: entry)
            index = index.next
        }
    }

    /// The oldest entry in memory; `lastIndex + 1` when there is none.
    package var firstCachedIndex: LogIndex { LogIndex(lastIndex.rawValue + 1 - UInt64(storage.count - head)) }

    /// The term at `index`; nil outside of the log. The base counts as inside.
    package func term(at index: LogIndex) -> Term? {
        if index > lastIndex || index < baseIndex { return nil }
        if index == baseIndex { return baseTerm }
        return runs[runPosition(of: index)].term
    }

    /// The largest index up to `limit` whose term is at most `term`, or the base. This is where the log may match another log
    /// that has `term` at `limit` (paper, end of section 5.3).
    package func lastIndex(notAfter limit: LogIndex, termAtMost term: Term) -> LogIndex {
        var end = min(limit, lastIndex)
        guard end > baseIndex else { return baseIndex }
        var position = runPosition(of: end)
        while runs[position].term > term {
            end = runs[position].first.previous
            if position == 0 { return baseIndex }
            position -= 1
        }
        return end
    }

    /// Whether a log that ends with `index` and `term` is at least as up to date as this one (paper, section 5.4.1).
    package func isUpToDate(index: LogIndex, term: Term) -> Bool {
        term > lastTerm || (term == lastTerm && index >= lastIndex)
    }

    /// The entries `first ... last`, nil when they are not all in memory.
    package func entries(from first: LogIndex, through last: LogIndex) -> [Entry]? {
        cached(from: first, through: last).map { Array($0) }
    }

    /// The same without a copy. While the slice is alive, a change to the log copies the whole cache.
    func cached(from first: LogIndex, through last: LogIndex) -> ArraySlice<Entry>? {
        guard first >= firstCachedIndex, last <= lastIndex else { return nil }
        guard first <= last else { return [] }
        return storage[position(of: first)...position(of: last)]
    }

    /// Checks the newest `count` cached entries, and returns the first whose index or term disagrees with the log.
    func firstWrongCached(amongLast count: Int) -> LogIndex? {
        let newest = runs.last ?? TermRun(first: lastIndex.next, term: lastTerm)
        for position in max(head, storage.count - count)..<storage.count {
            let index = LogIndex(lastIndex.rawValue - UInt64(storage.count - 1 - position))
            let expected = index >= newest.first ? newest.term : term(at: index)
            if storage[position].index != index || storage[position].term != expected { return index }
        }
        return nil
    }

    // MARK: Changes

    mutating func append(_ entry: Entry) {
        check(entry.index == lastIndex.next, "entries are appended in order, without a gap")
        check(entry.term >= lastTerm, "terms in a log never decrease")
        if entry.term != lastTerm || runs.isEmpty { runs.append(TermRun(first: entry.index, term: entry.term)) }
        lastIndex = entry.index
        lastTerm = entry.term
        cachedBytes += Self.cost(of: entry)
        storage.append(entry)
    }

    /// Removes the entry at `first` and all after it (paper, Figure 2, AppendEntries step 3).
    mutating func truncate(from first: LogIndex) {
        check(first > baseIndex && first <= lastIndex, "the truncation point is within the log")
        let firstCached = firstCachedIndex
        let keep = first > firstCached ? position(of: first) : head
        for position in keep..<storage.count { cachedBytes -= Self.cost(of: storage[position]) }
        storage.removeSubrange(keep...)
        shared.removeAll()
        while let run = runs.last, run.first >= first { runs.removeLast() }
        lastIndex = first.previous
        lastTerm = runs.last?.term ?? baseTerm
        check(cachedBytes >= 0, "the count of cached bytes is not negative")
    }

    /// Discards the entries through `index`, which a state file covers.
    mutating func compact(through index: LogIndex) {
        check(index >= baseIndex && index <= lastIndex, "the compaction point is within the log")
        guard index > baseIndex, let term = term(at: index) else { return }
        if index == lastIndex {
            runs.removeAll()
        } else {
            runs.removeFirst(runPosition(of: index.next))
            runs[0].first = index.next
        }
        baseIndex = index
        baseTerm = term
        shared.removeAll()
        while head < storage.count, storage[head].index <= index { dropFirstCached() }
        releaseDroppedEntries()
        check(lastIndex > baseIndex || lastTerm == baseTerm, "an empty log ends with its base")
    }

    /// Discards the whole log and continues after `index`, which a state file covers (paper, Figure 13, step 7).
    mutating func restart(after index: LogIndex, term: Term) {
        check(index > baseIndex, "a log is reset to an index after its base")
        runs.removeAll()
        storage.removeAll()
        shared.removeAll()
        head = 0
        cachedBytes = 0
        baseIndex = index
        baseTerm = term
        lastIndex = index
        lastTerm = term
    }

    private mutating func dropFirstCached() {
        cachedBytes -= Self.cost(of: storage[head])
        storage[head].payload = []
        head += 1
    }

    private mutating func releaseDroppedEntries() {
        if head * 2 > storage.count {
            storage.removeFirst(head)
            head = 0
        }
    }

    /// Evicts the oldest cached entries until the cache uses at most `bytesMax`. Never evicts an entry after `limit`.
    mutating func evict(through limit: LogIndex, bytesMax: Int) {
        guard cachedBytes > bytesMax else { return }
        var first = firstCachedIndex
        while cachedBytes > bytesMax, first <= limit, head < storage.count {
            dropFirstCached()
            first = first.next
        }
        releaseDroppedEntries()
    }

    /// The entries from `first` on whose payloads fit in `bytesMax`, but at least one. `first` must be cached.
    mutating func slice(from first: LogIndex, bytesMax: Int) -> [Entry] {
        check(first >= firstCachedIndex && first <= lastIndex, "a slice begins in the cache")
        let begin = position(of: first)
        var end = begin + 1
        var bytes = storage[begin].payload.count
        while end < storage.count {
            bytes += storage[end].payload.count
            if bytes > bytesMax { break }
            end += 1
        }
        if let sharedFirst = shared.first, sharedFirst.index == first, shared.count == end - begin {
            return shared
        }
        shared = Array(storage[begin..<end])
        return shared
    }

    /// Releases the shared slice, so that it holds no memory between turns.
    mutating func endSharing() {
        if !shared.isEmpty { shared = [] }
    }

    // MARK: Helpers

    /// Payload bytes of a cached entry.
    func payloadBytes(at index: LogIndex) -> Int { storage[position(of: index)].payload.count }

    private func position(of index: LogIndex) -> Int {
        check(index >= firstCachedIndex && index <= lastIndex, "the requested entry is cached")
        return storage.count - 1 - Int(lastIndex.rawValue - index.rawValue)
    }

    /// The position of the run that contains `index`. It is usually the last run.
    private func runPosition(of index: LogIndex) -> Int {
        check(index > baseIndex && index <= lastIndex, "the requested index is within the log")
        var low = 0
        var high = runs.count - 1
        if runs[high].first <= index { return high }
        while low + 1 < high {
            let middle = (low + high) / 2
            if runs[middle].first <= index { low = middle } else { high = middle }
        }
        return low
    }

    private static func cost(of entry: Entry) -> Int { entry.payload.count + entryOverheadBytes }
}
