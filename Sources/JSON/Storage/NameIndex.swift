import Base

/// Finds the members of a large object by name. It is a tree of *keys*, sorted by hash. A key has 32 bits of a name's hash in its
/// high half, and the member's position in its low half.
///
/// Positions rarely change: a new member comes last, and the last member takes the place of a removed one.
struct NameIndex {
    /// Objects with fewer members are scanned.
    static let membersMin: Int = 33

    let root: JSONPage
    let seed: UInt64

    static func hash(ofKey key: UInt64) -> UInt32 { UInt32(truncatingIfNeeded: key >> 32) }
    static func position(ofKey key: UInt64) -> Int { Int(key & 0xFFFF_FFFF) }

    static func key(_ name: ByteView, position: Int, seed: UInt64) -> UInt64 {
        Base.hash(name, seed: seed) << 32 | UInt64(position)
    }

    static func key(_ name: JSONNode, position: Int, seed: UInt64) -> UInt64 {
        name.withBytes { key($0, position: position, seed: seed) }
    }

    /// The sorted keys of some members, the first of which is at `position`.
    private static func keys(of members: JSONChildren, from position: Int, seed: UInt64) -> [UInt64] {
        var keys: [UInt64] = []
        for member in members { keys.append(key(member.name, position: position + member.position, seed: seed)) }
        keys.sort()
        return keys
    }

    /// The rank of the first key with the hash of `key` whose position satisfies `isWanted`.
    func rank(ofHashIn key: UInt64, where isWanted: (Int) -> Bool) -> Int? {
        NameIndex.rank(of: NameIndex.hash(ofKey: key), in: root, isWanted)
    }

    private static func rank(of wanted: UInt32, in page: JSONPage, _ isWanted: (Int) -> Bool) -> Int? {
        if page.isLeaf {
            var rank: Int = lowerBound(of: wanted, in: page)
            while rank < page.count, case let key = page.payload.integer(at: 8 * rank, as: UInt64.self),
                hash(ofKey: key) == wanted
            {
                if isWanted(position(ofKey: key)) { return rank }
                rank += 1
            }
            return nil
        }
        var before: Int = 0
        for index in 0..<page.branchCount {
            let branch: JSONPage.Branch = page.branch(index)
            if branch.firstHash > wanted { break }
            // Equal hashes may continue over several children.
            let mayHold: Bool = index + 1 == page.branchCount || page.branch(index + 1).firstHash >= wanted
            if mayHold, let inside = rank(of: wanted, in: branch.page, isWanted) { return before + inside }
            before += Int(branch.count)
        }
        return nil
    }

    private static func lowerBound(of wanted: UInt32, in leaf: JSONPage) -> Int {
        var low: Int = 0
        var high: Int = leaf.count
        while low < high {
            let middle: Int = (low + high) / 2
            if hash(ofKey: leaf.payload.integer(at: 8 * middle, as: UInt64.self)) < wanted {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low
    }

    // MARK: Changed copies

    /// The index of an object's tree.
    static func make(of tree: JSONPage, seed: UInt64, _ trees: TreeEditor) -> NameIndex {
        let empty: NameIndex = NameIndex(root: trees.tree(.index, .empty), seed: seed)
        return empty.adding(JSONChildren(tree), from: 0, trees)
    }

    func adding(_ members: JSONChildren, from position: Int, _ trees: TreeEditor) -> NameIndex {
        var pages: [JSONPage] = []
        NameIndex.insert(NameIndex.keys(of: members, from: position, seed: seed)[...], into: root, trees, &pages)
        return NameIndex(root: trees.root(above: pages, .index), seed: seed)
    }

    /// Removes a member or, if `newPosition` is given, moves it there.
    func moving(_ member: JSONChild, to newPosition: Int?, _ trees: TreeEditor) -> NameIndex {
        let key: UInt64 = NameIndex.key(member.name, position: newPosition ?? 0, seed: seed)
        guard let rank = rank(ofHashIn: key, where: { $0 == member.position }) else { unreachable("an index has every member") }
        return withUnsafeBytes(of: key.littleEndian) { bytes in
            let entries: ByteView = newPosition == nil ? .empty : ByteView(bytes)
            return NameIndex(root: trees.replacing(rank..<rank + 1, of: root, by: entries), seed: seed)
        }
    }

    /// Appends the pages that take the place of `page`. A batch of keys copies each page at most once.
    private static func insert(_ keys: ArraySlice<UInt64>, into page: JSONPage, _ trees: TreeEditor, _ pages: inout [JSONPage]) {
        if keys.isEmpty { return pages.append(page) }
        if page.isLeaf {
            let count: Int = page.count + keys.count
            let merged: ByteView = trees.pool.bytes(atMost: 8 * count) { merge(keys, with: page, into: $0) }
            return trees.appendLeaves(.index, Pieces(merged), count: count, to: &pages)
        }
        var children: [JSONPage] = []
        children.reserveCapacity(JSONPage.branchesMax + 1)
        var start: Int = keys.startIndex
        for index in 0..<page.branchCount {
            var end: Int = index + 1 == page.branchCount ? keys.endIndex : start
            while end < keys.endIndex && hash(ofKey: keys[end]) < page.branch(index + 1).firstHash { end += 1 }
            insert(keys[start..<end], into: page.branch(index).page, trees, &children)
            start = end
        }
        trees.appendParents(of: children, to: &pages)
    }

    /// Returns the number of bytes written.
    private static func merge(_ keys: ArraySlice<UInt64>, with leaf: JSONPage, into target: UnsafeMutableRawPointer) -> Int {
        var copied: Int = 0
        var written: Int = 0
        for key in keys {
            let before: ByteView = leaf.payload.slice(copied, 8 * lowerBound(of: hash(ofKey: key), in: leaf) - copied)
            Pieces(before).copy(to: target + written)
            target.storeBytes(of: key.littleEndian, toByteOffset: written + before.count, as: UInt64.self)
            copied += before.count
            written += before.count + 8
        }
        Pieces(leaf.payload.dropFirst(copied)).copy(to: target + written)
        return written + leaf.payload.count - copied
    }
}
