import Base

/// An inner node of a counted tree. For each child it stores the page, the number of elements in that subtree and, if the tree
/// has keys, the subtree's smallest key.
///
/// Layout after the page header (count = children, level = height above the leaves): 16 total elements (Int), 24 three arrays of
/// equal capacity: keys (UInt64), children (pointers), counts (Int).
@usableFromInline package struct CountedNode {
    @usableFromInline package let page: Page

    /// The maximum number of children. With 64, a million elements in leaves of about 60 need two levels.
    @inlinable package static var childrenMax: Int { 64 }
    /// A node with fewer children tries to merge with a neighbour.
    static let childrenMin = 16

    @inlinable @inline(__always) package init(page: Page) { self.page = page }

    /// A node without children.
    package init(level: UInt8, capacity: Int) {
        page = Page.allocate(.inner, level: level, bytes: 24 + 24 * min(max(capacity, 4), CountedNode.childrenMax + 1))
        total = 0
    }

    @inlinable @inline(__always) package var count: Int { page.count }
    @inlinable @inline(__always) var capacity: Int { (page.capacity - 24) / 24 }

    /// The number of elements in this subtree.
    @inlinable @inline(__always) var total: Int {
        get { page.start.load(fromByteOffset: 16, as: Int.self) }
        nonmutating set { page.start.storeBytes(of: newValue, toByteOffset: 16, as: Int.self) }
    }

    @inlinable @inline(__always) var keys: UnsafeMutableRawPointer { page.start + 24 }
    @inlinable @inline(__always) var children: UnsafeMutableRawPointer { page.start + (24 + 8 * capacity) }
    @inlinable @inline(__always) var counts: UnsafeMutableRawPointer { page.start + (24 + 16 * capacity) }

    /// The smallest key below child `index`.
    @inlinable @inline(__always)
    func key(_ index: Int) -> UInt64 {
        check(index >= 0 && index < count, "a child index is within bounds")
        return keys.load(fromByteOffset: 8 * index, as: UInt64.self)
    }

    @inlinable @inline(__always)
    package func child(_ index: Int) -> Page {
        check(index >= 0 && index < count, "a child index is within bounds")
        return Page(start: children.load(fromByteOffset: 8 * index, as: UnsafeMutableRawPointer.self))
    }

    @inlinable @inline(__always)
    func count(_ index: Int) -> Int {
        check(index >= 0 && index < count, "a child index is within bounds")
        return counts.load(fromByteOffset: 8 * index, as: Int.self)
    }

    /// Prefetches the count of child `index`.
    @inline(__always)
    func prefetchCount(_ index: Int) { prefetch(counts + 8 * index, lines: 1) }

    /// Replaces or updates child `index`. The caller handles reference counts.
    @inline(__always)
    func set(_ index: Int, child: Page, key: UInt64, count elements: Int) {
        check(index >= 0 && index < count, "a child index is within bounds")
        total += elements - counts.load(fromByteOffset: 8 * index, as: Int.self)
        keys.storeBytes(of: key, toByteOffset: 8 * index, as: UInt64.self)
        children.storeBytes(of: child.start, toByteOffset: 8 * index, as: UnsafeMutableRawPointer.self)
        counts.storeBytes(of: elements, toByteOffset: 8 * index, as: Int.self)
    }

    /// Updates the address of child `index`.
    @inline(__always)
    func setChild(_ index: Int, _ child: Page) {
        check(index >= 0 && index < count, "a child index is within bounds")
        children.storeBytes(of: child.start, toByteOffset: 8 * index, as: UnsafeMutableRawPointer.self)
    }

    /// Adjusts the element count of child `index`.
    @inline(__always)
    func add(_ change: Int, below index: Int) {
        counts.storeBytes(of: count(index) + change, toByteOffset: 8 * index, as: Int.self)
        total += change
    }

    /// Number of elements below the children before `index`.
    @inline(__always)
    func countBefore(_ index: Int) -> Int {
        var sum = 0
        for child in 0..<index { sum += count(child) }
        return sum
    }

    /// The child that holds element `rank`, and the rank within it. A rank past the end maps to the end of the last child.
    @inlinable @inline(__always)
    func child(holding rank: Int) -> (index: Int, rest: Int) {
        var rest = rank
        let last = count - 1
        if rank * 2 > total {
            // Search from the end, so that pushes and pops there look at only one child.
            var before = total
            var index = last
            while index > 0 {
                before -= count(index)
                if rank >= before { return (index, rank - before) }
                index -= 1
            }
            return (0, rank)
        }
        var index = 0
        while index < last {
            let here = count(index)
            if rest < here { return (index, rest) }
            rest -= here
            index += 1
        }
        return (last, rest)
    }

    /// Number of children whose smallest key is less than `key`.
    @inlinable @inline(__always)
    func childrenBelow(_ key: UInt64) -> Int { countBelow(key, from: keys, count: count, stride: 8) }

    /// A new node with the children in `range`, which it retains.
    func copied(_ range: Range<Int>, capacity: Int) -> CountedNode {
        let copy = CountedNode(level: page.level, capacity: capacity)
        copy.take(from: self, range)
        for index in 0..<copy.count { copy.child(index).retain() }
        return copy
    }

    /// Appends children of `other` without changing their reference counts.
    func take(from other: CountedNode, _ range: Range<Int>) {
        let start = count
        check(start + range.count <= capacity, "the copied children fit the node's capacity")
        (keys + 8 * start).copyMemory(from: other.keys + 8 * range.lowerBound, byteCount: 8 * range.count)
        (children + 8 * start).copyMemory(from: other.children + 8 * range.lowerBound, byteCount: 8 * range.count)
        (counts + 8 * start).copyMemory(from: other.counts + 8 * range.lowerBound, byteCount: 8 * range.count)
        page.count = start + range.count
        var sum = 0
        for index in start..<(start + range.count) { sum += count(index) }
        total += sum
    }

    /// Inserts a child and takes over its reference. Returns the node, which moves if it has to grow. The node must not be
    /// shared.
    package func inserting(_ child: Page, key: UInt64, count elements: Int, at index: Int) -> CountedNode {
        check(index >= 0 && index <= count && page.isUnique, "a child is inserted at a valid index of an unshared node")
        var node = self
        if count == capacity {
            node = CountedNode(level: page.level, capacity: count + max(4, count / 4))
            node.take(from: self, 0..<count)
            page.deallocateMoved()
        }
        let after = count(after: index, in: node)
        for array in [node.keys, node.children, node.counts] {
            (array + 8 * (index + 1)).copyMemory(from: array + 8 * index, byteCount: 8 * after)
        }
        node.page.count += 1
        node.counts.storeBytes(of: 0, toByteOffset: 8 * index, as: Int.self)
        node.set(index, child: child, key: key, count: elements)
        return node
    }

    private func count(after index: Int, in node: CountedNode) -> Int { node.count - index }

    /// Removes child `index`. The caller handles its reference count.
    func remove(at index: Int) {
        total -= count(index)
        let after = count - index - 1
        for array in [keys, children, counts] {
            (array + 8 * index).copyMemory(from: array + 8 * (index + 1), byteCount: 8 * after)
        }
        page.count -= 1
    }
}
