import Base

/// A reference-counted allocation: a leaf or an inner node of a B+-tree with ranks. Its content never changes, so any number of
/// documents can share it. All of them belong to one thread.
///
/// Like the `Page` of `Structures`, this is a bare pointer. Documents, parent pages and the `PagePool` own references.
///
/// A leaf holds entries of its `Layout`, and owns the trees that its values refer to. An inner node holds `Branch`es.
struct JSONPage {
    struct Header {
        var owners: UInt32 = 1
        var payloadBytes: UInt32
        /// The next three are sums over this page and all below it.
        var count: UInt32 = 0
        var encodedBytes: UInt32 = 0
        var memoryUnits: UInt32
        var layout: Layout
        /// The height above the leaves.
        var level: UInt8
        var hasChildren: Bool = false
    }

    struct Branch {
        var page: JSONPage
        var count: UInt32
        /// In an index, the smallest hash below the page.
        var firstHash: UInt32
    }

    static let branchesMax: Int = 16
    private static let headerBytes: Int = 24
    /// The allocator adds eight bytes to a block and rounds it up to a multiple of this.
    private static let unitBytes: Int = 16

    let header: UnsafeMutablePointer<Header>

    /// A page with one owner, whose payload the caller fills. Until it has entries it counts as plain bytes.
    static func allocate(_ layout: Layout, level: UInt8 = 0, payloadBytes: Int) -> JSONPage {
        let start: UnsafeMutableRawPointer = .allocate(byteCount: headerBytes + payloadBytes, alignment: 8)
        let header: Header = Header(
            payloadBytes: UInt32(payloadBytes), memoryUnits: UInt32(units(payloadBytes)), layout: layout, level: level)
        return JSONPage(header: start.initializeMemory(as: Header.self, repeating: header, count: 1))
    }

    private static func units(_ payloadBytes: Int) -> Int { (headerBytes + payloadBytes + 8 + unitBytes - 1) / unitBytes }

    /// A leaf with one owner and `count` entries.
    static func leaf(_ layout: Layout, _ entries: Pieces, count: Int) -> JSONPage {
        let page: JSONPage = allocate(layout, payloadBytes: entries.count)
        entries.copy(to: page.payloadStart)
        let payload: ByteView = page.payload
        var encodedBytes: Int = payload.count
        var offset: Int = 0
        while layout.holdsValues && offset < payload.count {
            let node: JSONNode = JSONNode(in: payload, at: offset)
            if let tree = node.tree {
                encodedBytes += node.encodedBytes - node.storedBytes
                page.adopt(tree)
                if let index = node.index { page.adopt(index.root) }
            }
            offset += node.storedBytes
        }
        page.header.pointee.count = UInt32(count)
        page.header.pointee.encodedBytes = UInt32(encodedBytes)
        return page
    }

    /// An inner node with one owner.
    static func inner(_ children: ArraySlice<JSONPage>) -> JSONPage {
        let first: JSONPage = children[children.startIndex]
        let page: JSONPage = allocate(
            first.layout, level: first.level + 1, payloadBytes: children.count * MemoryLayout<Branch>.stride)
        var branch: UnsafeMutablePointer<Branch> = page.payloadStart.bindMemory(to: Branch.self, capacity: children.count)
        for child in children {
            branch.initialize(to: Branch(page: child, count: child.header.pointee.count, firstHash: child.firstHash))
            branch += 1
            page.adopt(child)
            page.header.pointee.count += child.header.pointee.count
            page.header.pointee.encodedBytes += child.header.pointee.encodedBytes
        }
        return page
    }

    private func adopt(_ child: JSONPage) {
        child.retain()
        header.pointee.hasChildren = true
        header.pointee.memoryUnits += child.header.pointee.memoryUnits
    }

    // MARK: Reading

    var layout: Layout { header.pointee.layout }
    var level: UInt8 { header.pointee.level }
    var isLeaf: Bool { header.pointee.level == 0 }
    var hasChildren: Bool { header.pointee.hasChildren }
    /// The number of entries in or below this page.
    var count: Int { Int(header.pointee.count) }
    /// The size of these entries in the stored encoding.
    var encodedBytes: Int { Int(header.pointee.encodedBytes) }
    /// The memory of this page and all below it, shared or not.
    var memoryBytes: Int { Int(header.pointee.memoryUnits) * JSONPage.unitBytes }
    var ownMemoryBytes: Int { JSONPage.units(payload.count) * JSONPage.unitBytes }

    var payloadStart: UnsafeMutableRawPointer { UnsafeMutableRawPointer(header) + JSONPage.headerBytes }
    var payload: ByteView { ByteView(start: payloadStart, count: Int(header.pointee.payloadBytes)) }

    var branchCount: Int { Int(header.pointee.payloadBytes) / MemoryLayout<Branch>.stride }

    func branch(_ index: Int) -> Branch {
        check(!isLeaf && isIndex(index, below: branchCount), "a branch lies inside its node")
        return payloadStart.assumingMemoryBound(to: Branch.self)[index]
    }

    var firstHash: UInt32 {
        if layout != .index { return 0 }
        return isLeaf ? NameIndex.hash(ofKey: payload.integer(at: 0, as: UInt64.self)) : branch(0).firstHash
    }

    /// The entries from `rank` to the end of its leaf.
    func entries(from rank: Int) -> ByteView {
        var page: JSONPage = self
        var rest: Int = rank
        while !page.isLeaf {
            var index: Int = 0
            while rest >= Int(page.branch(index).count) {
                rest -= Int(page.branch(index).count)
                index += 1
            }
            page = page.branch(index).page
        }
        return page.payload.dropFirst(layout.skip(rest, in: page.payload))
    }

    func forEachLeaf(_ body: (JSONPage) -> Void) {
        if isLeaf { return body(self) }
        for index in 0..<branchCount { branch(index).page.forEachLeaf(body) }
    }

    /// Calls `body` with each page that this one owns, and the place that holds its address.
    @inline(__always)
    func forEachChild(_ body: (JSONPage, UnsafeMutableRawPointer) -> Void) {
        if !hasChildren { return }
        func visit(_ offset: Int) {
            // `discardChildren` leaves null addresses behind.
            let place: UnsafeMutableRawPointer = payloadStart + offset
            if let child = place.loadUnaligned(as: UnsafeMutablePointer<Header>?.self) { body(JSONPage(header: child), place) }
        }
        let payload: ByteView = payload
        var offset: Int = 0
        while offset < payload.count {
            if isLeaf {
                let node: JSONNode = JSONNode(in: payload, at: offset)
                if node.isTree { visit(offset + 1) }
                if node.tag == Tag.indexedTree { visit(offset + 9) }
                offset += node.storedBytes
            } else {
                visit(offset)
                offset += MemoryLayout<Branch>.stride
            }
        }
    }

    // MARK: Ownership

    var isUnique: Bool { header.pointee.owners == 1 }

    func retain() { header.pointee.owners += 1 }

    /// Drops a reference. The last one frees the page and releases its children.
    @inline(__always)
    func release() {
        header.pointee.owners -= 1
        if header.pointee.owners == 0 { free() }
    }

    private func free() {
        forEachChild { child, _ in child.release() }
        UnsafeMutableRawPointer(header).deallocate()
    }

    /// Releases the pages below an unshared page that is no longer read, one for each unit of `budget`. Returns true when none
    /// is left.
    func discardChildren(budget: inout Int) -> Bool {
        var isDone: Bool = true
        forEachChild { child, place in
            isDone = isDone && budget > 0 && (!child.isUnique || child.discardChildren(budget: &budget))
            if !isDone { return }
            child.release()
            place.storeBytes(of: 0, as: UInt.self)
            budget -= min(budget, 1)
        }
        return isDone
    }

    /// Offers pages to `mover`: those that overlap `range`, if this page and all below it were laid out in preorder. A shared
    /// page stays in place with all that is below it.
    ///
    /// - Returns: the page that replaces this one.
    func moved(by mover: any BlockMover, range: Range<Int>) -> JSONPage {
        if !isUnique { return self }
        var start: Int = ownMemoryBytes
        forEachChild { child, place in
            let end: Int = start + child.memoryBytes
            if start < range.upperBound && end > range.lowerBound {
                let moved: JSONPage = child.moved(by: mover, range: range.lowerBound - start..<range.upperBound - start)
                place.storeBytes(of: UInt(bitPattern: moved.header), as: UInt.self)
            }
            start = end
        }
        if range.lowerBound > 0 { return self }
        let block: UnsafeMutableRawPointer = mover.moved(header, bytes: JSONPage.headerBytes + payload.count)
        return JSONPage(header: block.assumingMemoryBound(to: Header.self))
    }
}
