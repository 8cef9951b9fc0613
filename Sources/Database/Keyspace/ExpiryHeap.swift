import Base

/// The keys of one keyspace that have a TTL, earliest expiry first. It is a 4-ary heap in which each key stores its position, so
/// changing or removing a TTL leaves no stale element.
///
/// The order (expiry time, then hash, then key) is total and independent of layout and history, so every node removes expired
/// keys in the same order.
final class ExpiryHeap {
    /// Caches what comparisons need, to avoid reading the key.
    struct Element {
        var expiryTime: Int64
        var hash: UInt64
        var entry: StoredKey
    }

    /// The elements, in pages so that growing copies none of them.
    private var pages: [UnsafeMutablePointer<Element>] = []
    /// The number of keys with a TTL.
    private(set) var count = 0
    /// The sum of all expiry times, for the average TTL. It may wrap: only its difference from `count` * now matters.
    private(set) var expiryTimeSum: Int64 = 0
    /// The allocated size of the keys, without their collections.
    private(set) var entryBytes: Int = 0

    /// Elements per page. Small, because the first key with a TTL allocates a page and that counts towards `maxmemory`.
    private static let pageElements = 128

    deinit { for page in pages { page.deallocate() } }

    /// The key that expires first.
    var first: Element? { count == 0 ? nil : self[0] }

    /// The key that expires first among those that are not skipped; nil if more than `limit` precede it. It visits the keys in
    /// their order, so the result does not depend on the layout.
    func first(skippingAtMost limit: Int, _ isSkipped: (Element) -> Bool) -> Element? {
        var open: [Int] = count == 0 ? [] : [0]
        for _ in 0...limit {
            guard let position = open.indices.min(by: { precedes(self[open[$0]], self[open[$1]]) }) else { break }
            let index: Int = open.remove(at: position)
            if !isSkipped(self[index]) { return self[index] }
            open += min(index * 4 + 1, count)..<min(index * 4 + 5, count)
        }
        return nil
    }

    /// The key at a heap position below `count`.
    func entry(at index: Int) -> StoredKey { self[index].entry }

    /// The memory used, in bytes.
    var memoryBytes: Int { pages.count * ExpiryHeap.pageElements * MemoryLayout<Element>.stride }

    @inline(__always)
    private subscript(index: Int) -> Element {
        get {
            check(index >= 0 && index < count, "a heap index is within bounds")
            return pages[index / ExpiryHeap.pageElements][index % ExpiryHeap.pageElements]
        }
        set {
            check(index >= 0 && index < count, "a heap index is within bounds")
            pages[index / ExpiryHeap.pageElements][index % ExpiryHeap.pageElements] = newValue
        }
    }

    private func append(_ element: Element) {
        if count == pages.count * ExpiryHeap.pageElements { pages.append(.allocate(capacity: ExpiryHeap.pageElements)) }
        count += 1
        self[count - 1] = element
    }

    private func removeLast() -> Element {
        let last = self[count - 1]
        count -= 1
        // Keep one spare page, so that a count near a page boundary does not allocate repeatedly.
        if pages.count * ExpiryHeap.pageElements >= count + 2 * ExpiryHeap.pageElements { pages.removeLast().deallocate() }
        return last
    }

    /// Adds a key whose expiry time is set.
    func insert(_ entry: StoredKey, hash: UInt64) {
        let expiryTime = entry.expiryField
        expiryTimeSum &+= expiryTime
        entryBytes &+= entry.allocationBytes
        append(Element(expiryTime: expiryTime, hash: hash, entry: entry))
        entry.heapIndex = count - 1
        siftUp(count - 1)
    }

    /// Removes a key.
    func remove(_ entry: StoredKey) {
        let index = position(of: entry)
        expiryTimeSum &-= self[index].expiryTime
        entryBytes &-= entry.allocationBytes
        entry.heapIndex = -1
        let last = removeLast()
        if index == count { return }
        self[index] = last
        last.entry.heapIndex = index
        siftDown(index)
        siftUp(index)
    }

    /// Puts another allocation of the same key in its place, with the same expiry time.
    func replace(_ old: StoredKey, with entry: StoredKey) {
        let index: Int = position(of: old)
        entryBytes &+= entry.allocationBytes &- old.allocationBytes
        entry.expiryField = old.expiryField
        entry.heapIndex = index
        self[index].entry = entry
    }

    /// Repositions a key after its expiry time changed.
    func expiryChanged(_ entry: StoredKey) {
        let index = position(of: entry)
        expiryTimeSum &+= entry.expiryField &- self[index].expiryTime
        self[index].expiryTime = entry.expiryField
        siftDown(index)
        siftUp(index)
    }

    /// The number of keys that expire at or before `time`. Visits only those and their children.
    func countDue(by time: Int64, where isCounted: (StoredKey) -> Bool = { _ in true }) -> Int {
        guard let first, first.expiryTime <= time else { return 0 }
        var due = 0
        var open = [0]
        while let index = open.popLast() {
            if isCounted(self[index].entry) { due += 1 }
            let children = index * 4 + 1
            for child in children..<max(children, min(children + 4, count)) where self[child].expiryTime <= time {
                open.append(child)
            }
        }
        return due
    }

    /// Visits at most that many keys and their children.
    func hasDue(moreThan limit: Int, by time: Int64) -> Bool {
        var due: Int = 0
        if count <= limit { return false }
        forEachDue(by: time) { _ in
            due += 1
            return due <= limit
        }
        return due > limit
    }

    /// Ends when `body` returns false.
    func forEachDue(by time: Int64, _ body: (StoredKey) -> Bool) {
        var open: [Int] = count == 0 ? [] : [0]
        while let index = open.popLast() {
            if self[index].expiryTime > time { continue }
            if !body(self[index].entry) { return }
            open += min(index * 4 + 1, count)..<min(index * 4 + 5, count)
        }
    }

    private func position(of entry: StoredKey) -> Int {
        let index = entry.heapIndex
        check(index >= 0 && index < count, "a key with an expiry time is in the expiry heap")
        check(self[index].entry.pointer == entry.pointer, "a key's heap index refers to that key")
        return index
    }

    private func precedes(_ a: Element, _ b: Element) -> Bool {
        if a.expiryTime != b.expiryTime { return a.expiryTime < b.expiryTime }
        if a.hash != b.hash { return a.hash < b.hash }
        return a.entry.key.compare(b.entry.key) < 0
    }

    /// The earliest expiry time after `time`, or `Int64.max`. Nil if more than `dueMax` keys expire at or before `time`.
    func firstExpiryTime(after time: Int64, dueMax: Int) -> Int64? {
        var (first, due) = (Int64.max, 0)
        var open: [Int] = count == 0 ? [] : [0]
        while let index = open.popLast() {
            if self[index].expiryTime > time {
                first = min(first, self[index].expiryTime)
                continue
            }
            due += 1
            if due > dueMax { return nil }
            open += min(index * 4 + 1, count)..<min(index * 4 + 5, count)
        }
        return first
    }

    private func siftUp(_ start: Int) {
        var index = start
        let element = self[index]
        while index > 0 {
            let parent = (index - 1) / 4
            if !precedes(element, self[parent]) { break }
            self[index] = self[parent]
            self[index].entry.heapIndex = index
            index = parent
        }
        self[index] = element
        element.entry.heapIndex = index
    }

    private func siftDown(_ start: Int) {
        var index = start
        let element = self[index]
        while true {
            let children = index * 4 + 1
            if children >= count { break }
            var minimum = children
            var child = children + 1
            while child < min(children + 4, count) {
                if precedes(self[child], self[minimum]) { minimum = child }
                child += 1
            }
            if !precedes(self[minimum], element) { break }
            self[index] = self[minimum]
            self[index].entry.heapIndex = index
            index = minimum
        }
        self[index] = element
        element.entry.heapIndex = index
    }

    /// Checks the heap order and every key's stored heap index; for tests.
    func checkInvariants() {
        for index in 0..<count {
            let element = self[index]
            check(element.entry.heapIndex == index, "a key stores its current heap index")
            check(element.entry.expiryField == element.expiryTime, "a heap element has its key's expiry time")
            check(index == 0 || !precedes(element, self[(index - 1) / 4]), "a parent expires no later than its children")
        }
    }
}
