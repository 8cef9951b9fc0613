import Base

/// The first index below `count` for which `isAfter` holds, or `count`. It must hold for all later ones too.
@inline(__always) func partitionPoint(_ count: Int, _ isAfter: (Int) -> Bool) -> Int {
    var (low, high): (Int, Int) = (0, count)
    while low < high {
        let middle: Int = (low &+ high) >> 1
        if isAfter(middle) { high = middle } else { low = middle &+ 1 }
    }
    return low
}

/// An ordered set of pairs of a key and a document's number, as a B+ tree.
final class Postings {
    /// The key is in two halves, so that an entry takes 12 bytes.
    private struct Entry: Equatable {
        let low: UInt32
        let high: UInt32
        let document: UInt32

        init(_ key: UInt64, _ document: UInt32) {
            low = UInt32(truncatingIfNeeded: key)
            high = UInt32(key >> 32)
            self.document = document
        }

        var key: UInt64 { UInt64(high) << 32 | UInt64(low) }

        func isBefore(_ other: Entry) -> Bool { key != other.key ? key < other.key : document < other.document }
    }

    /// A count, the entries, and above the leaves a child for each. There an entry is after those of the previous child, and not
    /// after its own child's. The first one is unused. No node is empty.
    private struct Node {
        static var capacity: Int { 64 }

        let start: UnsafeMutableRawPointer

        static func byteCount(level: Int) -> Int { 8 + capacity * (level == 0 ? 12 : 20) }

        var count: Int {
            get { start.load(as: Int.self) }
            nonmutating set { start.storeBytes(of: newValue, as: Int.self) }
        }
        var entries: UnsafeMutablePointer<Entry> { (start + 8).assumingMemoryBound(to: Entry.self) }
        var children: UnsafeMutablePointer<Node> { (start + Node.byteCount(level: 0)).assumingMemoryBound(to: Node.self) }

        /// Where the entry is in a leaf, or belongs.
        func position(of entry: Entry) -> Int {
            // The steps of the search would miss the cache one after the other.
            prefetch(start, lines: Node.byteCount(level: 0) / 64 + 1)
            return partitionPoint(count) { !entries[$0].isBefore(entry) }
        }

        func positionOfChild(for entry: Entry) -> Int { partitionPoint(count - 1) { entry.isBefore(entries[$0 + 1]) } }

        /// Replaces what the target has from `destination` on with what this node has from `first` on.
        func move(from first: Int, to target: Node, at destination: Int, level: Int) {
            let moved: Int = count - first
            (target.entries + destination).moveInitialize(from: entries + first, count: moved)
            if level > 0 { (target.children + destination).moveInitialize(from: children + first, count: moved) }
            count = first
            target.count = destination + moved
        }
    }

    private var root: Node?
    /// The root's level. Leaves have level 0.
    private var height: Int = 0
    private var count: Int = 0
    private(set) var memoryBytes: Int = 0

    deinit { while discardLeaf() {} }

    private func makeNode(level: Int) -> Node {
        let node: Node = Node(start: .allocate(byteCount: Node.byteCount(level: level), alignment: 8))
        node.count = 0
        memoryBytes += Node.byteCount(level: level) + 8
        return node
    }

    private func free(_ node: Node, level: Int) {
        node.start.deallocate()
        memoryBytes -= Node.byteCount(level: level) + 8
    }

    // MARK: inserting

    func insert(_ key: UInt64, _ document: UInt32) {
        let old: Node = root ?? makeNode(level: 0)
        root = old
        guard let sibling = insert(Entry(key, document), below: old, level: height) else { return }
        height += 1
        let new: Node = makeNode(level: height)
        for (position, child) in [old, sibling].enumerated() {
            _ = add(child.entries[0], child, at: position, to: new, level: height)
        }
        root = new
    }

    /// These return the node's new right sibling, if it was split.
    private func insert(_ entry: Entry, below node: Node, level: Int) -> Node? {
        if level > 0 {
            let position: Int = node.positionOfChild(for: entry)
            guard let sibling = insert(entry, below: node.children[position], level: level - 1) else { return nil }
            return add(sibling.entries[0], sibling, at: position + 1, to: node, level: level)
        }
        let position: Int = node.position(of: entry)
        if position < node.count && node.entries[position] == entry { return nil }
        count += 1
        return add(entry, nil, at: position, to: node, level: 0)
    }

    private func add(_ entry: Entry, _ child: Node?, at position: Int, to node: Node, level: Int) -> Node? {
        var (target, position): (Node, Int) = (node, position)
        let sibling: Node? = node.count == Node.capacity ? makeNode(level: level) : nil
        if let sibling {
            // Ascending entries are common, and so fill their leaves.
            let kept: Int = level == 0 && position == Node.capacity ? position : Node.capacity / 2
            node.move(from: kept, to: sibling, at: 0, level: level)
            if position > kept || position == Node.capacity { (target, position) = (sibling, position - kept) }
        }
        target.move(from: position, to: target, at: position + 1, level: level)
        (target.entries + position).initialize(to: entry)
        if let child { (target.children + position).initialize(to: child) }
        return sibling
    }

    // MARK: removing

    func remove(_ key: UInt64, _ document: UInt32) {
        guard let root else { return }
        remove(Entry(key, document), below: root, level: height)
        shrink()
    }

    private func remove(_ entry: Entry, below node: Node, level: Int) {
        if level == 0 {
            let position: Int = node.position(of: entry)
            guard position < node.count, node.entries[position] == entry else { return }
            count -= 1
            return node.move(from: position + 1, to: node, at: position, level: 0)
        }
        let position: Int = node.positionOfChild(for: entry)
        let child: Node = node.children[position]
        remove(entry, below: child, level: level - 1)
        if child.count == 0 { return removeChild(at: position, of: node, level: level) }
        guard child.count <= Node.capacity / 4, node.count > 1 else { return }
        // Otherwise scattered deletions would leave a node for each entry.
        let second: Int = max(1, position)
        let (left, right): (Node, Node) = (node.children[second - 1], node.children[second])
        if left.count + right.count > Node.capacity * 3 / 4 { return }
        if level > 1 { right.entries[0] = node.entries[second] }
        right.move(from: 0, to: left, at: left.count, level: level - 1)
        removeChild(at: second, of: node, level: level)
    }

    private func removeChild(at position: Int, of node: Node, level: Int) {
        free(node.children[position], level: level - 1)
        node.move(from: position + 1, to: node, at: position, level: level)
    }

    private func shrink() {
        while let old = root, old.count == 0 || old.count == 1 && height > 0 {
            root = old.count == 0 ? nil : old.children[0]
            free(old, level: height)
            height = root == nil ? 0 : height - 1
        }
    }

    /// Frees one leaf of a set that is no longer used. Returns false if there was none.
    func discardLeaf() -> Bool {
        func discard(below node: Node, level: Int) {
            if level == 0 {
                node.count = 0
                return
            }
            let last: Node = node.children[node.count - 1]
            discard(below: last, level: level - 1)
            if last.count == 0 { removeChild(at: node.count - 1, of: node, level: level) }
        }
        guard let root else { return false }
        discard(below: root, level: height)
        shrink()
        return true
    }

    // MARK: reading

    /// About how many entries have a key in the range. It is exact within a leaf.
    func estimate(_ keys: ClosedRange<UInt64>) -> Int {
        guard var node = root else { return 0 }
        let (first, last): (Entry, Entry) = (Entry(keys.lowerBound, 0), Entry(keys.upperBound, .max))
        var (level, size): (Int, Int) = (height, count)
        /// The entries before the given one, if the node has `size` and its children have equal shares.
        func rank(of entry: Entry, below node: Node, level: Int, size: Int) -> Int {
            if level == 0 { return node.position(of: entry) * size / node.count }
            let (position, share): (Int, Int) = (node.positionOfChild(for: entry), size / node.count)
            return position * share + rank(of: entry, below: node.children[position], level: level - 1, size: share)
        }
        while level > 0, case let position = node.positionOfChild(for: first), position == node.positionOfChild(for: last) {
            (size, node, level) = (size / node.count, node.children[position], level - 1)
        }
        if level == 0 { size = node.count }
        return rank(of: last, below: node, level: level, size: size) - rank(of: first, below: node, level: level, size: size)
    }

    func forEach(in keys: ClosedRange<UInt64>, _ body: (UInt32) throws(SearchError) -> Void) throws(SearchError) {
        if let root { try forEach(in: keys, below: root, level: height, body) }
    }

    private func forEach(in keys: ClosedRange<UInt64>, below node: Node, level: Int, _ body: (UInt32) throws(SearchError) -> Void)
        throws(SearchError)
    {
        let entry: Entry = Entry(keys.lowerBound, 0)
        let first: Int = level == 0 ? node.position(of: entry) : node.positionOfChild(for: entry)
        for position in first..<node.count {
            if (level == 0 || position > first) && node.entries[position].key > keys.upperBound { return }
            if level == 0 {
                try body(node.entries[position].document)
            } else {
                try forEach(in: keys, below: node.children[position], level: level - 1, body)
            }
        }
    }
}
