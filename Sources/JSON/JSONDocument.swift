import Base

/// A JSON value of any size. Assigning it takes constant time, and the copy does not see later changes.
///
/// An operation builds new pages beside the old ones and installs them last, so an error leaves the document unchanged. To
/// reserve memory for a change, make it on a copy, compare `encodedBytes`, and then keep or drop the copy.
@usableFromInline package struct JSONDocument {
    private final class Storage {
        /// A leaf whose only entry is the root value.
        var page: JSONPage

        init(_ page: JSONPage) { self.page = page }

        deinit { page.release() }
    }

    /// The memory of a `Storage`.
    private static let storageBytes: Int = 32

    private var storage: Storage

    /// The document `null`.
    package init() { self.init(compactEncoding: ByteView("\0")) }

    /// A document with the value of `node`. It shares the pages of a large value, and stays valid after the node.
    package init(_ node: JSONNode) { storage = Storage(.leaf(.array, Pieces(node.stored), count: 1)) }

    /// Shares a leaf with one value.
    init(sharing page: JSONPage) {
        page.retain()
        storage = Storage(page)
    }

    package var root: JSONNode { JSONNode(onlyValueOf: storage.page) }

    /// The size of the stored encoding, in constant time. It depends only on the content, and is usually below that of the text.
    package var encodedBytes: Int { storage.page.encodedBytes }

    /// The memory of the document, shared or not, in constant time. It may differ between replicas.
    package var memoryBytes: Int { JSONDocument.storageBytes + storage.page.memoryBytes }

    /// Whether one is a copy of the other, and neither has changed since.
    package func sharesContent(with other: JSONDocument) -> Bool { storage === other.storage }

    // MARK: Small documents

    /// The whole encoding of a small document, for a holder that keeps such bytes without this object. It is valid as long as
    /// `root`. Whether it exists depends only on the content.
    package var compactEncoding: ByteView? { root.isTree ? nil : root.stored }

    /// The document of a `compactEncoding`, which is not validated. Bytes from outside the process need a `JSONLoader`.
    package init(compactEncoding bytes: ByteView) {
        let root: JSONNode = JSONNode(in: bytes, at: 0)
        check(!root.isTree && root.storedBytes == bytes.count, "a compact encoding is one flat value")
        self.init(root)
    }

    // MARK: Memory

    /// Frees up to `budget` pages of a document that will not be used again, and subtracts them from `budget`. Returns true when
    /// the rest can be freed at once. Pages that a copy shares stay intact.
    package mutating func discard(budget: inout Int) -> Bool {
        if !isKnownUniquelyReferenced(&storage) {
            // Otherwise this could become the last reference later, and free everything at once.
            self = JSONDocument()
            return true
        }
        return !storage.page.isUnique || storage.page.discardChildren(budget: &budget)
    }

    /// Offers the unshared pages in a part of `0 ..< memoryBytes` to `mover`. The content does not change.
    package mutating func movePages(by mover: any BlockMover, range: Range<Int>) {
        if isKnownUniquelyReferenced(&storage) { storage.page = storage.page.moved(by: mover, range: range) }
    }

    // MARK: Invariants

    /// Crashes if an invariant is violated.
    package func _checkInvariants() {
        check(MemoryLayout<JSONPage.Header>.stride == 24, "a page's payload follows its header")
        check(storage.page.count == 1 && root.depth <= JSONLimits.depthMax, "a document is one value of limited depth")
        JSONDocument.checkPage(storage.page)
    }

    private static func checkPage(_ page: JSONPage) {
        var memoryBytes: Int = page.ownMemoryBytes
        page.forEachChild { child, _ in
            checkPage(child)
            memoryBytes += child.memoryBytes
        }
        check(page.count > 0 && page.memoryBytes == memoryBytes, "a page has entries, and knows the memory below it")
        var count: Int = 0
        var encodedBytes: Int = 0
        if page.isLeaf {
            count = page.layout.count(in: page.payload)
            encodedBytes = page.payload.count
            check(count <= page.layout.leafEntriesMax, "a leaf has a limited number of entries")
            check(encodedBytes <= page.layout.leafBytesMax + 2 * (Tag.flatBytesMax + 3), "a leaf has a limited size")
            for child in JSONChildren(page.layout.holdsValues ? page.payload : .empty, .array) {
                checkValue(child.value)
                encodedBytes += child.value.encodedBytes - child.value.storedBytes
            }
        } else {
            check(page.branchCount <= JSONPage.branchesMax, "a node has a limited number of children")
            for index in 0..<page.branchCount {
                let branch: JSONPage.Branch = page.branch(index)
                check(branch.page.level + 1 == page.level && branch.page.layout == page.layout, "all leaves are alike")
                check(branch.count == branch.page.count && branch.firstHash == branch.page.firstHash, "a branch matches its page")
                count += branch.page.count
                encodedBytes += branch.page.encodedBytes
            }
        }
        check(page.count == count && page.encodedBytes == encodedBytes, "a page's sums match its content")
    }

    private static func checkValue(_ node: JSONNode) {
        check(node.isTree == (node.contentBytes > Tag.flatBytesMax), "exactly the small values are flat")
        let needsIndex: Bool = node.isTree && node.layout == .object && node.count >= NameIndex.membersMin
        check(node.index?.root.count == (needsIndex ? node.count : nil), "exactly the large objects have an index")
        for child in node.children {
            check(node.isTree || !child.value.isTree, "a flat value has no references")
            check(
                node.layout == .array || node.member(child.name)?.position == child.position, "every member is found by its name")
            if !node.isTree { checkValue(child.value) }
        }
    }
}
