import Base

/// Builds trees of pages, and changed copies of them. A copy shares all pages except those on the way to the change.
struct TreeEditor {
    let pool: PagePool

    func tree(_ layout: Layout, _ entries: ByteView) -> JSONPage {
        var leaves: [JSONPage] = []
        appendLeaves(layout, Pieces(entries), count: layout.count(in: entries), to: &leaves)
        return root(above: leaves, layout)
    }

    /// A copy of `tree` with `entries` in place of those at `ranks`.
    func replacing(_ ranks: Range<Int>, of tree: JSONPage, by entries: ByteView) -> JSONPage {
        check(ranks.lowerBound >= 0 && ranks.upperBound <= tree.count, "the replaced entries exist")
        var pages: [JSONPage] = []
        replace(ranks, of: tree, by: entries, into: &pages)
        return root(above: pages, tree.layout)
    }

    /// Appends the pages that take the place of `page`. They have its level, and there may be any number of them.
    private func replace(_ ranks: Range<Int>, of page: JSONPage, by entries: ByteView, into pages: inout [JSONPage]) {
        let layout: Layout = page.layout
        if page.isLeaf {
            let count: Int = page.count - ranks.count + layout.count(in: entries)
            return appendLeaves(layout, Pieces(page.payload, layout, replacing: ranks, by: entries), count: count, to: &pages)
        }
        var children: [JSONPage] = []
        children.reserveCapacity(JSONPage.branchesMax + 1)
        // The new children are at `firstNew ..< endNew`.
        var firstNew: Int?
        var endNew: Int = 0
        var start: Int = 0
        for index in 0..<page.branchCount {
            let branch: JSONPage.Branch = page.branch(index)
            let end: Int = start + Int(branch.count)
            if firstNew == nil && (ranks.lowerBound < end || index == page.branchCount - 1) {
                firstNew = children.count
                let inside: Range<Int> = ranks.lowerBound - start..<min(ranks.upperBound, end) - start
                replace(inside, of: branch.page, by: entries, into: &children)
                endNew = children.count
            } else if firstNew == nil || start >= ranks.upperBound {
                children.append(branch.page)
            } else if end > ranks.upperBound {
                replace(0..<ranks.upperBound - start, of: branch.page, by: .empty, into: &children)
                endNew = children.count
            }
            start = end
        }
        if let firstNew, firstNew < endNew {
            if endNew - 1 > firstNew { mergeIfSmall(at: endNew - 1, in: &children) }
            mergeIfSmall(at: firstNew, in: &children)
        }
        appendParents(of: children, to: &pages)
    }

    /// Joins a page that is less than a quarter full with a neighbour, and splits the result again if necessary.
    private func mergeIfSmall(at index: Int, in pages: inout [JSONPage]) {
        guard pages.count > 1, index < pages.count, isSmall(pages[index]) else { return }
        let first: Int = min(index, pages.count - 2)
        let left: JSONPage = pages[first]
        let right: JSONPage = pages[first + 1]
        var merged: [JSONPage] = []
        if left.isLeaf {
            appendLeaves(left.layout, Pieces(left.payload, right.payload), count: left.count + right.count, to: &merged)
        } else {
            var children: [JSONPage] = []
            left.forEachChild { child, _ in children.append(child) }
            right.forEachChild { child, _ in children.append(child) }
            appendParents(of: children, to: &merged)
        }
        pages.replaceSubrange(first...first + 1, with: merged)
    }

    private func isSmall(_ page: JSONPage) -> Bool {
        if !page.isLeaf { return page.branchCount < JSONPage.branchesMax / 4 }
        return page.payload.count < page.layout.leafBytesMax / 4 && page.count < page.layout.leafEntriesMax / 4
    }

    /// The size of each part if `total` is divided evenly into the fewest parts of at most `limit`.
    private func share(of total: Int, limit: Int) -> Int {
        let parts: Int = (total + limit - 1) / limit
        return (total + parts - 1) / parts
    }

    /// Spreads `count` entries over leaves. A leaf exceeds its size limit by less than one entry.
    func appendLeaves(_ layout: Layout, _ pieces: Pieces, count: Int, to pages: inout [JSONPage]) {
        if count == 0 { return }
        let entriesMax: Int = takesRareBranch("smallJSONPages") ? layout.leafEntriesMax / 16 : layout.leafEntriesMax
        if count == 1 || (pieces.count <= layout.leafBytesMax && count <= entriesMax) {
            return pages.append(pool.add(.leaf(layout, pieces, count: count)))
        }
        let bytesEach: Int = share(of: pieces.count, limit: layout.leafBytesMax)
        let entriesEach: Int = share(of: count, limit: entriesMax)
        var rest: ByteView = pool.joined(pieces)
        var left: Int = count
        while left > 0 {
            var taken: Int = layout.holdsValues ? 1 : min(entriesEach, left)
            var end: Int = layout.skip(taken, in: rest)
            while taken < min(entriesEach, left) && end < bytesEach {
                end = layout.skip(1, in: rest, from: end)
                taken += 1
            }
            pages.append(pool.add(.leaf(layout, Pieces(rest.slice(0, end)), count: taken)))
            rest = rest.dropFirst(end)
            left -= taken
        }
    }

    func appendParents(of children: [JSONPage], to pages: inout [JSONPage]) {
        let branchesMax: Int = takesRareBranch("smallJSONPages") ? JSONPage.branchesMax / 4 : JSONPage.branchesMax
        let parents: Int = (children.count + branchesMax - 1) / branchesMax
        for index in 0..<parents {
            let range: Range<Int> = index * children.count / parents..<(index + 1) * children.count / parents
            pages.append(pool.add(.inner(children[range])))
        }
    }

    /// The lowest tree that has the entries of these pages, which are of one level.
    func root(above pages: [JSONPage], _ layout: Layout) -> JSONPage {
        if pages.count > 1 {
            var parents: [JSONPage] = []
            appendParents(of: pages, to: &parents)
            return root(above: parents, layout)
        }
        var root: JSONPage = pages.first ?? pool.add(.leaf(layout, Pieces(.empty), count: 0))
        while !root.isLeaf && root.branchCount == 1 { root = root.branch(0).page }
        return root
    }
}
